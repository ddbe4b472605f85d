"""Seeded moves of data to the other host. Each fails or meets an accident, and is then finished or given up.

The laws of `writes` hold throughout, and either choice has to bring the project up on the chosen host.
"""

import shutil
from copy import deepcopy
from functools import partial

from rosterd_ctl.project.model import COMPLETED
from rosterd_ctl.state.history import Outcome
from tests.simulation.releases.apps import DATABASE, UPLOADS
from tests.simulation.releases.data_sequences import FLAWS, DataSequence
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.laptop import simulated_programs
from tests.simulation.releases.world import PROJECT, Source, own_volumes
from tests.simulation.releases.writes import rows_in

MOVES = 2
TARGETS = {"db": DATABASE, "web": UPLOADS}


class MoveSequence(DataSequence):
    def play(self):
        self._movers = self._random.choice([["db"], ["db"], ["web"], ["db", "web"]])
        with simulated_programs(self._world):
            self._add(self._production)
            self._require_up(self._deploy(risk=0))
            for _ in range(MOVES):
                self._move()
            self._require_up(self._command("restart", self._world.restart, risk=0))
        assert self.writes, "nothing was written"

    def _choose_project(self):
        world = self._world
        self._home, self._away = world.web1, world.web2
        world.hosts = self._random.choice([["web1"], ["web1", "web2"]])
        usual = {"networks": {"default": None}, "x-rosterd": self._random.choice([{}, {}, {"hosts": ["web1"]}])}
        lasting = usual | {"restart": "unless-stopped"}
        services = {
            "db": lasting | {"image": "db", "volumes": [self._choose_mount("db", DATABASE)]},
            "migrate": usual | {"image": "app", "depends_on": {"db": {"condition": "service_started"}}},
            "web": lasting | {"image": "app", "depends_on": {"migrate": {"condition": COMPLETED}}},
        }
        services["web"]["volumes"] = [self._choose_mount("uploads", UPLOADS)]
        return Source(PROJECT, services, own_volumes(PROJECT), {"default": {"name": f"{PROJECT}_default"}}, data=["db"])

    def _victim(self):
        return self._random.choice([self._home, self._away])

    def _move(self):
        world = self._world
        old_file = deepcopy(world.services), world.other_hosts
        self._sources = [self._home.docker.running(name)[0].mounts[TARGETS[name]][0] for name in self._movers]
        self._name_new_host()
        dry_run = self._copy(risk=0, is_dry_run=True)
        self._require_up(dry_run)
        self._command("down", world.down, risk=0)
        number = world.history().next_number
        self._try_with_a_fault()
        has_passed = any(
            each.outcome in (Outcome.KEPT, Outcome.FINISHING) for each in world.history().releases[number - 1 :]
        )
        if not has_passed and self._chance(0.4):
            self._command("down", world.down, risk=0)
            self._delete_copies()
        if has_passed or self._chance(0.35):
            self._finish()
        else:
            world.services, world.other_hosts = old_file
            self._give_up()
        self._delete_copies()

    def _name_new_host(self):
        self.log.append(f"# the file names {self._away.name} for {self._movers}")
        self._world.other_hosts = ["web2"]
        for name in [*self._movers, "migrate"] if "db" in self._movers else self._movers:
            self._world.services[name]["x-rosterd"] = {"hosts": [self._away.name]}

    def _try_with_a_fault(self):
        fault = self._random.choice(["accident", "accident", "db", "migrate", "web"])
        self.log.append(f"# the fault: {fault}")
        if fault == "db":
            self._away.docker.broken.add("db")
        elif fault == "migrate":
            self._build(migrate=Behaviour.CRASHES)
        elif fault == "web":
            self._build(web=self._random.choice(FLAWS))
        self._copy(risk=1 if fault == "accident" else 0.3)
        self._away.docker.broken.clear()
        self._build()

    def _finish(self):
        if self._chance(0.5) or any(each.behaviour is Behaviour.CRASHES for each in self._away.docker.running("db")):
            self._command("down", self._world.down, risk=0)
        command = self._copy(risk=0)
        self._home, self._away = self._away, self._home
        self._require_up(command)
        for name in self._movers:
            self.writes.follow(name, self._home)

    def _give_up(self):
        self.log.append("# the old file is restored")
        if self._world.history().releases[-1].is_live and self._world.served():
            self._command("down", self._world.down, risk=0)  # a partial release serves on the copy
        self._deploy(risk=0.5)
        self._require_up(self._deploy(risk=0))

    def _copy(self, risk, **options):
        return self._command(f"move {options}", partial(self._world.deploy, copies_data=True, **options), risk)

    def _delete_copies(self):
        """Delete the data on the other host, as a person would who gives up what only that host has."""
        home, away = self._home.docker, self._away.docker
        for source in filter(away.has, self._sources):
            self.log.append(f"# {source} is deleted on {away.name}")
            self.writes.give_up(rows_in(away.path_of(source)) - rows_in(home.path_of(source)))
            if source.startswith("/"):
                shutil.rmtree(away.path_of(source))
            else:
                away.remove_volume(source)

    def _require_up(self, command):
        assert command.exit_code == 0, "a good command does not reach its goal"
        assert self._world.served(), "the project stays down"
        for name in self._movers:
            hosts = [machine.name for machine in self._world.reachable if machine.docker.running(name)]
            assert hosts == [self._home.name], f"{name} runs on {hosts}, and not on {self._home.name}"
