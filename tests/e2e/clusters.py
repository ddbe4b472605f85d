"""Starts the demo's cluster service by service. Among the tests, each service is first, second and last once."""

import json
from collections.abc import Sequence

from compose.containers.engine import EngineError
from demo.containers import Container, ContainerCluster
from demo.waiting import ask_until
from tests.e2e.visits import ENGINE_POLL_S, until_served

JOINED_WITHIN_S = 30.0

BALANCER_FIRST = ("ha", "logs", "webapp")
WEB_FIRST = ("webapp", "ha", "logs")
COLLECTOR_FIRST = ("logs", "webapp", "ha")


async def start_in_order(cluster: ContainerCluster, order: Sequence[str], webapps: int) -> None:
    """Start the services, and wait until all web containers answer and each agent has all others as alive members."""
    for service in order:
        await cluster.up(service, webapps=webapps)
    await until_served(cluster, webapps)
    number = webapps + 2
    containers = await cluster.containers()

    async def seen_by_all() -> bool:
        counts = [len(await _alive(cluster, container)) for container in containers]
        return counts == [number] * number

    await ask_until(seen_by_all, JOINED_WITHIN_S, f"one cluster of {number}", ENGINE_POLL_S)


async def _alive(cluster: ContainerCluster, container: Container) -> Sequence[str]:
    """Return the alive members in the table of a container's agent; none if it does not answer."""
    try:
        reply = json.loads(await cluster.serf(container, "members", "-status=alive", "-format=json"))
    except EngineError:
        return []
    return [member["name"] for member in reply["members"]]
