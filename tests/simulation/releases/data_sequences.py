"""Seeded sequences of all commands that change something, on two projects whose visitors write. See `writes`."""

import random
from copy import deepcopy
from functools import partial

from rosterd_ctl.project.model import COMPLETED
from rosterd_ctl.remote.running import lock_name
from tests.simulation.releases.apps import DATABASE, UPLOADS, Apps
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.laptop import simulated_programs
from tests.simulation.releases.world import PROJECT, Accident, Source, own_volumes
from tests.simulation.releases.writes import Agreement, Writes, snapshots_of

PREVIEW = "pr7"
EVENTS = 4
STEPS = {"deploy": 46, "rollback": 40, "restart": 28, "down": 28, "run": 5, "restore-snapshot": 14, "move": 80}
"""About the most that each command takes. An accident happens at any of them."""
LOCK_FREED_S = 120
FLAWS = (Behaviour.CRASHES, Behaviour.FAILS_CHECKS, Behaviour.FAILS_REQUESTS)


class DataSequence:
    def __init__(self, world, seed):
        self._world, self._random, self.log = world, random.Random(seed), []  # noqa: S311  it has to repeat
        self.writes = Writes(world)
        self._apps = Apps(world, self.writes, random.Random(seed).choice)  # noqa: S311
        self._home = world.machines[self._random.choice(["web1", "web1", "web2"])]
        self._production, self._preview = self._choose_project(), None
        self._schema = 1

    def play(self):
        events = {
            self._release: 2,
            self._bad_release: 2,
            self._regret_migration: 2,
            self._regret_upgrade: 2,
            self._roll_back: 1,
            self._restart: 1,
            self._run_job: 2,
            self._restore: 3,
            self._take_down: 3,
            self._make_external: 1,
            self._open_preview: 3,
        }
        with simulated_programs(self._world):
            self._add(self._production)
            for event in self._random.choices(list(events), list(events.values()), k=EVENTS):
                self._world.source = self._preview if self._preview and self._chance(0.4) else self._production
                if not self._world.history().current:
                    self._release()
                event()
            self._reopen_production()

    def _chance(self, share):
        return self._random.random() < share

    # --- the projects ----------------------------------------------------------------------------------------------

    def _choose_project(self):
        choice = self._random.choice
        if self._home is self._world.web1 and self._chance(0.6):
            self._world.hosts = ["web1"]
        usual = {"networks": {"default": None}, "x-rosterd": {"hosts": [self._home.name]}}
        lasting = usual | {"restart": choice(["always", "unless-stopped"])}
        app = {"image": "app", "environment": {"DATABASE_URL": "postgres://db/shop"}}
        services = {
            "db": lasting | {"image": "db", "volumes": [self._choose_mount("db", DATABASE)]},
            "migrate": usual | app | {"depends_on": {"db": {"condition": "service_started"}}},
            "web": lasting | app | {"depends_on": {"migrate": {"condition": COMPLETED}}},
        }
        services["web"]["volumes"] = [self._choose_mount("uploads", UPLOADS)]
        if self._chance(0.7):
            services["web"]["x-rosterd"] = usual["x-rosterd"] | {"snapshot": "true"}
        elif self._chance(0.6):
            services["web"]["deploy"] = {"update_config": {"order": "start-first"}}
        network = choice([{"name": f"{PROJECT}_default"}] * 4 + [{"name": "lan"}, {"name": "lan", "external": True}])
        if network.get("external"):
            self._home.docker.create_network(network["name"])
        volumes = own_volumes(PROJECT)
        if self._chance(0.2):
            volumes["db"] = {"name": "orders", "external": True}
            self._home.docker.create_volume("orders")
        return Source(PROJECT, services, volumes, {"default": network})

    def _choose_mount(self, key, target):
        named, anonymous = {"type": "volume", "source": key}, {"type": "volume"}
        folder = {"type": "bind", "source": f"./{key}"}
        return self._random.choice([named, named, named, anonymous, folder]) | {"target": target}

    def _open_preview(self):
        """Deploy the same file with -p. A name that the file gives to a network or a volume stays."""
        if self._preview:
            self._world.source = self._preview
            self._release()
            return
        file = deepcopy(self._production)
        self._preview = Source(PREVIEW, file.services, own_volumes(PREVIEW), file.networks)
        if file.networks["default"]["name"] == f"{PROJECT}_default":
            file.networks["default"]["name"] = f"{PREVIEW}_default"
        if file.volumes["db"].get("external"):
            self._preview.volumes["db"] = file.volumes["db"]
        elif self._chance(0.3):
            self._preview.volumes["db"] = {"name": "samples", "external": True}
            self._home.docker.create_volume("samples")
        self._add(self._preview)

    def _add(self, source):
        world = self._world
        world.source = source
        source.services["web"]["labels"] = {"rosterd.hosts": f"{source.name}.example.org"}
        self._apps.projects.append(source.name)
        self.log.append(f"# on {world.hosts}: {source}")
        world.build("db")
        self._build()
        self._deploy(risk=0.25)

    def _build(self, **behaviours):
        version = self._world.build(**behaviours)
        self._apps.schemas[version] = self._schema if self._takes_snapshots() else 0
        return version

    def _takes_snapshots(self):
        return "snapshot" in self._world.services["web"]["x-rosterd"]

    # --- events ----------------------------------------------------------------------------------------------------

    def _release(self):
        self._build()
        self._deploy()

    def _bad_release(self):
        flaw = self._random.choice(FLAWS)
        self._schema += self._chance(0.3)
        self.log.append(f"# {self._build(web=flaw)} {flaw}")
        self._deploy()
        self._build()

    def _regret_migration(self):
        version = self._build()
        self._apps.harmful.add(version)
        self.log.append(f"# the migration of {version} empties the database")
        self._deploy(risk=0.2)
        self._build()
        self._roll_back()
        self._run_job("migrate")

    def _regret_upgrade(self):
        self._schema += 1
        self.log.append(f"# {self._build()} converts the uploads")
        self._deploy(risk=0.2)
        for _ in range(self._random.choice([0, 1, 3, 4]) if self._takes_snapshots() else 0):
            self._command("rollback", self._world.roll_back, risk=0.2)
        if self._chance(0.5):
            self._restore()

    def _roll_back(self):
        live = self._world.history().live_releases
        number = self._random.choice(live).number if live and self._chance(0.3) else None
        self._command(f"rollback {number or ''}", partial(self._world.roll_back, number, insists=True))

    def _restart(self):
        named = self._random.choice([(), ("web",), ("db",)])
        self._command(f"restart {' '.join(named)}", partial(self._world.restart, *named))

    def _run_job(self, *words):
        world = self._world
        words = words or self._random.choice([("web", "sh"), ("web", "sh"), ("migrate",)])
        versions = world.served()
        if not versions and (released := world.history().services.get("web")):
            versions = {world.versions[released.image.fingerprint]}
        self._command(f"run {' '.join(words)}", partial(world.run_job, *words), migrations=versions)

    def _restore(self):
        world = self._world
        for _ in range(self._random.choice([1, 1, 2, 4])):
            if numbers := sorted(snapshots_of(world, world.source.name)):
                number, starts = self._random.choice(numbers), self._chance(0.6)
                title = f"restore-snapshot {number}{'' if starts else ' --no-start'}"
                self._command(title, partial(world.restore, number, starts=starts))
        if not world.served():
            self._random.choice([self._roll_back, self._roll_back, self._restart, self._deploy])()

    def _take_down(self):
        volumes = self._chance(0.5)
        self._command(f"down{' --volumes' if volumes else ''}", partial(self._world.down, volumes=volumes))
        if self._chance(0.7):
            self._random.choice([self._deploy, self._deploy, self._roll_back, self._restore, self._open_preview])()

    def _make_external(self):
        volume = self._world.source.volumes["db"]
        if self._home.docker.has(volume["name"]):
            self.log.append(f"# the file calls {volume['name']} external")
            volume["external"] = True
        if self._chance(0.7):
            self._deploy()
        self._take_down()

    def _reopen_production(self):
        """End with a site that serves, so that all writes are looked for where it reads."""
        world = self._world
        world.source = self._production
        self._end_jobs()
        if any(container.project == PROJECT for container in world.balancer.drained & {*self._home.docker.all()}):
            self._command("down", world.down, risk=0)
        self._build()
        command = self._deploy(risk=0, allows_new_data=True)
        if command.exit_code == 2 and self._preview:  # it may have taken the network
            world.source = self._preview
            self._command("down --volumes", partial(world.down, volumes=True), risk=0)
            world.source = self._production
            command = self._deploy(risk=0, allows_new_data=True)
        assert command.exit_code == 0, "a good deploy does not reach its goal"
        assert self.writes, "nothing was written"

    def _end_jobs(self):
        """End the containers that `run` has left behind."""
        world, source = self._world, self._world.source
        for container in self._home.docker.all():
            if container.is_one_off:
                world.source = self._production if container.project == PROJECT else self._preview
                self._run_and_check(f"run --stop {container.name}", partial(world.stop_job, container.name), [])
        world.source = source

    # --- commands --------------------------------------------------------------------------------------------------

    def _deploy(self, risk=0.5, **options):
        version = self._world.images["app"]["Version"]
        return self._command(f"deploy {version}", partial(self._world.deploy, **options), risk, [version])

    def _command(self, title, action, risk=0.6, migrations=()):
        """Run a command, with an accident by the chance of `risk`. After one, the person may try again."""
        self._apps.meant_migrations = set(migrations)
        accidents = [self._accident(STEPS[title.split()[0]])] if self._chance(risk) else []
        command = self._run_and_check(title, action, accidents)
        if any(accident.has_happened for accident in accidents) and command.exit_code != 0 and self._chance(0.4):
            command = self._run_and_check(title, action, [])
        if not title.startswith("run") and self._chance(0.6):
            self._end_jobs()
        return command

    def _run_and_check(self, title, action, accidents):
        world, source = self._world, self._world.source
        snapshots = snapshots_of(world, source.name)
        self.log.append(f"$ -p {source.name} {title}")
        command = action(accidents=accidents)
        self.log.append(f"{command.output}exit code {command.exit_code}, after {command.steps} steps")
        self._come_to_rest()
        self.writes.check(Agreement(source, command.output, snapshots))
        return command

    def _accident(self, steps):
        def happen():
            world.command.write(f"# {name}\n")
            kinds[name]()

        world, victim = self._world, self._victim()
        kinds = {
            "kill": world.kill,
            "cancel": world.cancel,
            f"{victim.name} loses power": victim.power_off,
            f"{victim.name} is cut off": victim.cut_off,
        }
        (name,) = self._random.choices(list(kinds), [5, 2, 2, 1])
        return Accident(self._random.randint(1, steps), happen)

    def _victim(self):
        return self._home

    def _come_to_rest(self):
        """Bring the hosts back, and let the visitors write until the wardens have ended."""
        world, lock = self._world, lock_name(self._world.source.name)

        def is_free():
            return all(each.name != lock for machine in world.machines.values() for each in machine.docker.all())

        self._apps.work()
        for machine in world.machines.values():
            machine.come_back()
        world.scheduler.run_until(is_free, LOCK_FREED_S)
        assert is_free(), "the lock is never freed"
        world.wait(self._random.choice([2, 2, 40]))
        self._apps.work()
