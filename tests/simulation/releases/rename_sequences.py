"""Seeded sequences in which a database, its backup and a worker are renamed back and forth.

The person stops what a message names. In some sequences, both names of the database have first run on two volumes.

1. One volume or folder never has two running databases, backups or workers, whatever a command, a warden or a reboot
   starts.
2. A good deploy reaches its goal by the advice of its refusals, and leaves each service its restart policy.
3. No deploy or rollback has the person stop a worker, or a backup of the running release.
4. After an undo, the worker of before runs. A backup that has started stays. Otherwise the earlier one runs,
   unless a database has started on its data.
5. No rollback is refused for a backup, and none stops one.
"""

import random
import re
from functools import partial

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import FOLDER, NAMED_VOLUME, UPLOADS, Accident

DATABASES = ("db", "postgres")
BACKUPS = ("backup", "restic")
WORKERS = ("worker", "jobs")
EVENTS = 7
STEPS_OF_A_DEPLOY = 40


def rename(world, old, new):
    """Edit the Compose file."""
    world.services[new] = world.services.pop(old)
    for service in world.services.values():
        if old in service.get("depends_on", {}):
            service["depends_on"][new] = service["depends_on"].pop(old)


def advised_stops(command):
    """Return the names of the containers in each `docker stop` that a command has printed."""
    return " ".join(re.findall(r"`docker --context web1 stop ([^`]+)`", command.output)).split()


def stop_as_advised(world, command):
    """Run each `docker stop` that a command has printed, and return the containers' names."""
    names = advised_stops(command)
    for name in names:
        world.web1.docker.stop(name)
    return names


def reboot(world):
    world.web1.power_off()
    world.web1.come_back()
    world.wait(70)  # until a warden that has heard nothing frees the lock


def watch_writers(world, on_start=lambda _container: None):
    """Return a list that gets the containers' names whenever a service runs under both its names on the same data."""
    clashes = []

    def check(container):
        on_start(container)
        for old, new in (DATABASES, BACKUPS, WORKERS):
            for one in world.web1.docker.running(old):
                others = world.web1.docker.running(new)
                clashes.extend([one.name, other.name] for other in others if _written(one) & _written(other))

    world.web1.docker.on_start = check
    return clashes


def _written(container):
    return {source for source, is_writable in container.mounts.values() if is_writable}


