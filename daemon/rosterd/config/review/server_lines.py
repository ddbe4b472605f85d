"""Finds server lines with which a service's requests go to other servers than they did without members."""

from __future__ import annotations

from collections.abc import Iterator

from rosterd.config.review.proxies import Finding, Proxy
from rosterd.config.template_variables import SAMPLES
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.settings import ServiceSettings

_MEMBERS = frozenset(each.name for each in SAMPLES)
_HAPROXYS_WEIGHT = "1"


def unequal_weights(proxy: Proxy, service: ServiceSettings) -> Iterator[Finding]:
    """Yield a finding if a member would get more requests than each server of the template, or fewer than each."""
    weights = {}
    for line in _active(proxy, _fixed(proxy)):
        weight = proxy.value_of(line, "weight") or _HAPROXYS_WEIGHT
        if weight.isdecimal():
            weights[_name(line)] = int(weight)
    if not weights or not _active(proxy, _members(proxy)) or proxy.value("balance") == "first":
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
    values = [proxy.value_of(line, "cookie") for line in _members(proxy)]
    if len(set(values)) < len(values):
        cause = "all members have the same value" if all(values) else "no member has a value"
        yield Finding(
            f"{proxy.title} has `cookie {_name(cookie)}`, but {cause} for it, so sessions do not stay on their "
            "servers: write `cookie {{ server.node }}` on the server line",
            cookie.text,
        )


def second_writer(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding if a member would serve beside the one active server of a TCP section with backups."""
    active = _active(proxy, _fixed(proxy))
    has_backups = any("backup" in proxy.options_of(line) for line in proxy.all("server"))
    if not proxy.is_http and has_backups and len(active) == 1 and _active(proxy, _members(proxy)):
        yield Finding(
            f"in {proxy.title}, a member would serve beside {_name(active[0])}, the only active server so far: "
            "to keep one writer, write `backup` on the line of every member",
            proxy.head.heading,
        )


def missing_checks(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding if the members lack the health check that the fixed servers have."""
    has_checks = any("check" in proxy.options_of(line) for line in _fixed(proxy))
    if has_checks and any({"check", "track"}.isdisjoint(proxy.options_of(line)) for line in _members(proxy)):
        yield Finding(f"in {proxy.title}, members get no health check: write `check` on their line", proxy.head.heading)


def fixed_choices(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding for each `use-server` that names a server which a member may replace, or has replaced."""
    replaceable = _active(proxy, _fixed(proxy))
    lasting = {_name(line) for line in proxy.all("server") if line not in replaceable}
    for rule in proxy.all("use-server"):
        if _name(rule) not in lasting and "%" not in _name(rule):
            yield Finding(
                f"HAProxy refuses `use-server {_name(rule)}` whenever {proxy.title} lacks that server: "
                "if a member takes its place, write the rule in the loop, with `{{ server.name }}`",
                rule.text,
            )


def _name(line: ConfigLine) -> str:
    return "".join(line.words[1:2])


def _members(proxy: Proxy) -> list[ConfigLine]:
    return [line for line in proxy.all("server") if _name(line) in _MEMBERS]


def _fixed(proxy: Proxy) -> list[ConfigLine]:
    return [line for line in proxy.all("server") if _name(line) not in _MEMBERS]


def _active(proxy: Proxy, servers: list[ConfigLine]) -> list[ConfigLine]:
    """Return the servers that get requests while all are up."""
    enabled = (line for line in servers if {"backup", "disabled"}.isdisjoint(proxy.options_of(line)))
    return [line for line in enabled if proxy.value_of(line, "weight") != "0"]
