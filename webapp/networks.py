"""The networks from which a node's delay may be set: this machine's own, and those that the environment names.

A machine's own are the loopback networks, and the network of each address that it has. One that covers every address is
none.
"""

import socket
from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import TYPE_CHECKING

import psutil

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

Network = IPv4Network | IPv6Network

LOOPBACK: tuple[Network, ...] = (IPv4Network("127.0.0.0/8"), IPv6Network("::1/128"))


def read_own_networks() -> tuple[Network, ...]:
    """Return the networks of this machine."""
    return own_networks(
        (each.address, each.netmask)
        for addresses in psutil.net_if_addrs().values()
        for each in addresses
        if each.family in (socket.AF_INET, socket.AF_INET6)
    )


def own_networks(addresses: Iterable[tuple[str, str | None]]) -> tuple[Network, ...]:
    """Return the networks of addresses, each with its mask, and loopback."""
    return tuple(dict.fromkeys((*LOOPBACK, *_networks(addresses))))


def _networks(addresses: Iterable[tuple[str, str | None]]) -> Iterator[Network]:
    for address, mask in addresses:
        length = int(ip_address(mask)).bit_count() if mask else 0
        if length > 0:
            yield ip_network(f"{address.partition('%')[0]}/{length}", strict=False)


def is_within(text: str, networks: Iterable[Network]) -> bool:
    """Return whether the text is an address in one of the networks; an IPv4 address may be written as IPv6."""
    try:
        address = ip_address(text)
    except ValueError:
        return False
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        address = address.ipv4_mapped
    return any(address in network for network in networks)
