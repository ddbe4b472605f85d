"""The Compose file with sidecars of docs/setups/sidecars.md, and the files that were released for that set-up."""

import asyncio
import json
import os
import re
import socket
import time
from collections.abc import Iterator
from itertools import dropwhile
from pathlib import Path

import pytest

from compose.containers.engine import PROJECT_LABEL, Engine, output_of, owned_by
from demo.containers import HOST
from demo.waiting import ask_until
from testbed.containers.quick_start import (
    COMPOSE_FILE,
    RELEASED_FILE,
    WITHIN_S,
    QuickStart,
    build_app,
    documented,
    failed,
    request,
)
from tests.e2e.stops import assert_balancer_lost_nothing

OF_A_BUSY_MACHINE = re.compile(r'"loop\.lagged"|"memberlist: ')


@pytest.fixture(scope="module")
def image(images: None) -> str:  # noqa: ARG001  it takes Python from one of them
    return build_app("no-shell")


@pytest.fixture
def shop(request: pytest.FixtureRequest, image: str, tmp_path: Path) -> Iterator[QuickStart]:
    file = getattr(request, "param", COMPOSE_FILE)
    made = QuickStart(tmp_path, f"{image}:1", Engine.find("rosterd").compose_command, file)
    mount_own_engine(made.folder / "compose.yaml")
    yield made
    made.remove_all()


def mount_own_engine(file: Path) -> None:
    """With DOCKER_HOST, the usual socket would lead the registrar to another engine than the test's."""
    scheme, _, path = os.environ.get("DOCKER_HOST", "").partition("://")
    if scheme == "unix":
        file.write_text(file.read_text().replace("/var/run/docker.sock:", f"{path}:"))


async def until(condition, what: str) -> None:
    async def holds() -> bool:
        await asyncio.sleep(0.3)
        return await condition()

    await ask_until(holds, WITHIN_S, what)


async def logs(shop: QuickStart, service: str) -> str:
    done = await shop.attempt("docker", "logs", *await shop.containers(service))
    return done.stdout + done.stderr


@pytest.fixture
def blog(shop: QuickStart, image: str, tmp_path: Path) -> Iterator[QuickStart]:
    text = (
        documented("docs/setups/sidecars.md", "yaml")[0]
        .replace("my-blog", "${IMAGE}")
        .replace("shop_", f"{shop.project}_")
    )
    (tmp_path / "blog.yaml").write_text(text)
    made = QuickStart(tmp_path, f"{image}:2", shop.command, tmp_path / "blog.yaml")
    yield made
    made.remove_all()


async def until_answered(shop: QuickStart, url: str, status: int = 200, body: str = "") -> None:
    async def is_answered() -> bool:
        response = await request(shop.ports.http, url=url)
        return response.status == status and response.body.startswith(body)

    await until(is_answered, f"{status} for {url}")


