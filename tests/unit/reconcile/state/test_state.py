"""State of the agent, the members and HAProxy: it is kept while one of them does not answer."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.members.table import balancers_of
from rosterd.model import (
    AdminState,
    Running,
    RunningServer,
    Snapshot,
    Status,
    Transition,
)
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.haproxy import MAX_ANSWERED
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.reachability import Reachability
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import EVERY_NAME, record
from tests.support.observed import Observed
from tests.support.server_lines import running_with, server_line

LIMITS = PolicySettings()

RUNNING = Running(
    "2.6",
    1,
    "digest",
    {
        "nodes": {
            name: RunningServer(name, number, IPv4Address("10.0.0.1"), 80, 1, AdminState.READY, up=up, checked=True)
            for number, (name, up) in enumerate({"web-1": True, "web-2": False}.items(), 1)
        }
    },
    {},
)


class TestReachability:
    """Whether the agent or HAProxy answers, and since when."""

    def test_agent_is_not_reached_at_the_start(self) -> None:
        """The error is replaced at the first answer or failure."""
        agent = Reachability(5.0)
        assert (agent.since, agent.error) == (5.0, "not reached yet")

    def test_time_counts_from_the_first_answer(self) -> None:
        """Later answers change nothing."""
        agent = Reachability(5.0)
        agent.record_response(6.0)
        agent.record_response(7.0)
        assert (agent.since, agent.error) == (6.0, "")

    def test_time_counts_from_the_first_failure(self) -> None:
        """Each new reason is reported as a change."""
        agent = Reachability(5.0)
        agent.record_response(6.0)
        assert agent.record_failure(7.0, "refused")
        assert not agent.record_failure(8.0, "refused")
        assert agent.record_failure(9.0, "hangs")
        assert (agent.since, agent.error) == (7.0, "hangs")

    def test_time_counts_anew_when_the_agent_answers_again(self) -> None:
        """The error is cleared."""
        agent = Reachability(5.0)
        agent.record_failure(6.0, "refused")
        agent.record_response(7.0)
        assert (agent.since, agent.error) == (7.0, "")


class TestAgentState:
    """What the agent has sent."""

    def test_unknown_agent_has_the_best_health_score(self) -> None:
        """A missing reply is no reason to distrust the agent."""
        agent = AgentState(0.0)
        assert (agent.snapshot, agent.health_score, agent.machine) == (None, 0, frozenset())

    def test_members_become_stale_a_while_after_the_first_failure(self) -> None:
        """Later failures do not prolong the time."""
        agent = AgentState(5.0)
        assert agent.stale_at(30.0) == 35.0
        agent.reachability.record_response(40.0)
        assert agent.stale_at(30.0) is None
        agent.reachability.record_failure(500.0, "gone")
        agent.reachability.record_failure(510.0, "refused")
        assert agent.stale_at(30.0) == 530.0


class TestMembership:
    """The member table that is made from the agent's replies."""

    def test_member_table_is_empty_before_the_first_reply(self) -> None:
        """No change is reported either."""
        members = Membership()
        assert members.advance(None, 1, LIMITS, served=EVERY_NAME, services=()) == ()
        assert not members.table.entries

    def test_own_servers_of_the_template_are_known_from_the_start(self) -> None:
        """HAProxy may be read before the first decision."""
        own = ("nodes", "sorry")
        assert Membership([own]).template_servers == {own}
        assert Membership().template_servers == frozenset()

    def test_table_of_balancers_follows_the_members(self) -> None:
        members, web, lb = Membership(), record("web-1"), record("lb-1", "10.9.9.1", role="balancer")
        moved, demoted = record("lb-1", "10.9.9.2", role="balancer"), record("lb-1", "10.9.9.2")
        for now, records in enumerate([(web,), (web, lb), (lb,), (moved,), (demoted,), (web, lb), (web,)]):
            members.advance(Snapshot(records, 0), now, LIMITS, served=(), services=())
            assert balancers_of(members.balancers, None) == balancers_of(members.table, None)
            assert "web-1" not in members.balancers.entries

    def test_reply_is_taken_once_and_a_newer_one_replaces_it(self) -> None:
        """Taken again, a reply would report its changes again."""
        members = Membership()
        reply = Snapshot((record("web-1"),), 0)
        changes = members.advance(reply, 1, LIMITS, served=EVERY_NAME, services=())
        assert [change.transition for change in changes] == [Transition.JOINED]
        assert members.advance(reply, 2, LIMITS, served=EVERY_NAME, services=()) == ()
        members.advance(Snapshot((), 0), 3, LIMITS, served=EVERY_NAME, services=())
        assert members.table.entries["web-1"].status is Status.UNSEEN

    def test_reply_is_taken_again_after_an_error(self) -> None:
        """The agent does not repeat a reply, so its changes would be missing until the members change once more."""

        class NoMemory:
            def __contains__(self, name: object) -> bool:
                raise MemoryError(name)

        members, reply = Membership(), Snapshot((record("web-1", status="failed"),), 0)
        members.advance(Snapshot((record("web-1"),), 0), 1, LIMITS, served=EVERY_NAME, services=())
        with pytest.raises(MemoryError):
            members.advance(reply, 2, LIMITS, served=NoMemory(), services=())
        changes = members.advance(reply, 3, LIMITS, served=EVERY_NAME, services=())
        assert [(change.name, change.transition) for change in changes] == [("web-1", Transition.FAILED)]

    def test_members_are_validated_again_when_the_tags_of_a_service_change(self) -> None:
        """This needs no new reply of the agent, and the time since which a member is invalid is known."""
        members, reply = Membership(), Snapshot((record("web-1", zone="x1"), record("web-2")), 0)
        members.advance(reply, 1, LIMITS, served=EVERY_NAME, services=())
        zoned = ServiceSettings(name="nodes", tags={"zone": "[a-z]"})
        changes = members.advance(reply, 5, LIMITS, served=EVERY_NAME, services=[zoned])
        assert [(change.name, change.transition) for change in changes] == [("web-1", Transition.QUARANTINED)]
        assert members.table.entries["web-1"].unfit_since == 5
        (change,) = members.advance(reply, 6, LIMITS, served=EVERY_NAME, services=())
        assert change.detail == "parses again"

    def test_unseen_member_is_forgotten_without_a_new_reply_once_it_is_not_served(self) -> None:
        """It is kept as long as it is served, however long the agent is silent."""
        members, last = Membership(), Snapshot((), 0)
        for now, reply in enumerate([Snapshot((record("web-1"),), 0), last]):
            members.advance(reply, now, LIMITS, served=EVERY_NAME, services=())
        assert members.advance(last, 1_000_000, LIMITS, served=EVERY_NAME, services=()) == ()
        assert members.table.entries["web-1"].status is Status.UNSEEN
        assert members.advance(last, 1_000_001, LIMITS, served=(), services=()) == ()
        assert not members.table.entries

    def test_member_that_left_is_forgotten_with_the_next_reply_once_it_is_not_served(self) -> None:
        """The last reply does not remove it, because that reply was taken before."""
        members, last = Membership(), Snapshot((), 0)
        for now, reply in enumerate([Snapshot((record("web-1", status="left"),), 0), last]):
            members.advance(reply, now, LIMITS, served=EVERY_NAME, services=())
        members.advance(last, 2, LIMITS, served=(), services=())
        assert members.table.entries["web-1"].status is Status.LEFT
        members.advance(Snapshot((), 0), 3, LIMITS, served=(), services=())
        assert not members.table.entries

    def test_inherited_servers_are_unseen_members(self) -> None:
        """They are known by name before the agent's first reply."""
        members = Membership()
        members.inherit(["web-1"], 1)
        assert members.table.entries["web-1"].status is Status.UNSEEN

    def test_only_unknown_names_are_inherited(self) -> None:
        """HAProxy may be found later than the agent."""
        members = Membership()
        members.advance(Snapshot((record("web-1"),), 0), 1, LIMITS, served=EVERY_NAME, services=())
        members.inherit(["web-1", "web-2"], 2)
        statuses = {name: entry.status for name, entry in members.table.entries.items()}
        assert statuses == {"web-1": Status.ALIVE, "web-2": Status.UNSEEN}

    def test_only_a_valid_member_has_an_address(self) -> None:
        """A balancer with invalid tags knows its own address only from the kernel."""
        members = Membership()
        records = (record("web-1", "10.0.0.1"), record("web-2", "10.0.0.2", port="x"))
        members.advance(Snapshot(records, 0), 1, LIMITS, served=EVERY_NAME, services=())
        found = [members.own_address(Snapshot(records, 0, agent=name)) for name in (b"web-1", b"web-2", b"web-3")]
        assert found == [IPv4Address("10.0.0.1"), None, None]


