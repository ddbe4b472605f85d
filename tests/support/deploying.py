"""Deploys without Docker: web nodes stand in for containers, and `Run` for the loop of the script `rosterd-deploy`.

The balancers, `rosterd deploy-step` and the traffic are real. tests/e2e/test_hosts.py has the script itself.
"""

import http.client
import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import count, cycle, islice

import pytest

from rosterd_ctl.remote.conversation import Program
from rosterd_node import state_handler
from testbed.balancer import PROGRAM, Balancer, WebNode
from testbed.loopback import RPC_PORT
from tests.support.release_server import ReleaseServer

DECLARED = {
    "services": [],
    "declared": [{"hosts": ["*"], "wait_for_server_s": 30}],
    "proxy": {"last_server_grace_s": 5, "trusted_proxies": [], "deploy_fallback": True},
}
SHOP = {"role": "shop", "hosts": "shop"}

MAX_STEPS = 100
MAX_REQUESTS = 6000


@dataclass
class Site:
    """The containers of one Compose service, by id. `tags` are those of each member."""

    balancer: Balancer
    tags: Mapping[str, str] = field(default_factory=dict)
    containers: dict[str, WebNode] = field(default_factory=dict)
    removed_members_leave: bool = True
    _numbers: Iterator[int] = field(default_factory=lambda: count(1))

    def start(self, version: str, statuses: Mapping[str, int] | None = None, number: int = 0, **tags: str) -> WebNode:
        """With a `number`, that container starts again."""
        server, number = ReleaseServer.start(), number or next(self._numbers)
        server.play(version, statuses or {})
        program = f"{sys.executable} {state_handler.__file__} --rpc-addr={server.address}:{RPC_PORT}"
        all_tags = {**self.tags, "node": f"app-{number}", **tags}
        node = self.balancer.add_web_agent(server, tags=all_tags, event_handlers=[f"query:rosterd-state={program}"])
        self.containers[f"{number:012}"] = node
        return node

    def remove(self, container: str) -> None:
        node = self.containers.pop(container)
        if self.removed_members_leave:
            node.agent.interrupt()
        node.server.kill()

    def report(self) -> list[str]:
        words = []
        for container, node in self.containers.items():
            is_running = node.server.process.poll() is None
            words.append(f"0,{container},/app-{int(container)},,{str(is_running).lower()},0,,{node.address}+,,")
        return words


@dataclass
class Run:
    """One run of the script, whose new containers play `version` with these `statuses`."""

    site: Site
    version: str
    statuses: Mapping[str, int] = field(default_factory=dict)
    options: Sequence[str] = ("--watch=3",)
    tags: Mapping[str, str] = field(default_factory=dict)
    started: list[WebNode] = field(default_factory=list)
    messages: str = ""
    exit_code: int | None = None
    _state: str = ""

    def step(self, *flags: str) -> None:
        first = "--name=shop/app", f"--owner=run-{self.version}", *self.options
        request = (f"--state={self._state}",) if self._state else first
        done = self.site.balancer.daemon.command("deploy-step", *request, *flags, *self.site.report())
        assert done.returncode == 0, done.stderr
        self.messages += done.stderr
        for verb, *words in map(str.split, done.stdout.splitlines()):
            if verb == "state":
                self._state = words[0]
            elif verb == "exit":
                self.exit_code = int(words[0])
            elif verb == "start":
                number = int(words[0].split(":")[2])
                self.started += [self.site.start(self.version, self.statuses, **self.tags) for _ in range(number)]
            elif verb == "remove":
                for ref in words:
                    self.site.remove(ref.partition(":")[2])

    def until(self, message: str) -> Run:
        """Run until this message; afterwards the run is as good as killed, unless it is continued."""
        for _ in range(MAX_STEPS):
            if message in self.messages:
                return self
            assert self.exit_code is None, self.messages
            self.step()
        raise AssertionError(self.messages)

    def finish(self, *flags: str) -> int:
        for _ in range(MAX_STEPS):
            if self.exit_code is not None:
                return self.exit_code
            self.step(*flags)
        raise AssertionError(self.messages)


class LocalEngine:
    """Runs the commands for the balancer's container on this machine."""

    def __init__(self, daemon):
        self.daemon, self.programs = daemon, []
        self.options = [f"--settings={daemon.settings_file}"]

    def converse(self, _container, command):
        self.programs.append(Program([*PROGRAM, *command[1:], *self.options], os.environ | dict(self.daemon.environ)))
        return self.programs[-1]

    def container(self, _name):
        return {}


@dataclass(frozen=True)
class Answer:
    request: str
    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    body: str = ""

    @property
    def version(self) -> str:
        return self.headers.get("x-version", "")


def ask(balancer: Balancer, request: str, **headers: str) -> Answer:
    """Send `METHOD PATH` on a new connection. The status is 0 without a response."""
    method, path = request.split()
    connection = http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)
    try:
        connection.request(method, path, "a=1" if method == "POST" else None, {"Host": "shop", **headers})
        response = connection.getresponse()
        fields = {name.lower(): value for name, value in response.getheaders()}
        return Answer(request, response.status, fields, response.read().decode())
    except OSError, http.client.HTTPException:
        return Answer(request, 0)
    finally:
        connection.close()


@contextmanager
def visitors(
    balancers: Sequence[Balancer], requests: Sequence[str], rate: float = 20, **headers: str
) -> Iterator[list[Answer]]:
    """Send these requests in turn, each one to the next balancer."""
    answers, stop = [], threading.Event()

    def send() -> None:
        for request, balancer in islice(zip(cycle(requests), cycle(balancers)), MAX_REQUESTS):
            began_at = time.monotonic()
            answers.append(ask(balancer, request, **headers))
            if stop.wait(began_at + 1 / rate - time.monotonic()):
                return

    thread = threading.Thread(target=send)
    thread.start()
    try:
        balancers[0].until(lambda: len(answers) >= min(rate, 20), "traffic")
        yield answers
    finally:
        stop.set()
        thread.join()


@pytest.fixture
def cluster(tmp_path):
    """Return a function that starts balancers, and a site with containers of version 1."""
    with ExitStack() as stack:

        def start(number=1, settings=DECLARED, tags=SHOP, statuses=None, replicas=2):
            balancers = []
            for index in range(number):
                (tmp_path / str(index)).mkdir()
                balancer = stack.enter_context(Balancer(tmp_path / str(index), settings))
                balancer.start()
                if balancers:
                    balancer.agent.command("join", balancers[0].agent.gossip)
                balancers.append(balancer)
            site = Site(balancers[0], tags)
            for _ in range(replicas):
                site.start("1", statuses)
            for each in balancers:
                each.until(lambda each=each: serving(each) == replicas and each.is_converged(), "the site")
            return balancers, site

        yield start


def serving(balancer):
    return sum(server.serves and server.checked for server in balancer.running().backends.get("shop", {}).values())


def failed(answers):
    return Counter((each.request, each.status) for each in answers if each.status != 200)