@pytest.mark.more_sidecars
async def test_further_services_and_projects_need_no_new_balancer(
    shop: QuickStart, blog: QuickStart, image: str
) -> None:
    """Then settings are edited, and the balancer is recreated while they have a mistake."""
    settings = shop.folder / "rosterd" / "rosterd.toml"
    await shop.compose("up", "-d")
    await shop.until_served(1, "1")
    balancer = await shop.compose("ps", "-q", "balancer")
    async with shop.traffic() as responses:
        api = {"image": f"{image}:2", "labels": ["rosterd.hosts=shop", "rosterd.paths=/api"]}
        (shop.folder / "compose.override.yaml").write_text(json.dumps({"services": {"api": api}}))
        await shop.compose("up", "-d")
        await blog.compose("up", "-d")
        await until_answered(shop, "shop/api/cart", body="2")
        await until_answered(shop, "blog.localhost/", body="2")
        await until_answered(shop, 'unknown/"\\', 404)
        await shop.compose("exec", "-T", "balancer", "rosterd", "status", "--check")
        await shop.compose("exec", "-T", "balancer", "rosterd", "balancers")

        (app,) = await shop.containers("app")
        example = documented("docs/setups/sidecars.md", "toml")[0].replace('"localhost"', '"shop"')
        example = example.replace("192.0.2.10:8080", f"{await shop.address_of(app)}:8000")
        for host in ("old.example.org", "new.example.org"):  # the file is created, and then replaced
            edited = settings.with_suffix(".tmp")
            edited.write_text(f"{example.replace('old.example.org', host)}\n[proxy]\nkeep_alive_timeout_s = 50\n")
            edited.replace(settings)
            await until_answered(shop, f"{host}/")
    assert failed(responses) == []
    assert await shop.compose("ps", "-q", "balancer") == balancer

    lines = [json.loads(line) for line in (await logs(shop, "balancer")).splitlines()]
    assert all(line["time"] and line["event"] for line in lines)
    problems = [json.dumps(line) for line in lines if line["level"] != "info"]
    assert [line for line in problems if not OF_A_BUSY_MACHINE.search(line)] == []
    assert {"serf.logged", "haproxy.logged", "supervisord.logged", "daemon.ready"} <= {line["event"] for line in lines}
    assert ("unknown", '/"\\', 404) in {(line.get("host"), line.get("path"), line.get("status")) for line in lines}

    settings.write_text("[[declared]\n")
    with socket.create_connection((HOST, shop.ports.http)) as idle:
        idle.sendall(b"GET / HTTP/1.1\r\nHost: shop\r\n\r\n")
        assert idle.recv(1)
        await shop.compose("stop", "--timeout", "30", "balancer")
    exit_code = await shop.run("docker", "inspect", "--format={{.State.ExitCode}}", balancer.strip())
    assert exit_code.strip() == "0", "the idle connection has delayed the stop until Docker killed the container"
    await shop.compose("up", "-d", "--force-recreate", "--no-deps", "balancer")
    for site in ("shop", "blog.localhost", "new.example.org"):
        await until_answered(shop, f"{site}/")

    async def is_mistake_logged() -> bool:
        return "config.candidate_rejected" in await logs(shop, "balancer")

    # HAProxy serves from its stored file before the daemon has read the settings.
    await until(is_mistake_logged, "the mistake in the log")


async def test_containers_come_and_go_and_the_balancer_loses_no_request(shop: QuickStart, image: str) -> None:
    await shop.up(1)
    await shop.until_served(1, "1")
    async with shop.traffic() as responses:
        shop.environ["IMAGE"] = f"{image}:2"
        await shop.up(1)
        await shop.until_served(1, "2")
        await shop.up(3)
        await shop.until_served(3, "2")
        first, second, third = await shop.containers("app")
        await shop.run("docker", "stop", first)

        # What changes while no registrar runs is found at its next start, and other agents are left alone.
        (registrar,) = await shop.containers("registrar")
        (kept,) = (agent for agent in shop.agents() if third in agent)
        started_at = await shop.run("docker", "inspect", "--format={{.State.StartedAt}}", kept)
        await shop.run("docker", "kill", registrar)
        await shop.run("docker", "stop", second)
        await shop.run("docker", "start", first, registrar)
        await shop.until_served(2, "2")
        assert await shop.run("docker", "inspect", "--format={{.State.StartedAt}}", kept) == started_at
    (balancer,) = await shop.containers("balancer")
    assert_balancer_lost_nothing(responses, "shop", lambda: output_of("logs", balancer, deadline_s=WITHIN_S))

    # A killed container cannot leave. Without the registrar's announcement its member would be `failed`.
    await shop.run("docker", "kill", first)

    async def has_left() -> bool:
        members = await shop.compose("exec", "-T", "balancer", "rosterd", "members")
        return set(re.findall(rf"^{first} +\S+ +(\w+) ", members, re.MULTILINE)) == {"left"}

    await until(has_left, "the killed container to have left")
    output = await logs(shop, "balancer")
    assert "Encrypted: true" in output
    assert not re.findall(r".*(?:rsyslogd|exited:).*", output)

    key = (await shop.compose("exec", "-T", "balancer", "cat", "/var/lib/cluster/encrypt_key")).strip()
    described = await shop.run("docker", "inspect", kept)
    assert key not in described
    assert "docker.sock" not in described

    await shop.compose("down", "--volumes")

    async def nothing_is_left() -> bool:
        return not shop.agents() and not any(owned_by(shop.project))

    await until(nothing_is_left, "the agents to end")


