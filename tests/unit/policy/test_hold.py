"""Holds: which members keep a server without being alive, and for how long."""

from ipaddress import IPv4Address

import pytest

from rosterd.members.table import inherit
from rosterd.model import AdminState, Server
from rosterd.policy import Exclusion, Held, PolicyInput, decide, end_of
from rosterd.settings import PolicySettings
from testbed.members import record
from tests.support.deciding import HOLD, LIMITS, LONGEST, NO_MINIMUM, NODES, Balancer, names, server, web

TIMES = PolicySettings(hold_s=60.0, max_hold_s=600.0, quarantine_hold_s=300.0)


class TestFailed:
    """Serf's status failed is only a hint, and no reason to remove a server that answers."""

    @pytest.fixture
    def balancer(self) -> Balancer:
        """Return a balancer with one server, which fails at second 100."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, web(1, weight="7"))
        balancer.receives(100, web(1, "failed", weight="7"))
        return balancer

    @pytest.mark.parametrize("passes", [True, False])
    def test_failed_member_keeps_its_server_during_the_hold(self, balancer: Balancer, passes: bool) -> None:  # noqa: FBT001  a parameter of the test
        """The line is unchanged, whether the health check passes or not."""
        balancer.check_of("web-1", passes=passes)
        decision = balancer.decides(100 + HOLD - 0.1)
        assert server(decision).weight == 7
        assert decision.held == (Held("nodes", "web-1", 100, "failed"),)

    @pytest.mark.parametrize("state", [AdminState.DRAIN, AdminState.MAINT])
    def test_tag_that_comes_with_the_failure_takes_the_server_out(self, state: AdminState) -> None:
        """The balancer has not seen the member alive with this tag."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-1", passes=True)
        balancer.check_of("web-2", passes=True)
        lines = balancer.receives(1, web(1, "failed", state=state.value), web(2)).lines["nodes"]
        assert (lines["web-1"].weight, lines["web-1"].state) == (0, state)
        assert lines["web-2"].weight > 0

    def test_check_decides_after_the_hold_time(self, balancer: Balancer) -> None:
        """A server that has failed for Serf and for HAProxy is removed."""
        balancer.check_of("web-1", passes=False)
        decision = balancer.decides(100 + HOLD)
        assert names(decision) == []
        assert decision.held == ()

    def test_answering_server_stays_up_to_max_hold(self, balancer: Balancer) -> None:
        """After that time the address may belong to another machine."""
        balancer.check_of("web-1", passes=True)
        assert names(balancer.decides(100 + LONGEST - 0.1)) == ["web-1"]
        assert names(balancer.decides(100 + LONGEST)) == []

    def test_unknown_health_counts_as_answering(self, balancer: Balancer) -> None:
        """HAProxy may be down, which proves nothing about its servers."""
        assert names(balancer.decides(100 + HOLD)) == ["web-1"]
        assert names(balancer.decides(100 + LONGEST)) == []

    def test_held_server_is_removed_when_its_check_fails(self, balancer: Balancer) -> None:
        """Neither Serf nor HAProxy sees it any more."""
        balancer.check_of("web-1", passes=True)
        balancer.decides(100 + HOLD)
        balancer.check_of("web-1", passes=False)
        assert names(balancer.decides(100 + HOLD + 1)) == []

    def test_removed_server_stays_out_until_its_member_is_alive(self, balancer: Balancer) -> None:
        """A removed server has no check that could pass."""
        balancer.check_of("web-1", passes=False)
        balancer.decides(100 + HOLD)
        balancer.check_of("web-1", passes=True)
        assert names(balancer.decides(100 + HOLD + 1)) == []

    def test_member_that_never_served_is_not_held(self) -> None:
        """There is no line to keep."""
        assert names(Balancer().receives(0, web(1, "failed"))) == []

    def test_held_member_that_is_alive_again_is_served(self, balancer: Balancer) -> None:
        """It has the same line and id, and its next failure begins a new hold."""
        before = server(balancer.decides(101))
        assert server(balancer.receives(150, web(1, weight="7"))) == before
        balancer.receives(300, web(1, "failed", weight="7"))
        balancer.check_of("web-1", passes=False)
        assert names(balancer.decides(300 + HOLD - 0.1)) == ["web-1"]

    def test_alive_member_gets_the_endpoint_of_a_held_one(self, balancer: Balancer) -> None:
        """A restarted container may have the same address under a new name. The failed server is removed at once."""
        decision = balancer.receives(101, web(1, "failed", weight="7"), record("web-9", "10.0.0.1"))
        assert names(decision) == ["web-9"]
        assert decision.exclusions == (Exclusion.conflict("nodes", "web-1", "web-9"),)
        assert decision.held == ()

    def test_member_at_another_port_does_not_end_a_hold(self, balancer: Balancer) -> None:
        """One machine may have two servers."""
        decision = balancer.receives(101, web(1, "failed", weight="7"), record("web-9", "10.0.0.1", port="81"))
        assert names(decision) == ["web-1", "web-9"]

    def test_changed_tags_of_a_failed_member_do_not_change_its_line(self) -> None:
        """Updates of a failed member may be old, so the working line is kept."""
        balancer = Balancer()
        before = server(balancer.receives(0, web(1)))
        assert server(balancer.receives(1, web(1, "failed", weight="1", role="other"))) == before

    def test_hold_continues_when_the_agent_no_longer_lists_the_member(self, balancer: Balancer) -> None:
        """Serf has reaped it, or the agent was restarted. The hold counts from the failure."""
        assert names(balancer.receives(101)) == ["web-1"]
        failed_at = 100
        balancer.answering[("nodes", "web-1")] = False
        assert names(balancer.receives(failed_at + LIMITS.hold_s - 1)) == ["web-1"]
        decision = balancer.receives(failed_at + LIMITS.hold_s)
        assert names(decision) == []
        assert decision.held == ()


