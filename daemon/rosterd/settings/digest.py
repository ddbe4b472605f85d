"""The digest by which balancers compare the settings that decide how a request is treated. Pure.

It leaves out what may differ between machines: addresses, paths, capacities, zones and the proxies in front. Servers
and rules have digests of their own. Every member can read it, so it covers no secret.

tests/unit/settings/test_digest.py names the reason for each key that is left out, and fails for a key in neither list.
"""

from typing import Final

from rosterd.model.memo import once_for_each
from rosterd.services.rule_digests import digest_of
from rosterd.settings.schema import Settings

OF_PROXY: Final = {
    *("connect_timeout_s", "client_timeout_s", "server_timeout_s", "keep_alive_timeout_s", "drain_timeout_s"),
    *("hard_stop_after_s", "last_server_grace_s", "retry_on", "retries", "deploy_fallback", "check_after_401"),
    *("max_header_bytes", "max_headers", "unrouted", "forwarded_host"),
}
OF_TLS: Final = {"min_version", "redirect", "hsts_max_age_s", "http3"}
OF_SERVICE: Final = {
    *("server_timeout_s", "max_server_timeout_s", "tunnel_timeout_s", "ack_timeout_s", "hard_stop_after_s"),
    *("wait_for_server_s", "retry_on", "retries", "balance", "sticky", "sticky_name", "slow_start_s"),
    *("mode", "protocol", "hosts", "paths", "strip_path", "compress", "canary_of", "canary_percent"),
    *("canary_rollback", "panic_ratio", "error_limit", "max_ejected_ratio", "name", "check"),
}
_SECRET: Final = {"check": {"send", "path"}}
"""A health check may carry a password or a token."""


@once_for_each
def settings_digest(settings: Settings) -> str:
    services = []
    for service in (*settings.services, *settings.declared):
        keys = service.model_dump(mode="json", include=OF_SERVICE, exclude=_SECRET)
        if not service.check.https:  # so that the digest stays that of earlier releases
            del keys["check"]["https"]
        services.append(digest_of(keys))
    return digest_of(
        {
            "proxy": settings.proxy.model_dump(mode="json", include=OF_PROXY),
            "tls": settings.tls.model_dump(mode="json", include=OF_TLS),
            "services": sorted(services),
        }
    )
