"""Requests to a cluster in containers, and the answers of its balancers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from demo.containers import HOST, Container, ContainerCluster
from demo.local.network import Ports
from demo.traffic.client import get_object
from demo.traffic.haproxy_view import HAProxyUnreadableError, ServerView, ask, read_servers
from demo.traffic.load import Load, LoadPlan, failures
from demo.waiting import WaitedInVainError, ask_until
from testbed.load import PATIENT_S, load_in_a_task
from tests.support.answering import answering

UP_WITHIN_S = 60.0
RATE = 200.0
NUMBERED = "/?n={number}"
BALANCER_SHARES = 8 * 1024
"""As much as eight web containers. On a busy machine, HAProxy would get the CPU time of one for the requests of all."""
ENGINE_POLL_S = 0.5
"""For a condition that starts `docker`, which takes the CPU from the containers that the test waits for."""


async def status(ports: Ports) -> dict[str, Any]:
    """Return the status of a balancer's daemon; an empty object if it does not answer."""
    return await get_object(HOST, ports.admin, "/v1/status", 3.0)


async def servers(ports: Ports) -> tuple[ServerView, ...]:
    """Return HAProxy's servers; none if it does not answer."""
    try:
        return await read_servers((HOST, ports.runtime))
    except HAProxyUnreadableError:
        return ()


async def worker_pid(ports: Ports) -> int:
    """Return the pid of HAProxy's worker, in its container."""
    lines = (await ask((HOST, ports.runtime), "show info")).splitlines()
    return int(next(line for line in lines if line.startswith("Pid:")).partition(":")[2])


async def until_served(cluster: ContainerCluster, number: int, ports: Ports | None = None) -> tuple[Container, ...]:
    """Wait until exactly this number of web containers answer through a balancer; return them."""
    found: tuple[Container, ...] = ()

    async def served() -> bool:
        nonlocal found
        addresses = await answering(HOST, (ports or cluster.ports).http, 4 * number + 8)
        if len(addresses) != number:
            return False
        found = await cluster.running("webapp")
        return len(found) == number and addresses == {container.address for container in found}

    try:
        await ask_until(served, UP_WITHIN_S, f"{number} web containers to answer", ENGINE_POLL_S)
    except WaitedInVainError as error:
        error.add_note(f"HAProxy has {await servers(ports or cluster.ports)}")
        error.add_note(await last_lines(cluster))
        raise
    return found


async def last_lines(cluster: ContainerCluster) -> str:
    """Return each container with the end of its log, without the requests and the calls of an absent collector."""
    lines = []
    for container in await cluster.containers():
        output = await cluster.output_of(container)
        logged = [line for line in output.splitlines() if "GET" not in line and "omrelp" not in line]
        lines += [str(container), *logged[-40:]]
    return "\n".join(lines)


@asynccontextmanager
async def traffic(cluster: ContainerCluster, path: str = NUMBERED) -> AsyncIterator[Load]:
    """Send requests meanwhile, and fail if a request failed."""
    async with load_of(cluster, path) as load:
        yield load
    assert failures(load.samples, 0.0, float("inf")) == (), await troubles(cluster, load)


async def troubles(cluster: ContainerCluster, load: Load) -> str:
    """Return the first failed requests, and the balancer's lines about such requests and about its servers."""
    lost = [str(sample) for sample in load.samples if sample.failure is not None]
    lines = (await cluster.output_of(await cluster.only("ha"))).splitlines()
    ended_badly = [line for line in lines if '"GET ' in line and " ---- " not in line]
    events = [line for line in lines if '"event": "server.' in line or '"event": "member.' in line]
    return "\n".join((*lost[:30], *ended_badly[:30], *events[-60:]))


@asynccontextmanager
async def load_of(cluster: ContainerCluster, path: str = NUMBERED) -> AsyncIterator[Load]:
    """Send requests meanwhile, each with another path; failed requests are allowed."""
    balancer = await cluster.only("ha")
    await cluster.engine.run(cluster.engine.docker("update", f"--cpu-shares={BALANCER_SHARES}", balancer.id))
    plan = LoadPlan(HOST, cluster.ports.http, path=path, rate=RATE, timeout_s=PATIENT_S, longest_s=200.0)
    async with load_in_a_task(plan) as load:
        await asyncio.sleep(0.5)
        yield load
        await asyncio.sleep(0.5)
    assert len(load.samples) > 20
