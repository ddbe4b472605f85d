"""Finds servers by host name that end all sites once the name stops resolving, or that trade places at a reload."""

import re
from collections.abc import Container, Iterator

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.proxy.config_text.diagnostics import advice_for_names
from rosterd.proxy.config_text.environment import expanded
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.proxy.config_text.proxies import Proxy

_HOST_NAME = re.compile(r"(?:(?:ip|tcp)v?[46]?@)?([\w.-]*[A-Za-z][\w.-]*)(?::[+-]?\d*)?")
_LOCAL = re.compile(r"(.*\.)?localhost\.?")
_MAY_FAIL = frozenset({"last", "libc"})
"""The other methods of `init-addr` are `none` and a literal address."""


def needed_names(proxy: Proxy) -> dict[str, ConfigLine]:
    """Return the host names without which HAProxy does not start, each with its first line."""
    names: dict[str, ConfigLine] = {}
    for line in (*proxy.all("server"), *proxy.all("server-template")):
        found = _HOST_NAME.fullmatch(proxy.address_of(line).lower())
        methods = proxy.value_of(line, "init-addr") or "libc"
        if found and not _LOCAL.fullmatch(found[1]) and _MAY_FAIL.issuperset(methods.split(",")):
            names.setdefault(found[1], line)
    return names


def fatal_names(proxy: Proxy, in_dns: Container[str]) -> Iterator[Finding]:
    """Yield one finding for all such names of a section. `resolvers` can follow only those that are `in_dns`."""
    names = needed_names(proxy)
    if not names:
        return
    unfollowed = [name for name, line in names.items() if not proxy.value_of(line, "resolvers")]
    with_resolvers = bool(unfollowed) and all(name in in_dns for name in unfollowed)
    yield Finding(
        Kind.SERVER_HOST_NAME,
        f"in {proxy.title}, if the name {' or '.join(names)} stops resolving, HAProxy refuses the whole file, and no "
        "site is up after a restart",
        advice_for_names(with_resolvers=with_resolvers),
        next(iter(names.values())).text,
    )


def moving_slots(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding for each `server-template` whose slots do not start with their last addresses."""
    for line in proxy.all("server-template"):
        methods = expanded(proxy.value_of(line, "init-addr"), {}) or "last"
        if _HOST_NAME.fullmatch(proxy.address_of(line).lower()) and not methods.startswith("last"):
            yield Finding(
                Kind.MOVING_SLOTS,
                f"in {proxy.title}, `init-addr {methods}` gives the slots of `server-template` their addresses anew at "
                "each reload, so the manual state of a slot may pass to another machine",
                f"write `init-addr {_with_last_first(methods)}`",
                line.text,
            )


def _with_last_first(methods: str) -> str:
    return ",".join(dict.fromkeys(("last", *methods.split(","))))
