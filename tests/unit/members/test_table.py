"""The member table: each transition of a member, and a model of all of them together."""

from collections.abc import Container, Iterable
from dataclasses import replace
from random import Random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, RuleBasedStateMachine, consumes, invariant, precondition, rule

from rosterd.members.table import EMPTY, Table, advance, advance_incrementally, describe_update, inherit
from rosterd.members.validation import TagRules, may_have_service_tags
from rosterd.model import Change, Entry, Member, MemberRecord, Quarantined, Status, Transition
from rosterd.settings import ServiceSettings
from testbed.members import EVERY_NAME, STATUSES, clusters, hostile_records, record, table_of


def step(
    table: Table, now: float, *records: MemberRecord, served: Container[str] = EVERY_NAME
) -> tuple[Table, tuple[Change, ...]]:
    """Advance the table by one reply."""
    return advance(table, records, now, served=served)


def transitions_of(changes: Iterable[Change]) -> list[tuple[str, Transition]]:
    """Return the names of the changed members, with their transitions."""
    return [(change.name, change.transition) for change in changes]


def statuses(table: Table) -> dict[str, tuple[Status, float]]:
    """Return the status of each member, with its time."""
    return {name: (entry.status, entry.since) for name, entry in table.entries.items()}


def alive(table: Table) -> dict[str, object]:
    """Return the parsed record of each alive member."""
    return {name: entry.subject for name, entry in table.entries.items() if entry.status is Status.ALIVE}


@given(st.lists(clusters, min_size=1, max_size=6), st.frozensets(st.sampled_from(["web-0", "web-1", "web-2"])))
def test_table_from_changed_records_equals_the_complete_one(
    replies: list[list[MemberRecord]], served: frozenset[str]
) -> None:
    table, last = EMPTY, dict[bytes, MemberRecord]()
    for now, reply in enumerate(replies):
        records = {each.name: each for each in reply}
        before = table
        table, changes = advance(before, reply, now, served=served)
        if last.keys() <= records.keys():
            some = advance_incrementally(
                before, [each for each in reply if last.get(each.name) != each], now, served=served
            )
            assert some in (None, (table, changes))
            assert some is None or some[0].unlisted == table.unlisted
            stay = before.unlisted <= served and before.unlisted.isdisjoint(each.name.decode() for each in reply)
            assert some is not None or not stay or any(each.status == b"none" for each in reply)
        last = records


def test_member_of_which_only_the_status_has_changed_is_not_validated_again() -> None:
    """That would take a fourth of the time in which the failure of thousands of members is decided on."""
    before = table_of(record("web-1"))
    after, _ = advance(before, [record("web-1", status="failed")], 1.0, served=())
    assert after.entries["web-1"].status is Status.FAILED
    assert after.entries["web-1"].subject is before.entries["web-1"].subject


