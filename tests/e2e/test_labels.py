"""The registrar on a real engine: defaults of labels, what it ignores and reports, and Docker's HEALTHCHECK."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from compose.containers.engine import Engine
from compose.waiting import ask_until
from tests.e2e.quick_start import WITHIN_S, QuickStart, build, build_app, failed, request

DECLARED = [{"hosts": ["shop"], "wait_for_server_s": 30}]
CLUSTER = {"default": {"aliases": ["cluster"]}}
PYTHON = ("/usr/bin/python3.13", "-S", "-c")
PROJECT = {
    "services": {
        "app": {
            "image": "${IMAGE}",
            "labels": ["rosterd.hosts=shop", "rosterd.prot=1"],
            "healthcheck": {"test": ["CMD", *PYTHON, "open('/well')"], "interval": "1s", "retries": 1},
        },
        "hidden": {"image": "${IMAGE}", "labels": ["rosterd.hosts=shop", "rosterd.enable=false"]},
        "refused": {"image": "${IMAGE}", "labels": ["rosterd.hosts=bank"]},
        "elsewhere": {"image": "${IMAGE}", "labels": ["rosterd.hosts=shop"], "networks": ["another"]},
        "balancer": {
            "image": "rosterd-balancer",
            "ports": ["${HTTP_PORT}:80"],
            "environment": {"ROSTERD_SERVICES": "[]", "ROSTERD_DECLARED": json.dumps(DECLARED)},
            "volumes": ["keys:/var/lib/cluster"],
            "networks": CLUSTER | {"another": {}},  # the default route leads to the first by name
        },
        "registrar": {
            "image": "rosterd-registrar",
            "volumes": ["keys:/var/lib/cluster:ro", "/var/run/docker.sock:/var/run/docker.sock"],
            "networks": CLUSTER,
        },
    },
    "networks": {"another": {}},
    "volumes": {"keys": {}},
}


@pytest.fixture
def shop(images: None, tmp_path: Path) -> Iterator[QuickStart]:  # noqa: ARG001  containers are made of images
    image = build("rosterd-test-exposing", "-", dockerfile=f"FROM {build_app('no-shell')}:1\nEXPOSE 8000 53/udp\n")
    (tmp_path / "project.json").write_text(json.dumps(PROJECT))
    made = QuickStart(tmp_path, image, Engine.find("rosterd").compose_command, tmp_path / "project.json")
    yield made
    made.remove_all()


async def until(condition, what: str) -> None:
    async def holds() -> bool:
        await asyncio.sleep(0.3)
        return bool(await condition())

    await ask_until(holds, WITHIN_S, what)


async def reported(shop: QuickStart, event: str, container: str) -> dict[str, str]:
    """Wait for a line of the registrar's log, and return it."""
    (registrar,), found = await shop.containers("registrar"), []

    async def look() -> list[dict[str, str]]:
        lines = map(json.loads, (await shop.run("docker", "logs", registrar)).splitlines())
        found.extend(line for line in lines if (line["event"], line.get("container")) == (event, container))
        return found

    await until(look, f"{event} for {container}")
    return found[0]


async def set_health(shop: QuickStart, container: str, *, is_well: bool) -> None:
    code = "open('/well', 'w')" if is_well else "import os; os.remove('/well')"
    await shop.run("docker", "exec", container, *PYTHON, code)


async def until_answering(shop: QuickStart, *containers: str) -> None:
    names = set((await shop.run("docker", "inspect", "--format={{.Config.Hostname}}", *containers)).split())

    async def answer() -> bool:
        responses = await asyncio.gather(*(request(shop.ports.http) for _ in range(6)))
        return {response.body.split()[-1] for response in responses} == names

    await until(answer, f"only {containers} to answer")


async def test_one_label_and_a_healthcheck(shop: QuickStart) -> None:
    await shop.up(2)
    (first, second), (balancer,) = await shop.containers("app"), await shop.containers("balancer")
    rosterd = ("docker", "exec", balancer, "rosterd")
    one_off = (await shop.compose("run", "-d", "--no-deps", "app")).split()[-1]
    for container in (one_off, first):
        await set_health(shop, container, is_well=True)

    # The second one answers HAProxy's check, and has never passed Docker's.
    await until_answering(shop, first)
    await reported(shop, "container.unhealthy", second)
    assert [agent for agent in shop.agents() if not re.search(f"registrar|refused|{first}", agent)] == []
    assert "rosterd.port" in (await reported(shop, "label.misspelt", first))["reason"]
    (elsewhere,) = await shop.containers("elsewhere")
    assert f"{shop.project}_default" in (await reported(shop, "container.elsewhere", elsewhere))["reason"]
    (agent,) = (agent for agent in shop.agents() if first in agent)
    assert json.loads(await shop.run("docker", "inspect", "--format={{json .Mounts}}", agent)) == []

    async def is_tagged(container: str) -> bool:
        return "registrar.health" in (await shop.attempt(*rosterd, "explain", container)).stdout

    async def is_not_tagged(container: str) -> bool:
        return not await is_tagged(container)

    async with shop.traffic(rate=10) as responses:
        await set_health(shop, second, is_well=True)
        await until_answering(shop, first, second)
        await set_health(shop, first, is_well=False)
        await until_answering(shop, second)
        assert (await shop.attempt(*rosterd, "ready", "--wait", "1", first)).returncode != 0

        await shop.run(*rosterd, "drain", first)
        await set_health(shop, first, is_well=True)
        await until(lambda: is_not_tagged(first), "the first container to be healthy")
        assert "state=drain" in (await shop.attempt(*rosterd, "explain", first)).stdout

        # With no other server, an unhealthy one is better than none.
        await set_health(shop, second, is_well=False)
        await until(lambda: is_tagged(second), "the second container to be unhealthy")
        await shop.run(*rosterd, "ready", first)
        await until_answering(shop, first)
    assert failed(responses) == []
    (refused,) = await shop.containers("refused")
    assert "[[declared]]" in (await reported(shop, "label.unused", refused))["reason"]
    done = await shop.attempt("docker", "logs", *await shop.containers("registrar"))
    assert (done.stdout.count("label.unused"), done.stderr) == (1, "")