class RenameSequence:
    def __init__(self, world, seed):
        self._world, self._random, self.log = world, random.Random(seed), []  # noqa: S311  it has to repeat
        self._started = []
        self._clashes = watch_writers(world, self._started.append)
        self._policy = self._random.choice(["always", "always", "unless-stopped"])

    def play(self):
        self._begin()
        events = {self._rename: 5, self._deploy: 2, self._restart: 1, self._roll_back: 3, self._reboot: 2}
        for event in (self._rename, *self._random.choices(list(events), list(events.values()), k=EVENTS)):
            event()
            assert not self._clashes, f"{self._clashes[0]} write the same data"
        self._reach_goal()

    def _begin(self):
        world, services = self._world, self._world.services
        data, other_data = self._random.sample([NAMED_VOLUME, FOLDER], 2)
        world.hosts = ["web1"]
        world.ports |= {"db": (5432,), "backup": ()}
        world.build("backup")
        services["db"] |= {"restart": self._policy, "volumes": [data]}
        services["worker"] |= {"restart": self._policy, "volumes": [UPLOADS]}
        services["web"]["volumes"] = [UPLOADS]
        saved = self._random.choice([data, UPLOADS])
        services["backup"] = {"image": "backup", "restart": self._policy, "volumes": [saved]}
        if self._random.random() < 0.3:
            rename(world, "db", "postgres")
            services["db"] = services["postgres"] | {"volumes": [other_data | {"target": "/old"}]}
            self._run("deploy, with db on other data", world.deploy, is_calm=True)
            self._deploy()
            del services["db"]
        self._run("deploy", world.deploy, is_calm=True)

    def _in_file(self, names):
        return next(name for name in reversed(names) if name in self._world.services)

    def _rename(self):
        for names in self._random.sample([DATABASES, BACKUPS, WORKERS], self._random.choice([1, 1, 2])):
            old = self._in_file(names)
            (new,) = set(names) - {old}
            rename(self._world, old, new)
            service, target = self._world.services[new], self._random.choice(["/data", "/data", "/other"])
            if names is WORKERS:
                target = self._random.choice(["/uploads", "/media"])
            if names is BACKUPS:  # another's target with other data is refused, and has its own tests
                target = f"/backup{target}"
            service["volumes"] = [service["volumes"][0] | {"target": target}]
            self.log.append(f"# the file has {new}, with its data at {target}")
        self._deploy()

    def _deploy(self):
        failing = self._random.choice([[], [], ["web"], ["migrate"], [self._in_file(WORKERS)]])
        flaw = dict.fromkeys(failing, Behaviour.CRASHES)
        named = self._random.choice([(), (), (), ("web",), (self._in_file(self._random.choice([DATABASES, BACKUPS])),)])
        self._run(f"deploy {self._world.build(**flaw)} {named} with {flaw}", partial(self._world.deploy, *named))

    def _restart(self):
        name = self._random.choice(DATABASES + BACKUPS)
        self._run(f"restart {name}", partial(self._world.restart, name))

    def _roll_back(self):
        self._run("rollback", partial(self._world.roll_back, self._random.choice([None, None, 1]), insists=True))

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
        for name in map(self._in_file, (DATABASES, BACKUPS, WORKERS)):
            policies = [container.policy for container in world.web1.docker.running(name)]
            assert policies == [self._policy], f"{name} runs with the restart policies {policies}"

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
        before = {names: self._running(names) for names in (BACKUPS, WORKERS)}
        self._started.clear()
        is_settled = world.history().unfinished is None
        command = action(accidents=[Accident(self._random.randint(1, STEPS_OF_A_DEPLOY), happen)] * has_accident)
        self.log.append(f"$ {title}\n{command.output}exit code {command.exit_code}, after {command.steps} steps")
        if command.exit_code is None or not world.web1.is_reachable:
            world.web1.come_back()
            world.wait(70)
        elif is_settled and not title.startswith("restart"):
            self._check_command(command, before, is_rollback=title == "rollback")
        return command

    def _running(self, names):
        return [container for name in names for container in self._world.web1.docker.running(name)]

    def _check_command(self, command, before, *, is_rollback):
        """Hold a deploy or a rollback that has ended by itself to the laws 3 to 5."""
        if command.exit_code == 2:
            released = [backup for backup in before[BACKUPS] if backup.service in self._world.history().services]
            needless = {each.name for each in (*before[WORKERS], *released)}.intersection(advised_stops(command))
            assert not needless, f"the person has to stop {needless}"
            refused = {line.partition(":")[0] for line in command.lines_of("renamed-service")}
            assert not is_rollback or refused.isdisjoint(BACKUPS), "a rollback is refused for a backup"
        if "is undone" in command.last_line:
            assert self._running(WORKERS) == before[WORKERS], "the undo has not brought the worker back"
            taken = {source for each in self._started if each.service in DATABASES for source in _written(each)}
            is_owed = any(taken.isdisjoint(_written(backup)) for backup in before[BACKUPS])
            assert not is_owed or self._running(BACKUPS), "the undo has left no backup"
            new = [each for each in self._started if each.service in BACKUPS and each not in before[BACKUPS]]
            taken_back = {each.service for each in new} - {each.service for each in self._running(BACKUPS)}
            assert not taken_back, f"the undo has taken back {taken_back}, which had started"
        if is_rollback and before[BACKUPS]:
            assert self._running(BACKUPS) == before[BACKUPS], "a rollback has exchanged the backup"