class TestTransitions:
    """One member, transition by transition."""

    def test_new_member_is_reported_as_joined(self) -> None:
        """The change has its address and port."""
        table, changes = step(EMPTY, 5.0, record("web-1", "10.0.0.7", node="shop", port="80"))
        assert statuses(table) == {"web-1": (Status.ALIVE, 5.0)}
        assert changes == (Change(Transition.JOINED, "web-1", "shop", "10.0.0.7 port 80"),)

    def test_new_member_without_a_port_is_reported_with_its_address(self) -> None:
        """It has the port of the service then."""
        _, changes = step(EMPTY, 5.0, record("web-1", "10.0.0.7"))
        assert changes == (Change(Transition.JOINED, "web-1", "web-1", "10.0.0.7"),)

    @pytest.mark.parametrize(
        ("status", "transitions"),
        [
            ("alive", [Transition.JOINED]),
            ("leaving", [Transition.LEAVING]),
            ("left", []),
            ("failed", []),
        ],
    )
    def test_first_record_of_a_member_gives_its_transition(self, status: str, transitions: list[Transition]) -> None:
        """A member that had left or failed before the daemon started is in the table, and no change is reported."""
        table, changes = step(EMPTY, 0.0, record("web-1", status=status))
        assert statuses(table) == {"web-1": (Status(status), 0.0)}
        assert [change.transition for change in changes] == transitions

    @pytest.mark.parametrize(
        ("before", "after", "transition"),
        [
            ("alive", "leaving", Transition.LEAVING),
            ("alive", "left", Transition.LEFT),
            ("alive", "failed", Transition.FAILED),
            ("leaving", "left", Transition.LEFT),
            ("leaving", "failed", Transition.FAILED),
            ("leaving", "alive", Transition.RETURNED),
            ("left", "alive", Transition.RETURNED),
            ("left", "failed", Transition.FAILED),
            ("left", "leaving", Transition.LEAVING),
            ("failed", "alive", Transition.RETURNED),
            ("failed", "left", Transition.LEFT),
            ("failed", "leaving", Transition.LEAVING),
        ],
    )
    def test_each_change_of_status_has_a_transition(self, before: str, after: str, transition: Transition) -> None:
        """The time of the new status begins with the change."""
        table, changes = step(table_of(record("web-1", status=before)), 7.0, record("web-1", status=after))
        assert transitions_of(changes) == [("web-1", transition)]
        assert statuses(table) == {"web-1": (Status(after), 7.0)}

    @pytest.mark.parametrize("status", STATUSES)
    def test_equal_record_is_no_change(self, status: str) -> None:
        """The time of the status is kept."""
        before = table_of(record("web-1", status=status))
        table, changes = step(before, 9.0, record("web-1", status=status))
        assert changes == ()
        assert table == before

    def test_changed_tag_is_an_update(self) -> None:
        """The status and its time are kept, and the change describes the difference."""
        table, changes = step(table_of(record("web-1")), 3.0, record("web-1", weight="10", role="spare"))
        detail = "tag role backend to spare, tag weight set to 10"
        assert changes == (Change(Transition.UPDATED, "web-1", "web-1", detail),)
        assert statuses(table) == {"web-1": (Status.ALIVE, 0.0)}

    def test_removed_tag_is_an_update_with_its_last_value(self) -> None:
        """An operator may need to restore it."""
        _, changes = step(table_of(record("web-1", weight="10")), 3.0, record("web-1"))
        assert [change.detail for change in changes] == ["tag weight removed (was 10)"]

    def test_changed_address_is_an_update(self) -> None:
        """A node may return at another address under the same name, without leaving first."""
        _, changes = step(table_of(record("web-1", "10.0.0.1")), 3.0, record("web-1", "10.0.0.2"))
        assert changes == (Change(Transition.UPDATED, "web-1", "web-1", "address 10.0.0.1 to 10.0.0.2"),)

    def test_changed_gossip_port_is_no_change(self) -> None:
        """No server uses the gossip port. The table still keeps the newest record."""
        moved = record("web-1")._replace(port=7999)
        table, changes = step(table_of(record("web-1")), 3.0, moved)
        assert changes == ()
        assert table.entries["web-1"].record == moved

    @pytest.mark.parametrize("status", ["leaving", "left"])
    def test_member_that_vanishes_after_it_left_is_reaped(self, status: str) -> None:
        """It is forgotten at once, and the change has its last status."""
        table, changes = step(table_of(record("web-1", status=status)), 3.0, served=())
        assert table == EMPTY
        assert changes == (Change(Transition.REAPED, "web-1", "web-1", f"was {status}"),)

    @pytest.mark.parametrize("status", ["leaving", "left"])
    def test_member_that_left_is_kept_while_its_server_is_served(self, status: str) -> None:
        """It may be the last one that answers. That it has left must be known as long as it is served."""
        before = table_of(record("web-1", status=status))
        assert step(before, 3.0) == (before, ())
        assert step(before, 4.0, served=())[0] == EMPTY

    def test_failed_member_that_vanishes_is_kept_while_it_is_served(self) -> None:
        """The agent may have been restarted. The time of the failure is kept, also when the member is listed again."""
        table, _ = step(table_of(record("web-1")), 1.0, record("web-1", status="failed"))
        table, changes = step(table, 3.0)
        assert changes == (Change(Transition.REAPED, "web-1", "web-1", "was failed"),)
        assert statuses(table) == {"web-1": (Status.UNSEEN, 1.0)}
        table, _ = step(table, 5.0, record("web-1", status="failed"))
        assert statuses(table) == {"web-1": (Status.FAILED, 1.0)}

    @pytest.mark.parametrize("status", ["alive", "failed"])
    def test_member_that_vanishes_and_is_not_served_is_forgotten(self, status: str) -> None:
        """It has no server to hold, but the change is reported."""
        table, changes = step(table_of(record("web-1", status=status)), 3.0, served=())
        assert table == EMPTY
        assert transitions_of(changes) == [("web-1", Transition.UNSEEN if status == "alive" else Transition.REAPED)]

    def test_served_alive_member_that_vanishes_is_unseen(self) -> None:
        """It is kept with its last record."""
        before = table_of(record("web-1"))
        table, changes = step(before, 3.0)
        assert changes == (Change(Transition.UNSEEN, "web-1", "web-1", ""),)
        assert table.entries["web-1"] == replace(before.entries["web-1"], status=Status.UNSEEN, since=3.0)

    def test_unseen_member_is_forgotten_when_it_is_no_longer_served(self) -> None:
        """Until then, replies without it change nothing."""
        table, _ = step(table_of(record("web-1")), 10.0)
        table, changes = step(table, 1_000_000.0)
        assert (statuses(table), changes) == ({"web-1": (Status.UNSEEN, 10.0)}, ())
        assert step(table, 1_000_001.0, served=()) == (EMPTY, ())

    def test_members_that_vanish_together_are_treated_by_their_own_status(self) -> None:
        """Those that left are kept as left, and the others are unseen."""
        left, lost = ([f"{kind}-{number}" for number in range(8)] for kind in ("left", "lost"))
        before = table_of(*(record(name, status="left") for name in left), *map(record, lost))
        table, changes = step(before, 3.0)
        assert transitions_of(changes) == [(name, Transition.UNSEEN) for name in lost]
        assert {name for name, entry in table.entries.items() if entry.status is Status.LEFT} == set(left)

    @pytest.mark.parametrize("word", ["none", "", "unseen", "dead"])
    def test_member_with_an_unknown_status_counts_as_absent(self, word: str) -> None:
        """The members after it in the list are still read."""
        assert step(EMPTY, 0.0, record("web-1", status=word)) == (EMPTY, ())
        assert step(EMPTY, 0.0, record("web-1", status=word), record("web-2")) == step(EMPTY, 0.0, record("web-2"))
        table, _ = step(table_of(record("web-1")), 3.0, record("web-1", status=word))
        assert statuses(table) == {"web-1": (Status.UNSEEN, 3.0)}


