"""The virtual IP address of several balancers: keepalived's configuration, and `rosterd handover`.

`rosterd init --vip` writes the configuration from the packaged one, setting the lines that begin with `$`. In a file
that it wrote before, all other lines stay, so an operator can edit them.

Moving the address resets every open connection, so a handover ends the connections first:

1. HAProxy responds with `Connection: close`. Idle connections end by `timeout http-keep-alive`.
2. nftables drops the SYN of each new connection while the last requests finish. Clients retransmit it after a
   second.
3. keepalived lowers its priority, because of a file that it tracks. Another balancer then ignores its
   advertisements, and takes the address after three intervals without a valid one. Without another balancer, the
   address stays.

With `nopreempt` or `preempt_delay` nobody takes over from a lower priority. Step 3 then begins with a value in the file
that is a fault for keepalived: it gives the address up, and takes it again if no other balancer does.

A handover that is interrupted before that leaves the address where it was.
"""

import asyncio
import contextlib
import os
import re
import shutil
import signal
import socket
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface, ip_network
from pathlib import Path
from typing import Final

import click
import psutil

from rosterd.config.listeners import Bind, Listeners
from rosterd.errors import ProxyUnreachable, SetupRefused
from rosterd.model import Address, Endpoint
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import Settings, load, split_host_port
from rosterd.system import vrrp
from rosterd.system.keepalived import CONFIGURATION, OURS, checked_endpoint
from rosterd.system.network import new_connections_held, open_connections, read_addresses

ROOT: Final = Path("/")
PACKAGED: Final = "usr/share/rosterd/keepalived.conf"


@dataclass(frozen=True, slots=True)
class SharedAddress:
    """The address, with the length of its network's prefix, and the interface of this machine that gets it."""

    address: IPv4Interface | IPv6Interface
    interface: str


@dataclass(frozen=True, slots=True)
class VirtualRouter:
    """The addresses that a handover moves, and the interval of keepalived's advertisements.

    `resigning` has the id and the priority of each instance that a lower priority does not move.
    """

    addresses: tuple[Address, ...]
    interval_s: float
    resigning: Mapping[int, int]

    def __str__(self) -> str:
        return " and ".join(map(str, self.addresses))


def virtual_router(text: str) -> VirtualRouter:
    """Read the instances that track the handover file from keepalived's configuration.

    Raises:
        SetupRefused: there is none, or its values are not in this file.
    """
    text = re.sub(r"(?m)(^|[ \t])[#!].*$", "", text)
    values = dict(re.findall(r"(?m)^\s*\$(\w+)=(.*)$", text))
    text = re.sub(r"\$\{(\w+)\}|\$(\w+)", lambda found: values.get(found[1] or found[2], found[0]), text)
    instances = re.split(r"\bvrrp_instance\b", text)[1:]
    if not instances:
        raise SetupRefused("this machine shares no address with other balancers: `rosterd init --vip` sets one up")
    instances = [one for one in instances if re.search(r"\btrack_file\s*\{[^}]*\bhandover\b", one)]
    if not (tracking := "".join(instances)):
        raise SetupRefused(
            f"no vrrp_instance of /{CONFIGURATION} tracks the file `handover`: copy both `track_file` blocks from "
            f"/{PACKAGED}, and run `systemctl reload keepalived`"
        )
    blocks = re.findall(r"\bvirtual_ipaddress(?:_excluded)?\s*\{([^}]*)\}", tracking)
    try:
        addresses = [ip_interface(word).ip for word in re.findall(r"(?m)^\s*(\S+)", "\n".join(blocks))]
        interval_s = max(map(float, re.findall(r"\badvert_int\s+(\S+)", tracking)), default=1.0)
        resigning = {
            int(_value("virtual_router_id", one, "")): int(_value("priority", one, "100"))
            for one in instances
            if re.search(r"\b(nopreempt|preempt_delay)\b", one)
        }
    except ValueError as error:
        raise SetupRefused(f"/{CONFIGURATION}: {error}; write addresses and numbers out in this file") from None
    if not addresses:
        raise SetupRefused(f"/{CONFIGURATION} has no `virtual_ipaddress`: copy the block from /{PACKAGED}")
    return VirtualRouter(tuple(dict.fromkeys(addresses)), interval_s, resigning)


