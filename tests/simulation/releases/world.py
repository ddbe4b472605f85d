"""The project `shop` on a laptop, and the hosts web1 and web2. web1 has the balancer and the database."""

import contextlib
import re
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from types import SimpleNamespace

from rosterd_ctl.commands import exec as exec_command
from rosterd_ctl.commands import needs, restart, restore_snapshot, rollback
from rosterd_ctl.commands.down import command as down
from rosterd_ctl.commands.project import ChosenProject
from rosterd_ctl.commands.releaser import release_version
from rosterd_ctl.commands.session import Connections, Options, Session
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.plan import Request
from rosterd_ctl.project.checkout import Selection, Targets
from rosterd_ctl.project.kinds import build_project
from rosterd_ctl.project.model import COMPLETED, External, Image
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.execs import Settings
from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_ctl.remote.images import fingerprint_of
from rosterd_ctl.remote.running import project_folder
from rosterd_ctl.state.history import History, newest
from rosterd_ctl.state.history_format import parse_history
from rosterd_node.lock.protocol import HISTORY
from rosterd_node.shared.deploy_protocol import Judging
from tests.simulation.releases.balancer import Balancer
from tests.simulation.releases.connection import REGISTRAR, FakeEngine, Link, Machine
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.laptop import HOST_VARIABLE
from tests.simulation.releases.scheduler import Process, Scheduler

PROJECT = "shop"
MAX_COMMAND_S = 900
MAX_CALLS = 100_000
STEPS = ("compose_create", "start", "stop", "update_container", "record", "remove_volume", "remove_network", "program")
"""A call is a step if it is one of these, or the first after a message."""

NAMED_VOLUME = {"type": "volume", "source": "db", "target": "/data"}
ANONYMOUS_VOLUME = {"type": "volume", "target": "/data"}
FOLDER = {"type": "bind", "source": "./data", "target": "/data"}
UPLOADS = {"type": "volume", "source": "uploads", "target": "/uploads"}


def worker():
    return {"image": "app", "restart": "unless-stopped", "depends_on": {"migrate": {"condition": COMPLETED}}}


def site(name):
    return worker() | {"labels": {"rosterd.hosts": f"{name}.example.org"}}


@dataclass(eq=False)
class Command(Process):
    """One run of rosterctl. It has no `exit_code` if it was killed."""

    output: str = ""
    exit_code: int | None = None
    steps: int = 0
    calls: int = 0
    has_printed: bool = False
    on_call: Callable[[str], None] = lambda _call: None

    @property
    def last_line(self):
        return self.output.rstrip().rpartition("\n")[2]

    @property
    def ids(self):
        """Those of the findings that it has printed."""
        return set(re.findall(r"(?m) \[([a-z-]+)\]$", self.output))

    def lines_of(self, check):
        return list(dict.fromkeys(line for line in self.output.splitlines() if line.endswith(f" [{check}]")))

    def write(self, text):
        if not self.is_dead:
            self.output += text
            self.has_printed = True

    def flush(self):
        pass

    def isatty(self):
        return True


@dataclass
class Accident:
    """It happens before a call to a host: once a text is printed, at a numbered step, or once a condition holds."""

    at: str | int | Callable[[], bool]
    happen: Callable[[], object]
    has_happened: bool = False

    def is_due(self, command):
        if self.has_happened:
            return False
        if callable(self.at):
            return self.at()
        return self.at in command.output if isinstance(self.at, str) else command.steps >= self.at


@dataclass
class Source:
    """What the user has of one project. `volumes` and `networks` are as Compose prints them."""

    name: str
    services: dict
    volumes: dict
    networks: dict = field(default_factory=dict)
    images: dict = field(default_factory=dict)
    data: list | None = None

    @property
    def external(self):
        def names(parts):
            return tuple(part["name"] for part in parts.values() if part.get("external"))

        return External(names(self.volumes), names(self.networks))


def own_volumes(project):
    return {key: {"name": f"{project}_{key}"} for key in ("db", "uploads")}