class TestSequences:
    """Sequences of replies, as in real clusters."""

    def test_member_that_returns_with_another_role_has_its_newest_tags(self) -> None:
        """It left as a backend and returns with another role."""
        table = table_of(record("web-1"))
        table, left = step(table, 1.0, record("web-1", status="left"))
        table, back = step(table, 2.0, record("web-1", role="cache"))
        assert transitions_of((*left, *back)) == [("web-1", Transition.LEFT), ("web-1", Transition.RETURNED)]
        subject = table.entries["web-1"].subject
        assert isinstance(subject, Member)
        assert subject.role == "cache"

    def test_last_status_of_a_member_counts(self) -> None:
        """The time is that of the last status, too."""
        table = EMPTY
        for now, status in enumerate(["alive", "leaving", "left", "alive"]):
            table, _ = step(table, float(now), record("web-1", status=status))
        assert statuses(table) == {"web-1": (Status.ALIVE, 3.0)}

    def test_leave_and_join_between_two_replies_are_no_change(self) -> None:
        """No reply showed the departure, and the record is the same."""
        before = table_of(record("web-1"))
        assert step(before, 60.0, record("web-1")) == (before, ())

    def test_restarted_container_is_a_second_member_at_the_same_address(self) -> None:
        """The new name joins while the old one has failed. Both are in the table."""
        table, changes = step(
            table_of(record("web-1a", "10.0.0.1")),
            8.0,
            record("web-1a", "10.0.0.1", "failed"),
            record("web-1b", "10.0.0.1"),
        )
        assert transitions_of(changes) == [("web-1a", Transition.FAILED), ("web-1b", Transition.JOINED)]
        assert statuses(table) == {"web-1a": (Status.FAILED, 8.0), "web-1b": (Status.ALIVE, 8.0)}

    def test_members_are_unseen_until_a_restarted_agent_reports_them(self) -> None:
        """The agent lists only itself at first, and the others one by one."""
        own, web = record("lb-1", "10.0.0.100", role="balancer"), [record(f"web-{n}", f"10.0.0.{n}") for n in (1, 2)]
        table, changes = step(table_of(own, *web), 10.0, own)
        assert transitions_of(changes) == [("web-1", Transition.UNSEEN), ("web-2", Transition.UNSEEN)]
        assert statuses(table)["lb-1"] == (Status.ALIVE, 0.0)
        table, changes = step(table, 12.0, own, web[0])
        assert transitions_of(changes) == [("web-1", Transition.RETURNED)]
        assert statuses(table)["web-1"] == (Status.ALIVE, 12.0)
        assert statuses(table)["web-2"] == (Status.UNSEEN, 10.0)

    @pytest.mark.parametrize("status", ["failed", "left", "leaving"])
    def test_unseen_member_can_return_with_another_status(self, status: str) -> None:
        """The restarted agent receives the status from other agents. The time of a failure is kept."""
        table, _ = step(table_of(record("web-1")), 10.0)
        table, changes = step(table, 12.0, record("web-1", status=status))
        assert transitions_of(changes) == [("web-1", Transition(status))]
        assert statuses(table) == {"web-1": (Status(status), 10.0 if status == "failed" else 12.0)}

    def test_each_of_a_hundred_updates_is_one_change(self) -> None:
        """The last one of them stays."""
        table = table_of(record("web-1", weight="0"))
        for weight in range(1, 101):
            table, changes = step(table, float(weight), record("web-1", weight=str(weight)))
            assert [change.detail for change in changes] == [f"tag weight {weight - 1} to {weight}"]
        subject = table.entries["web-1"].subject
        assert isinstance(subject, Member)
        assert subject.weight == 100
        assert statuses(table) == {"web-1": (Status.ALIVE, 0.0)}

    def test_changes_are_in_the_order_of_names(self) -> None:
        """The order of the reply does not matter."""
        records = [record(f"web-{number:02}", f"10.0.0.{number}") for number in range(1, 21)]
        _, changes = step(EMPTY, 0.0, *reversed(records))
        assert transitions_of(changes) == [(f"web-{number:02}", Transition.JOINED) for number in range(1, 21)]


