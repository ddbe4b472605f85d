"""What two lists of networks have in common. Pure. A list may have thousands, such as those of a country."""

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Network, IPv6Network
from typing import TypeAlias

Network: TypeAlias = IPv4Network | IPv6Network


def intersection(one: tuple[Network, ...], other: tuple[Network, ...]) -> tuple[Network, ...]:
    """Two networks that overlap have the smaller one in common."""
    return tuple(dict.fromkeys((*_within(one, other), *_within(other, one))))


def _within(networks: Iterable[Network], enclosing: Iterable[Network]) -> Iterator[Network]:
    prefixes = set(map(_prefix, enclosing))
    lengths = set(map(len, prefixes))
    for network in networks:
        prefix = _prefix(network)
        if any(prefix[:length] in prefixes for length in lengths):
            yield network


def _prefix(network: Network) -> str:
    """Return the family and the fixed bits, with which the prefix of each subnet begins."""
    bits = format(network.network_address, "b")
    return f"{network.version}:{bits[: network.prefixlen]}"
