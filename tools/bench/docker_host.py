"""A Docker host with a balancer and applications, set up in the usual way of rosterd or of Traefik.

The host has an engine and a network of its own (`testbed.containers.lab`), so its port 80 and its firewall are not the
machine's. Requests come from another address on that network.
"""

import json
import os
import shlex
import shutil
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from compose import HOME
from compose.containers.engine import Engine, EngineError
from compose.containers.images import make_images
from testbed.containers.lab import open_lab
from testbed.containers.quick_start import COMPOSE_FILE, Response, build, build_app, failed
from testbed.containers.workstation import ROSTERCTL
from tools.bench import programs
from tools.bench.contenders.contender import found
from tools.bench.peers import TRAEFIK_OPTIONS, write_traefik_routes
from tools.bench.time_limit import not_counted
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager

    from testbed.containers.hosts import Host
    from testbed.containers.lab import Stranger

APP_IMAGE = "rosterd-bench-app"
FIRST_APP = "app"

_VERSIONS = ("1", "2", "broken")
ROSTERD_IMAGES = ("rosterd-balancer", "rosterd-registrar")
_TRAEFIK_IMAGE = "rosterd-bench-traefik"
_WITHIN_S = 90.0
_POLL_S = 0.02
_ATTEMPT_S = 0.25
"""A connection attempt whose first packet is lost would otherwise wait for a second."""

_TRAEFIK_SERVICE = {
    "image": _TRAEFIK_IMAGE,
    "command": [
        *TRAEFIK_OPTIONS,
        "--providers.docker.exposedbydefault=false",
        "--providers.file.filename=/routes.yaml",
        "--entrypoints.web.address=:80",
        "--serverstransport.forwardingtimeouts.dialtimeout=1s",  # by default, a retry may wait for 30 s
        "--entrypoints.web.transport.lifecycle.gracetimeout=1s",  # by default, a restart may refuse clients for 10 s
    ],
    "ports": ["80:80"],
    "volumes": ["/var/run/docker.sock:/var/run/docker.sock"],
    "restart": "unless-stopped",
}


def site_of(app: str) -> str:
    """Return an application's host name. That of the first is the one in the shipped Compose file."""
    return "localhost" if app == FIRST_APP else f"{app}.localhost"


def _rosterd_labels(app: str) -> list[str]:
    return [f"rosterd.hosts={site_of(app)}"]


def _traefik_labels(app: str) -> list[str]:
    return ["traefik.enable=true", f"traefik.http.routers.{app}.rule=Host(`{site_of(app)}`)"]


def _careful_traefik_labels(app: str) -> list[str]:
    return [
        *_traefik_labels(app),
        f"traefik.http.routers.{app}.middlewares=retry",
        "traefik.http.middlewares.retry.retry.attempts=4",
        f"traefik.http.services.{app}.loadbalancer.server.port=8000",
        f"traefik.http.services.{app}.loadbalancer.healthcheck.path=/",
        f"traefik.http.services.{app}.loadbalancer.healthcheck.interval=2s",
    ]


@dataclass(frozen=True, slots=True)
class Setup:
    """A way to put a balancer in front of containers. `start` and `stop` are shell scripts, with one application."""

    labels: Callable[[str], list[str]]
    compose_file: str
    images: Sequence[str]
    balancer: str = "shop-balancer-1"
    start: str = "$COMPOSE up -d"
    stop: str = "$COMPOSE down --volumes"


ROSTERD = Setup(
    _rosterd_labels,
    json.dumps({"services": {}}),
    ROSTERD_IMAGES,
    balancer="rosterd-balancer",
    start="./rosterd-host init; $COMPOSE up -d",
    stop="$COMPOSE down; ./rosterd-host leave --purge",
)
SIDECARS = Setup(_rosterd_labels, COMPOSE_FILE.read_text(encoding="utf-8"), ROSTERD_IMAGES)

TRAEFIK = Setup(_traefik_labels, json.dumps({"services": {"balancer": _TRAEFIK_SERVICE}}), (_TRAEFIK_IMAGE,))
"""Without a health check, which could only delay its first response."""

CAREFUL_TRAEFIK = Setup(_careful_traefik_labels, TRAEFIK.compose_file, TRAEFIK.images)
"""With retries and a health check, as rosterd has them."""


