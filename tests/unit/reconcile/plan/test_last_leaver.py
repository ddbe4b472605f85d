"""The last server to leave serves the backend's queue, for a time."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.model import AdminState, Backend, Desired, Running, RunningServer, SetWeight
from rosterd.reconcile.plan.diff import PlanningContext, compare
from rosterd.reconcile.plan.transitions import Transitions
from rosterd.reconcile.state.drain_deadline import DrainDeadline

KEY = "nodes", "web"
DRAIN_S = 30.0
NO_SERVER = Desired("digest", (Backend("nodes", ()),), "")
SERVING = RunningServer("web", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY, up=True, checked=True)


def actions(transitions, now, queued, server=SERVING):
    running = Running("2.6", 1, "digest", {"nodes": {"web": server}}, {KEY: 1}, queued=queued)
    transitions.update_from(NO_SERVER, running, now)
    context = PlanningContext(now, DrainDeadline(DRAIN_S), transitions.departed, may_serve_queue=transitions.unwanted)
    return compare(NO_SERVER, running, context).actions


@pytest.mark.parametrize(("queued", "stays"), [({}, True), ({"nodes": 3}, True), ({"nodes": 0}, False)])
def test_server_keeps_its_weight_until_the_queue_is_known_to_be_empty(queued, stays):
    assert actions(Transitions(), 0.0, queued) == (() if stays else (SetWeight(*KEY, 0),))


def test_endless_queue_ends_at_the_deadline_and_the_last_request_gets_its_drain():
    transitions, queued = Transitions(), {"nodes": 3}
    assert actions(transitions, 0.0, queued) == actions(transitions, DRAIN_S - 1, queued) == ()
    assert actions(transitions, DRAIN_S, queued) == (SetWeight(*KEY, 0),)
    assert actions(transitions, DRAIN_S + 1, queued, replace(SERVING, weight=0)) == ()
    assert actions(transitions, 2 * DRAIN_S, queued, replace(SERVING, weight=0)) != ()
