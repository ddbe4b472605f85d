"""Members that the agent sends again are not decoded again, with the same result."""

from itertools import permutations

import msgpack

from serf_rpc import requests
from serf_rpc.messages import Members
from serf_rpc.protocol import Wire
from serf_rpc.seen_members import MAX_BYTES, SeenMembers
from serf_rpc.values import Member

TAGS = {b"role": b"web", b"port": b"80", b"zone": b"a"}


def table(wire: Wire, *members: dict[str, object]) -> tuple[Member, ...]:
    """Let the agent answer with these members, and return them."""
    seq, _ = wire.number(requests.members())
    (message,) = wire.receive(msgpack.packb({"Error": "", "Seq": seq}) + msgpack.packb({"Members": members}))
    assert isinstance(message, Members)
    return message.records


def encoded(name: str, tags: dict[bytes, bytes], status: str = "alive") -> dict[str, object]:
    """Return a member as the agent encodes it."""
    return {"Addr": b"\x7f\0\0\1", "Name": name, "Port": 7946, "Status": status, "Tags": tags}


def test_member_is_the_same_object_for_any_order_of_its_tags() -> None:
    """An agent sends them in another order each time."""
    wire = Wire()
    (first,) = table(wire, encoded("a", TAGS))
    for order in (*permutations(TAGS.items()), *permutations(TAGS.items())):
        assert table(wire, encoded("a", dict(order)))[0] is first


def test_change_of_one_member_and_its_reversal_are_seen() -> None:
    wire = Wire()
    before = table(wire, encoded("a", TAGS), encoded("b", TAGS))
    left = table(wire, encoded("a", TAGS, "left"), encoded("b", TAGS))
    back = table(wire, encoded("b", TAGS), encoded("a", TAGS))
    assert [member.raw_status for member in left] == [b"left", b"alive"]
    assert (left[1], back) == (before[1], before[::-1])


def test_memory_for_encoded_members_is_bounded() -> None:
    """Members may change their tags without limit."""
    seen, size = SeenMembers(), 64 * 1024
    for number in range(3 * MAX_BYTES // size):
        raw = number.to_bytes(4, "big") * (size // 4)
        seen.keep(raw, Member(raw[:4], b"", 1, {}, b"alive"))
        assert raw in seen.by_bytes
        assert sum(map(len, seen.by_bytes)) <= MAX_BYTES
