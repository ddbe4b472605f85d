"""Snapshots from the member lists of the Serf client."""

from rosterd.serf.rpc import Snapshots
from serf_rpc.session import MemberList
from serf_rpc.values import Member, Stats

STATS = Stats((b"1", b"2", b"0", b"0", b"1", b"3"), 3, b"lb", encrypted=True)


def member(number: int, **tags: str) -> Member:
    """Return a member of the Serf client."""
    raw_tags = {key.encode(): value.encode() for key, value in tags.items()}
    return Member(f"web-{number}".encode(), bytes((10, 0, 0, number)), 7946, raw_tags, b"alive")


def test_snapshot_has_all_values_of_the_member_list() -> None:
    snapshot = Snapshots().of(MemberList((member(1), member(2, weight="7")), STATS))
    assert [(each.name, each.address[-1], each.port, each.status) for each in snapshot.records] == [
        (b"web-1", 1, 7946, b"alive"),
        (b"web-2", 2, 7946, b"alive"),
    ]
    assert snapshot.records[1].tags == {b"weight": b"7"}
    assert (snapshot.health_score, snapshot.agent, snapshot.encrypted) == (3, b"lb", True)


def test_unchanged_member_keeps_its_record() -> None:
    snapshots, kept = Snapshots(), member(1)
    before = snapshots.of(MemberList((kept, member(2)), STATS))
    after = snapshots.of(MemberList((kept, member(2, weight="7")), STATS))
    assert after.records[0] is before.records[0]
    assert after.records[1].tags == {b"weight": b"7"}
