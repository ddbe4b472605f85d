"""Finds the lines with which clients that should stay on a server are moved or cut off."""

from collections.abc import Iterator

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.config.review.servers import members, name_of
from rosterd.model.backend_facts import BackendFacts
from rosterd.proxy.config_text.proxies import Proxy
from rosterd.proxy.runtime_api.master import Version
from rosterd.settings import ServiceSettings

_HASHES = frozenset({"source", "uri", "url_param", "hdr", "rdp-cookie", "hash"})

_ALGORITHMS = _HASHES | {"roundrobin", "static-rr", "leastconn", "first", "random", "log-hash", "sticky"}

_HASH_KEY_SINCE: Version = (3, 0)

_WHOLE_ID_ON_RING = ((3, 0), (3, 1))
"""Elsewhere only the low 20 bits of an id decide its place, and `sticky = "source"` makes those from the address."""


def missing_cookies(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding if the section has a cookie that does not tell its members apart."""
    cookie = proxy.last("cookie")
    if cookie is None or "dynamic" in cookie.words or not proxy.is_http:
        return
    values = [proxy.value_of(line, "cookie") for line in members(proxy)]
    if len(set(values)) < len(values):
        cause = "all members have the same value" if all(values) else "no member has a value"
        yield Finding(
            Kind.MISSING_COOKIE,
            f"{proxy.title} has `cookie {name_of(cookie)}`, but {cause} for it, so sessions do not stay on their "
            "servers",
            "write `cookie {{ server.node }}` on the server line",
            cookie.text,
        )


def cutting_drains(proxy: Proxy, service: ServiceSettings) -> Iterator[Finding]:
    """Yield a finding if a drain ends running requests. With a sticky cookie, a drain is maintenance."""
    ends_sessions = any(proxy.value_of(line, "on-marked-down") == "shutdown-sessions" for line in members(proxy))
    if service.sticky == "cookie" and ends_sessions:
        yield Finding(
            Kind.DRAIN_CUTS_REQUESTS,
            f'in {proxy.title}, a drain cuts the running requests, because of `sticky = "cookie"` in the settings '
            "together with `on-marked-down shutdown-sessions`",
            "remove one of the two",
            proxy.head.heading,
        )


def failing_leaves(proxy: Proxy, service: ServiceSettings, facts: BackendFacts, drain_s: float) -> Iterator[Finding]:
    """Yield a finding if a line keeps rosterd from moving the sticky clients of a leaving server."""
    if facts.mode != "http" or not facts.persistence or not service.match:
        return
    if facts.ignores_down:
        cause = facts.ignores_down
        line = proxy.all(*facts.ignores_down.split())[-1]
    elif facts.cuts_sessions and service.sticky != "cookie":  # with that key, `cutting_drains` has the finding
        lines = (*proxy.all("default-server"), *members(proxy))
        cause = "on-marked-down shutdown-sessions"
        line = next(each for each in lines if "on-marked-down" in each.words)
    else:
        return
    yield Finding(
        Kind.LEAVE_FAILS_REQUESTS,
        f"in {proxy.title}, a machine that leaves gets the requests of its sticky clients for up to {drain_s:g} s, "
        f"and those that are then running fail, because of `{cause}`",
        "remove it, and a leave fails no request",
        line.text,
    )


def moving_clients(proxy: Proxy, service: ServiceSettings, version: Version) -> Iterator[Finding]:
    """Yield a finding if a member's place on the hash ring depends on its name, which a restart may change."""
    algorithm = _algorithm(proxy)
    is_by_address = all(proxy.value_of(line, "hash-key").startswith("addr") for line in members(proxy))
    is_id_by_address = service.sticky == "source" and version not in _WHOLE_ID_ON_RING
    if algorithm not in _HASHES or not service.match or is_by_address or is_id_by_address:
        return
    if version >= _HASH_KEY_SINCE:
        remedy = (
            "write `default-server hash-key addr-port` above its servers (in the shipped template: its block `backend`)"
        )
    elif algorithm == "source":
        remedy = 'write `sticky = "source"` in the settings of this service'
    else:
        return  # this version has no remedy
    yield Finding(
        Kind.UNSTABLE_HASH,
        f"in {proxy.title}, clients move to other servers when an agent returns under another name, as one with "
        "a random suffix does at each start",
        f"{remedy}. That edit moves them once",
    )


def has_unknown_algorithm(proxy: Proxy) -> bool:
    """Return whether HAProxy will refuse the `balance` line. Advice on that line would only hide its error."""
    algorithm = _algorithm(proxy)
    return bool(algorithm) and algorithm not in _ALGORITHMS and "$" not in algorithm


def _algorithm(proxy: Proxy) -> str:
    return proxy.value("balance").replace("(", " ").partition(" ")[0]


def has_own_stickiness(proxy: Proxy, service: ServiceSettings) -> bool:
    """Return whether the section's lines do what the service's `sticky` says."""
    if service.sticky == "cookie":
        return proxy.last("cookie") is not None
    return service.sticky == "source" and proxy.value("balance") == "source"