def _value(keyword: str, instance: str, default: str) -> str:
    found = re.search(rf"(?m)^\s*{keyword}\s+(\S+)", instance)
    return found[1] if found else default


def shared_address(text: str, interface: str | None) -> SharedAddress:
    """Return the address that an operator has given; without an interface, that with the network of the address.

    Raises:
        SetupRefused: it is no such address, no interface fits, or keepalived is not installed.
    """
    try:
        address = ip_interface(text)
    except ValueError:
        raise SetupRefused(f"--vip {text} is not an IP address: write it as 192.0.2.10/24") from None
    if address.is_loopback or address.is_multicast or address.is_unspecified:
        raise SetupRefused(f"--vip {text}: machines cannot have this address in a network")
    if interface is not None and interface not in psutil.net_if_addrs():
        raise SetupRefused(f"--vip-interface {interface}: this machine has no such interface")
    if interface is None and (interface := _interface_of(address)) is None:
        raise SetupRefused(f"no interface of this machine is in the network of {text}: name one by --vip-interface")
    if shutil.which("keepalived") is None:
        raise SetupRefused("--vip needs keepalived: run `apt install keepalived` first")
    return SharedAddress(address, interface)


def configuration(
    shared: SharedAddress,
    settings: Settings,
    listeners: Listeners,
    packaged: str,
    present: str,
    *,
    addresses: Collection[Address] = (),
) -> str:
    """Return keepalived's configuration; `present` is that of the machine, empty if it has none.

    `addresses` are those that the machine has now. With a shared one, the standby would check the holder.

    Raises:
        SetupRefused: the present one is the operator's, or the checks do not reach HAProxy or rosterd.
    """
    if present.strip() and OURS not in present:
        raise SetupRefused(
            f"/{CONFIGURATION} is not from `rosterd init`, and is not replaced: add what /{PACKAGED} has to it yourself"
        )
    text = present if present.strip() else packaged
    own = set(addresses) - {shared.address.ip, *_shared_in(present)}
    values = {
        "INTERFACE": shared.interface,
        "HAPROXY": _checked_endpoint(listeners, own, present),
        "ROSTERD": _admin_endpoint(settings),
    }
    if f"\n$ADDRESS={shared.address}\n" not in text:  # else the operator may have chosen another id
        values |= {"ADDRESS": str(shared.address), "ROUTER_ID": str(int(shared.address.ip) % 256 or 255)}
    for name, value in values.items():
        text = re.sub(rf"(?m)^\${name}=.*$", f"${name}={value}", text)
    return text


def _interface_of(address: IPv4Interface | IPv6Interface) -> str | None:
    """Return the interface whose network has the address; None if there is none."""
    for interface, present in psutil.net_if_addrs().items():
        for one in present:
            if one.family in (socket.AF_INET, socket.AF_INET6) and one.netmask:
                prefix = int(ip_address(one.netmask)).bit_count()
                if address.ip in ip_network((one.address.partition("%")[0], prefix), strict=False):
                    return interface
    return None


def moved_check(present: str, listeners: Listeners, addresses: Collection[Address]) -> str:
    """Return where keepalived has to check HAProxy if these listeners lack the present place; else an empty text.

    Raises:
        SetupRefused: no listener is fit for it.
    """
    checked = checked_endpoint(present)
    if checked is None or not listeners.lacks(checked):
        return ""
    return _checked_endpoint(listeners, set(addresses) - set(_shared_in(present)), present)


def _checked_endpoint(listeners: Listeners, own: Collection[Address], present: str) -> str:
    """Return where keepalived checks this machine's HAProxy. The present choice stays as long as it works."""
    binds = listeners.known.all
    candidates = list(_reachable(sorted(binds, key=_check_rank), own))
    candidates += _reachable(listeners.assumed.all, own)
    if not candidates:
        raise SetupRefused(
            "keepalived has to check HAProxy at an address of this machine, other than the shared one: add a "
            "section `frontend keepalived` with the line `bind 127.0.0.1:8405` to the template"
        )
    before = checked_endpoint(present)
    address, port = before if before is not None and before in candidates else candidates[0]
    return f"{address} {port}"


