"""A balancer vouches for a held version only if it cannot have sent it a request."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rosterd.proxy.config_text.parser import read_contents
from rosterd.reconcile.observe.watches.counter_feed import CounterFeed
from rosterd.releases.deploy_query import payload_of
from rosterd.releases.standing import HOLD_S
from rosterd.releases.switch import Phase, Switch, identity_of
from rosterd.settings import ProxySettings
from rosterd.steering.deploy_watch import Scene
from rosterd.steering.deploys import FILE, Deploys, Surroundings
from rosterd.steering.error_watch import ErrorWatch
from rosterd.system.state_writer import StateWriters
from testbed.members import record
from tests.support.explained import report


class Balancer:
    def __init__(self, folder):
        self.folder, self.now, self.switch = folder, 0.0, Switch("1", "shop/web", "1", "ann")
        self.start()

    def start(self):
        around = Surroundings(lambda: self.scene, dict, lambda: None, lambda: self.now)
        self.deploys = Deploys(self.folder, CounterFeed(None, None, around.clock), ErrorWatch(), around, StateWriters())

    def start_empty(self):
        (self.folder / FILE).unlink()
        self.start()

    def runs(self, name):
        known = report(record(name, "10.0.0.1", role="backend", port="80"))
        config = read_contents("backend nodes\n", {"nodes": ()})
        self.scene = Scene(known.table, known.services, SimpleNamespace(proxy=ProxySettings()), known.running, config)
        self.deploys.steer(self.scene)
        return frozenset(map(identity_of, known.table.members()))

    def hear(self, **fields):
        self.switch = replace(self.switch, **fields)
        asyncio.run(self.deploys.answer(payload_of(self.switch)))
        return self.deploys.steer(self.scene)

    def wait(self, seconds):
        self.now += seconds
        asyncio.run(self.deploys.on_reading(None))
        return self.deploys.steer(self.scene)


EVENTS = {
    "a short silence": (lambda balancer: balancer.wait(HOLD_S - 1), True),
    "a lapse of the hold": (lambda balancer: balancer.wait(HOLD_S), False),
    "the switch": (lambda balancer: balancer.hear(phase=Phase.SWITCHED), False),
    "a restart": (Balancer.start, False),
    "a restart without its file": (Balancer.start_empty, False),
}


@pytest.mark.parametrize("has_old", [True, False])
@pytest.mark.parametrize(("event", "is_harmless"), EVENTS.values(), ids=EVENTS)
def test_only_an_unbroken_hold_counts(tmp_path, event, is_harmless, has_old):
    balancer = Balancer(tmp_path)
    old = balancer.runs("old")
    balancer.hear(old=old if has_old else frozenset())
    balancer.hear(holds_requests=True)
    balancer.hear(new=balancer.runs("new"))
    event(balancer)
    balancer.hear(phase=Phase.DROPPED)
    while_it_stops = balancer.hear(holds_requests=False)

    (progress,) = balancer.deploys.progress()
    assert progress.is_unvisited == bool(while_it_stops.aside) == (is_harmless and has_old)
    assert not balancer.wait(HOLD_S).aside