class TestInherited:
    """Servers that HAProxy ran before the daemon started."""

    def test_inherited_servers_are_unseen_members(self) -> None:
        """Only their names are known."""
        assert inherit(["web-1"], 5.0).entries == {"web-1": Entry("web-1", Status.UNSEEN, 5.0, None, None)}

    def test_first_record_of_an_inherited_server_is_no_change(self) -> None:
        """A restart of the daemon must not log joins."""
        table, changes = step(inherit(["web-1"], 0.0), 2.0, record("web-1"))
        assert changes == ()
        assert statuses(table) == {"web-1": (Status.ALIVE, 2.0)}

    @pytest.mark.parametrize("status", ["leaving", "left", "failed"])
    def test_departure_of_an_inherited_server_is_a_change(self, status: str) -> None:
        """It may have left while no daemon was running."""
        _, changes = step(inherit(["web-1"], 0.0), 2.0, record("web-1", status=status))
        assert transitions_of(changes) == [("web-1", Transition(status))]

    def test_inherited_server_that_is_never_listed_is_forgotten(self) -> None:
        """Like every unseen member, it is forgotten when it is no longer served."""
        assert step(inherit(["web-1"], 0.0), 9.0, served=()) == (EMPTY, ())

    def test_inherited_server_with_invalid_tags_is_reported_as_quarantined_only(self) -> None:
        """Its presence is no change."""
        _, changes = step(inherit(["web-1"], 0.0), 2.0, record("web-1", port="x"))
        assert transitions_of(changes) == [("web-1", Transition.QUARANTINED)]


