"""Manual states of servers on HAProxy: how they are recognized, how long they are kept, and their effect."""

from collections.abc import Mapping
from ipaddress import IPv4Address
from itertools import takewhile
from typing import TypeAlias

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Backend, Desired, Running, RunningServer, Server
from rosterd.policy import PolicyInput, decide, inherited_lines
from rosterd.reconcile.plan.diff import state_in_haproxy
from rosterd.reconcile.plan.transitions import Transitions
from rosterd.reconcile.state.membership import Membership
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import record, table_of
from tests.support.observed import Observed

READY, DRAIN, MAINT = AdminState.READY, AdminState.DRAIN, AdminState.MAINT
WEB = ("nodes", "web-1")
NODES = ServiceSettings(name="nodes")

Shown: TypeAlias = Mapping[str, tuple[int, AdminState]]
"""Weight and state of each server, as HAProxy shows them."""


def worker(pid: int, shown: Shown) -> Running:
    """Return what a worker runs."""
    servers = {
        name: RunningServer(name, 1, IPv4Address("10.0.0.1"), 3000, weight, state, up=True, checked=True)
        for name, (weight, state) in shown.items()
    }
    return Running("2.6.12", pid, "digest", {"nodes": servers} if servers else {}, {})


def seen(*workers: Running) -> Observed:
    """Return what is known after the daemon has looked at these workers."""
    observed = Observed(0)
    for running in workers:
        observed.update(running, 0.0)
    return observed


def decided(manual: Mapping[tuple[str, str], AdminState], **tags: str) -> Server:
    """Return the server line of an alive member with these tags and these manual states."""
    view = PolicyInput(served={}, answering={}, health_score=0, manual_states=manual)
    return decide(table_of(record("web-1", **tags)), [NODES], view, PolicySettings(), 0.0).lines["nodes"]["web-1"]


class TestEffect:
    """Decisions of the policy for an alive member."""

    @pytest.mark.parametrize("state", [DRAIN, MAINT])
    def test_server_in_a_manual_state_keeps_its_weight(self, state: AdminState) -> None:
        """The weight is there when the state is cleared, and it distinguishes a manual state from a tag."""
        server = decided({WEB: state}, weight="7")
        assert (server.state, server.weight, server.is_by_hand) == (state, 7, True)
        assert state_in_haproxy(server) is state

    @pytest.mark.parametrize("manual", [{}, {WEB: DRAIN}, {WEB: MAINT}])
    @pytest.mark.parametrize("tag", ["drain", "maint"])
    def test_state_by_tag_takes_precedence_over_a_manual_one(
        self, tag: str, manual: Mapping[tuple[str, str], AdminState]
    ) -> None:
        """The server returns when its tag is deleted."""
        server = decided(manual, state=tag)
        assert (server.state, server.weight, server.is_by_hand) == (AdminState(tag), 0, False)

    def test_manual_state_applies_to_one_server_of_one_service(self) -> None:
        """A server of the same name in another service and the other servers of the service stay ready."""
        assert decided({("cache", "web-1"): MAINT, ("nodes", "web-2"): DRAIN}).state is READY

    def test_server_returns_when_its_manual_state_is_cleared(self) -> None:
        """The state that its tags set applies again."""
        observed = seen(worker(1, {"web-1": (100, DRAIN)}))
        assert decided(observed.manual.all).state is DRAIN
        observed.update(worker(1, {"web-1": (100, READY)}), 0.0)
        assert decided(observed.manual.all).state is READY

    @pytest.mark.parametrize("state", [DRAIN, MAINT])
    def test_manual_state_outlives_the_daemon(self, state: AdminState) -> None:
        """A new daemon reads it from HAProxy, also for a server with a member that the agent has not reported yet."""
        running = worker(1, {"web-1": (9, state)})
        observed = seen(running)
        served = inherited_lines(running, [NODES], {})
        members = Membership()
        members.inherit(["web-1"], 0.0)
        view = PolicyInput(served=served, answering={}, health_score=0, manual_states=observed.manual.all)
        server = decide(members.table, [NODES], view, PolicySettings(), 1.0).lines["nodes"]["web-1"]
        assert (server.state, server.weight) == (state, 9)


def test_maintenance_before_a_removal_is_no_manual_state() -> None:
    """A leaving server is in maintenance with weight 0. If it counted as manual, a returning member would stay out."""
    assert seen(worker(1, {"web-1": (0, MAINT)})).manual.all == {}


# --- laws -------------------------------------------------------------------------------------------------------

shown_servers = st.dictionaries(
    st.sampled_from(["a", "b", "c"]), st.tuples(st.sampled_from([0, 1, 100]), st.sampled_from(AdminState)), max_size=3
)


@given(shown_servers, st.lists(shown_servers, min_size=1, max_size=5))
def test_manual_states_on_one_worker_are_those_that_it_shows_last(first: Shown, later: list[Shown]) -> None:
    """The state of a server that an operator has given weight 0 is manual too, which a single look cannot tell."""
    observed = seen(worker(1, first), *(worker(1, shown) for shown in later))
    expected = dict(seen(worker(1, later[-1])).manual.all)
    for name, (weight, state) in later[-1].items():
        looks = takewhile(lambda shown, name=name: name in shown, reversed([first, *later]))
        if not weight and state is not READY and any(shown[name][0] for shown in looks):
            expected["nodes", name] = state
    assert observed.manual.all == observed.manual.shown == expected


@given(shown_servers, st.lists(st.tuples(st.integers(2, 4), shown_servers), max_size=6))
def test_manual_state_is_kept_over_new_workers_until_it_is_cleared_or_the_server_is_unwanted(
    first: Shown, looks: list[tuple[int, Shown]]
) -> None:
    """A worker clears a state if it has shown that state before and shows it no more."""
    observed = seen(worker(1, first))
    before, pid = observed.manual.all, 1
    for next_pid, shown in looks:
        had = observed.manual.shown if next_pid == pid else {}
        observed.update(worker(next_pid, shown), 0.0)
        kept = {key for key in before if key not in had}
        assert kept <= observed.manual.all.keys()
        for key in kept - observed.manual.shown.keys():
            assert observed.manual.all[key] is before[key]
        assert observed.manual.shown.items() <= observed.manual.all.items()
        servers = tuple(Server(name, 1, IPv4Address("10.0.0.1"), 80, 1, READY) for name in sorted(shown)[:1])
        observed.manual.restore_only(Desired("digest", (Backend("nodes", servers),), "").keys)
        assert {name for _, name in observed.manual.all} <= shown.keys()
        before, pid = observed.manual.all, next_pid


@given(st.lists(st.tuples(st.sets(st.sampled_from("abc")), st.sets(st.sampled_from("abc"))), min_size=1, max_size=8))
def test_departure_time_of_a_server_is_kept_while_it_leaves(moments: list[tuple[set[str], set[str]]]) -> None:
    """It is the time since which HAProxy has run the server without a break while it was not desired."""
    transitions = Transitions()
    since: dict[tuple[str, str], float] = {}
    for now, (runs, wanted) in enumerate(moments):
        running = worker(1, dict.fromkeys(runs, (0, READY)))
        servers = tuple(Server(name, 1, IPv4Address("10.0.0.1"), 80, 1, READY) for name in sorted(wanted))
        transitions.update_from(Desired("digest", (Backend("nodes", servers),), ""), running, float(now))
        since = {("nodes", name): since.get(("nodes", name), float(now)) for name in runs - wanted}
        assert transitions.departed == since