class TestHAProxyState:
    """What HAProxy runs, and which servers pass their check."""

    def test_server_whose_check_has_no_result_is_not_known_to_answer(self) -> None:
        """HAProxy shows it as up."""
        fresh = replace(RUNNING.backends["nodes"]["web-1"], name="web-3", checked=False)
        haproxy = Observed(0)
        haproxy.update(replace(RUNNING, backends={"nodes": {**RUNNING.backends["nodes"], "web-3": fresh}}), 0.0)
        assert haproxy.answering == {("nodes", "web-1"): True, ("nodes", "web-2"): False}

    def test_server_that_was_up_counts_as_up_while_haproxy_is_unreachable(self) -> None:
        """A server that was down may be up by now, so its health is unknown."""
        haproxy = Observed(0)
        haproxy.update(RUNNING, 0.0)
        haproxy.forget()
        assert haproxy.answering == {("nodes", "web-1"): True}

    def test_answer_of_the_master_gives_health_but_no_running_state(self) -> None:
        """No command reaches the worker then, but the health of its servers is known."""
        haproxy = Observed(0)
        haproxy.update_from_master(RUNNING)
        assert (haproxy.running, haproxy.generation, haproxy.reachability.error) == (None, None, "not reached yet")
        assert haproxy.answering == {("nodes", "web-1"): True}

    def test_server_with_weight_has_answered_before_the_first_look(self) -> None:
        """It got its weight after its first check. At later looks the check result is known, and weight is no proof."""
        haproxy = Observed(0)
        haproxy.update(RUNNING, 0.0)
        assert set(haproxy.answered) == {("nodes", "web-1"), ("nodes", "web-2")}
        later = replace(RUNNING.backends["nodes"]["web-2"], name="web-3")
        haproxy.update(replace(RUNNING, backends={"nodes": {"web-3": later}}), 1.0)
        assert ("nodes", "web-3") not in haproxy.answered

    def test_new_server_has_not_answered_before_the_first_look(self) -> None:
        """It has its weight before its first check."""
        haproxy = Observed(0)
        untried = replace(RUNNING.backends["nodes"]["web-1"], up=False, checked=False, stopping=True)
        haproxy.update(replace(RUNNING, backends={"nodes": {"web-1": untried}}), 0.0)
        assert (set(haproxy.answered), haproxy.answering) == (set(), {})

    def test_servers_noted_first_are_forgotten_above_the_maximum(self) -> None:
        """Those that answer now are kept."""
        haproxy = Observed(0)
        haproxy.answered = dict.fromkeys(("nodes", f"web-{number}") for number in range(MAX_ANSWERED))
        haproxy.update(running_with(1, **dict.fromkeys(("web-0", "new"), (100, AdminState.READY))), 0.0)
        assert len(haproxy.answered) == MAX_ANSWERED
        assert ("nodes", "web-1") not in haproxy.answered
        assert {("nodes", "web-0"), ("nodes", "new")} <= set(haproxy.answered)

    def test_own_server_of_the_template_is_neither_a_manual_state_nor_a_change(self) -> None:
        """Its maintenance is part of the template."""
        haproxy = Observed(0)
        own = frozenset({("nodes", "sorry")})
        haproxy.update(running_with(1, web=(100, AdminState.READY), sorry=(1, AdminState.MAINT)), 1.0, own)
        haproxy.update(running_with(1, web=(100, AdminState.READY)), 2.0, own)
        assert haproxy.manual.all == {}
        assert haproxy.generation is not None
        assert haproxy.generation.since == 1.0


