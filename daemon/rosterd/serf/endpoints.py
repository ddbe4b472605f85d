"""The gossip endpoints, address and port, of Serf's members. Pure."""

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from rosterd.model import Address, Endpoint, MemberRecord, Snapshot
from rosterd.model.seed import Seed

_ALIVE: Final = b"alive"
_IPV4_MAPPED_PREFIX: Final = IPv6Address("::ffff:0:0").packed[:12]


def text_of(endpoint: Endpoint) -> str:
    """Return the endpoint as an argument of `join`: host:port, an IPv6 address in brackets."""
    address, port = endpoint
    return str(Seed(str(address), port))


def other_alive_members(snapshot: Snapshot) -> tuple[MemberRecord, ...]:
    """Return the alive members that gossip, except the local agent itself."""
    alive = (record for record in snapshot.records if record.status == _ALIVE and not record.is_listed)
    return tuple(record for record in alive if record.name != snapshot.agent)


def endpoint_of(record: MemberRecord) -> Endpoint | None:
    """Return where a member gossips; None if its address is invalid."""
    address = _address(record.address)
    return None if address is None else (address, record.port)


def missing_endpoints(wanted: Iterable[Endpoint], snapshot: Snapshot) -> tuple[Endpoint, ...]:
    """Return the wanted endpoints at which no alive member gossips, each once, in the given order.

    Addresses are compared as the agent sends them: parsing those of ten thousand members takes a quarter of a second.
    """
    present = {(record.address, record.port) for record in snapshot.records if record.status == _ALIVE}
    unique = dict.fromkeys(wanted)
    return tuple(endpoint for endpoint in unique if present.isdisjoint(_raw_forms(endpoint)))


def _raw_forms(endpoint: Endpoint) -> list[tuple[bytes, int]]:
    """Return the forms in which an agent may send an endpoint: an IPv4 address has four bytes or sixteen."""
    address, port = endpoint
    forms = [(address.packed, port)]
    if address.version == 4:
        forms.append((_IPV4_MAPPED_PREFIX + address.packed, port))
    return forms


def _address(packed: bytes) -> Address | None:
    if len(packed) == 4:
        return IPv4Address(packed)
    if len(packed) != 16:
        return None
    address = IPv6Address(packed)
    return address.ipv4_mapped or address
