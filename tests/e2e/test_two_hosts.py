"""The recipe for a second Docker host in docs/setups/swarm.md, with its own files and commands, on two engines."""

import shutil
from pathlib import Path

import pytest

from compose.containers.engine import Engine
from demo.waiting import ask_until
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import WITHIN_S, QuickStart, build_app, documented

pytestmark = [needs_lab, pytest.mark.release]


@pytest.fixture(scope="module")
def image(images: None) -> str:  # noqa: ARG001  it takes Python from one of them
    return build_app("no-shell")


@pytest.fixture
def hosts(lab: Lab, image: str) -> tuple[Host, Host]:
    images = ("rosterd-balancer", "rosterd-registrar", f"{image}:1", f"{image}:2")
    first, second = lab.add("first", images), lab.add("second", images)
    address = first.address
    first.docker("swarm", "init", f"--advertise-addr={address}")
    second.docker("swarm", "join", "--token", first.docker("swarm", "join-token", "-q", "worker").strip(), address)
    return first, second


async def test_app_on_a_second_host_is_served_and_deployed(
    hosts: tuple[Host, Host], image: str, tmp_path: Path
) -> None:
    here, there = (QuickStart(tmp_path, f"{image}:1", Engine.find("rosterd").compose_command) for _ in hosts)
    for project, host, override in zip((here, there), hosts, documented("docs/setups/swarm.md", "yaml"), strict=True):
        project.environ["DOCKER_HOST"] = host.url
        (project.folder / "compose.override.yaml").write_text(override)
    create_network, export_key, _ = documented("docs/setups/swarm.md", "sh")

    async def until_served_by(*versions: str) -> None:
        async def is_served() -> bool:
            urls = [f"http://127.0.0.1:{here.ports.http}/"] * 8
            done = await here.attempt(*hosts[0].inside, "curl", "-s", "--noproxy", "*", "-HHost:shop", "-w\\n", *urls)
            return tuple(sorted(body[:1] for body in set(done.stdout.splitlines()))) == versions

        await ask_until(is_served, WITHIN_S, f"containers of the versions {versions}")

    await here.run("sh", "-c", create_network)
    await here.compose("up", "-d")
    await until_served_by("1")
    await here.run("sh", "-c", export_key.replace("docker compose", here.environ["COMPOSE"]))
    shutil.copytree(here.folder / "gossip", there.folder / "gossip")
    await there.compose("up", "-d", "app", "registrar")
    await until_served_by("1", "1")

    (balancer,) = await here.containers("balancer")
    there.environ |= {"IMAGE": f"{image}:2", "ROSTERD": f"docker --host={hosts[0].url} exec {balancer} rosterd"}
    await there.run("./rosterd-deploy", "--watch", "0", "app")
    await until_served_by("1", "2")
    for project in (there, here):  # quicker than the graceful stop of the engines
        await project.compose("kill")
