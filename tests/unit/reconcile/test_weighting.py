"""Effective weights over several turns, by what HAProxy runs."""

from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.config.rollout import EditRollout
from rosterd.model import EnableChecks, Running, RunningServer
from rosterd.model.running import CheckFailure
from rosterd.policy import PolicyInput
from rosterd.proxy.own_check import passes
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.decide.weighting import Weighting
from rosterd.reconcile.observe.watches.counter_feed import CounterFeed
from rosterd.reconcile.plan.diff import state_in_haproxy
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.outcome import Outcome
from rosterd.settings import CheckSettings, ServiceSettings, Settings
from rosterd.weights.ejection import Ejection, Outliers
from testbed.members import table_of
from tests.support.deciding import web
from tests.support.loop import no_round_trips
from tests.support.rendering import EXTENDS, blueprint_of, compile_template, outcome_of

VIEW = PolicyInput(served={}, answering={}, health_score=0)
ERROR = CheckFailure.STATUS


def service_with_failures(service: ServiceSettings, servers: int, failing: int) -> tuple[Weighting, Outcome]:
    """Return the weighting at 11.0 s, after some of the servers have failed, and the outcome that they belong to."""
    blueprint = blueprint_of(Settings(services=(service,)), compile_template(EXTENDS, "t.j2"))
    outcome = outcome_of(table_of(*(web(number) for number in range(1, servers + 1))), blueprint, VIEW, 0)
    found = {
        each.name: RunningServer(
            each.name, each.id, each.address, each.port, each.weight, state_in_haproxy(each), up=True, checked=True
        )
        for each in outcome.desired.backends[0].servers
    }
    haproxy = HAProxyState(0.0)
    weighting = Weighting(
        agent=AgentState(0.0),
        membership=Membership(),
        haproxy=haproxy,
        rollout=EditRollout(blueprint, None),
        feed=CounterFeed(HAProxySocket(Path("none"), 1.0), haproxy, float),
        round_trips=no_round_trips,
        own_check=passes,
        wake=tuple,
        clock=float,
    )
    running = Running("3.0", 1, outcome.desired.structure, {"nodes": found}, {})
    haproxy.update(running, 0.0)
    weighting.advance(outcome, 10.0)
    assert weighting.watch_until == 0.0
    failed = {name: replace(found[name], up=False, check_failure=ERROR) for name in list(found)[:failing]}
    haproxy.update(replace(running, backends={"nodes": {**found, **failed}}), 1.0)
    weighting.advance(outcome, 11.0)
    return weighting, outcome


@pytest.mark.parametrize(("servers", "is_watched"), [(4, True), (20, False)])
def test_health_is_read_often_when_a_large_part_of_the_checks_fails(servers: int, is_watched: bool) -> None:  # noqa: FBT001
    """The other servers may fail next. One failed server among many is no sign of that."""
    weighting, _ = service_with_failures(ServiceSettings(name="nodes", panic_ratio=0.5), servers, failing=1)
    assert (weighting.watch_until > 11.0) is is_watched


@pytest.mark.parametrize(("failing", "next_look_s"), [(1, 20.0), (3, 1.5)])
def test_ignored_checks_are_tried_in_time_however_rarely_haproxy_is_read(failing: int, next_look_s: float) -> None:
    """A trial lasts 2.5 s, and one begins every 5 s. Looks at intervals of 10 or 20 s could miss all of them."""
    check = CheckSettings(fast_interval_s=10.0)
    weighting, _ = service_with_failures(ServiceSettings(name="nodes", panic_ratio=0.5, check=check), 4, failing)
    assert weighting.next_poll_s(11.0) == next_look_s


def test_servers_whose_checks_are_ignored_keep_their_weights() -> None:
    """They are down for a moment when their checks are tried, and need no slow start after that."""
    weighting, _ = service_with_failures(
        ServiceSettings(name="nodes", panic_ratio=0.5, slow_start_s=20.0), 4, failing=3
    )
    assert len(weighting.weights["nodes"].panic_mode.forced) == 3
    assert weighting.weights["nodes"].ramp.parts == {}


def test_rejected_candidate_does_not_end_panic_mode() -> None:
    weighting, _ = service_with_failures(ServiceSettings(name="nodes", panic_ratio=0.5), 4, failing=4)
    _, candidate = service_with_failures(ServiceSettings(name="nodes"), 4, failing=0)
    assert weighting.preview(candidate, 12.0) is candidate
    assert weighting.weights["nodes"].panic_mode.is_on


def test_handover_enables_only_the_checks_that_panic_mode_switched_off() -> None:
    weighting, _ = service_with_failures(ServiceSettings(name="nodes", panic_ratio=0.5), 4, failing=3)
    running = weighting._haproxy.running
    off = {name: replace(each, check_off=True) for name, each in running.backends["nodes"].items()}
    actions = weighting.actions_before_stop(replace(running, backends={"nodes": off}), 12.0)
    assert [*actions] == [EnableChecks("nodes", name) for name in list(off)[:3]]


def test_many_ejected_servers_are_one_event_and_so_is_their_return() -> None:
    weighting, outcome = service_with_failures(ServiceSettings(name="nodes", error_limit=0.2), 100, failing=0)
    out = {each.name: Ejection(10.0, 22.0, 1.0) for each in outcome.desired.backends[0].servers[:30]}
    with capture_logs() as logs:
        for outliers in (out, out, {}):
            weighting.outliers.found = {"nodes": Outliers(out=outliers)}
            weighting.advance(outcome, 12.0)
            weighting.log_changes()
    assert [(line["event"], line["servers_total"], len(line["names"])) for line in logs] == [
        ("servers.ejected", 30, 20),
        ("servers.readmitted", 30, 20),
    ]
