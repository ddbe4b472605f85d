"""The shares of servers over several turns, by what HAProxy runs."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from rosterd.model import Running, RunningServer
from rosterd.model.running import CheckFailure
from rosterd.policy import View
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.planning.runtime_step import state_in_haproxy
from rosterd.reconcile.shares import Shares
from rosterd.reconcile.state import AgentState, HAProxyState, Membership
from rosterd.reconcile.watches.lone_servers import LoneServers, passes
from rosterd.reconcile.watches.outlier_watch import OutlierWatch
from rosterd.settings import CheckSettings, ServiceSettings, Settings
from tests.support.deciding import web
from tests.support.members import table_of
from tests.support.rendering import WHOLE_TEMPLATE, blueprint_of, compile_template, outcome_of

VIEW = View(served={}, answering={}, health_score=0)
ERROR = CheckFailure.STATUS


def service_with_failures(service: ServiceSettings, servers: int, failing: int) -> tuple[Shares, Outcome]:
    """Return the shares at 11.0 s, after some of the servers have failed, and the outcome that they belong to."""
    blueprint = blueprint_of(Settings(services=(service,)), compile_template(WHOLE_TEMPLATE, "t.j2"))
    outcome = outcome_of(table_of(*(web(number) for number in range(1, servers + 1))), blueprint, VIEW, 0)
    found = {
        each.name: RunningServer(
            each.name, each.id, each.address, each.port, each.weight, state_in_haproxy(each), up=True, checked=True
        )
        for each in outcome.desired.backends[0].servers
    }
    haproxy = HAProxyState(0.0)
    watch = OutlierWatch(
        socket=HAProxySocket(Path("none"), 1.0), services=lambda: (), changed=lambda: None, clock=lambda: 0.0
    )
    lone = LoneServers(services=lambda: (), panic_modes=dict, changed=lambda: None, own_check=passes)
    shares = Shares(
        agent=AgentState(0.0),
        membership=Membership(),
        haproxy=haproxy,
        outliers=watch,
        lone_servers=lone,
        priorities=lambda _: (),
    )
    running = Running("3.0", 1, outcome.desired.structure, {"nodes": found}, {})
    haproxy.see(running, 0.0)
    shares.applied(outcome, 10.0)
    assert shares.watch_until == 0.0
    failed = {name: replace(found[name], up=False, check_failure=ERROR) for name in list(found)[:failing]}
    haproxy.see(replace(running, backends={"nodes": {**found, **failed}}), 1.0)
    shares.applied(outcome, 11.0)
    return shares, outcome


@pytest.mark.parametrize(("servers", "is_watched"), [(4, True), (20, False)])
def test_health_is_read_often_when_a_large_part_of_the_checks_fails(servers: int, is_watched: bool) -> None:  # noqa: FBT001
    """The other servers may fail next. One failed server among many is no sign of that."""
    shares, _ = service_with_failures(ServiceSettings(name="nodes", panic_ratio=0.5), servers, failing=1)
    assert (shares.watch_until > 11.0) is is_watched


@pytest.mark.parametrize(("failing", "next_look_s"), [(1, 20.0), (3, 1.5)])
def test_ignored_checks_are_tried_in_time_however_rarely_haproxy_is_read(failing: int, next_look_s: float) -> None:
    """A trial lasts 2.5 s, and one begins every 5 s. Looks at intervals of 10 or 20 s could miss all of them."""
    check = CheckSettings(fast_interval_s=10.0)
    shares, outcome = service_with_failures(ServiceSettings(name="nodes", panic_ratio=0.5, check=check), 4, failing)
    assert shares.next_look_s(outcome, 11.0) == next_look_s


def test_servers_whose_checks_are_ignored_keep_their_weights() -> None:
    """They are down for a moment when their checks are tried, and need no slow start after that."""
    shares, _ = service_with_failures(ServiceSettings(name="nodes", panic_ratio=0.5, slow_start_s=20.0), 4, failing=3)
    assert len(shares.panic_modes["nodes"].forced) == 3
    assert shares.ramps["nodes"].parts == {}