class TestQuarantine:
    """Members with invalid data are in the table, under a printable name."""

    def test_new_member_with_invalid_data_is_reported_as_joined_and_quarantined(self) -> None:
        """The change names the field, in printable text."""
        table, changes = step(EMPTY, 0.0, record("a\nb"))
        assert transitions_of(changes) == [(r"a\u000ab", Transition.JOINED), (r"a\u000ab", Transition.QUARANTINED)]
        assert isinstance(table.entries[r"a\u000ab"].subject, Quarantined)
        assert all(text.isprintable() for change in changes for text in (change.name, change.node, change.detail))

    def test_change_to_quarantine_has_the_address_of_the_member_if_it_is_valid(self) -> None:
        """The address may be the only sign of where the member is."""
        for address, place in ((b"\x0a\0\0\1", "10.0.0.1: "), (b"", "")):
            _, changes = step(EMPTY, 0.0, record("web-1", port="0")._replace(address=address))
            (detail,) = (change.detail for change in changes if change.transition is Transition.QUARANTINED)
            assert detail.startswith(f"{place}{'tag port' if place else 'address has 0 bytes'}")

    def test_quarantine_is_reported_once_for_each_reason(self) -> None:
        """Other changes of the member are not reported meanwhile."""
        before = table_of(record("web-1", port="x"))
        _, changes = step(before, 1.0, record("web-1", port="x", rack="7"))
        assert changes == ()
        _, changes = step(before, 1.0, record("web-1", port="y"))
        assert transitions_of(changes) == [("web-1", Transition.QUARANTINED)]

    def test_unchanged_member_in_quarantine_keeps_its_entry(self) -> None:
        """It is not parsed again with each reply."""
        before = table_of(record("web-1", port="x"))
        table, _ = step(before, 1.0, record("web-1", port="x"))
        assert table.entries["web-1"] is before.entries["web-1"]

    def test_end_of_a_quarantine_is_an_update(self) -> None:
        """The change has no list of tags, because the last valid ones are unknown."""
        table, changes = step(table_of(record("web-1", port="x")), 1.0, record("web-1", port="80"))
        assert changes == (Change(Transition.UPDATED, "web-1", "web-1", "parses again"),)
        assert isinstance(table.entries["web-1"].subject, Member)

    def test_member_with_invalid_data_does_not_change_the_others(self) -> None:
        """The others are the same as without it."""
        alone, _ = step(EMPTY, 0.0, record("web-2", "10.0.0.2"))
        beside, _ = step(EMPTY, 0.0, record("a b"), record("web-2", "10.0.0.2"))
        assert beside.entries["web-2"] == alone.entries["web-2"]

    def test_change_to_quarantine_has_no_list_of_differences(self) -> None:
        """The reason of the quarantine is enough."""
        assert describe_update(None, Quarantined("a", "b")) == ""


class TestCount:
    """Numbers of members."""

    def test_members_are_counted_by_status(self) -> None:
        """The numbers are in the order of the statuses."""
        table = table_of(record("a"), record("b"), record("c", status="failed"))
        assert [table.count(status) for status in Status] == [2, 0, 0, 1, 0]


@given(clusters, clusters, st.randoms(use_true_random=False))
def test_table_does_not_depend_on_the_order_of_a_reply(
    first: list[MemberRecord], second: list[MemberRecord], rng: Random
) -> None:
    """The agent lists its members in any order."""
    table = table_of(*first)
    expected = step(table, 1.0, *second)
    rng.shuffle(second)
    assert step(table, 1.0, *second) == expected


