"""Seeded sequences of commands and accidents. The laws compare what a command says with what the hosts really run.

1. Exit code 0 means that the release runs, and gets all requests.
2. "Undone" means that the earlier release does.
3. A good command that nothing disturbs reaches its goal, also if it repeats an interrupted one.
4. Data keeps its place and has one writer. A kept database is never downgraded, and only a deploy runs a migration.
5. A site is served again once its hosts are back, before anyone runs a command.
"""

import random
import tempfile
from contextlib import closing
from functools import partial
from pathlib import Path

from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.rollback import rollback_target
from rosterd_ctl.state.history import Outcome
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import (
    ANONYMOUS_VOLUME,
    FOLDER,
    NAMED_VOLUME,
    UPLOADS,
    Accident,
    World,
    site,
    worker,
)

EVENTS = 4
STEPS_OF_A_DEPLOY = 48
SITES, WORKERS = ("web", "admin"), ("worker", "mailer")
APPS = (*SITES, *WORKERS)
FLAWS = (
    {"web": Behaviour.CRASHES},
    {"web": Behaviour.FAILS_CHECKS},
    {"web": Behaviour.FAILS_REQUESTS},
    {"worker": Behaviour.CRASHES},
    {"migrate": Behaviour.CRASHES},
)


def violation(seed, kind=None):
    """Return nothing if the laws hold, and otherwise the sequence up to the broken one."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder, closing(World(Path(folder))) as world:
        sequence = (kind or Sequence)(world, seed)
        try:
            sequence.play()
        except AssertionError as error:
            return "\n".join([*sequence.log, f"seed {seed}: {error}"])
        except Exception as error:
            error.add_note("\n".join([*sequence.log, world.command.output, f"seed {seed}"]))
            raise
    return ""


class Sequence:
    def __init__(self, world, seed):
        self._world, self._random, self.log = world, random.Random(seed), []  # noqa: S311  it has to repeat
        self._standing = None
        """The version of each app, while the last command has given its word for that."""
        self._places, self._database, self._harm = {}, "", []
        self._may_migrate = True
        for machine in world.machines.values():
            machine.docker.on_start = partial(self._check_start, machine)

    def play(self):
        self._choose_project()
        self._deploy(is_calm=self._chance(0.8))
        events = {
            self._good_release: 4,
            self._bad_release: 3,
            self._named_release: 1,
            self._add_or_drop: 2,
            self._roll_back: 5,
            self._restart: 2,
            self._prune: 1,
            self._lose_or_regain_host: 2,
        }
        for event in self._random.choices(list(events), list(events.values()), k=EVENTS):
            event()
        if not self._world.web2.is_reachable:
            self._lose_or_regain_host()
        self._deploy(is_calm=True)

    def _chance(self, share):
        return self._random.random() < share

    def _choose_project(self):
        world, choice = self._world, self._random.choice
        world.services["db"]["volumes"] = [choice([NAMED_VOLUME, ANONYMOUS_VOLUME, FOLDER])]
        stopped_first = {"deploy": {"update_config": {"order": "stop-first"}}}
        with_data = {"volumes": [UPLOADS], "x-rosterd": {"hosts": ["web1"]}}
        world.services["web"] |= choice([{}, {"scale": 2}, stopped_first, with_data])
        world.services["worker"]["restart"] = choice(["always", "unless-stopped"])
        self._random.shuffle(world.hosts)
        self.log.append(f"# on {world.hosts}: {world.services}")

    # --- events ----------------------------------------------------------------------------------------------------

    def _good_release(self):
        self._world.build()
        self._deploy()

    def _bad_release(self):
        world, flaw = self._world, self._random.choice(FLAWS)
        if self._standing is None:  # only a comparison finds some flaws
            self._deploy(is_calm=True)
        good = world.images["app"]
        command = self._run(f"deploy {world.build(**flaw)} with {flaw}", world.deploy)
        assert command.exit_code != 0, "a bad release is kept"
        world.images["app"] = world.laptop.docker.build("app:latest", good["Version"], good["Behaviours"])

    def _named_release(self):
        name = self._random.choice(["db", "db", "web", "worker"])
        self._world.build(self._world.services[name]["image"])
        self._deploy(name)

    def _add_or_drop(self):
        name, services = self._random.choice(["admin", "mailer"]), self._world.services
        if not services.pop(name, None):
            services[name] = site(name) if name in SITES else worker()
        self._good_release()

    def _prune(self):
        if self._chance(0.5):
            self.log.append("# the database is stopped")
            for container in self._world.web1.docker.running("db"):
                self._world.web1.docker.stop(container.id)
        volumes = self._chance(0.5)
        self.log.append(f"# prune, with volumes: {volumes}")
        self._world.prune(volumes=volumes)

    def _lose_or_regain_host(self):
        world = self._world
        if world.web2.is_reachable:
            self.log.append("# web2 is lost")
            self._random.choice([world.web2.power_off, world.web2.cut_off])()
            self._go_on_without_web2()
            return
        self.log.append("# web2 returns")
        world.web2.come_back()
        world.wait(70)
        if self._standing is not None:
            self._check_served(self._standing, "after a host's return")
        if self._chance(0.5):
            world.hosts = ["web1", "web2"]
        self._standing = None

    def _go_on_without_web2(self):
        self._world.hosts, self._standing = ["web1"], None

    # --- commands --------------------------------------------------------------------------------------------------

    def _deploy(self, *named, is_calm=False):
        world = self._world
        versions = {name: world.images[service["image"]]["Version"] for name, service in world.services.items()}
        goal = {name: versions.get(name) for name in named or APPS}
        run = partial(self._run, f"deploy {goal} {named}", goal=goal)
        if not is_calm and (run(partial(world.deploy, *named)).exit_code == 0 or self._chance(0.4)):
            return
        command = run(partial(world.deploy, *named), is_calm=True)
        if command.exit_code and self._lost_data():
            for name in self._lost_data():
                del self._places[name]
            command = run(partial(world.deploy, *named, allows_new_data=True), is_calm=True)
        assert command.exit_code == 0, "a good deploy does not reach its goal"

    def _roll_back(self):
        world, history = self._world, self._world.history()
        if history.unfinished:  # its goal depends on how far that has got
            self._run("rollback", world.roll_back)
            return
        try:
            found = rollback_target(history, None)
            target, project = found.release, found.project
        except Refused:
            self._good_release()
            return
        number, goal = self._random.choice([None, target.number]), self._versions_in(project)
        run = partial(self._run, f"rollback {number} to {goal}", partial(world.roll_back, number, insists=True), goal)
        for _ in range(self._random.choice([1, 1, 2])):
            command, added = run(), world.history().releases[len(history.releases) :]
            # If it has died after its end, another one would return to the newer version.
            if command.exit_code == 0 or any(release.outcome is Outcome.KEPT for release in added):
                return
        command = run(is_calm=True)
        needs_person = self._lost_data() or "rosterctl deploy db" in command.last_line
        assert command.exit_code == 0 or needs_person, "a rollback does not reach its goal"

    def _restart(self):
        named = self._random.choice([(), (), ("web",), ("db",)]) if self._standing else ()
        self._run(f"restart {named}", partial(self._world.restart, *named), self._standing if named else None)

    def _run(self, title, action, goal=None, *, is_calm=False):
        world, before = self._world, self._standing
        accidents = [] if is_calm else [self._accident() for _ in range(self._random.choice([0, 1, 1, 2, 3]))]
        self._may_migrate, self._standing, reachable = title.startswith("deploy"), None, world.reachable
        command = action(accidents=accidents)
        self.log.append(f"$ {title}\n{command.output}exit code {command.exit_code}, after {command.steps} steps")
        assert not self._harm, self._harm[0]
        if world.reachable != reachable:  # it may have been lost after the last look
            self._after_loss()
            if before and before.get("web") and world.reachable == reachable and "# prune" not in command.output:
                assert world.served(), "the site stays down"
        elif command.exit_code == 0:
            self._database = max([self._database, *world.running("db")])
            self._standing = goal or self._versions_in(world.history().current)
            self._check_runs(self._standing, "exit code 0", is_whole=bool(goal))
        elif command.exit_code == 1 and "is undone" in command.last_line:
            self._standing = before
            self._check_runs(before or {}, "undone")
        world.wait(self._random.choice([0, 0, 40]))
        return command

    def _accident(self):
        def happen():
            world.command.write(f"# {name}\n")
            kinds[name]()

        world = self._world
        kinds = {
            "kill": world.kill,
            "cancel": world.cancel,
            "prune": world.prune,
            "prune with volumes": partial(world.prune, volumes=True),
            "web1 loses power": world.web1.power_off,
            "web2 loses power": world.web2.power_off,
            "web2 is cut off": world.web2.cut_off,
        }
        (name,) = self._random.choices(list(kinds), [4, 2, 2, 1, 1, 1, 1])
        return Accident(self._random.randint(1, STEPS_OF_A_DEPLOY), happen)

    def _after_loss(self):
        world = self._world
        world.web1.come_back()
        if "web2" in world.hosts and self._chance(0.5):
            world.web2.come_back()
        if not world.web2.is_reachable:
            self._go_on_without_web2()
        self.log.append(f"# in reach: {[machine.name for machine in world.reachable]}")
        world.wait(70)  # until a warden that has heard nothing frees the lock

    # --- laws ------------------------------------------------------------------------------------------------------

    def _versions_in(self, project):
        services = project.services if project else {}
        return {
            name: self._world.versions[services[name].image.fingerprint] if name in services else None for name in APPS
        }

    def _check_runs(self, versions, claim, *, is_whole=True):
        world = self._world
        for name, version in versions.items():
            running = world.running(name)
            if name == "db" and claim == "undone":
                continue
            assert set(running) == {version} - {None}, f"{claim}, but {name} runs as {running}, and not as {version}"
            if version and is_whole:
                assert len(running) == self._replicas(name), f"{claim}, but {name} runs {len(running)} times"
        self._check_served(versions, claim)

    def _replicas(self, name):
        service = self._world.services.get(name, {})
        if name not in SITES or "volumes" in service:
            return 1
        return service.get("scale", 1) * len(self._world.hosts)

    def _check_served(self, versions, claim):
        for name in (name for name in SITES if name in versions):
            served = self._world.served(name)
            assert served == {versions[name]} - {None}, f"{claim}, {name} is served by {served}, not {versions[name]}"

    def _check_start(self, machine, container):
        name = container.service
        if name == "migrate" and not self._may_migrate:
            self._harm.append("a rollback or a restart runs a migration")
        if name == "db" and container.version < self._database:
            self._harm.append(f"{container.version} runs on the data of {self._database}")
        for source, _ in container.mounts.values():
            place = source, machine.docker.path_of(source)
            if self._places.setdefault(name, place) != place:
                self._harm.append(f"{name} starts without its data")
            if len(machine.docker.running(name)) > 1:
                self._harm.append(f"the data of {name} has two writers")

    def _lost_data(self):
        volumes = {volume["Name"] for volume in self._world.web1.docker.volumes()["Volumes"]}
        return [name for name, (source, _) in self._places.items() if source[0] != "/" and source not in volumes]