def _check_rank(bind: Bind) -> tuple[bool, bool, bool]:
    """Sort those last at which each check would reach a server, or be logged as a failed handshake."""
    return not bind.is_http, bind.has_tls, not bind.has_backend


def _reachable(binds: Iterable[Bind], own: Collection[Address]) -> Iterator[Endpoint]:
    for address, port in (each.endpoints[0] for each in binds):
        if address.is_unspecified:
            yield ip_address("127.0.0.1" if address.version == 4 else "::1"), port
        elif address.is_loopback or address in own:
            yield address, port


def _shared_in(text: str) -> tuple[Address, ...]:
    """Return the addresses that move, with any that the operator has added."""
    try:
        return virtual_router(text).addresses
    except SetupRefused:
        return ()


def unreached(shared: SharedAddress, listeners: Listeners) -> str:
    """Return a warning if no client of the shared address reaches a backend; otherwise an empty text."""
    address = shared.address.ip
    listening = (own for each in listeners.known.all if each.has_backend for own, _ in each.endpoints)
    if any(own == address or (own.is_unspecified and own.version >= address.version) for own in listening):
        return ""
    remedy = f"have it listen at every address, with {'[::]' if address.version == 6 else ''}:PORT"
    return f"HAProxy accepts no clients at {address}: {remedy}" if listeners.is_complete else ""


def _admin_endpoint(settings: Settings) -> str:
    """Return where rosterd responds without TLS."""
    listen = settings.admin.listen
    if listen.startswith("unix:") or settings.admin.tls_certificate_file is not None:
        raise SetupRefused("keepalived checks rosterd over TCP without TLS: change [admin] in the settings")
    host, port = split_host_port(listen)
    return f"{host} {port}"


HANDOVER: Final = "run/rosterd-handover"
"""The file that keepalived watches. It is gone after a boot."""

LOWERED: Final = 1
FAULT: Final = 254
"""Values in that file. keepalived multiplies them by the weight, and a product below -253 is a fault."""

LOWERED_BY: Final = 200
"""The weight in keepalived.conf."""

CLOSING: Final = "experimental-mode on; set var proc.handover int({})"
"""Has HAProxy close each connection after its response (haproxy.cfg.j2). A reload resets it."""

HAPROXY_WITHIN_S: Final = 2.0
LAST_REQUESTS_S: Final = 2.0

EARLIEST_MOVE: Final = 2
LATEST_MOVE: Final = 4
"""The address moves this many advertisement intervals after the priority was lowered (RFC 5798, section 6.1)."""

REACTS_WITHIN_S: Final = 0.5
"""How long keepalived may take to act on the file."""

MOVED_WITHIN_S: Final = 10.0
POLL_S: Final = 0.02


def hand_over(settings_file: Path | None, root: Path = ROOT) -> int:
    """Have another balancer take the address, and return when this machine does not have it.

    Raises:
        SetupRefused: there is no such address, or no other balancer takes it.
    """
    proxy = load(settings_file).proxy
    if os.geteuid() != 0:
        raise SetupRefused("this changes what keepalived does: run it as root")
    shared = virtual_router(_configuration(root))
    _end_in_order()
    if not _has_any(shared):
        _tell_keepalived(root, LOWERED)
    else:
        with _connections_closing(proxy.runtime_socket), undone_if_stopped(root):
            time.sleep(proxy.keep_alive_timeout_s)
            _move(shared, root)
    click.echo(f"this machine does not have {shared}, and does not take it until `rosterd handover --end` or a boot")
    return 0


def end_handover(root: Path = ROOT) -> int:
    """Let this machine take the address again if another balancer fails."""
    (root / HANDOVER).unlink(missing_ok=True)
    return 0


def _configuration(root: Path) -> str:
    try:
        return (root / CONFIGURATION).read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""


@contextmanager
def _connections_closing(runtime_socket: Path) -> Iterator[None]:
    """Have HAProxy close each connection after its next response. One that does not respond changes nothing."""
    haproxy = HAProxySocket(runtime_socket, HAPROXY_WITHIN_S)
    with contextlib.suppress(ProxyUnreachable):
        asyncio.run(haproxy.ask(CLOSING.format(1)))
    try:
        yield
    finally:
        with contextlib.suppress(ProxyUnreachable):
            asyncio.run(haproxy.ask(CLOSING.format(0)))


