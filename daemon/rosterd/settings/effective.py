"""The values that apply to a service where a default depends on other keys."""

from __future__ import annotations

from typing import Final

from rosterd.settings.proxy_settings import ProxySettings
from rosterd.settings.service_settings import LIVENESS_STATUS, PATH_STATUS, CheckSettings, ServiceSettings

REPLAYS: Final = 1
"""HAProxy has one budget for failed connections and for replays, and a replay can crash the next server too."""

RETRIES_BEFORE_WAIT: Final = 3
"""A deploy may stop several servers at once, and a request waits only after it has found all of them down."""

RECONNECTS: Final = 30
"""A failed connection harms no server. Three take a server out, so ten servers may fail at once."""

TCP_TIMEOUT_S: Final = 1.0
"""A wrong response to a TCP check fails only by the timeout: HAProxy waits for more."""


def effective_service(service: ServiceSettings, proxy: ProxySettings) -> ServiceSettings:
    """Return the service with a value for each key that it inherits or derives."""
    retry_on = "none" if service.mode == "tcp" else service.retry_on or proxy.retry_on
    inherited = effective_retries(proxy, retry_on, RETRIES_BEFORE_WAIT if service.wait_for_server_s else REPLAYS)
    retries = inherited if service.retries is None else service.retries
    check = effective_check(service, proxy.server_timeout_s)
    return service.model_copy(update={"retry_on": retry_on, "retries": retries, "check": check})


def effective_retries(proxy: ProxySettings, retry_on: str, replays: int = REPLAYS) -> int:
    """Return the retries of a service that sets none."""
    if proxy.retries is not None:
        return proxy.retries
    return RECONNECTS if retry_on == "none" else replays


def effective_check(service: ServiceSettings, server_timeout_s: float) -> CheckSettings:
    """Return the service's check with a value for each key that is derived."""
    check = service.check
    names = sorted(service.hosts, key=lambda name: "*" in name)
    # A configured path that passes without a Host header might not pass with one that is made up.
    host = check.host or (names[0].lower().replace("*", "www") if names else None if check.path else "localhost")
    values = {
        "path": check.path or "/",
        "host": host,
        "status": check.status or (PATH_STATUS if check.path else LIVENESS_STATUS),
        "timeout_s": check.timeout_s or (TCP_TIMEOUT_S if service.mode == "tcp" else server_timeout_s),
    }
    return check.model_copy(update=values)
