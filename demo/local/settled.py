"""Waits until a local cluster no longer changes: all running nodes are known, and HAProxy runs what the files describe.

The source is the rosterd of each balancer. A node with a tag against traffic, or of another service, need not serve.
"""

import asyncio
from typing import TYPE_CHECKING, Any

from demo.local.cluster import ClusterError, Kind, LocalCluster
from demo.traffic.client import get_object
from demo.waiting import WaitedInVainError, ask_until

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from demo.local.node import Node

DEADLINE_S = 60.0
ASK_TIMEOUT_S = 2.0
STAYS_S = 1.5
"""The condition has to hold for this long: longer than rosterd needs to see an edited file, or keeps an answer."""


async def wait_settled(cluster: LocalCluster, deadline_s: float = DEADLINE_S) -> float:
    """Wait until each running balancer stably serves the running nodes, and return the seconds until then.

    Raises:
        ClusterError: no balancer runs, or it was not so in time.
    """
    running = cluster.running()
    balancers = [node for node in running if node.kind is Kind.BALANCER]
    if not balancers:
        raise ClusterError("no balancer runs; start one (start balancer)")
    addresses = {node.address for node in running}

    unsettled: list[str] = []
    clock = asyncio.get_running_loop().time
    settled_at: float | None = None

    async def all_stay_settled() -> bool:
        nonlocal settled_at
        looked_at = clock()
        settled_at = (settled_at or looked_at) if await all_are_settled() else None
        return settled_at is not None and looked_at - settled_at >= STAYS_S

    async def all_are_settled() -> bool:
        unsettled[:] = [
            f"{balancer.name}: {reason}"
            for balancer in balancers
            if (reason := await _unsettled(balancer, cluster.ports.admin, addresses))
        ]
        return not unsettled

    try:
        took = await ask_until(all_stay_settled, deadline_s, "the balancer to serve all nodes that run")
    except WaitedInVainError as late:
        raise ClusterError(f"{late}; {', '.join(unsettled)}; rosterd status and make logs show more") from None
    require_own(cluster)
    return max(0.0, took - STAYS_S)


def require_own(cluster: LocalCluster) -> None:
    """Check that only the cluster's own processes listen on the nodes' addresses.

    Raises:
        ClusterError: another program listens there; the text names the endpoints.
    """
    foreign_endpoints = cluster.foreign_endpoints()
    if foreign_endpoints:
        endpoints = ", ".join(foreign_endpoints)
        raise ClusterError(
            f"{endpoints}: another program listens there, perhaps another cluster's; stop it, or this one"
        )


async def _unsettled(balancer: Node, port: int, addresses: Collection[str]) -> str:
    """Return the first reason why the balancer still changes; empty if it does not."""
    status = await get_object(balancer.address, port, "/v1/status", ASK_TIMEOUT_S)
    members = await get_object(balancer.address, port, "/v1/members", ASK_TIMEOUT_S)
    if not status or not members:
        return "rosterd does not answer"
    return reason_unsettled(status, members, addresses)


def reason_unsettled(status: Mapping[str, Any], members: Mapping[str, Any], addresses: Collection[str]) -> str:
    """Return the first reason in these answers why the balancer still changes; empty if it does not."""
    missing = set(addresses) - {row["address"] for row in members["members"] if row["status"] == "alive"}
    if missing:
        return f"the agent does not list {', '.join(sorted(missing))} as alive"
    if status["blueprint"]["error"]:
        return f"an edit is rejected: {status['blueprint']['error']}"
    if not status["ready"]:
        return "rosterd is not ready"
    if status["plan"]["action"] != "nothing":
        return f"the plan is {status['plan']['action']}"
    return ""