def _end_in_order() -> None:
    """Undo the handover on SIGTERM and SIGHUP too, as on Ctrl-C."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


def _tell_keepalived(root: Path, value: int) -> None:
    (root / HANDOVER).write_text(f"{value}\n", encoding="ascii")


@contextmanager
def undone_if_stopped(root: Path) -> Iterator[None]:
    """Let this machine take the address again if its handover fails or is interrupted."""
    try:
        yield
    except OSError as error:
        end_handover(root)
        raise SetupRefused(f"this machine cannot give its address away, and keeps it: {error}") from error
    except BaseException:
        end_handover(root)
        raise


def _move(shared: VirtualRouter, root: Path) -> None:
    """Let the last requests end, and have another balancer take the addresses."""
    connections = _Connections(shared.addresses)

    def has_moved() -> bool:
        if not _has_any(shared):
            return True
        connections.are_closed()
        return False

    held_s = LATEST_MOVE * shared.interval_s
    with _connections_held(shared.addresses, LAST_REQUESTS_S + held_s * (2 if shared.resigning else 1)):
        if shared.resigning:
            _wait(connections.are_closed, LAST_REQUESTS_S)
            _resign(shared, root)
        else:
            # Requests also have the time until the earliest move, which shortens the wait of new connections.
            _wait(connections.are_closed, LAST_REQUESTS_S - EARLIEST_MOVE * shared.interval_s)
        _tell_keepalived(root, LOWERED)
        _wait(has_moved, held_s)
    if not _wait(has_moved, MOVED_WITHIN_S):
        raise SetupRefused(
            f"no other balancer takes {shared}, and this one keeps it: check that keepalived runs on another one, that "
            "it is not in a handover itself, and that `nopreempt` or `preempt_delay` is in this machine's "
            "configuration too if that one has it"
        )
    if connections.open:
        click.echo(f"connections that were still open, and are reset: {connections.open}")


def _resign(shared: VirtualRouter, root: Path) -> None:
    """Have keepalived give the addresses up, and wait until another balancer advertises them."""
    with vrrp.advertisements() as sockets:
        _tell_keepalived(root, FAULT)
        # A balancer answers within one interval (RFC 5798, section 6.4.2).
        priorities = vrrp.holders(sockets, shared.resigning, EARLIEST_MOVE * shared.interval_s + REACTS_WITHIN_S)
    if len(priorities) < len(shared.resigning):
        end_handover(root)
        _wait(lambda: _has_any(shared), LATEST_MOVE * shared.interval_s + REACTS_WITHIN_S)
        raise SetupRefused(
            f"no other balancer takes {shared}, and this one keeps it: check that keepalived runs on another one"
        )
    if any(priorities[each] <= max(1, own - LOWERED_BY) for each, own in shared.resigning.items()):
        raise SetupRefused(
            f"{shared} has moved to a balancer that is in a handover itself: do not stop this machine before "
            "`rosterd handover --end` has run there"
        )


class _Connections:
    """Counts the open connections of the shared addresses."""

    def __init__(self, addresses: Sequence[Address]) -> None:
        self._addresses = addresses
        self.open = 1

    def are_closed(self) -> bool:
        """Count again. The kernel's list can miss a connection that changes its state, so two counts must be 0."""
        before = self.open
        self.open = sum(map(open_connections, self._addresses))
        return not (before or self.open)


def _has_any(shared: VirtualRouter) -> bool:
    present = read_addresses()
    return any(address in present for address in shared.addresses)


def _wait(condition: Callable[[], bool], within_s: float) -> bool:
    give_up_at = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > give_up_at:
            return False
        time.sleep(POLL_S)
    return True


def _connections_held(addresses: Sequence[Address], longest_s: float) -> AbstractContextManager[None]:
    if nft := shutil.which("nft"):
        return new_connections_held(addresses, longest_s, nft)
    click.echo("requests that are in progress fail: `apt install nftables` prevents it", err=True)
    return contextlib.nullcontext()
