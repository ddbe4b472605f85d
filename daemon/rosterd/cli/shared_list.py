"""How a command reads and changes the list that the balancers share.

Each balancer makes a change in its own list, and the command spreads the newest one until all have the same. Every
later list is made from that one, so commands that run at once lose nothing.
"""

import asyncio
import contextlib
import time
from collections.abc import Collection, Mapping, Sequence
from functools import reduce
from typing import TYPE_CHECKING, Final

from rosterd.cli.cluster import ANSWER_WITHIN_S, Cluster
from rosterd.members.node_entries import NodeEntry, entries_in
from rosterd.serf.queries import maintenance_query as query
from rosterd.serf.queries.balancer_query import InvalidPayload
from rosterd.serf.queries.maintenance_query import QUERY, Change, Message, Switches, message_in, payload_of
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.serf.node_names import Node

INTERVAL_S: Final = 0.1
MAX_INTERVAL_S: Final = 1.0
"""The interval doubles up to this, or many commands at once would crowd out each other's queries."""

BUSY_FOR_S: Final = 60.0
"""The longest time for which other commands' changes prolong a wait."""


class ListFull(Exception):
    """The list has no room for a change, and is as before."""


class SharedList:
    """The list as these balancers have it. The skipped ones count only if they respond."""

    def __init__(self, cluster: Cluster, balancers: Sequence[Node]) -> None:
        self.switches = Switches()
        self._cluster = cluster
        self._balancers = balancers
        self._responses: dict[str, Message] = {}

    @property
    def entries(self) -> tuple[NodeEntry, ...]:
        return entries_in(self.switches.services)

    @property
    def is_unread(self) -> bool:
        """True if there are balancers, and none has responded."""
        return bool(self._balancers) and not self._responses

    @property
    def takes_changes(self) -> bool:
        """True if some balancer has responded that knows changes, unlike 0.13.0."""
        return any(each.state for each in self._responses.values())

    async def read(self, within_s: float = ANSWER_WITHIN_S) -> None:
        """Ask until some balancer responds, or the time is over: gossip can lose a query."""
        give_up_at = time.monotonic() + within_s
        while self._alive:
            await self._send(Message(Switches(), change=Change()), self._alive)
            if self._responses or time.monotonic() >= give_up_at:
                return
            await asyncio.sleep(INTERVAL_S)

    async def write(self, add: Collection[str], remove: Collection[str], within_s: float) -> None:
        """Return when each balancer has applied the change, or the time is over. Raises ListFull."""
        began_at = changed_at = time.monotonic()
        interval_s = INTERVAL_S
        version = self.switches.version
        change = Change(version, max(version + 1, time.time_ns() // 10**6), tuple(add), tuple(remove))
        asked = [each for each in self._alive if each.name in self._responses or not self._is_skipped(each)]
        self._responses.clear()
        while True:
            await self._send(Message(Switches(), change=change), asked)
            states = {each.state for each in self._responses.values()} - {""}
            if behind := [each for each in asked if self._is_behind(each)]:
                await ask(self._cluster, Message(self.switches), behind)
            elif states == {query.FULL}:
                raise ListFull
            elif states == {query.FOLLOWS} and len(self._responses) == len(asked):
                return
            if self.switches.version > max(version, change.at):
                version, changed_at = self.switches.version, min(time.monotonic(), began_at + BUSY_FOR_S)
            if time.monotonic() >= changed_at + within_s:
                return
            await asyncio.sleep(interval_s)
            interval_s = min(2 * interval_s, MAX_INTERVAL_S)

    def problems(self, *, needs_entries: bool) -> list[str]:
        """Return a clause for each balancer that does not follow the last change."""
        found = ((each, self._problem(each, needs_entries=needs_entries)) for each in self._balancers)
        return [f"{each.node} {problem}" for each, problem in found if problem]

    def _problem(self, balancer: Node, *, needs_entries: bool) -> str:
        response = self._responses.get(balancer.name)
        if response is not None and response.state == query.FOLLOWS:
            return "has another list: repeat the command" if self._is_behind(balancer) else ""
        if self._is_skipped(balancer):
            return ""
        skip = f"(to continue without it: --skip-balancer {balancer.node})"
        if response is None:
            return f"does not respond, and follows when it is back {skip}"
        if not response.state:
            return f"runs an older rosterd, and follows after its upgrade {skip}" if needs_entries else ""
        return f"has not applied it yet: see `{advice.OTHER_STATUS}` there {skip}"

    @property
    def _alive(self) -> list[Node]:
        return [each for each in self._balancers if each.is_alive]

    def _is_skipped(self, balancer: Node) -> bool:
        return not {balancer.name, balancer.node}.isdisjoint(self._cluster.waiter.skipped)

    def _is_behind(self, balancer: Node) -> bool:
        return balancer.name in self._responses and self._responses[balancer.name].switches != self.switches

    async def _send(self, message: Message, balancers: Sequence[Node]) -> None:
        self._responses |= await ask(self._cluster, message, balancers)
        lists = [self.switches, *(each.switches for each in self._responses.values())]
        merged = reduce(Switches.merged, lists)
        if not merged.fits:  # two changes have taken the last room at once; the one that loses is repeated
            merged = Switches(merged.version + 1, max(lists, key=lambda each: each.version).services)
        self.switches = merged


async def ask(cluster: Cluster, message: Message, balancers: Sequence[Node]) -> Mapping[str, Message]:
    """Return the valid responses of these balancers, by their Serf names."""
    found = {}
    for name, response in (await cluster.ask(QUERY, payload_of(message), balancers)).items():
        with contextlib.suppress(InvalidPayload):
            found[name] = message_in(response)
    return found
