"""containers: the Compose quick start on a real Docker engine, beside Traefik's Docker provider.

For each application it changes the containers under 100 requests a second, a quarter of them POST, and counts those
that fail. The images are built from this tree first.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import time
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from compose.containers.cluster import HOST
from compose.containers.engine import Engine, EngineError
from compose.containers.images import make_images
from compose.waiting import ask_until
from tests.bench import programs
from tests.bench.figures import Figures, median, rounded, spread
from tests.bench.peers import TRAEFIK_OPTIONS, write_traefik_routes
from tests.bench.scenarios.scenario import Bench, Results, Scenario
from tests.e2e.quick_start import COMPOSE_FILE, WITHIN_S, QuickStart, build, build_app, failed, request

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

APPS = ("fastapi", "node")
_TRAEFIK_COMMAND = [
    *TRAEFIK_OPTIONS,
    "--providers.docker.exposedbydefault=false",
    "--providers.file.filename=/routes.yaml",
    "--entrypoints.web.address=:80",
    "--serverstransport.forwardingtimeouts.dialtimeout=1s",  # by default, a retry may wait for 30 s
    "--entrypoints.web.transport.lifecycle.gracetimeout=1s",  # by default, a restart may refuse clients for 10 s
]
_TRAEFIK = f"""\
services:
  app:
    image: ${{IMAGE}}
    labels:
      - traefik.enable=true
      - traefik.http.routers.app.rule=PathPrefix(`/`)
      - traefik.http.routers.app.middlewares=retry
      - traefik.http.middlewares.retry.retry.attempts=4
      - traefik.http.services.app.loadbalancer.server.port=8000
      - traefik.http.services.app.loadbalancer.healthcheck.path=/
      - traefik.http.services.app.loadbalancer.healthcheck.interval=2s
    restart: unless-stopped
  balancer:
    image: rosterd-test-traefik
    command: {json.dumps(_TRAEFIK_COMMAND)}
    ports: ["${{HTTP_PORT}}:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
    restart: unless-stopped
"""
"""With retries and a health check, as rosterd has them."""

_AFTER_S = 1.0
_STOPPED_S = 3.0


async def _changes(bench: Bench, shop: QuickStart, image: str, *, is_rosterd: bool) -> Figures:
    """Make each change under traffic, starting with one container."""
    figures: Figures = {}

    async def measure(name: str, change: Callable[[], Awaitable[object]], replicas: int, version: str) -> None:
        async with shop.traffic() as responses:
            await change()
            if replicas:
                await shop.until_served(replicas, version)
            await asyncio.sleep(_AFTER_S)
        lost = failed(responses)
        figures[f"{name}_requests"], figures[f"{name}_failed"] = len(responses), len(lost)
        figures[f"{name}_failed_posts"] = sum(one.method == "POST" for one in lost)
        figures[f"{name}_longest_s"] = rounded(max(one.took_s for one in responses))
        bench.log(f"{name}: {len(lost)} of {len(responses)} failed" + (f", first {lost[0]}" if lost else ""))

    async def docker(verb: str, service: str) -> None:
        await shop.run("docker", verb, (await shop.containers(service))[-1])

    async def deploy(version: str, exit_code: int) -> None:
        shop.environ["IMAGE"] = f"{image}:{version}"
        if is_rosterd:
            done = await shop.attempt("./rosterd-deploy", "--wait", "10" if exit_code else "60", "app")
            if done.returncode != exit_code:
                raise RuntimeError(f"rosterd-deploy ended with {done.returncode}: {done.stderr}")
        else:  # Traefik has no such command
            await shop.up(2)

    await measure("scale_up", partial(shop.up, 5), 5, "1")
    figures["replica_mb"] = await _replica_mb(shop)
    await measure("scale_down", partial(shop.up, 2), 2, "1")
    for verb in ("stop", "kill"):
        await measure(verb, partial(docker, verb, "app"), 1, "1")
        await shop.up(2)
        await shop.until_served(2, "1")
    shop.environ["IMAGE"] = f"{image}:2"
    await measure("new_tag", partial(shop.up, 2), 2, "2")
    await measure("restart", partial(docker, "restart", "registrar" if is_rosterd else "balancer"), 2, "2")
    if is_rosterd:
        await measure("deploy", partial(deploy, "1", 0), 2, "1")
    await measure("broken", partial(deploy, "broken", 1), 2 if is_rosterd else 0, "1")
    return figures


async def _starts(bench: Bench, shop: QuickStart) -> Figures:
    """Start the only container several times, and time its first response: directly, and through the balancer."""
    (app,) = await shop.containers("app")
    address = await shop.address_of(app)

    async def first_response(host: str, port: int) -> float:
        async def answers() -> bool:
            return (await request(port, timeout_s=0.25, host=host)).status == 200

        await ask_until(answers, WITHIN_S, f"a response from {host}:{port}")
        return time.monotonic()

    totals, delays = [], []
    for _ in range(bench.of(3, 1)):  # more starts would measure the flap damping
        await shop.run("docker", "stop", app)
        await asyncio.sleep(_STOPPED_S)
        began_at = time.monotonic()
        await shop.run("docker", "start", app)  # it gets the lowest free address, which is its last one
        direct, balanced = await asyncio.gather(first_response(address, 8000), first_response(HOST, shop.ports.http))
        totals.append(balanced - began_at)
        delays.append(max(0.0, balanced - direct))
    return spread(totals, 0.5, prefix="start_") | spread(delays, 0.5, prefix="after_listening_")


def _size_mb(pid: int) -> float:
    """Return the proportional set size of a container's first process, its children, and the engine's shim."""
    shim = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(") ")[2].split()[1]
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="ascii").split()
    texts = [Path(f"/proc/{one}/smaps_rollup").read_text(encoding="ascii") for one in (shim, pid, *children)]
    return sum(int(text.partition("\nPss:")[2].split()[0]) for text in texts) * 1024 / 1e6


async def _replica_mb(shop: QuickStart) -> float:
    """Return the memory that the contender adds to each replica."""
    agents = [name for name in shop.agents() if "registrar" not in name]
    sizes = [_size_mb(int(await shop.run("docker", "inspect", "--format={{.State.Pid}}", agent))) for agent in agents]
    return rounded(median(sizes or [0.0]))


@cache
def _engine_with_images(log: Callable[[str], None]) -> Engine:
    try:
        engine = Engine.find("rosterd")
    except EngineError as error:
        raise programs.Missing(f"needs a running Docker engine and Compose: {error}") from error
    make_images(engine, log)
    return engine


def _traefik_project(folder: Path) -> Path:
    """Build Traefik's image, and return the Compose file."""
    shutil.copy(programs.traefik(), folder / "traefik")
    write_traefik_routes(folder, {})  # for its default certificate
    (folder / "Dockerfile").write_text('FROM debian:trixie-slim\nCOPY traefik routes.yaml /\nENTRYPOINT ["/traefik"]\n')
    build("rosterd-test-traefik", str(folder))
    file = folder / "traefik.yaml"
    file.write_text(_TRAEFIK, encoding="utf-8")
    return file


def _run(app: str, bench: Bench, *, is_rosterd: bool) -> Results:
    engine = _engine_with_images(bench.log)
    (folder := bench.folder()).mkdir()
    image, file = build_app(app), COMPOSE_FILE if is_rosterd else _traefik_project(folder)
    shop = QuickStart(folder, f"{image}:1", engine.compose_command, file)

    async def measure() -> Figures:
        await shop.up(1)
        await shop.until_served(1, "1")
        starts = await _starts(bench, shop) if app == APPS[0] else {}
        return starts | await _changes(bench, shop, image, is_rosterd=is_rosterd)

    try:
        return {f"containers_{app}": asyncio.run(measure())}
    finally:
        shop.remove_all()


SCENARIOS = tuple(
    Scenario(
        words=("containers",),
        results=(f"containers_{app}",),
        runs={"rosterd": partial(_run, app, is_rosterd=True), "traefik": partial(_run, app, is_rosterd=False)},
    )
    for app in APPS
)
