"""Finds frontends whose idle connections stay with an old worker, which takes no command and so knows no new server."""

from collections.abc import Iterator

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.proxy.config_text.proxies import Proxy

_OPTION = "option", "idle-close-on-response"
_TIMEOUTS = "http-keep-alive", "http-request"
"""Without the first, HAProxy applies the second to an idle connection."""


def lasting_idle_connections(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding if only `timeout client` ends them. Frontends that inherit the option give the same finding."""
    lines = sorted((*proxy.all(*_OPTION), *proxy.all("no", *_OPTION)), key=lambda line: line.number)
    has_option = bool(lines) and lines[-1].words[0] != "no"
    has_timeout = any(proxy.all("timeout", name) for name in _TIMEOUTS)
    if has_option and not has_timeout and proxy.is_http and proxy.all("bind"):
        yield Finding(
            Kind.IDLE_WITHOUT_TIMEOUT,
            "with `option idle-close-on-response`, a connection that is idle at a reload stays with the old worker "
            "until `timeout client`, and its next request goes to a server of that time, which may have left",
            "write `timeout http-keep-alive 10s` beside it; a client that pauses for longer then connects anew",
            lines[-1].text,
        )
