"""Gives nodes a state or a weight: by their own tags if they can set them, and else by node entries."""

import time
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rosterd.api.node_states import refusals
from rosterd.cli.cluster import ANSWER_WITHIN_S, Cluster, invoking_user
from rosterd.cli.shared_list import ListFull, SharedList
from rosterd.errors import NodeUnknown, NodeUnmoved
from rosterd.members.hosts import matches_name
from rosterd.members.node_entries import (
    MAX_ENTRIES,
    STATE,
    WEIGHT,
    Match,
    NodeEntry,
    Slot,
    keys_of,
    matches,
    node_key,
    own_value,
    with_entries,
)
from rosterd.members.table import BALANCER_ROLE
from rosterd.model import AdminState, MemberRecord
from rosterd.serf.node_names import Node, Wanted, Weight, find, nodes_of
from rosterd.serf.state_change import (
    ChangeTimeouts,
    NodeResult,
    NotShown,
    Shown,
    ShownBefore,
    change_state,
    refuse_nodes_that_are_out,
)
from rosterd_node.shared import advice
from rosterd_node.shared.verdicts import SETTLE_S

_FULL: Final = (
    f"the balancers' list has no room, so nothing was changed there. It takes {MAX_ENTRIES} states and weights of "
    f"nodes, and fewer beside many services in maintenance: end some that `{advice.STATUS}` names"
)
NO_BALANCER: Final = (
    f"warning: no agent has the tag role={BALANCER_ROLE}, so only the nodes' own tags can be changed: "
    "give each balancer's agent that tag"
)


async def set_state(cluster: Cluster, names: Sequence[str], state: AdminState, timeouts: ChangeTimeouts) -> None:
    """Give nodes a state. Raises NodeUnmoved if one does not get it."""
    if problems := refusals(await NodeChange(cluster, state, timeouts).run(names), state):
        raise NodeUnmoved("\n".join(problems))


