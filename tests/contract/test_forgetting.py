"""The simulation's Serf forgets members as real agents do. Both have short timeouts here."""

import json
import random
import time
from contextlib import ExitStack

import pytest

from testbed.island import Island
from testbed.polling import until
from testbed.serf_agent import SerfAgent
from tests.simulation.absences.gossip import RECONNECT_INTERVAL_S, Agent, Gossip, Timeouts

pytestmark = pytest.mark.minutes

TIMEOUTS = Timeouts(reconnect_s=90.0, tombstone_s=20.0)
WITHIN_S = 180.0


class Real:
    """The agent `far` is behind a cable, and `near` and `third` are on this side of it."""

    def __init__(self, stack, folder):
        self._island = stack.enter_context(Island())
        settings = {"reconnect_timeout": f"{TIMEOUTS.reconnect_s}s", "tombstone_timeout": f"{TIMEOUTS.tombstone_s}s"}
        near = SerfAgent(self._island.outside(), folder / "near", "near", settings=settings)
        options = {"join": (near.gossip,), "settings": settings}
        far = SerfAgent(self._island.address, folder / "far", "far", prefix=self._island.prefix, **options)
        third = SerfAgent(self._island.outside(), folder / "third", "third", **options)
        self._agents = {each.name: stack.enter_context(each) for each in (near, far, third)}
        self.cut, self.heal = self._island.drop_gossip, self._island.restore_gossip
        self.now, self.sleep = time.monotonic, time.sleep

    def leave(self, name):
        self._agents[name].leave()

    def join(self, name, other):
        self._agents[name].join_now(self._agents[other].gossip)

    def view(self, name):
        members = json.loads(self._agents[name].command("members", "-format=json"))["members"]
        return {each["name"]: each["status"] for each in members if each["name"] != name}

    def wait(self, condition):
        until(condition, "the views of the agents", WITHIN_S, every_s=0.5)


class Simulated:
    def __init__(self, _stack, _folder):
        self._gossip = Gossip(TIMEOUTS, random.Random(1))  # noqa: S311  no secret
        for name in ("near", "far", "third"):
            self._gossip.start(Agent(name, name, {}, retry_join=() if name == "near" else ("near",)))

    def cut(self):
        self._gossip.sides = {"far": 1}

    def heal(self):
        self._gossip.sides = {}

    def now(self):
        return self._gossip.now

    def sleep(self, seconds):
        for _ in range(int(seconds)):
            self._gossip.advance(self._gossip.now + 1)

    def leave(self, name):
        self._gossip.leave(self._gossip.running[name])

    def join(self, name, other):
        assert self._gossip.join(self._gossip.running[name], other)

    def view(self, name):
        return {other: each.status for other, each in self._gossip.running[name].members.items() if other != name}

    def wait(self, condition):
        give_up_at = self.now() + WITHIN_S
        while not condition():
            assert self.now() < give_up_at
            self.sleep(1)


@pytest.mark.parametrize("kind", [Simulated, Real])
def test_agents_reconnect_until_they_have_reaped_each_other(kind, tmp_path):
    with ExitStack() as stack:
        serf = kind(stack, tmp_path)

        def wait_for(of_near, of_far):
            began_at = serf.now()
            serf.wait(lambda: (serf.view("near"), serf.view("far")) == (of_near, of_far))
            return serf.now() - began_at

        wait_for({"far": "alive", "third": "alive"}, {"near": "alive", "third": "alive"})
        serf.leave("third")
        wait_for({"far": "alive", "third": "left"}, {"near": "alive", "third": "left"})
        together, apart = ({"far": "alive"}, {"near": "alive"}), ({"far": "failed"}, {"near": "failed"})
        assert wait_for(*together) > TIMEOUTS.tombstone_s / 2

        serf.cut()
        wait_for(*apart)
        serf.heal()
        wait_for(*together)

        serf.cut()
        wait_for(*apart)
        assert wait_for({}, {}) > TIMEOUTS.reconnect_s / 2
        serf.heal()
        serf.sleep(2 * RECONNECT_INTERVAL_S)
        assert (serf.view("near"), serf.view("far")) == ({}, {})
        serf.join("far", "near")
        wait_for(*together)
