"""The quick start in a folder of its own, with applications to put behind it, and traffic."""

import asyncio
import os
import shlex
import shutil
import subprocess
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from uuid import uuid4

from compose import HOME
from compose.containers.engine import Engine, EngineError, output_of, owned_by
from demo.containers import HOST
from demo.local.network import free_ports
from demo.traffic.http import GarbledAnswerError, read_answer
from demo.traffic.load import LoadPlan, OpenLoop
from demo.waiting import ask_until
from testbed.containers.programs import one_worker_at_a_time
from testbed.load import in_a_task
from testbed.markdown import Page

COMPOSE_FILE = HOME / "examples" / "compose" / "compose.yaml"
RELEASED_FILE = Path(__file__).with_name("released-compose.yaml")
DEPLOY = HOME / "compose" / "rosterd-deploy"
WITHIN_S = 90.0
RATE = 20
MAX_TRAFFIC_S = 900
REQUEST_TIMEOUT_S = 40.0


@cache
def _engine() -> Engine:
    return Engine.find("rosterd")


def build(tag: str, *arguments: str, dockerfile: str = "") -> str:
    """Build an image, and return its tag."""
    command = ["docker", "build", "--quiet", "--force-rm", "--tag", tag, *arguments]
    environ = _engine().environ
    with one_worker_at_a_time(tag):
        done = subprocess.run(command, input=dockerfile, env=environ, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return tag


@cache
def build_app(app: str) -> str:
    """Build a target of apps/Dockerfile with the tags 1, 2 and broken, and return the image's name."""
    image = build(f"rosterd-test-{app}", "--target", app, str(Path(__file__).with_name("apps")))
    for version in ("1", "2", "broken"):
        build(f"{image}:{version}", "-", dockerfile=f"FROM {image}\nENV VERSION={version}\nEXPOSE 8000\n")
    return image


@dataclass(frozen=True)
class Response:
    """The outcome of one request. `status` is 0 without a complete response."""

    method: str
    status: int
    body: str
    took_s: float


async def request(
    port: int, method: str = "GET", timeout_s: float = REQUEST_TIMEOUT_S, host: str = HOST, url: str = "shop/"
) -> Response:
    """Send one request on a new connection, without any retry."""
    site, _, path = url.partition("/")
    began_at, writer = time.monotonic(), None
    content = "a=1" if method == "POST" else ""
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await asyncio.open_connection(host, port)
            writer.write(
                f"{method} /{path} HTTP/1.1\r\nHost: {site}\r\nContent-Length: {len(content)}\r\n\r\n{content}".encode()
            )
            answer = await read_answer(reader)
        return Response(method, answer.status, answer.body.decode(errors="replace"), time.monotonic() - began_at)
    except (OSError, EOFError, GarbledAnswerError) as error:
        return Response(method, 0, repr(error), time.monotonic() - began_at)
    finally:
        if writer:
            writer.close()


class Visits(OpenLoop):
    """Requests for `url` on new connections, with the methods in turn; `responses` grows as they end."""

    def __init__(self, plan: LoadPlan, url: str, methods: Sequence[str]) -> None:
        most = round(plan.rate * MAX_TRAFFIC_S)
        super().__init__(replace(plan, timeout_s=REQUEST_TIMEOUT_S, longest_s=MAX_TRAFFIC_S, most=most))
        self.responses: list[Response] = []
        self._by_number: dict[int, Response] = {}
        self._url, self._methods = url, methods

    def in_order_sent(self) -> list[Response]:
        return [self._by_number[number] for number in sorted(self._by_number)]

    async def _one(self, number: int) -> None:
        method = self._methods[number % len(self._methods)]
        response = await request(self.plan.port, method, self.plan.timeout_s, self.plan.address, self._url)
        self.responses.append(response)
        self._by_number[number] = response


def failed(responses: Sequence[Response]) -> list[Response]:
    """Return the responses that are not 200."""
    return [response for response in responses if response.status != 200]


def with_site(text: str) -> str:
    """Return a Compose file of the manual with the host name that requests have by default."""
    return text.replace("rosterd.hosts=localhost", "rosterd.hosts=shop")


def documented(page: str, language: str) -> list[str]:
    """Return the code blocks of a page that have this language."""
    return [with_site(block.text) for block in Page(HOME / page).blocks if block.language == language]


def documented_with(page: str, words: str) -> str:
    """Return the one block of commands in a page that has these words."""
    (found,) = (block for block in documented(page, "sh") if words in block)
    return found


class QuickStart:
    """One Compose project. `environ` has its variables, IMAGE among them."""

    def __init__(self, folder: Path, image: str, compose: Sequence[str], file: Path = COMPOSE_FILE) -> None:
        self.project = f"shop{uuid4().hex[:6]}"
        self.folder = folder / self.project
        (self.folder / "rosterd").mkdir(parents=True)
        (self.folder / "compose.yaml").write_text(with_site(file.read_text(encoding="utf-8")), encoding="utf-8")
        shutil.copy(DEPLOY, self.folder)
        self.ports = free_ports(HOST)
        self.command = tuple(compose)
        self.environ = {
            **os.environ,
            "COMPOSE": shlex.join(compose),
            "IMAGE": image,
            "HTTP_PORT": f"{HOST}:{self.ports.http}",
            "HTTPS_PORT": f"{HOST}:",  # any free port
            "ADMIN_PORT": str(self.ports.admin),
        }

    async def attempt(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a command in the project's folder."""
        return await asyncio.to_thread(
            subprocess.run,
            command,
            cwd=self.folder,
            env=self.environ,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=3 * WITHIN_S,
            check=False,
        )

    async def run(self, *command: str) -> str:
        """Run a command that must succeed, and return its output."""
        done = await self.attempt(*command)
        if done.returncode:
            raise EngineError(f"{shlex.join(command)}: {done.stdout}{done.stderr}")
        return done.stdout

    async def compose(self, *arguments: str) -> str:
        """Run Compose."""
        return await self.run(*self.command, *arguments)

    async def up(self, replicas: int) -> None:
        """Run `up -d` with this number of application containers."""
        await self.compose("up", "-d", "--scale", f"app={replicas}")

    async def containers(self, service: str) -> list[str]:
        """Return the names of a service's running containers."""
        labels = (f"project={self.project}", f"service={service}")
        filters = [f"--filter=label=com.docker.compose.{label}" for label in labels]
        return sorted((await self.run("docker", "ps", "--format={{.Names}}", *filters)).split())

    async def address_of(self, container: str) -> str:
        """Return the address of a running container."""
        field = "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        return (await self.run("docker", "inspect", field, container)).strip()

    def agents(self) -> list[str]:
        """Return the names of all containers that the registrar has created."""
        filters = ("--filter=label=rosterd-agent", f"--filter=name={self.project}")
        return sorted(output_of("ps", "--all", "--format={{.Names}}", *filters).split())

    async def until_served(self, replicas: int, version: str) -> None:
        """Wait until exactly this number of containers answer, all with this version."""

        async def is_served() -> bool:
            responses = await asyncio.gather(*(request(self.ports.http) for _ in range(3 * replicas)))
            bodies = {response.body for response in responses}
            if len(bodies) == replicas and not failed(responses) and {body.split()[0] for body in bodies} == {version}:
                return True
            await asyncio.sleep(0.3)
            return False

        await ask_until(is_served, WITHIN_S, f"{replicas} containers of version {version} to answer")

    @asynccontextmanager
    async def traffic(self, rate: int = RATE) -> AsyncIterator[list[Response]]:
        """Send `rate` requests a second meanwhile, a quarter of them POST. The list is filled at the end."""
        responses: list[Response] = []
        visits = Visits(LoadPlan(HOST, self.ports.http, rate=rate), "shop/", ("POST", "GET", "GET", "GET"))
        async with in_a_task(visits):
            await asyncio.sleep(0.5)
            yield responses
            await asyncio.sleep(1.0)
        responses += visits.in_order_sent()
        assert responses

    def remove_all(self) -> None:
        """Remove all that is left of the project."""
        containers, networks, volumes = owned_by(self.project)
        for removal, found in (
            (("rm", "--force", "--volumes"), containers),
            (("rm", "--force", "--volumes"), self.agents()),
            (
                ("rm", "--force", "--volumes"),
                output_of("ps", "-aq", f"--filter=name={self.project}-.*-previous").split(),
            ),
            (("network", "rm"), networks),
            (("volume", "rm"), volumes),
        ):
            if found:
                output_of(*removal, *found, deadline_s=WITHIN_S)