@pytest.mark.parametrize("shop", [RELEASED_FILE], ids=["0.2.0"], indirect=True)
async def test_released_compose_file_serves_only_valid_labels_on_its_own_network(shop: QuickStart, image: str) -> None:
    await shop.up(1)
    await shop.until_served(1, "1")

    async def has_access_log_as_text() -> bool:
        return ' "GET / HTTP/1.1"\n' in await logs(shop, "balancer")

    await until(has_access_log_as_text, "the access log")
    assert "CRIT" not in await logs(shop, "balancer")
    run = (
        "docker",
        "run",
        "--detach",
        f"--label=com.docker.compose.project={shop.project}",
        "--label=rosterd.role=backend",
    )
    await shop.run(*run, f"--name={shop.project}-elsewhere", "--label=rosterd.port=8000", f"{image}:1")
    await shop.run(
        *run,
        f"--name={shop.project}-wrong",
        f"--network={shop.project}_default",
        "--label=rosterd.port=http",
        f"{image}:1",
    )

    async def is_rejected() -> bool:
        return "container.rejected" in await logs(shop, "registrar")

    await until(is_rejected, "the label to be rejected")
    lines = map(json.loads, (await logs(shop, "registrar")).splitlines())
    (line,) = (line for line in lines if line["event"] == "container.rejected")
    assert line["container"] == f"{shop.project}-wrong"
    assert "rosterd.port" in line["reason"]
    assert not [agent for agent in shop.agents() if "elsewhere" in agent or "wrong" in agent]

    # A new balancer and a new registrar know no member, and the application's agent knows neither of them.
    await shop.compose("up", "-d", "--force-recreate", "--no-deps", "balancer", "registrar")
    await shop.until_served(1, "1")


async def give_away(shop: QuickStart, address: str, image: str) -> None:
    """Start containers without labels of rosterd until one of them has this free address."""
    run = ("docker", "run", "--detach", f"--label={PROJECT_LABEL}={shop.project}", f"--network={shop.project}_default")
    for _ in range(4):
        if await shop.address_of((await shop.run(*run, image)).strip()) == address:
            return
    pytest.fail(f"the engine gave {address} to no new container")


@pytest.mark.more_sidecars
async def test_container_that_gets_the_address_of_the_app_gets_no_request(shop: QuickStart, image: str) -> None:
    """First all containers end at once, as with their engine. Then the app crashes while no registrar reports it."""
    await shop.up(1)
    await shop.until_served(1, "1")
    (app,), (balancer,), (registrar,) = [await shop.containers(name) for name in ("app", "balancer", "registrar")]
    address = await shop.address_of(app)

    async def is_stored() -> bool:
        return f" {address}:8000 " in await shop.run("docker", "exec", balancer, "cat", "/var/lib/rosterd/haproxy.cfg")

    async def is_forgotten() -> bool:
        return not await is_stored()

    async def is_ready() -> bool:
        return "daemon.ready" in await shop.run("docker", "logs", f"--since={restarted_at}", balancer)

    await until(is_stored, "the app's address to be stored")
    await shop.run("docker", "kill", balancer, registrar, app)
    await give_away(shop, address, f"{image}:2")
    restarted_at = time.time()
    async with shop.traffic(rate=10) as responses:
        await shop.run("docker", "start", balancer, registrar)
        await until(is_ready, "the balancer to be ready")
        await shop.run("docker", "start", app)
        await shop.until_served(1, "1")
    accepted = list(dropwhile(lambda response: response.status == 0, responses))
    assert {(response.status, response.body.split()[0]) for response in accepted} == {(200, "1")}
    assert accepted[0].took_s > 1

    address = await shop.address_of(app)
    await until(is_stored, "the app's new address to be stored")
    await shop.run("docker", "kill", registrar, app)
    await give_away(shop, address, f"{image}:2")
    await until(is_forgotten, "the failed member's server to be removed")
    assert (await request(shop.ports.http, timeout_s=2)).status == 0
    assert (await shop.attempt("docker", "exec", balancer, "rosterd", "status", "--check")).returncode == 2