class TestManualStates:
    """States that an operator sets on HAProxy itself."""

    def test_manual_state_is_distinguished_from_those_of_the_daemon(self) -> None:
        """A drain by the daemon is weight 0, and its maintenance has weight 0 too."""
        observed = Observed(0)
        observed.update(
            running_with(
                1,
                ours=(0, AdminState.READY),
                ours_too=(0, AdminState.MAINT),
                theirs=(100, AdminState.MAINT),
                theirs_too=(0, AdminState.DRAIN),
                ready=(100, AdminState.READY),
            ),
            0.0,
        )
        assert observed.manual.all == {
            ("nodes", "theirs"): AdminState.MAINT,
            ("nodes", "theirs_too"): AdminState.DRAIN,
        }

    def test_maintenance_of_a_server_that_was_just_added_is_not_manual(self) -> None:
        """HAProxy adds it in maintenance, until the next command. Its check is disabled and has no result yet."""
        fresh = RunningServer(
            "web", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.MAINT, up=False, checked=False, check_off=True
        )
        observed = Observed(0)
        observed.update(Running("2.6", 1, "digest", {"nodes": {"web": fresh}}, {}), 0.0)
        assert observed.manual.all == {}

    def test_maintenance_of_a_server_whose_check_was_disabled_is_manual(self) -> None:
        """Its check had a result before."""
        shown = replace(RUNNING.backends["nodes"]["web-1"], state=AdminState.MAINT, check_off=True)
        observed = Observed(0)
        observed.update(replace(RUNNING, backends={"nodes": {"web-1": shown}}), 0.0)
        assert observed.manual.all == {("nodes", "web-1"): AdminState.MAINT}

    def test_state_from_the_file_is_manual_on_the_first_worker_only(self) -> None:
        """An earlier daemon may have written a manual state into the file. Later workers have it from the text."""

        def disabled_by_file(pid: int) -> Running:
            running = running_with(pid, web=(100, AdminState.MAINT))
            server = replace(running.backends["nodes"]["web"], disabled_in_file=True)
            return replace(running, backends={"nodes": {"web": server}})

        observed = Observed(0)
        observed.update(disabled_by_file(1), 0.0)
        assert observed.manual.all == {("nodes", "web"): AdminState.MAINT}
        observed = Observed(0)
        observed.update(running_with(1), 0.0)
        observed.update(disabled_by_file(2), 0.0)
        assert observed.manual.all == {}

    def test_manual_state_that_is_set_just_before_a_reload_is_kept_for_members(self) -> None:
        """Own servers of the template are left out."""
        observed = Observed(0)
        own = frozenset({("nodes", "sorry")})
        observed.update(running_with(1, web=(100, AdminState.READY)), 0.0, own)
        last = running_with(1, web=(100, AdminState.DRAIN), sorry=(100, AdminState.DRAIN))
        observed.update_from_old_worker(last.backends, own)
        assert observed.manual.all == {("nodes", "web"): AdminState.DRAIN}

    def test_manual_state_that_an_operator_clears_is_forgotten(self) -> None:
        """On the same worker, only what HAProxy shows counts."""
        observed = Observed(0)
        observed.update(running_with(1, web=(100, AdminState.DRAIN)), 0.0)
        observed.update(running_with(1, web=(100, AdminState.READY)), 0.0)
        assert observed.manual.all == {}

    def test_manual_state_is_kept_until_a_new_worker_has_shown_it(self) -> None:
        """A new worker starts without the state. Only after it has shown the state can an operator clear it there."""
        observed = Observed(0)
        wanted = {("nodes", "web"): AdminState.DRAIN}
        observed.update(running_with(1, web=(100, AdminState.DRAIN)), 0.0)
        for _ in range(3):
            observed.update(running_with(2, web=(0, AdminState.READY)), 0.0)
            assert (observed.manual.all, observed.manual.shown) == (wanted, {})
        observed.update(running_with(2, web=(100, AdminState.DRAIN)), 0.0)
        assert observed.manual.all == wanted
        observed.update(running_with(2, web=(100, AdminState.READY)), 0.0)
        assert observed.manual.all == {}

    def test_manual_state_ends_when_the_server_is_no_longer_desired(self) -> None:
        """A worker that starts from a file without the server gets it, and its state, only as long as it is desired."""
        observed = Observed(0)
        observed.update(running_with(1, web=(100, AdminState.DRAIN)), 0.0)
        observed.update(running_with(2, other=(100, AdminState.READY)), 0.0)
        observed.manual.restore_only(server_line("web").keys)
        assert observed.manual.all == {("nodes", "web"): AdminState.DRAIN}
        observed.manual.restore_only(server_line("other").keys)
        assert observed.manual.all == {}

    def test_manual_state_ends_with_the_worker_where_only_reloads_are_used(self) -> None:
        """A configuration file cannot contain it."""
        observed = Observed(0)
        observed.update(running_with(1, web=(100, AdminState.DRAIN)), 0.0)
        observed.update(running_with(2, web=(0, AdminState.READY)), 0.0)
        observed.manual.restore_only(())
        assert observed.manual.all == {}