async def with_entry_states(cluster: Cluster, nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes with the states that the balancers have for them as a whole."""
    balancers = [each for each in await cluster.balancers() if each.node not in cluster.waiter.skipped]
    shared = SharedList(cluster, balancers)
    await shared.read(SETTLE_S)
    records = await cluster.members()
    states = {each.name: each.state for each in nodes_of(with_entries(records, matches(shared.entries, records, ())))}
    return [replace(node, state=states.get(node.name, node.state)) for node in nodes]


class NodeChange:
    """One command's change of some nodes."""

    def __init__(self, cluster: Cluster, wanted: Wanted, timeouts: ChangeTimeouts) -> None:
        self._cluster = cluster
        self._wanted = wanted
        self._timeouts = timeouts
        self._user = invoking_user()
        self._kind = WEIGHT if isinstance(wanted, Weight) else STATE
        self._is_reset = wanted == Weight(None)
        self._began_at = time.monotonic()
        self._shared: SharedList | None = None
        self._records: Sequence[MemberRecord] = ()
        self._add: list[NodeEntry] = []
        self._remove: list[NodeEntry] = []
        self._by_entry: set[Node] = set()

    async def run(self, names: Sequence[str]) -> list[NodeResult]:
        """Return the result of each node. Raises what `change_state` does."""
        ended = await self._end_weight_entries(names) if self._is_reset else {}
        try:
            outcomes = await self._set_tags([name for name in names if name not in ended])
        except NodeUnknown:
            if self._wanted is not AdminState.READY:
                raise
            ended = await self._end_entries_of_absent(names)
            outcomes = await self._set_tags_beside_entries([name for name in names if name not in ended])
        # A tag that has just changed ends its entry by itself, so a node with a handler needs no balancer.
        if any(map(_may_need_entry, outcomes)):
            needs_entry = any(isinstance(each, NotShown) for each in outcomes)
            await self._read(SETTLE_S if needs_entry else 2 * ANSWER_WITHIN_S)
            if needs_entry and not await self._cluster.balancers():
                self._cluster.waiter.show(NO_BALANCER)
            outcomes = [self._plan(each) if _may_need_entry(each) else each for each in outcomes]
        return await self._write([*outcomes, *ended.values()])

    async def _set_tags(self, names: Sequence[str], *, checks_whole: bool = True) -> list[NodeResult]:
        agent = self._cluster.agent
        if not names:
            return []
        arguments = agent.address, agent.auth_key, names, self._wanted, self._timeouts, agent.lists_file
        return list(await change_state(*arguments, checks_whole=checks_whole))

    async def _set_tags_beside_entries(self, names: Sequence[str]) -> list[NodeResult]:
        """Set the tags of nodes that an entry may make ready although their own tag takes them out."""
        refuse_nodes_that_are_out([self._as_served(node) for node in find(nodes_of(self._records), names)])
        return await self._set_tags(names, checks_whole=False)

    async def _read(self, within_s: float = 2 * ANSWER_WITHIN_S) -> SharedList:
        if self._shared is None:
            self._shared = SharedList(self._cluster, await self._cluster.balancers())
            await self._shared.read(within_s)
            if self._shared.is_unread:
                self._cluster.waiter.show("warning: no balancer responds, so only the nodes' own tags can be changed")
        self._records = await self._cluster.members()
        return self._shared

    async def _end_entries_of_absent(self, names: Sequence[str]) -> dict[str, NodeResult]:
        """Plan to end the entries of the nodes that are not alive; return a result for each name that has some."""
        shared = await self._read()
        nodes = nodes_of(self._records)
        ended: dict[str, NodeResult] = {}
        for path in names:
            name, *services = path.split("/")
            named = [each for each in nodes if matches_name(name, each.name, each.node)]
            aliases = {name, *(each.name for each in named), *(each.node for each in named)}
            entries = [each for each in shared.entries if self._is_about(each.slot, aliases, services)]
            if entries and not any(each.is_alive for each in named):
                ended[path] = self._planned(Node(name, name, "away", "ready", services=tuple(services)), (), entries)
        return ended

    def _is_about(self, slot: Slot, names: set[str], services: Sequence[str]) -> bool:
        is_of_node = slot.node in {node_key(each.encode()) for each in names}
        is_of_service = not services or any(slot.services_among(services))
        return slot.kind == self._kind and (slot.id in names or (is_of_node and is_of_service))

    async def _end_weight_entries(self, names: Sequence[str]) -> dict[str, NodeResult]:
        """Plan to end these nodes' entries, which brings back their own tags; return a result for each that has one."""
        ended = await self._end_entries_of_absent(names)
        for name in (each for each in names if each not in ended):
            (node,) = find(nodes_of(self._records), [name])
            if entries := [each.entry for each in self._matches(node)]:
                ended[name] = self._planned(node, (), entries)
        return ended

    def _plan(self, outcome: NodeResult) -> NodeResult:
        """Plan the entries of a node whose tag has not changed, and return its result if the balancers follow."""
        node = outcome.node
        record = self._record(node)
        if record is None or self._shared is None or not self._shared.takes_changes:
            return outcome
        if node.services and self._wanted is AdminState.READY:
            refuse_nodes_that_are_out([self._as_served(node)])
        present = [each.entry for each in self._matches(node)]
        if isinstance(outcome, ShownBefore):
            return self._planned(node, (), present) if present else outcome
        name = self._unique_name(node)
        if name is None or self._is_reset or record.tags.get(b"role") == BALANCER_ROLE.encode():
            return outcome
        needed = self._needed(name, record, node.services)
        planned = self._planned(node, needed, [each for each in present if each not in needed])
        return ShownBefore(node) if set(needed) == set(present) else planned

    def _needed(self, name: str, record: MemberRecord, services: Sequence[str]) -> list[NodeEntry]:
        """Return an entry for each of the node's tags that is not as wanted."""
        value = str(self._wanted.number) if isinstance(self._wanted, Weight) else self._wanted.value
        own = {Slot.of(name, each, self._kind): own_value(record, self._kind, each) for each in services or [""]}
        return [NodeEntry(slot, value, tag, int(time.time()), self._user) for slot, tag in own.items() if tag != value]

    def _planned(self, node: Node, add: Sequence[NodeEntry], remove: Sequence[NodeEntry]) -> NodeResult:
        self._add += add
        self._remove += remove
        self._by_entry.add(node)
        return Shown(node, 0.0)

    def _record(self, node: Node) -> MemberRecord | None:
        return next((each for each in self._records if each.name == node.name.encode()), None)

    def _matches(self, node: Node) -> list[Match]:
        """Return the entries for the node's tags that this change is about."""
        record = self._record(node)
        found = matches(self._shared.entries, [record], node.services) if self._shared and record else ()
        return [
            each for each in found if each.entry.slot.kind == self._kind and bool(each.service) == bool(node.services)
        ]

    def _as_served(self, node: Node) -> Node:
        """Return the node with the state that the balancers have for it as a whole."""
        states = [each.entry.value for each in self._matches(replace(node, services=())) if each.applies]
        return replace(node, state=states[-1]) if states else node

    def _unique_name(self, node: Node) -> str | None:
        """Return the name for an entry: the node's, which outlasts a restart, unless another alive member has it."""
        others = (each for each in self._records if each.status == b"alive" and each.name != node.name.encode())
        taken = {key for each in others for key in keys_of(each)}
        return next((name for name in (node.node, node.name) if node_key(name.encode()) not in taken), None)

    async def _write(self, outcomes: list[NodeResult]) -> list[NodeResult]:
        """Have the balancers make the planned changes, and return the final results."""
        if self._shared is None or not self._by_entry:
            return outcomes
        problem = await self._problem_of_writing(self._shared)
        after_s = time.monotonic() - self._began_at

        def final(outcome: NodeResult) -> NodeResult:
            if problem:
                return NotShown(outcome.node, f"{outcome.node}: {problem}", is_of_entry=True)
            return replace(outcome, after_s=after_s) if isinstance(outcome, Shown) else outcome

        return [final(each) if each.node in self._by_entry else each for each in outcomes]

    async def _problem_of_writing(self, shared: SharedList) -> str:
        if len(self._add) > MAX_ENTRIES:
            return _FULL
        if not shared.takes_changes:
            return "no balancer of this release responds, so its entry stays: repeat the command when one does"
        try:
            add = [each.word() for each in self._add]
            await shared.write(add, [each.word() for each in self._remove], max(SETTLE_S, self._timeouts.nodes_s))
        except ListFull:
            return _FULL
        problems = shared.problems(needs_entries=bool(self._add))
        return f"the balancers have the change, but {'; '.join(problems)}" if problems else ""


def _may_need_entry(outcome: NodeResult) -> bool:
    return isinstance(outcome, ShownBefore) or (isinstance(outcome, NotShown) and outcome.lacks_handler)
