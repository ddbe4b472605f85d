"""Flap damping: members that leave and join repeatedly are damped for a while."""

import math
from collections.abc import Container, Mapping
from ipaddress import IPv4Address

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from rosterd.members.flap_damping import (
    MAX_PENALTIES,
    MIN_POINTS,
    DampedMembers,
    Key,
    Penalties,
    Penalty,
    points_of,
    updated_penalties,
)
from rosterd.members.table import EMPTY, Table, advance
from rosterd.model import MemberRecord
from rosterd.model.layered import MAX_CHANGES
from rosterd.policy import PolicyInput, ServersByBackend, decide
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import EVERY_NAME, record, table_of

LIMITS = PolicySettings(flap_limit=3, flap_half_life_s=10.0)
SERVICES = (ServiceSettings(name="nodes"),)


class History:
    """A table and its penalties over time."""

    def __init__(self, limits: PolicySettings = LIMITS, served: Container[str] = EVERY_NAME) -> None:
        self.limits = limits
        self.served = served
        self.table: Table = EMPTY
        self.penalties: Penalties = {}
        self.damped = DampedMembers()

    def receives(self, now: float, *records: MemberRecord) -> None:
        """Take a reply of the agent."""
        before = self.table
        self.table, _ = advance(before, records, now, served=EVERY_NAME)
        self.penalties = updated_penalties(
            self.penalties, before, self.table, self.served, self.limits, now, services=SERVICES
        )

    def flaps(self, times: int, *, begin: float = 0.0, period: float = 0.5, name: str = "web-1") -> float:
        """Let a member join and leave this number of times, and return the time of its last join."""
        for number in range(times):
            self.receives(begin + number * period, record(name))
            self.receives(begin + (number + 0.5) * period, record(name, status="leaving"))
        end = begin + times * period
        self.receives(end, record(name))
        return end

    def damping_end(self, now: float, name: str = "web-1") -> float | None:
        """Return the time until which a member is damped, or None."""
        return self.damped_until(now).get(name)

    def damped_until(self, now: float) -> Mapping[str, float]:
        """Return all damped members. The incremental result must equal the complete one."""
        self.damped.update_from(self.table)
        found = self.damped.until(self.penalties, self.limits, now)
        assert found == DampedMembers(self.table).until(self.penalties, self.limits, now)
        return found

    def strictly_damped_until(self, now: float) -> Mapping[str, float]:
        """Return the members that are damped even if no other would serve."""
        self.damped.update_from(self.table)
        return self.damped.strictly_until(self.penalties, self.limits, now)


def test_member_with_few_departures_is_not_damped() -> None:
    """There may be restarts, an update or a mistake."""
    history = History()
    assert history.damping_end(history.flaps(2)) is None


def test_member_at_the_limit_is_damped_until_half_of_it_is_left() -> None:
    """After four departures with a limit of three, 1.5 points are left after 14.15 s, with a half-life of 10 s."""
    history = History()
    until = history.damping_end(history.flaps(4, period=0.001))
    assert until == pytest.approx(14.15, abs=0.05)
    assert history.damping_end(14.0) == until
    assert history.damping_end(14.3) is None


def test_larger_penalty_of_name_and_endpoint_counts() -> None:
    """A member is damped until the penalties of its name and its endpoint are both small enough."""
    history = History()
    history.receives(0.0, record("web-1"))
    (entry,) = history.table.entries.values()
    at_name: Key = ("name", "web-1")
    at_endpoint: Key = ("endpoint", IPv4Address("10.0.0.1"), None)
    for more, less in ((at_name, at_endpoint), (at_endpoint, at_name)):
        penalties = {more: Penalty(8.0, 0.0), less: Penalty(4.0, 0.0)}
        damped = DampedMembers(history.table)
        ends = [damped.until({key: penalties[key]}, LIMITS, 0.0)["web-1"] for key in (less, more)]
        assert ends[0] < ends[1]
        assert damped.until(penalties, LIMITS, 0.0) == {"web-1": ends[1]}
        assert points_of(penalties, entry, LIMITS.flap_half_life_s, 0.0) == 8.0


def test_member_is_damped_at_the_limit_itself() -> None:
    """The limit is three departures, and ten times as many for strict damping."""
    history = History()
    history.receives(0.0, record("web-1"))
    damped = DampedMembers(history.table)
    for find, limit in ((damped.until, 3.0), (damped.strictly_until, 30.0)):
        ends = [bool(find({("name", "web-1"): Penalty(points, 1.0)}, LIMITS, 0.0)) for points in (limit, limit - 0.01)]
        assert ends == [True, False]


def test_only_alive_members_are_damped() -> None:
    """Others are not served anyway. The same holds for strict damping."""
    history = History()
    back = history.flaps(40, period=0.0001)
    assert history.damping_end(back) is not None
    history.receives(back, record("web-1", status="failed"))
    assert history.damping_end(back) is None
    assert history.strictly_damped_until(back) == {}


def test_member_that_never_changed_has_no_points() -> None:
    history = History()
    history.receives(0.0, record("web-1"))
    assert points_of(history.penalties, history.table.entries["web-1"], 10.0, 0.0) == 0.0


