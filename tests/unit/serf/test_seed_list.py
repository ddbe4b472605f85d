"""Seeds as text, and which of them are missing among the members."""

from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address

import pytest

from rosterd.model import MemberRecord, Snapshot
from rosterd.model.seed import Seed, parse_seed
from rosterd.serf.endpoints import endpoint_of, missing_endpoints, other_alive_members

ONE = (IPv4Address("10.0.0.1"), 7946)
TWO = (IPv4Address("10.0.0.2"), 7946)
SIX = (IPv6Address("fd00::6"), 7946)


def table(*rows: tuple[bytes, int, bytes]) -> Snapshot:
    """Return a snapshot with a member for each (address, port, status)."""
    return Snapshot(
        tuple(MemberRecord(b"n%d" % n, address, port, {}, status) for n, (address, port, status) in enumerate(rows)), 0
    )


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("cluster", "cluster", 7946),
        ("cluster.example:7000", "cluster.example", 7000),
        ("10.0.0.1", "10.0.0.1", 7946),
        (" 10.0.0.1:1 ", "10.0.0.1", 1),
        ("[fd00::6]", "fd00::6", 7946),
        ("[fd00::6]:65535", "fd00::6", 65535),
        ("fd00::6", "fd00::6", 7946),
    ],
)
def test_seed_is_a_host_with_or_without_a_port(text: str, host: str, port: int) -> None:
    """Hosts are names, IPv4 and IPv6 addresses. The default is the gossip port."""
    assert parse_seed(text) == Seed(host, port)


@pytest.mark.parametrize(
    "text",
    [
        "",
        ":7946",
        "host:",
        "host:0",
        "host:65536",
        "host:x",
        "host:٣",
        "a b",
        "[::1",
        "[cluster]:1",
        "[::1]7",
        "1:2:3",
        "a/b",
    ],
)
def test_invalid_seed_is_refused_with_its_text(text: str) -> None:
    with pytest.raises(ValueError, match=r"must be 1 to 65535|is not a host") as raised:
        parse_seed(text)
    assert repr(text) in str(raised.value)


@pytest.mark.parametrize("text", ["cluster:7946", "10.0.0.1:7000", "[fd00::6]:7946"])
def test_text_of_a_seed_is_what_it_was_parsed_from(text: str) -> None:
    """The join command of an agent takes this text."""
    assert str(parse_seed(text)) == text


def test_seed_is_missing_unless_its_member_is_alive() -> None:
    """A failed, leaving or left member is a reason to join again."""
    snapshot = table((ONE[0].packed, 7946, b"failed"), (TWO[0].packed, 7946, b"alive"), (SIX[0].packed, 7946, b"left"))
    assert missing_endpoints([ONE, TWO, SIX], snapshot) == (ONE, SIX)


def test_seed_with_another_gossip_port_is_missing() -> None:
    """Two agents may have the same address."""
    assert missing_endpoints([ONE], table((ONE[0].packed, 7947, b"alive"))) == (ONE,)


def test_each_missing_endpoint_is_returned_once_in_order() -> None:
    """Two names may lead to one node."""
    assert missing_endpoints([TWO, ONE, TWO], table()) == (TWO, ONE)


def test_ipv4_address_written_as_ipv6_is_the_same_node() -> None:
    """Go writes an IPv4 address in 4 bytes or in 16."""
    mapped = IPv6Address("::ffff:10.0.0.1").packed
    assert missing_endpoints([ONE], table((mapped, 7946, b"alive"))) == ()


def test_address_of_an_invalid_length_is_ignored() -> None:
    """No member may prevent the comparison."""
    members = table((b"", 1, b"alive"), (b"abc", 1, b"alive"), (SIX[0].packed, 7946, b"alive"))
    assert [endpoint_of(record) for record in other_alive_members(members)] == [None, None, SIX]
    assert missing_endpoints([ONE, SIX], members) == (ONE,)


def test_other_agents_are_all_alive_members_except_the_local_one() -> None:
    """The local agent need not join itself."""
    snapshot = table((b"\x0a\0\0\1", 7946, b"alive"), (b"\x0a\0\0\2", 7946, b"alive"), (b"\x0a\0\0\3", 7946, b"left"))
    assert [endpoint_of(record) for record in other_alive_members(replace(snapshot, agent=b"n1"))] == [ONE]
    assert [endpoint_of(record) for record in other_alive_members(snapshot)] == [ONE, TWO]
