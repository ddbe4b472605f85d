"""A service has stored files outside its volumes, and gets a late volume. `--copy-data` meets a fault or an accident.

1. Each acknowledged write is where the running service reads, or in a copy that a command has named.
2. Until a release has passed, the service runs in the same old container.
3. A write is lost only by a person's choice between that container and the copy, and either choice succeeds.
"""

import shutil
from itertools import count

from rosterd_ctl.checks.kinds import Check
from tests.simulation.releases.data_sequences import FLAWS, DataSequence
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.laptop import simulated_programs
from tests.simulation.releases.world import PROJECT, Accident, Source, own_volumes
from tests.simulation.releases.writes import ROWS, rows_in

TARGET = "/site/uploads"
VOLUME = {"type": "volume", "source": "uploads", "target": TARGET}
FOLDER = {"type": "bind", "source": "./uploads", "target": TARGET}
STEPS = 42


class LateSequence(DataSequence):
    def play(self):
        with simulated_programs(self._world):
            self.begin(self._random.choice(["web", "web", "worker", "db"]))
            flaw = self._random.choice([None, None, *FLAWS])
            self.log.append(f"# {self._world.build(**({'web': flaw} if flaw else {}))} {flaw}")
            self.copy([self._accident(STEPS)] if not flaw or self._chance(0.5) else [])
            self.finish(keeps_copy=self._chance(0.5))

    def _choose_project(self):
        self._home, self._world.hosts = self._world.web1, ["web1"]
        lasting = {"restart": self._random.choice(["always", "unless-stopped"]), "image": "app"}
        services = {"db": lasting | {"image": "db"}, "web": dict(lasting), "worker": dict(lasting)}
        services["web"]["labels"] = {"rosterd.hosts": "shop.example.org"}
        return Source(PROJECT, services, own_volumes(PROJECT), images=self._world.images, data=["db"])

    def begin(self, owner):
        """Release the project, let one service store files, and give it the mount."""
        world, choice = self._world, self._random.choice
        world.source, self._home.docker.on_start = self._production, lambda _container: None
        service = world.services[owner]
        service["volumes"] = choice([[], [], [{"type": "volume", "target": "/site"}]])
        self._owner, self._named = owner, (("db", "web") if owner == "db" else ())
        assert world.deploy().exit_code == 0
        (self._old,) = self._home.docker.running(owner)
        self._owed, self._numbers = set(), count()
        world.on_call = self._write
        mount = choice([VOLUME, VOLUME, FOLDER])
        self._source = (
            f"{PROJECT}_uploads" if mount is VOLUME else f"/var/lib/rosterctl/projects/{PROJECT}/data/uploads"
        )
        service["volumes"].append(mount)
        if owner == "web":
            service |= choice(
                [{}, {"x-rosterd": {"snapshot": "true"}}, {"deploy": {"update_config": {"order": "start-first"}}}]
            )
        self.log.append(f"# {owner}: {service}")

    def copy(self, accidents=()):
        return self._attempt(accidents, copies_data=True)

    def finish(self, *, keeps_copy):
        """Try again with a good version, and choose if that is asked."""
        docker = self._home.docker
        self._world.build()
        command = self.copy()
        if Check.BLOCKED_COPY.id in command.ids:
            assert self._source in command.output, "the copy is not named"
            assert docker.running(self._owner) == [self._old], "the old container is not back"
            assert self._attempt().exit_code == 2, "--yes has chosen"
            if keeps_copy:
                self._world.on_call, self._owed = lambda: None, self._in_copy()
                command = self._attempt(accepted=[Check.REPLACED_FILES])
            else:
                self._owed -= self._in_copy() - self._found_by(self._old)
                self._delete_copy()
                command = self.copy()
        assert command.exit_code == 0, "a good deploy does not reach its goal"
        (new,) = docker.running(self._owner)
        assert new.mounts[TARGET][0] == self._source
        assert self._owed, "nothing was written"
        assert self._owed <= self._found_by(new), "the service runs without a write"

    def _attempt(self, accidents=(), **options):
        command = self._world.deploy(*self._named, accidents=accidents, **options)
        self.log.append(
            f"$ deploy {options}\n{command.output}exit code {command.exit_code}, after {command.steps} steps"
        )
        self._come_to_rest()
        self._world.on_call()
        in_old = self._found_by(self._old) if self._old in self._home.docker.all() else set()
        assert self._owed <= in_old | self._in_copy(), "a write is lost"
        if self._old.is_running and not self._owed <= in_old and "is undone" in command.last_line:
            assert self._source in command.output.rpartition("now:")[2], "the undo does not name the copy"
        return command

    def _write(self):
        """Let each container of the service write, if it is a site's only while the balancer leads to it."""
        world, writers = self._world, self._home.docker.running(self._owner)
        if self._owner == "web":
            member = world.balancer.route(f"{PROJECT}/web", self._random.choice) if world.web1.is_reachable else None
            writers = [member.container] if member else []
        for container in writers:
            if container.behaviour is Behaviour.RUNS and container.is_running:
                row = str(next(self._numbers))
                self._home.docker.append(container, f"{TARGET}/{ROWS}", f"{row}\n")
                self._owed.add(row)

    def _found_by(self, container):
        return rows_in(self._home.docker.path_in(container, TARGET))

    def _in_copy(self):
        docker = self._home.docker
        return rows_in(docker.path_of(self._source)) if docker.has(self._source) else set()

    def _delete_copy(self):
        if self._source.startswith("/"):
            shutil.rmtree(self._home.docker.path_of(self._source))
        else:
            self._home.docker.remove_volume(self._source)


class KilledCopy(LateSequence):
    """Its seeds kill the command at each step in turn, for each kind of service."""

    OWNERS = ("web", "worker", "db")
    SEEDS = len(OWNERS) * STEPS

    def __init__(self, world, seed):
        super().__init__(world, seed)
        self._step, self._kind = divmod(seed, len(self.OWNERS))

    def play(self):
        with simulated_programs(self._world):
            self.begin(self.OWNERS[self._kind])
            command = self.copy([Accident(self._step, self._world.kill)])
            assert self._step < STEPS - 1 or command.exit_code == 0, "STEPS ends before the command does"
            self.finish(keeps_copy=self._chance(0.5))