@dataclass(slots=True)
class DockerHost:
    """A host with the Compose project `shop`. `version` is the tag that its applications get when they start."""

    setup: Setup
    host: Host
    client: Stranger
    compose: Sequence[str]
    version: str = "1"

    @property
    def environ(self) -> Mapping[str, str]:
        return {
            "COMPOSE": shlex.join(self.compose),
            "COMPOSE_PROJECT_NAME": "shop",
            "IMAGE": f"{APP_IMAGE}:{self.version}",
        }

    def define(self, apps: Sequence[str], replicas: int = 1) -> None:
        """Put these applications into the project, each as a site of its own."""
        services = {
            app: {"image": "${IMAGE}", "labels": self.setup.labels(app), "restart": "unless-stopped", "scale": replicas}
            for app in apps
        }
        (self.host.home / "compose.override.yaml").write_text(json.dumps({"services": services}), encoding="utf-8")

    def run(self, script: str) -> str:
        """Run a shell script that must succeed, and return its output."""
        return self.host.run(script, self.environ)

    def until_first_response(self, app: str) -> None:
        """Wait for a 200 from an application's site."""
        until(lambda: self._get(app, _ATTEMPT_S).status == 200, f"a response from {app}", _WITHIN_S, _POLL_S)

    def until_served(self, replicas: int, version: str) -> None:
        """Wait until exactly this number of the first application's containers answer, all with this version."""

        def is_served() -> bool:
            responses = [self._get(FIRST_APP, 1.0) for _ in range(3 * replicas)]
            bodies = {response.body for response in responses}
            has_version = all(body.startswith(f"{version} ") for body in bodies)
            return len(bodies) == replicas and has_version and not failed(responses)

        until(is_served, f"{replicas} containers of version {version} to answer", _WITHIN_S, 0.2)

    def traffic(self, rate: int) -> AbstractContextManager[list[Response]]:
        """Send requests to the first application meanwhile, a quarter of them POST."""
        return self.client.traffic(self.host.address, f"{site_of(FIRST_APP)}/cart", rate, ("GET", "GET", "GET", "POST"))

    def _get(self, app: str, timeout_s: float) -> Response:
        return self.client.get(self.host.address, f"{site_of(app)}/", timeout_s=timeout_s)


@contextmanager
def docker_host(setup: Setup, log: Callable[[str], None]) -> Iterator[DockerHost]:
    """Boot a host that has the images and the files of a set-up. Nothing runs on it yet."""
    with not_counted():
        engine = engine_with_images(log)
        if _TRAEFIK_IMAGE in setup.images:
            _build_traefik()
    with open_lab() as lab:
        host = lab.add("bench", [*setup.images, *(f"{APP_IMAGE}:{version}" for version in _VERSIONS)])
        shutil.copy(HOME / "compose" / "rosterd-host", host.home)
        host.install("rosterctl", ROSTERCTL)
        (host.home / "compose.yaml").write_text(setup.compose_file, encoding="utf-8")
        place = DockerHost(setup, host, lab.stranger, engine.compose_command)
        place.define([FIRST_APP])
        yield place


@cache
def engine_with_images(log: Callable[[str], None]) -> Engine:
    """Build rosterd's images from this tree, and the application's, on the machine's engine."""
    if os.geteuid() != 0 or not found("dockerd"):
        raise programs.Missing("needs root and dockerd, for an engine of its own (compose/setup e2e installs it)")
    try:
        engine = Engine.find("rosterd")
    except EngineError as error:
        raise programs.Missing(f"needs a running Docker engine and Compose: {error}") from error
    make_images(engine, log)
    base = build_app("no-shell")
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(Path(__file__).with_name("shop_app.py"), folder)
        for version in _VERSIONS:
            dockerfile = f"FROM {base}\nCOPY shop_app.py /app/plain.py\nEXPOSE 8000\nENV VERSION={version}\n"
            Path(folder, "Dockerfile").write_text(dockerfile, encoding="utf-8")
            build(f"{APP_IMAGE}:{version}", folder)
    return engine


@cache
def _build_traefik() -> None:
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(programs.traefik(), Path(folder, "traefik"))
        write_traefik_routes(Path(folder), {})  # for its default certificate
        dockerfile = 'FROM debian:trixie-slim\nCOPY traefik /\nCOPY routes.yaml /\nENTRYPOINT ["/traefik"]\n'
        Path(folder, "Dockerfile").write_text(dockerfile, encoding="utf-8")
        build(_TRAEFIK_IMAGE, folder)
