"""The quick start on a real Docker engine, beside Traefik's Docker provider: `python -m tests.bench.containers`.

For each application it changes the containers under traffic, and prints the failed requests and the longest latency of
each change as Markdown. `APPS=fastapi,node,no-shell` and `CONTENDER=rosterd,traefik` choose. It needs `make images`,
and for Traefik that program in PATH.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from compose.containers.engine import Engine
from compose.waiting import ask_until
from tests.e2e.quick_start import COMPOSE_FILE, WITHIN_S, QuickStart, build, build_app, failed, request

TRAEFIK = """\
services:
  app:
    image: ${IMAGE}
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
    command: [--providers.docker.exposedbydefault=false, "--entrypoints.web.address=:80"]
    ports: ["${HTTP_PORT}:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
    restart: unless-stopped
"""
"""With retries and a health check, as rosterd has them."""

STARTS = 5
Column = dict[str, str]


async def changes(shop: QuickStart, image: str, *, is_rosterd: bool) -> Column:
    """Make each change under traffic."""
    column = {}

    async def measure(name: str, change: Callable[[], Awaitable[object]], replicas: int, version: str) -> None:
        async with shop.traffic() as responses:
            await change()
            if replicas:
                await shop.until_served(replicas, version)
            await asyncio.sleep(3.0)
        lost = failed(responses)
        kinds = f" ({sum(one.method == 'POST' for one in lost)} POST)" if lost else ""
        column[name] = f"{len(lost)} of {len(responses)}{kinds}, {max(one.took_s for one in responses):.1f} s"
        print(f"{name}: {column[name]}", *lost[:1], file=sys.stderr)  # noqa: T201

    async def docker(verb: str, service: str) -> None:
        await shop.run("docker", verb, (await shop.containers(service))[-1])

    async def deploy(version: str, exit_code: int) -> None:
        shop.environ["IMAGE"] = f"{image}:{version}"
        if is_rosterd:
            done = await shop.attempt("./rosterd-deploy", "--wait", "15" if exit_code else "60", "app")
            assert done.returncode == exit_code, done.stderr
        else:  # Traefik has no such command
            await shop.up(2)

    await shop.up(1)
    await shop.until_served(1, "1")
    await measure("scale 1 to 5", lambda: shop.up(5), 5, "1")
    await measure("scale 5 to 2", lambda: shop.up(2), 2, "1")
    for verb in ("stop", "kill"):
        await measure(f"`docker {verb}`", lambda verb=verb: docker(verb, "app"), 1, "1")
        await shop.up(2)
        await shop.until_served(2, "1")
    shop.environ["IMAGE"] = f"{image}:2"
    await measure("`up -d` with a new tag", lambda: shop.up(2), 2, "2")
    await measure(
        "restart of the registrar, or of Traefik",
        lambda: docker("restart", "registrar" if is_rosterd else "balancer"),
        2,
        "2",
    )
    if is_rosterd:
        await measure("rolling deploy", lambda: deploy("1", 0), 2, "1")
    await measure("broken new version (Traefik: by `up -d`)", lambda: deploy("broken", 1), 2 if is_rosterd else 0, "1")
    return column


async def starts(shop: QuickStart) -> Column:
    """Start the only container again and again, and time its first response: directly, and through the balancer."""
    await shop.up(1)
    await shop.until_served(1, "1")
    (app,) = await shop.containers("app")
    address = (
        await shop.run("docker", "inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", app)
    ).strip()

    async def first_response(host: str, port: int) -> float:
        async def answers() -> bool:
            return (await request(port, timeout_s=0.25, host=host)).status == 200

        await ask_until(answers, WITHIN_S, f"a response from {host}:{port}")
        return time.monotonic()

    totals, delays = [], []
    for _ in range(STARTS):
        await shop.run("docker", "stop", app)
        await asyncio.sleep(15.0)  # more frequent starts would measure the flap damping
        began_at = time.monotonic()
        await shop.run("docker", "start", app)  # it gets the lowest free address, which is its last one
        direct, balanced = await asyncio.gather(
            first_response(address, 8000), first_response("127.0.0.1", shop.ports.http)
        )
        totals.append(balanced - began_at)
        delays.append(max(0.0, balanced - direct))
    return {
        "`docker start` to first response, median": f"{statistics.median(totals):.2f} s",
        "of that, after the app listens": f"{statistics.median(delays):.2f} s",
    }


def size_mb(pid: int) -> float:
    """Return the proportional set size of a container's first process, its children, and the engine's shim."""
    shim = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(") ")[2].split()[1]
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="ascii").split()
    texts = [Path(f"/proc/{one}/smaps_rollup").read_text(encoding="ascii") for one in (shim, pid, *children)]
    return sum(int(text.partition("\nPss:")[2].split()[0]) for text in texts) * 1024 / 1e6


async def memory(shop: QuickStart) -> Column:
    """Return the memory that the contender adds to each of five replicas."""
    await shop.up(5)
    await shop.until_served(5, "1")
    agents = [name for name in shop.agents() if "registrar" not in name]
    sizes = [size_mb(int(await shop.run("docker", "inspect", "--format={{.State.Pid}}", agent))) for agent in agents]
    return {"memory for each replica (PSS)": f"{statistics.median(sizes or [0]):.0f} MB"}


async def run(folder: Path, app: str, contender: str) -> Column:
    """Return the figures of one application behind one contender."""
    image, file = build_app(app), COMPOSE_FILE
    if contender == "traefik":
        shutil.copy(shutil.which("traefik") or sys.exit("bench: no traefik in PATH; set CONTENDER=rosterd"), folder)
        (folder / "Dockerfile").write_text('FROM debian:trixie-slim\nCOPY traefik /\nENTRYPOINT ["/traefik"]\n')
        (folder / ".dockerignore").write_text("*\n!traefik\n")
        build("rosterd-test-traefik", str(folder))
        file = folder / "traefik.yaml"
        file.write_text(TRAEFIK, encoding="utf-8")
    shop = QuickStart(folder, f"{image}:1", Engine.find("rosterd").compose_command, file)
    try:
        column = {"lines of `compose.yaml`": str(len(file.read_text(encoding="utf-8").splitlines()))}
        column |= await starts(shop) | await memory(shop)
        return column | await changes(shop, image, is_rosterd=contender == "rosterd")
    finally:
        shop.remove_all()


def main() -> None:
    """Print the table."""
    columns = {}
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        for contender in os.environ.get("CONTENDER", "rosterd,traefik").split(","):
            for app in os.environ.get("APPS", "fastapi,node,no-shell").split(","):
                print(f"{contender}, {app}", file=sys.stderr)  # noqa: T201
                columns[f"{contender}, {app}"] = asyncio.run(run(Path(folder), app, contender))
    names = dict.fromkeys(name for column in columns.values() for name in column)
    rows = [["", *columns], ["---"] * (1 + len(columns))]
    rows += [[name, *(column.get(name, "-") for column in columns.values())] for name in names]
    print("\n".join(f"| {' | '.join(row)} |" for row in rows))  # noqa: T201


if __name__ == "__main__":
    main()
