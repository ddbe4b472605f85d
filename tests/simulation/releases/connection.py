"""A machine with Docker, and the `Engine` through which one command reaches it."""

import json
from dataclasses import asdict
from functools import partial

from docker.errors import APIError

from rosterd import __version__
from rosterd_ctl.commands.down.sites import CLAIMS
from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.hosts import AGENT
from rosterd_ctl.remote.snapshots import LISTING_PROGRAM
from rosterd_ctl.remote.sockets import READ_TABLES
from rosterd_node.lock import warden
from rosterd_node.lock.snapshots import Store
from tests.simulation.releases.docker import Docker
from tests.simulation.releases.helpers import NO_LISTENER
from tests.simulation.releases.scheduler import Process, Queue

REGISTRAR = "rosterd-registrar:latest"
SLOW_CALLS = ("compose_create", "start", "stop", "load_image")
CALL_S = 0.25
RESPONSE_HEAD = "HTTP/1.0 200 OK\r\nX-Rosterd-Version: 0.6.0\r\n\r\n"


class Machine:
    """`retired` are the containers of which its agent tells the balancer. `programs` answer further commands."""

    def __init__(self, name, root, scheduler):
        self.name, self.scheduler, self.docker = name, scheduler, Docker(name, root, scheduler)
        self.is_reachable, self.outages, self.system = True, 0, Process()
        self.retired, self.balancer, self._wardens = set(), None, {}
        self.programs, self.version = {}, __version__
        self.docker.build(REGISTRAR, "rosterd")
        self.docker.start(self.docker.add(AGENT, REGISTRAR, policy="always").id)

    def cut_off(self):
        """Its containers go on."""
        self.is_reachable = False
        self.outages += 1

    def power_off(self):
        self.cut_off()
        self.system.is_dead = True
        self.docker.power_off()

    def come_back(self):
        self.is_reachable = True
        if self.system.is_dead:
            self.system = Process()
            self.docker.boot()
            for program in self._wardens.values():
                self.scheduler.spawn(program, self.system)

    def list_snapshots(self, folder, pipe):
        for copy in Store(self.docker.path_of(folder), {}).copies():
            pipe.write(f"{json.dumps(asdict(copy))}\n")
        pipe.has_ended = True

    def run_warden(self, arguments, pipe):
        def program():
            warden.keep_watch(self.docker, folder, self.docker.root / container.id, pipe.lines(), pipe)
            self.docker.remove_container(container.id, force=True)
            del self._wardens[container]
            pipe.has_ended = True

        options = [argument.split("=") for argument in arguments]
        (name,) = (option[1] for option in options if option[0] == "--name")
        labels = dict(option[1:] for option in options if option[0] == "--label")
        folder = self.docker.path_of(arguments[-1])
        folder.mkdir(parents=True, exist_ok=True)
        container = self.docker.add(name, REGISTRAR, labels=labels, policy="always")
        self.docker.start(container.id)
        self._wardens[container] = program
        self.scheduler.spawn(program, self.system)


class Link:
    """Passes calls to a machine's Docker, until its next outage. `on_call` hears of each before it has any effect."""

    def __init__(self, machine, on_call=lambda _call: None):
        self.machine, self._on_call, self._outages = machine, on_call, machine.outages

    @property
    def is_broken(self):
        return self.machine.outages != self._outages

    def announce(self, call):
        self.machine.scheduler.check_signals()
        self._on_call(call)
        self.machine.scheduler.check_signals()

    def use(self, call):
        self.announce(call)
        if self.is_broken:
            error = ConnectionError("no route to host")
            error.add_note(self.machine.name)
            raise error

    def __getattr__(self, name):
        return partial(self._call, name)

    def _call(self, name, /, *arguments, **options):
        self.use(name)
        result = getattr(self.machine.docker, name)(*arguments, **options)
        if name in SLOW_CALLS:
            self.machine.scheduler.sleep(CALL_S)
        return result


class Pipe:
    """A `Conversation`, whose program has `lines` and `write`. If the link breaks, the program hears nothing more."""

    def __init__(self, link, end_within_s=0):
        self._link, self._scheduler, self._end_within_s = link, link.machine.scheduler, end_within_s
        self._client = self._scheduler.current.process
        self._input, self._output, self._is_closed = Queue(self._scheduler), "", False
        self.has_ended = False

    def send(self, line):
        self._link.announce("record" if json.loads(line).keys() & {"history", "swaps"} else "send")
        if not self._is_over():
            self._input.put(line)

    def receive(self):
        self._scheduler.wait(lambda: "\n" in self._output or self._is_over())
        line, end, self._output = self._output.partition("\n")
        return (line + end).encode()

    def close(self):
        self._is_closed = True
        self._scheduler.wait(lambda: self.has_ended or self._link.is_broken, self._end_within_s)
        return int(self._link.is_broken), ""

    def lines(self):
        def is_at_end():
            return (self._is_closed or self._client.is_dead) and not self._link.is_broken

        while self._scheduler.wait(lambda: self._input.items or is_at_end()) and self._input.items:
            yield self._input.get()

    def write(self, text):
        if not self._link.is_broken:
            self._output += text

    def flush(self):
        pass

    def _is_over(self):
        return self.has_ended or self._is_closed or self._link.is_broken


class FakeEngine(Engine):
    """Its `api` is a `Link`. These are the methods that would start a program."""

    def create(self, document, service, total):
        self.api.compose_create(document, service, total)

    def validation_error(self, _document):
        return ""

    def save(self, image, file):
        file.write(self.api.save(image))
        file.flush()

    def read(self, container, path):
        """Packing and unpacking would take a fifth of a simulation's time."""
        if path == CLAIMS:
            self.api.use("read")
            return json.dumps(self.api.machine.balancer.claims()).encode()
        return self.api.read(container, path)

    def start_of_archive(self, container, path, max_bytes):
        return self.api.image_files(container, path)[:max_bytes]

    def execute(self, container, command, _settings=None):
        self.api.use("execute")
        match command:
            case ["python", "-m", "rosterd_node.hosts.retire", *ids]:
                self.api.machine.retired.update(ids)
                return 0, "", ""
            case ["rosterd", "status", "--json"]:
                return 0, json.dumps(self.api.machine.balancer.status()), ""
            case ["sh", "-c", _, "/v1/status"]:
                return 0, RESPONSE_HEAD + json.dumps(self.api.machine.balancer.status()), ""
            case ["sh", "-c", _, "/v1/members"]:
                return 0, RESPONSE_HEAD + json.dumps(self.api.machine.balancer.members()), ""
            case ["rosterd", "maint", "--reason=rosterctl down", "--force", *nodes]:
                self.api.machine.balancer.drain(nodes)
                return 0, "", ""
        programs = {READ_TABLES: lambda _: (0, NO_LISTENER, ""), **self.api.machine.programs}
        return programs[tuple(command)](container)

    def converse(self, _container, _command):
        pipe, machine = Pipe(self.api), self.api.machine
        machine.scheduler.spawn(partial(machine.balancer.serve, pipe), machine.system)
        return pipe

    def run_attached(self, arguments, end_within_s):
        pipe = Pipe(self.api, end_within_s)
        try:
            self.api.use("run")
            if LISTING_PROGRAM in arguments:
                self.api.machine.list_snapshots(arguments[-1], pipe)
            else:
                self.api.machine.run_warden(arguments, pipe)
        except APIError, ConnectionError:
            pipe.has_ended = True
        return pipe