class TestUnseen:
    """Members that the agent does not list and that did not leave: the agent or the daemon has just started."""

    def test_agent_that_lists_only_itself_removes_no_server(self) -> None:
        """All servers are held, as those of failed members are."""
        balancer = Balancer()
        own = record("lb-1", "10.0.0.100", role="balancer")
        before = balancer.receives(0, own, web(1), web(2), web(3)).lines
        decision = balancer.receives(10, own)
        assert decision.lines == before
        assert [held.why for held in decision.held] == ["unseen"] * 3
        assert decision.guard == "3 of 3 servers of nodes are failed or unseen"

    def test_running_servers_stay_until_the_agent_lists_members(self) -> None:
        """A daemon may start beside a running HAProxy and an agent that lists no member yet."""
        lines = {"nodes": {"web-1": Server("web-1", 5, IPv4Address("10.0.0.1"), 80, 1, AdminState.READY)}}
        decision = decide(
            inherit(["web-1"], 0), (NODES,), PolicyInput(served=lines, answering={}, health_score=0), LIMITS, 1
        )
        assert decision.lines == lines

    def test_single_unseen_member_is_removed_like_a_failed_one(self) -> None:
        """The server is held first, then its check decides."""
        balancer = Balancer()
        others = [web(number) for number in (2, 3, 4)]
        balancer.receives(0, web(1), *others)
        balancer.receives(10, *others)
        balancer.check_of("web-1", passes=False)
        assert names(balancer.decides(10 + HOLD - 0.1)) == ["web-1", "web-2", "web-3", "web-4"]
        assert names(balancer.decides(10 + HOLD)) == ["web-2", "web-3", "web-4"]


class TestQuarantine:
    """Alive members with invalid tags."""

    def test_quarantined_member_keeps_its_server(self) -> None:
        """One invalid tag removes no server."""
        balancer = Balancer()
        before = server(balancer.receives(0, web(1)))
        balancer.receives(1, web(1, port="99999"))
        decision = balancer.decides(LIMITS.quarantine_hold_s)
        assert server(decision) == before
        assert [(held.name, held.why) for held in decision.held] == [("web-1", "quarantined")]
        assert [(member.name, member.reason) for member in decision.quarantined] == [
            ("web-1", "tag port '99999' is not a number from 1 to 65535")
        ]

    @pytest.mark.parametrize("status", ["alive", "failed"])
    @pytest.mark.parametrize("tag", ["state", "state.nodes"])
    @pytest.mark.parametrize("state", [AdminState.DRAIN, AdminState.MAINT])
    def test_quarantined_member_can_be_taken_out_by_its_tag(self, state: AdminState, tag: str, status: str) -> None:
        """An invalid port must not keep an operator from taking a node out of service."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-1", passes=True)
        balancer.check_of("web-2", passes=True)
        lines = balancer.receives(1, web(1, status, port="x", **{tag: state.value}), web(2)).lines["nodes"]
        assert (lines["web-1"].weight, lines["web-1"].state) == (0, state)
        assert lines["web-2"].weight > 0
        lines = balancer.receives(2, web(1, status, port="x"), web(2)).lines["nodes"]
        assert lines["web-1"].weight == 0, "the last valid line had weight 0 as well"

    def test_quarantined_member_loses_its_server_after_the_quarantine_hold(self) -> None:
        """The time counts from the first invalid tag, not from the last time the member was alive."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, web(1))
        bad = balancer.receives(1_000, web(1, port="0"))
        assert names(bad) == ["web-1"]
        assert bad.held == (Held("nodes", "web-1", 1_000, "quarantined"),)
        assert bad.review_at == 1_000 + LIMITS.quarantine_hold_s
        balancer.receives(1_100, web(1, port="x"))  # another invalid tag does not prolong the time
        assert names(balancer.decides(999 + LIMITS.quarantine_hold_s)) == ["web-1"]
        over = balancer.decides(1_000 + LIMITS.quarantine_hold_s)
        assert names(over) == []
        assert [each.name for each in over.quarantined] == ["web-1"]

    def test_quarantined_member_keeps_its_server_while_the_agent_does_not_answer(self) -> None:
        """The tag may have been corrected meanwhile."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, port="0"))
        balancer.agent_answers = False
        assert names(balancer.decides(2 + LIMITS.quarantine_hold_s)) == ["web-1"]
        balancer.agent_answers = True
        assert names(balancer.decides(3 + LIMITS.quarantine_hold_s)) == []

    def test_quarantine_hold_begins_anew_after_valid_tags(self) -> None:
        """Only the time since the last valid tags counts."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, port="0"))
        balancer.receives(2, web(1))
        balancer.receives(500, web(1, port="0"))
        assert names(balancer.decides(499 + LIMITS.quarantine_hold_s)) == ["web-1"]

    def test_quarantined_member_without_a_server_gets_none(self) -> None:
        """The other members are served as usual."""
        decision = Balancer().receives(0, web(1, weight="heavy"), web(2))
        assert names(decision) == ["web-2"]
        assert [member.name for member in decision.quarantined] == ["web-1"]

    def test_failed_member_in_quarantine_is_held_like_any_failed_one(self) -> None:
        """Quarantine does not prolong the hold."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, "failed", port="x"))
        balancer.check_of("web-1", passes=False)
        assert names(balancer.decides(1 + HOLD)) == []

    def test_valid_member_gets_the_endpoint_of_a_quarantined_one(self) -> None:
        """The line of the quarantined member is old."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        decision = balancer.receives(1, web(1, port="x"), record("web-9", "10.0.0.1"))
        assert names(decision) == ["web-9"]


