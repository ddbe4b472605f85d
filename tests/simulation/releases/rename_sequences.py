"""Seeded sequences in which a database is renamed back and forth, by a person who stops what a message names.

1. One volume or folder never has two running databases, whatever a command, a warden or a reboot starts.
2. A good deploy reaches its goal by the advice of its refusals, and leaves the database its restart policy.
"""

from __future__ import annotations

import random
import re
from functools import partial

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import FOLDER, NAMED_VOLUME, Accident

NAMES = ("db", "postgres")
EVENTS = 7
STEPS_OF_A_DEPLOY = 40


def rename(world, old, new):
    """Edit the Compose file."""
    world.services[new] = world.services.pop(old)
    for service in world.services.values():
        if old in service.get("depends_on", {}):
            service["depends_on"][new] = service["depends_on"].pop(old)


def stop_as_advised(world, command):
    """Run each `docker stop` that a command has printed, and return the containers' names."""
    names = " ".join(re.findall(r"`docker --context web1 stop ([^`]+)`", command.output)).split()
    for name in names:
        world.web1.docker.stop(name)
    return names


def reboot(world):
    world.web1.power_off()
    world.web1.come_back()
    world.wait(70)  # until a warden that has heard nothing frees the lock


def watch_writers(world):
    """Return a list that gets the names of the databases whenever several run. They all have the same data."""
    clashes = []

    def check(_container):
        running = [container.name for name in NAMES for container in world.web1.docker.running(name)]
        if len(running) > 1:
            clashes.append(running)

    world.web1.docker.on_start = check
    return clashes


class RenameSequence:
    def __init__(self, world, seed):
        self._world, self._random, self.log = world, random.Random(seed), []  # noqa: S311  it has to repeat
        self._name, self._clashes = "db", watch_writers(world)
        self._policy = self._random.choice(["always", "always", "unless-stopped"])

    def play(self):
        world = self._world
        world.hosts = ["web1"]
        world.services["db"] |= {"restart": self._policy, "volumes": [self._random.choice([NAMED_VOLUME, FOLDER])]}
        self._run("deploy", world.deploy, is_calm=True)
        events = {self._rename: 4, self._deploy: 2, self._restart: 2, self._roll_back: 2, self._reboot: 2}
        for event in (self._rename, *self._random.choices(list(events), list(events.values()), k=EVENTS)):
            event()
            assert not self._clashes, f"{self._clashes[0]} write the same data"
        self._reach_goal()

    def _rename(self):
        old, self._name = self._name, next(name for name in NAMES if name != self._name)
        rename(self._world, old, self._name)
        database, target = self._world.services[self._name], self._random.choice(["/data", "/data", "/other"])
        database["volumes"] = [database["volumes"][0] | {"target": target}]
        self.log.append(f"# the file has {self._name}, with its data at {target}")
        self._deploy()

    def _deploy(self):
        flaw = self._random.choice([{}, {"web": Behaviour.CRASHES}, {"migrate": Behaviour.CRASHES}])
        named = self._random.choice([(), (), (self._name,), ("web",)])
        self._run(f"deploy {self._world.build(**flaw)} {named} with {flaw}", partial(self._world.deploy, *named))

    def _restart(self):
        name = self._random.choice(NAMES)
        self._run(f"restart {name}", partial(self._world.restart, name))

    def _roll_back(self):
        self._run("rollback", self._world.roll_back)

    def _reboot(self):
        self.log.append("# web1 reboots")
        reboot(self._world)

    def _reach_goal(self):
        world = self._world
        world.build()
        command = self._run("deploy", world.deploy, is_calm=True)
        assert command.exit_code == 0, "a good deploy does not reach its goal"
        self._reboot()
        assert not self._clashes, f"{self._clashes[0]} write the same data"
        policies = [container.policy for container in world.web1.docker.running(self._name)]
        assert policies == [self._policy], f"{self._name} runs with the restart policies {policies}"

    def _run(self, title, action, *, is_calm=False):
        """Run a command, and once more if its refusal has said what to stop."""
        command = self._run_once(title, action, is_calm=is_calm)
        if command.exit_code == 2 and (stopped := stop_as_advised(self._world, command)):
            self.log.append(f"$ docker stop {stopped}")
            return self._run_once(title, action, is_calm=is_calm)
        return command

    def _run_once(self, title, action, *, is_calm):
        world = self._world
        happen = self._random.choice([world.kill, world.cancel, world.web1.power_off])
        has_accident = not is_calm and self._random.random() < 0.4
        command = action(accidents=[Accident(self._random.randint(1, STEPS_OF_A_DEPLOY), happen)] * has_accident)
        self.log.append(f"$ {title}\n{command.output}exit code {command.exit_code}, after {command.steps} steps")
        if command.exit_code is None or not world.web1.is_reachable:
            world.web1.come_back()
            world.wait(70)
        return command
