"""Finds the address that a machine's Serf agent needs as a setting, if the agent itself would find none or a wrong one.

Serf takes the address of the default route if that is private, and otherwise any private IPv4 address: that of Docker's
bridge too, where no other machine can reach it. It does not start on a machine without a private one: a rented server
with a public address alone, or a machine with IPv6 alone.
"""

from __future__ import annotations

import contextlib
import fcntl
import ipaddress
import socket
import struct
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd_node.agent_settings import GOSSIP_PORT
from rosterd_node.shared.endpoints import split_endpoint

if TYPE_CHECKING:
    from collections.abc import Sequence

ELSEWHERE = ("192.0.2.1", "2001:db8::1")
"""No machine has these addresses, so packets to them would take the default route. None is sent."""

SIOCGIFADDR = 0x8915
"""Asks the kernel for the address of an interface (netdevice(7))."""

INTERFACES = Path("/sys/class/net")
IPV6_ADDRESSES = Path("/proc/net/if_inet6")
"""Missing if the kernel has no IPv6."""
_GLOBAL_SCOPE = "00"


def own_address(seeds: Sequence[str], outer: Sequence[str]) -> str | None:
    """Return the address at which the other machines reach this one; None if it has no network.

    `outer` has the IPv4 addresses of this machine's networks: the first balancer, which has no seeds, prefers a private
    one of them.
    """
    default = source_of(ELSEWHERE[0])
    private = [address for address in outer if is_private(address)]
    preferred = default if default in private else next(iter(private), None)
    hosts = (split_endpoint(seed, GOSSIP_PORT)[0] for seed in seeds)
    return next(filter(None, map(source_of, hosts)), None) or preferred or default or source_of(ELSEWHERE[1])


def is_found_by_serf(address: str) -> bool:
    """Return True if Serf takes this address by itself: it need not be named, and may change, for example by DHCP."""
    return is_private(address) and address == source_of(ELSEWHERE[0])


def is_private(address: str) -> bool:
    """Return True for an address that Serf may take by itself."""
    parsed = ipaddress.ip_address(address)
    return not (parsed.is_global or parsed.is_loopback or parsed.is_link_local)


def outer_addresses() -> list[str]:
    """Return the first IPv4 address of each interface that can reach other machines."""
    found: list[str] = []
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        for _, name in socket.if_nameindex():
            with contextlib.suppress(OSError):  # this interface has none
                answer = fcntl.ioctl(asking, SIOCGIFADDR, struct.pack("256s", name.encode()))
                if not is_inner_bridge(INTERFACES / name):
                    found.append(socket.inet_ntoa(answer[20:24]))
    return found


def has_outer_ipv6() -> bool:
    """Return True if this machine has an IPv6 address that is neither link-local nor for its containers alone."""
    if not IPV6_ADDRESSES.exists():
        return False
    rows = map(str.split, IPV6_ADDRESSES.read_text(encoding="utf-8").splitlines())
    return any(scope == _GLOBAL_SCOPE and not is_inner_bridge(INTERFACES / name) for *_, scope, _flags, name in rows)


def is_inner_bridge(interface: Path) -> bool:
    """Return True for a bridge without a network card, bond or VLAN: containers or virtual machines alone are there."""
    ports = [port.resolve().parent for port in interface.glob("brif/*")]
    return (interface / "bridge").exists() and not any(
        (port / "device").exists() or any(port.glob("lower_*")) for port in ports
    )


def source_of(address: str) -> str | None:
    """Return the address from which a packet to `address` would leave; None if there is no route to it."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as trial:
            trial.connect((address, GOSSIP_PORT))
            return str(trial.getsockname()[0])
    except OSError:
        return None