def test_member_that_keeps_flapping_is_damped_longer() -> None:
    """Each departure prolongs the damping."""
    history = History()
    first = history.damping_end(history.flaps(4, period=0.001))
    again = history.damping_end(history.flaps(4, begin=1.0, period=0.001))
    assert first is not None
    assert again is not None
    assert again > first + 5.0


def test_departures_far_apart_do_not_add_up() -> None:
    """Their points have decayed."""
    history = History()
    assert history.damping_end(history.flaps(20, period=60.0)) is None


def test_member_with_a_new_name_at_the_same_endpoint_is_damped() -> None:
    """A node may have a new name after each restart."""
    history = History()
    for number in range(4):
        name = f"web-{number}"
        history.receives(number * 0.01, record(name))
        history.receives(number * 0.01 + 0.005, record(name, status="failed"))
    history.receives(1.0, record("web-9"), record("other", "10.0.0.2"))
    assert history.damping_end(1.0, "web-9") is not None
    assert history.damping_end(1.0, "other") is None


def test_member_with_the_same_name_at_a_new_endpoint_is_damped() -> None:
    """A node that moves keeps its points."""
    history = History()
    for number in range(4):
        history.receives(number * 0.01, record("web-1", f"10.0.0.{number}"))
        history.receives(number * 0.01 + 0.005, record("web-1", f"10.0.0.{number}", "left"))
    history.receives(1.0, record("web-1", "10.0.0.99"))
    assert history.damping_end(1.0) is not None


def test_unseen_members_get_no_points() -> None:
    """The agent may have been restarted, so the members have not left."""
    history = History()
    for number in range(10):
        history.receives(float(number), record("web-1"))
        history.receives(number + 0.5)
    assert history.penalties == {}


def test_limit_zero_disables_damping() -> None:
    """This also applies to members that are damped already."""
    history = History(PolicySettings(flap_limit=0))
    assert history.damping_end(history.flaps(50)) is None
    history = History()
    back = history.flaps(5, period=0.001)
    assert history.damping_end(back) is not None
    history.limits = PolicySettings(flap_limit=0)
    assert history.damping_end(back) is None


def test_endpoint_gets_no_points_from_a_member_that_never_served_there() -> None:
    """Every program that reaches the gossip port may claim any endpoint, and leave it any number of times."""
    history = History(served={"web-5"})
    history.flaps(10, period=0.001, name="evil")
    history.receives(1.0, record("web-5"), record("evil"))
    assert history.damping_end(1.0, "web-5") is None
    assert history.damping_end(1.0, "evil") is not None


def test_name_that_looks_like_an_endpoint_is_not_taken_for_one() -> None:
    """Invalid names may have any text."""
    history = History()
    history.flaps(10, period=0.001, name="10.0.0.1 None")
    history.receives(1.0, record("web-5"))
    assert history.damping_end(1.0, "web-5") is None


def test_points_decay_by_half_in_each_half_life() -> None:
    """The list of members shows these points."""
    history = History()
    back = history.flaps(2, period=0.001)
    entry = history.table.entries["web-1"]
    assert points_of(history.penalties, entry, 10.0, back) == pytest.approx(2.0, abs=0.01)
    assert points_of(history.penalties, entry, 10.0, back + 10.0) == pytest.approx(1.0, abs=0.01)


def test_penalty_is_forgotten_once_it_is_too_small_to_matter() -> None:
    """Old penalties are removed when any member gets points."""
    before = table_of(record("web-1"))
    after, _ = advance(before, [record("web-1", status="left")], 0.0, served=EVERY_NAME)
    small: Penalties = {("name", "a"): Penalty(MIN_POINTS, 0.0), ("name", "b"): Penalty(0.99 * MIN_POINTS, 0.0)}
    kept = updated_penalties(small, before, after, EVERY_NAME, LIMITS, 0.0, services=SERVICES)
    assert ("name", "a") in kept
    assert ("name", "b") not in kept


def test_number_of_penalties_is_bounded() -> None:
    """The largest penalties are kept, and the newest ones."""
    kept: Penalties = {("name", f"x{number}"): Penalty(0.5, 0.0) for number in range(2 * MAX_PENALTIES)}
    for number in range(MAX_CHANGES):
        before = table_of(record(f"web-{number}"))
        after, _ = advance(before, [record(f"web-{number}", status="left")], 0.0, served=EVERY_NAME)
        kept = updated_penalties(kept, before, after, EVERY_NAME, LIMITS, 0.0, services=SERVICES)
    assert MAX_PENALTIES <= len(kept) <= MAX_PENALTIES + MAX_CHANGES
    assert all(kept["name", f"web-{number}"].points == 1.0 for number in range(MAX_CHANGES))


@given(st.lists(st.floats(0.01, 100.0), min_size=1, max_size=40))
def test_damping_always_ends(pauses: list[float]) -> None:
    """It ends some half-lives after the last departure, whatever the number of departures."""
    history, now = History(), 0.0
    for pause in pauses:
        history.receives(now, record("web-1"))
        history.receives(now + pause / 2, record("web-1", status="left"))
        now += pause
    history.receives(now, record("web-1"))
    until = history.damping_end(now)
    assert until is None or now < until <= now + 10.0 * 6