class World:
    """A test edits `services` and `hosts` as it would the Compose file. Close it at the end.

    The commands act on the project of `source`. `on_call` hears of each call to a host, before any accident.
    """

    def __init__(self, folder):
        self.commit = "commit"
        self.scheduler, self._folder = Scheduler(), folder
        self.laptop, self.web1, self.web2 = (
            Machine(name, folder / name, self.scheduler) for name in ("laptop", "web1", "web2")
        )
        self.machines = {"web1": self.web1, "web2": self.web2}
        self.balancer = self.web1.balancer = Balancer(self.web1, [self.web1, self.web2])
        self.web1.docker.start(self.web1.docker.add(BALANCER, REGISTRAR, policy="always").id)
        self.hosts = ["web1", "web2"]
        self.other_hosts = []
        """Those that only single services name."""
        on_web1 = {"x-rosterd": {"hosts": ["web1"]}}
        services = {
            "db": {"image": "db", "restart": "unless-stopped", "volumes": [NAMED_VOLUME], **on_web1},
            "migrate": {"image": "app", "depends_on": {"db": {"condition": "service_started"}}, **on_web1},
            "web": site("web"),
            "worker": worker(),
        }
        self.source = Source(PROJECT, services, own_volumes(PROJECT))
        self.versions, self._builds = {}, {}
        self.ports = {}
        """Those of the images that do not have 8000."""
        self.command, self.on_call = Command(), lambda: None
        self.environ = {}
        """For the programs that a command runs against a host."""
        self.build("db")
        self.build()

    @property
    def services(self):
        return self.source.services

    @services.setter
    def services(self, services):
        self.source.services = services

    @property
    def images(self):
        return self.source.images

    def close(self):
        self.scheduler.close()

    # --- what the user does ----------------------------------------------------------------------------------------

    def build(self, image="app", **behaviours):
        """Build the next version, such as `app2`, in which these services behave in another way."""
        version = f"{image}{next(self._builds.setdefault(image, count(1)))}"
        behaviours = {"migrate": Behaviour.COMPLETES} | behaviours
        name = image if self.source.name == PROJECT else f"{self.source.name}-{image}"
        self.images[image] = self.laptop.docker.build(f"{name}:latest", version, behaviours)
        self.versions[fingerprint_of(self.images[image])] = version
        return version

    def deploy(  # noqa: PLR0913  all are keywords
        self,
        *named,
        accidents=(),
        watch_s=3,
        in_build=lambda: None,
        skips_migrations=False,
        allows_new_data=False,
        copies_data=False,
        built=(),
        **options,
    ):
        def release(session):
            with session.reading_ahead(built):
                in_build()
            project, archives = self._read_checkout()
            session.artifacts.built = {fingerprint_of(image): image["Id"] for image in self.images.values()}
            session.artifacts.archives.update(archives)
            session.survey()
            request = Request(project, self.hosts, named, runs_migrations=not skips_migrations)
            release_version(session, request, self.commit, allows_new_data=allows_new_data, copies_data=copies_data)

        return self.run(needs.DEPLOY, release, accidents, Judging(given_wait_s=20, watch_s=watch_s), **options)

    def roll_back(self, number=None, *, accidents=(), allows_new_data=False, insists=False, **options):
        action = partial(rollback.roll_back, requested=number, allows_new_data=allows_new_data, insists=insists)
        judging = Judging(given_wait_s=20, watch_s=3, is_rollback=True)
        return self.run(needs.ROLLBACK, action, accidents, judging, **options)

    def restart(self, *named, accidents=(), with_dependents=True, **options):
        action = partial(restart.restart, named=named, with_dependents=with_dependents)
        return self.run(needs.RESTART, action, accidents, Judging(given_wait_s=20, watch_s=3), **options)

    def down(self, *, volumes=False, accidents=(), **options):
        action = partial(down.take_down, deletes_data=volumes)
        return self.run(needs.DOWN, action, accidents, confirmed_name=self.source.name if volumes else None, **options)

    def run_job(self, service, *command, accidents=()):
        """`rosterctl run` in a terminal. This and the next need `laptop.simulated_programs`."""
        call = exec_command.Call(service, command, Settings(has_terminal=True))
        return self.run(needs.EXEC, partial(exec_command.run, call=call, entrypoint=None), accidents)

    def stop_job(self, name, *, accidents=()):
        return self.run(needs.EXEC, partial(exec_command.stop, name=name), accidents)

    def restore(self, number, *, starts=True, accidents=()):
        action = partial(restore_snapshot.restore, number=number, starts=starts)
        return self.run(needs.RESTORE_SNAPSHOT, action, accidents, Judging(given_wait_s=20))

    def wait(self, seconds):
        self.scheduler.run_until(lambda: False, seconds)

    def kill(self):
        self.command.is_dead = True

    def cancel(self):
        self.command.has_signal = True

    def prune(self, *, volumes=False):
        """`docker system prune --all` on each host."""
        for machine in self.reachable:
            machine.docker.prune_containers()
            machine.docker.prune_images()
            if volumes:
                machine.docker.prune_volumes()

    # --- the truth -------------------------------------------------------------------------------------------------

    @property
    def reachable(self):
        return [machine for machine in self.machines.values() if machine.is_reachable]

    def running(self, service):
        """Return the version of each running container on the hosts in reach."""
        return sorted(container.version for machine in self.reachable for container in machine.docker.running(service))

    def served(self, service="web"):
        """Return the versions that get a site's requests."""
        return {member.container.version for member in self.balancer.serving(f"{self.source.name}/{service}")}

    def history(self, project=""):
        path = f"{project_folder(project or self.source.name)}/{HISTORY}"
        files = [machine.docker.path_of(path) for machine in self.reachable]
        return newest([History(), *(parse_history(file.read_bytes(), "") for file in files if file.exists())])

    # --- one command -----------------------------------------------------------------------------------------------

    def _read_checkout(self):
        source = self.source
        written = {"name": source.name, "services": self.services, "volumes": source.volumes}
        written["networks"] = source.networks
        if source.data is not None:
            written["x-rosterd"] = {"data": source.data}
        config, images = deepcopy(written), {}
        for name, service in config["services"].items():
            image = service["image"]
            ports = self.ports.get(image, (8000,))
            images[name] = Image(image, fingerprint_of(self.images[image]), ports, is_built=image != "db")
            for mount in service.get("volumes", ()):
                if mount["type"] == "bind":
                    mount["source"] = str(self._folder / mount["source"])
        sources = Sources(config, written, str)
        return build_project(config, images, sources.mounts), sources.archives

    def run(self, needs, action, accidents=(), judging=None, selection=None, **options):
        """Run any command, as `action(session)`, to its end. The user agrees to every question."""

        def on_call(call):
            command.calls += 1
            command.steps += call in STEPS or command.has_printed
            command.has_printed = False
            assert command.calls < MAX_CALLS, f"it is in a loop:\n{command.output[-2000:]}"
            self.on_call()
            for accident in accidents:
                if accident.is_due(command):
                    accident.has_happened = True
                    accident.happen()

        def reach(urls):
            return [self._connect(self.machines[url], on_call) for url in urls]

        def main():
            local = FakeEngine(Link(self.laptop), {})
            try:
                exit_code = action(Session(needs, chosen, options, Connections(reach, lambda: local))) or 0
            except (KeyboardInterrupt, *FAILURES) as error:
                command.write(f"{describe_error(error)}\n")
                exit_code = getattr(error, "exit_code", 1)
            if not command.is_dead:
                command.exit_code, command.is_dead = exit_code, True

        selection = selection or Selection()
        targets = Targets(selection.name or self.source.name, selection.hosts or self.hosts, others=self.other_hosts)
        accepted = {name: service.get("x-rosterd", {}).get("accept", ()) for name, service in self.services.items()}
        targets = replace(targets, accepted=accepted)
        checkout = SimpleNamespace(person=lambda: "ann", commit=lambda: self.commit, has_project=True)
        external = self.source.external if needs.reads_external else External()
        chosen = ChosenProject(selection, checkout, targets, external=external)
        options = Options(yes=options.pop("yes", True), judging=judging or Judging(), **options)
        command = self.command = Command(on_call=on_call)
        task = self.scheduler.spawn(main, command, is_main=True)
        with contextlib.redirect_stdout(command), contextlib.redirect_stderr(command):
            self.scheduler.run_until(lambda: task.is_done, MAX_COMMAND_S)
            assert task.is_done, f"it does not end:\n{command.output}"
            self.wait(0.125)  # for its other threads to end
        return command

    def _connect(self, machine, on_call):
        if not machine.is_reachable:
            raise Refused(f"Docker does not respond at {machine.name}")
        engine = FakeEngine(Link(machine, on_call), self.environ | {HOST_VARIABLE: machine.name})
        settings = "/etc/rosterd" if machine.balancer else ""
        address = f"192.0.2.{machine.name[-1]}"
        return Host(machine.name, engine, machine.name, address, settings, REGISTRAR, version=machine.version)
