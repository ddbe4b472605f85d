"""Tells the states that a node has lost in a restart of its agent from those that somebody has ended.

A restart shows as a new Serf name, or as an absence. An agent that keeps its name, stops without leaving and is back
before Serf misses it shows neither.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from rosterd.cli.cluster import Cluster
from rosterd.errors import SerfError
from rosterd.model import AdminState
from rosterd.serf.node_names import Node, nodes_of
from rosterd_node.shared.verdicts import INTERVAL_S


class LostStates:
    """Follows the states that a node had `before`. A state's key is its path, such as `web1` or `web1/shop`."""

    def __init__(self, before: Node) -> None:
        self.before = before
        self.lost: set[str] = set()
        self._ended: set[str] = set()
        self._was_away = False

    def gone_in(self, now: Node) -> dict[str, AdminState]:
        """Return the states that the node no longer has."""
        before = self.before
        of_services = before.service_states.items()
        gone = {f"{before.node}/{key}": word for key, word in of_services if key not in now.service_states}
        if now.shows(AdminState.READY, ()):
            gone[before.node] = before.state
        out = (AdminState.DRAIN.value, AdminState.MAINT.value)
        return {path: AdminState(word) for path, word in gone.items() if word in out}

    def see(self, now: Node) -> None:
        """Take the node as the member list has it now."""
        gone = set(self.gone_in(now))
        if now.name != self.before.name:
            self.lost = gone
        elif self._was_away:
            self.lost = gone - self._ended
        else:
            self.lost &= gone
        self._ended = gone - self.lost
        self._was_away = not now.is_alive


@contextlib.asynccontextmanager
async def watching_states(before: Node, cluster: Cluster) -> AsyncIterator[LostStates]:
    """Poll the member list within the context, if the node has a state to lose. Serf's events omit quick restarts."""
    states = LostStates(before)
    name = before.name.encode()

    async def poll() -> None:
        while before.service_states or not before.shows(AdminState.READY, ()):
            with contextlib.suppress(SerfError):
                for node in nodes_of(each for each in await cluster.members() if each.name == name):
                    states.see(node)
            await asyncio.sleep(INTERVAL_S)

    polling = asyncio.create_task(poll())
    try:
        yield states
    finally:
        polling.cancel()
        await asyncio.gather(polling, return_exceptions=True)