@given(st.lists(hostile_records, max_size=4, unique_by=lambda member: member.name))
def test_any_reply_can_be_read(records: list[MemberRecord]) -> None:
    """No input from the network causes an exception. All names are printable, and an equal reply changes nothing."""
    table, changes = step(EMPTY, 0.0, *records)
    assert all(name.isprintable() and entry.name == name for name, entry in table.entries.items())
    assert all(change.detail.isprintable() for change in changes)
    assert step(table, 1.0, *records) == (table, ())


class TableMachine(RuleBasedStateMachine):
    """A cluster with random changes, its table, and a model that has the status of each name with its time."""

    names = Bundle("names")

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self.cluster: dict[str, MemberRecord] = {}
        self.table = EMPTY
        self.model: dict[str, tuple[Status, float]] = {}
        self.served: set[str] = set()

    @rule(number=st.integers(1, 5))
    def toggle_served(self, number: int) -> None:
        """Serve a member, or serve it no longer."""
        self.served ^= {f"web-{number}"}

    @rule(target=names, number=st.integers(1, 5), weight=st.integers(0, 2), status=st.sampled_from(STATUSES))
    def set_member(self, number: int, weight: int, status: str) -> str:
        """Add a member, or change it in any way."""
        name = f"web-{number}"
        self.cluster[name] = record(name, f"10.0.0.{number}", status, weight=str(weight))
        return name

    @rule(name=consumes(names))
    def remove_member(self, name: str) -> None:
        """Remove a member from the agent's list."""
        self.cluster.pop(name, None)

    @precondition(lambda self: self.cluster)
    @rule()
    def restart_agent(self) -> None:
        """Remove all members from the agent's list."""
        self.cluster.clear()

    @rule(seconds=st.sampled_from([0.0, 1.0, 1000.0]))
    def advance_time(self, seconds: float) -> None:
        """Let time pass without another change."""
        self.now += seconds

    @rule()
    def read_members(self) -> None:
        """Read the next reply of the agent."""
        before = self.table
        self.table, changes = step(before, self.now, *self.cluster.values(), served=self.served)
        self._advance_model()
        assert [change.name for change in changes] == sorted(change.name for change in changes)
        assert {change.name for change in changes} <= before.entries.keys() | self.table.entries.keys()
        if not changes:
            assert alive(self.table) == alive(before)

    def _advance_model(self) -> None:
        for name in self.model.keys() | self.cluster.keys():
            status, since = self.model.get(name, (None, self.now))
            if name in self.cluster:
                new = Status(self.cluster[name].status.decode())
                keeps_time = new is status or (status, new) == (Status.UNSEEN, Status.FAILED)
                self.model[name] = (new, since if keeps_time else self.now)
            elif name not in self.served:
                del self.model[name]
            elif status not in (Status.LEAVING, Status.LEFT, Status.UNSEEN):
                self.model[name] = (Status.UNSEEN, self.now if status is Status.ALIVE else since)

    @invariant()
    def equals_the_model(self) -> None:
        """Compare status and time of each member with the model."""
        assert statuses(self.table) == self.model

    @invariant()
    def has_the_newest_records(self) -> None:
        """Each member has the data of its newest record, also while it is unseen."""
        for name, entry in self.table.entries.items():
            assert entry.name == name
            assert isinstance(entry.subject, Member)
            assert entry.record is not None
            assert entry.subject.weight == int(entry.record.tags[b"weight"])


TestTableMachine = TableMachine.TestCase
TestTableMachine.settings = settings(
    max_examples=60, stateful_step_count=30, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)


def test_tag_for_a_new_service_counts_without_a_look_at_the_other_members():
    records = [record("web-1", **{"port.shop": "81"}), record("web-2")]
    services = [ServiceSettings(name="shop")]
    before, _ = advance(EMPTY, records, 0.0, served=())
    some = advance_incrementally(
        before, filter(may_have_service_tags, records), 1.0, served=(), rules=TagRules.of(services)
    )
    assert some == advance(before, records, 1.0, served=(), services=services)
    assert some[0].rules == TagRules.of(services)
    assert some[0].entries["web-1"].subject.service_tags["shop"].port == 81
