"""Finds server lines that share a service's requests in an unexpected way: by their weights, or by their cookies."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from rosterd.config.review.proxies import Finding, Proxy
from rosterd.config.template_variables import SAMPLES
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.settings import ServiceSettings

_MEMBERS = frozenset(each.name for each in SAMPLES)
_HAPROXYS_WEIGHT = "1"


def unequal_weights(proxy: Proxy, service: ServiceSettings) -> Iterator[Finding]:
    """Yield a finding if a member would get more requests than each server of the template, or fewer than each."""
    weights = {}
    for line in proxy.all("server"):
        weight = _value(proxy, line, "weight") or _HAPROXYS_WEIGHT
        is_active = {"backup", "disabled"}.isdisjoint(proxy.options_of(line))
        if is_active and not _is_member(line) and weight.isdecimal() and int(weight) > 0:
            weights[_name(line)] = int(weight)
    members = [line for line in proxy.all("server") if _is_member(line) and "backup" not in proxy.options_of(line)]
    if not weights or not members or proxy.value("balance") == "first":
        return
    if not min(weights.values()) <= service.weight <= max(weights.values()):
        fixed = ", ".join(f"{name} has {weight}" for name, weight in weights.items())
        yield Finding(
            f"in {proxy.title}, each member has weight {service.weight}, but {fixed}: for equal shares, write "
            f"`weight = {max(weights.values())}` in the settings of this service, "
            f"or `weight {service.weight}` on those lines",
            proxy.head.heading,
        )


def missing_cookies(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding if the section has a cookie that does not tell its members apart."""
    cookie = proxy.last("cookie")
    if cookie is None or "dynamic" in cookie.words or not proxy.is_http:
        return
    values = [_value(proxy, line, "cookie") for line in proxy.all("server") if _is_member(line)]
    if len(set(values)) < len(values):
        cause = "all members have the same value" if all(values) else "no member has a value"
        yield Finding(
            f"{proxy.title} has `cookie {_name(cookie)}`, but {cause} for it, so sessions do not stay on their "
            "servers: write `cookie {{ server.node }}` on the server line",
            cookie.text,
        )


def _name(line: ConfigLine) -> str:
    return "".join(line.words[1:2])


def _is_member(server: ConfigLine) -> bool:
    return _name(server) in _MEMBERS


def _value(proxy: Proxy, server: ConfigLine, option: str) -> str:
    return dict(pairwise(proxy.options_of(server))).get(option, "")
