"""Finds where the loop differs from all old lines of its section, so that a member gets other traffic than they do."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.config.review.servers import active, fixed, members, name_of
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.proxy.config_text.proxies import Proxy
from rosterd.services.servers import static_name
from rosterd.settings import ServiceSettings

_PROXY_HEADERS = ("send-proxy", "send-proxy-v2", "send-proxy-v2-ssl", "send-proxy-v2-ssl-cn")
_FLAGS = ("ssl", *_PROXY_HEADERS)
_VALUES = ("proto", "alpn", "proxy-v2-options", "socks4")
"""These options decide what a server receives, and which it has to expect. The loop needs them, and no others."""

_NEEDED_FLAGS = ("check", "check-ssl", "check-send-proxy", "agent-check")
_NEEDED_VALUES = ("port", "check-proto", "check-alpn", "agent-port")
_NEEDED_OWN_VALUES = ("sni", "check-sni", "verifyhost", "crt", "source")
"""The loop needs these if the old lines have them, and may add them. Each server may have its own value of the last."""

_NO_PORT = re.compile(r"(?:(?:ip|tcp)v?[46]?@)?(?:[\w.-]+|\[.*\]|.*(?=:))(?::(?:[+-]\d+)?)?")
"""An address without a port, or with an offset. HAProxy then takes the port from the client's connection."""


def differences(proxy: Proxy, service: ServiceSettings, client_ports: Collection[str]) -> Iterator[Finding]:
    """Yield a finding for each difference. A sorry server and the settings' static servers are no old lines."""
    of_settings = set(map(static_name, service.static_servers))
    old = [line for line in active(proxy, fixed(proxy)) if name_of(line) not in of_settings]
    if not old or not members(proxy):
        return
    found = {
        Kind.DIFFERENT_PORT: _of_ports(proxy, old, service.port, client_ports),
        Kind.DIFFERENT_OPTIONS: _of_options(proxy, old, members(proxy)[0]),
    }
    for kind, of_kind in found.items():
        for difference, remedy in of_kind:
            fact = f"in {proxy.title}, the loop differs from all old lines: {difference}"
            yield Finding(kind, fact, remedy, proxy.head.heading)


def _of_options(proxy: Proxy, old: Sequence[ConfigLine], member: ConfigLine) -> Iterator[tuple[str, str]]:
    of_old = [_options(proxy, line) for line in old]
    of_loop = _options(proxy, member)
    lacking = [text for keyword, text in of_old[0].items() if _is_lacking(keyword, of_old, of_loop)]
    if lacking:
        also = ", with their `verify` or `ca-file`" if "ssl" in lacking else ""
        yield f"it lacks {_listed(lacking)}, which each of them has", f"write that in the loop too{also}"
    is_header_named = any(each in lacking for each in _PROXY_HEADERS)
    if all(map(_sends_header, of_old)) and not _sends_header(of_loop) and not is_header_named:
        yield (
            "it sends no PROXY header, and each of them does",
            "write their `send-proxy` or `send-proxy-v2` in the loop",
        )
    surplus = [
        text
        for keyword, text in of_loop.items()
        if keyword in (*_FLAGS, *_VALUES) and not any(keyword in each for each in of_old)
    ]
    if surplus:
        yield f"it has {_listed(surplus)}, which none of them has", "leave that out, unless the members expect it"


def _sends_header(options: dict[str, str]) -> bool:
    return any(each in options for each in _PROXY_HEADERS)


def _is_lacking(keyword: str, of_old: Sequence[dict[str, str]], of_loop: dict[str, str]) -> bool:
    return all(keyword in each and each[keyword] != of_loop.get(keyword) for each in of_old)


def _options(proxy: Proxy, server: ConfigLine) -> dict[str, str]:
    """Return the compared options of a line by their keywords, each as far as it is compared."""
    found = {flag: flag for flag in (*_FLAGS, *_NEEDED_FLAGS) if proxy.has_flag(server, flag)}
    for keyword in (*_VALUES, *_NEEDED_VALUES, *_NEEDED_OWN_VALUES):
        if value := proxy.value_of(server, keyword):
            found[keyword] = keyword if keyword in _NEEDED_OWN_VALUES else f"{keyword} {value}"
    if proxy.value_of(server, "track"):
        found["check"] = "check"
    return found


def _listed(options: Sequence[str]) -> str:
    return ", ".join(f"`{each}`" for each in options)


def _of_ports(
    proxy: Proxy, old: Sequence[ConfigLine], port: int, client_ports: Collection[str]
) -> Iterator[tuple[str, str]]:
    addresses = [proxy.address_of(line) for line in old]
    ports = {address.rpartition(":")[2] for address in addresses}
    if all(map(_NO_PORT.fullmatch, addresses)):
        has_offset = any(each.startswith(("+", "-")) for each in ports)
        if has_offset or any(each != str(port) for each in client_ports):
            yield (
                f"they take their port from the client's connection, but a member gets each connection at port {port}",
                "for each port, write a section and a service with that `port`",
            )
    elif len(ports) == 1 and (theirs := ports.pop()).isdecimal() and int(theirs) != port:
        yield (
            f"they have port {theirs}, and a member without a tag has {port}",
            f"write `port = {theirs}` in the service",
        )


def client_ports_by_backend(proxies: Sequence[Proxy]) -> defaultdict[str, set[str]]:
    """Return the ports and ranges, as written, on which the clients of each section with servers arrive."""
    found = defaultdict[str, set[str]](set)
    for proxy in proxies:
        addresses = (address for line in proxy.all("bind") for address in name_of(line).split(","))
        ports = {address.rpartition(":")[2] for address in addresses if "$" not in address}
        itself = [proxy.name] if proxy.head.has_servers else []
        for backend in (*itself, *map(name_of, proxy.all("use_backend")), proxy.value("default_backend")):
            found[backend] |= ports
    return found