class TestReview:
    """The time at which the decision may change without any event."""

    def test_no_review_without_held_servers(self) -> None:
        """Alive members serve without a time limit."""
        assert Balancer().receives(0, web(1)).review_at is None

    def test_review_is_at_the_next_end_of_a_hold(self) -> None:
        """The hold time ends first, then the longest hold, and then there is no review."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        assert balancer.receives(100, web(1, "failed")).review_at == 100 + HOLD
        assert balancer.decides(100 + HOLD).review_at == 100 + LONGEST
        assert balancer.decides(100 + LONGEST).review_at is None


@pytest.mark.parametrize(
    ("why", "passes", "fails"),
    [
        ("failed", 700.0, 160.0),
        ("unseen", 700.0, 160.0),
        ("quarantined", 400.0, 400.0),
        ("overdue", None, None),
        ("left", None, None),
        ("drained", None, None),
    ],
)
def test_hold_ends_by_its_kind_and_by_the_health_check(why: str, passes: float | None, fails: float | None) -> None:
    """A server that stays only because too few others serve has no such time."""
    hold = Held("nodes", "web-1", 100.0, why)
    assert (end_of(hold, TIMES, answers=True), end_of(hold, TIMES, answers=False)) == (passes, fails)


class TestReusedAddresses:
    """Without `stable_addresses`, a check that passes may be answered by another program."""

    limits = PolicySettings(stable_addresses=False)

    @pytest.fixture
    def balancer(self) -> Balancer:
        """Return a balancer with two servers, whose checks always pass."""
        balancer = Balancer(limits=self.limits)
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-1", passes=True)
        balancer.check_of("web-2", passes=True)
        return balancer

    @pytest.mark.parametrize("status", ["failed", "leaving", "left"])
    def test_neither_guard_nor_minimum_keeps_a_member_that_is_gone(self, balancer: Balancer, status: str) -> None:
        """The only successor fails its check."""
        balancer.health_score = 7
        balancer.check_of("web-3", passes=False)
        decision = balancer.receives(1, web(1, status), web(2, status), web(3))
        assert (names(decision), decision.guard) == (["web-3"], "")

    def test_unseen_members_outlast_a_restart_of_the_agent_but_not_the_hold_time(self, balancer: Balancer) -> None:
        decision = balancer.receives(100)
        assert [end_of(hold, self.limits, answers=True) for hold in decision.held] == [100 + HOLD] * 2
        assert decision.review_at == 100 + HOLD
        assert names(balancer.decides(100 + HOLD - 0.1)) == ["web-1", "web-2"]
        assert names(balancer.decides(100 + HOLD)) == []

    def test_unseen_members_stay_while_the_agent_does_not_answer(self, balancer: Balancer) -> None:
        balancer.receives(100)
        balancer.agent_answers = False
        assert names(balancer.decides(100 + LONGEST)) == ["web-1", "web-2"]

    def test_alive_member_with_invalid_tags_confirms_its_address(self, balancer: Balancer) -> None:
        assert names(balancer.receives(1, web(1, weight="heavy"), web(2))) == ["web-1", "web-2"]
        assert names(balancer.receives(2, web(1, "failed", weight="heavy"), web(2))) == ["web-2"]