class TestTags:
    """A member that changes its tags repeatedly is damped like one that leaves and joins."""

    @pytest.mark.parametrize(
        "away",
        [{"role": "other"}, {"state": "drain"}, {"state": "maint"}, {"weight": "0"}, {"port": "none"}],
        ids=str,
    )
    def test_tag_that_takes_a_server_out_counts_as_a_departure(self, away: dict[str, str]) -> None:
        """The tags change four times at once, with a limit of three."""
        history = History()
        for number in range(4):
            history.receives(number * 0.002, record("web-1"))
            history.receives(number * 0.002 + 0.001, record("web-1", **away))
        history.receives(0.01, record("web-1"))
        assert history.damping_end(0.01) == pytest.approx(14.15, abs=0.05)

    def test_move_to_another_port_counts_as_a_departure(self) -> None:
        """A move and the return are two departures."""
        history = History()
        for number in range(5):
            history.receives(number * 0.001, record("web-1", port=str(80 + number % 2)))
        assert history.damping_end(0.01) == pytest.approx(14.15, abs=0.05)

    def test_change_of_an_unused_tag_gives_no_points(self) -> None:
        """It changes no server."""
        history = History()
        for number in range(100):
            history.receives(number * 0.001, record("web-1", version=str(number)))
        assert history.penalties == {}

    def test_change_of_an_invalid_tag_gives_no_points(self) -> None:
        """A member with invalid tags takes no traffic."""
        history = History()
        for number in range(100):
            history.receives(number * 0.001, record("web-1", port=f"x{number}"))
        assert history.penalties == {}

    def test_change_of_weight_counts_as_a_twentieth_of_a_departure(self) -> None:
        """The weight may change every second without damping, but not a hundred times a second."""
        slow, fast = History(), History()
        for number in range(200):
            slow.receives(number, record("web-1", weight=str(1 + number % 9)))
            fast.receives(number * 0.01, record("web-1", weight=str(1 + number % 9)))
        assert slow.damping_end(200.0) is None
        assert fast.damping_end(2.0) is not None

    def test_member_is_strictly_damped_above_ten_times_the_limit(self) -> None:
        """It is not admitted then, even if no other member would serve."""
        history = History()
        back = history.flaps(29, period=0.0001)
        assert history.strictly_damped_until(back) == {}
        back = history.flaps(31, begin=back, period=0.0001)
        until = history.strictly_damped_until(back)["web-1"]
        assert until == pytest.approx(back + 10.0, abs=0.1)  # twice as many: one half-life
        assert history.damping_end(back) == pytest.approx(back + 10.0 * math.log2(40), abs=0.1)


_TAGS = st.sampled_from(
    [{}, {"role": "other"}, {"port": "81"}, {"state": "drain"}, {"state": "maint"}, {"weight": "7"}, {"port": "x"}]
)


_PAUSE_S = 0.005
_MAX_CHANGES = 100
"""More than the changes of a twentieth of a point that a limit of three points allows in a second."""


@given(st.lists(_TAGS, min_size=200, max_size=210))
@example([{}, {"weight": "7"}] * 100)
@example([{"state": "drain"}, {"state": "maint"}] * 100)
@settings(max_examples=3, deadline=None)
def test_number_of_changes_of_a_server_is_bounded_for_any_tags(sequence: list[dict[str, str]]) -> None:
    """Beside a server that answers, its line changes at most a hundred times, although its tags change all the time."""
    history, now, changes = History(), 0.0, 0
    lines: ServersByBackend = {}
    steady = record("web-2", "10.0.0.2")
    for tags in sequence:
        history.receives(now, record("web-1", **tags), steady)
        view = PolicyInput(
            served=lines,
            answering={("nodes", "web-2"): True, ("nodes", "web-1"): True},
            health_score=0,
            damped_until=history.damped_until(now),
            strictly_damped_until=history.strictly_damped_until(now),
        )
        before = lines.get("nodes", {}).get("web-1")
        lines = decide(history.table, SERVICES, view, LIMITS, now).lines
        changes += lines["nodes"].get("web-1") != before
        now += _PAUSE_S
    assert "web-2" in lines["nodes"]
    assert changes <= _MAX_CHANGES


def test_new_service_does_not_match_each_unchanged_member_against_each_service():
    """With a thousand services and their members, that would hold up all changes for twenty seconds."""
    matched = []

    class Counting(ServiceSettings):
        def matches(self, tags):
            matched.append(self.name)
            return super().matches(tags)

    services, records = (*SERVICES, Counting(name="added")), [record("web-1"), record("web-2")]
    before, _ = advance(EMPTY, records, 0.0, served=EVERY_NAME, services=SERVICES)
    after, _ = advance(before, records, 1.0, served=EVERY_NAME, services=services)
    matched.clear()
    assert updated_penalties({}, before, after, EVERY_NAME, LIMITS, 1.0, services=services) == {}
    assert matched == []
