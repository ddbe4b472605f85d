"""Waits until nodes are idle or back on every balancer, and announces an operator's action."""

from __future__ import annotations

import asyncio
import os
import pwd
import sys
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TypeAlias

from rosterd.errors import NodeInUse, NodeUnknown, SerfError, SerfUnreachable
from rosterd.members.table import ROLE, lost_balancers
from rosterd.model import MemberRecord
from rosterd.model.member import ServerUse
from rosterd.serf.act_event import EVENT, Act, payload_of
from rosterd.serf.node_names import Node, find, nodes_of
from rosterd.serf.rpc import ask_balancers, members, send_event
from rosterd.serf.server_use_query import CLOSE, QUERY, Unknown, payload_for, use_in

# Waits until nodes are idle or back on every balancer.
#
# Each balancer gives its own verdict (`api/node_use.py`); `serf/server_use_query.py` says how they add up.

INTERVAL_S = 0.5
"""Time between two rounds of queries."""

ANSWER_WITHIN_S = 2.0
"""How long the balancers may take to answer one query."""

SETTLE_S = 10.0
"""How long to ask again where nothing is left to wait for but answers, which can be lost."""

SILENT = Unknown("it does not answer: its rosterd is stopped, or is of the first release")
LOST = Unknown("its Serf agent has failed, and its HAProxy may still send requests")


@dataclass(frozen=True, slots=True)
class AgentAccess:
    """The RPC of this machine's Serf agent: host and port, and its auth key if it has one."""

    address: tuple[str, int]
    auth_key: str | None


ShowLine: TypeAlias = Callable[[str], None]
"""Shows a line of progress."""

_Judge: TypeAlias = Callable[[ServerUse | Unknown], str]
"""Returns what is missing by the answer of one balancer; empty if nothing is."""


@dataclass(slots=True)
class Waiter:
    """Asks the balancers about nodes. Those named in `skipped` do not count while they give no verdict.

    Each wait raises NodeInUse when its time is over, with a line for each node that says what is missing where.
    """

    agent: AgentAccess
    show_line: ShowLine
    skipped: Collection[str] = ()
    uses: dict[str, list[ServerUse | Unknown]] = field(default_factory=dict)
    """The last answers about each name."""
    _found: dict[str, Node] = field(default_factory=dict)

    async def joined(self, names: Sequence[str], within_s: float) -> tuple[Node, ...]:
        """Wait until each name is that of one alive node, and return the nodes."""
        found: list[Node] = []

        async def problems() -> list[str]:
            try:
                found.extend(find(nodes_of(await members(self.agent.address, self.agent.auth_key)), names))
            except NodeUnknown as error:
                return str(error).splitlines()
            return []

        await self._until(problems, within_s)
        return tuple(found)

    async def known(self, names: Sequence[str]) -> None:
        """Wait until every balancer gives a verdict on the nodes, whichever it is."""
        await self._until(partial(self._problems, names, lambda _: ""), SETTLE_S)

    async def idle(self, names: Sequence[str], within_s: float, *, close: bool = False) -> None:
        """Wait until the nodes are idle; with `close`, close the connections that are left when the time is over."""
        problems = partial(self._problems, names, _not_idle, may_be_gone=True)
        try:
            await self._until(problems, within_s)
        except NodeInUse:
            if not close:
                raise
            self.show_line(f"{', '.join(names)}: closing the connections that are left")
            await self._until(partial(problems, query=CLOSE), SETTLE_S)

    async def back(self, names: Sequence[str], since: float, within_s: float, *, drained: bool = False) -> None:
        """Wait until the nodes are back by checks that began after `since`, a time of the event loop's clock.

        For nodes that are still `drained`, the checks are all that counts.
        """

        async def problems() -> list[str]:
            elapsed_s = asyncio.get_running_loop().time() - since
            found = await self._problems(names, partial(_not_back, elapsed_s=elapsed_s, drained=drained))
            unserved = (name for name in names if not self.has_service(name))
            return found or [f"{name}: no balancer has a service in which it is ready" for name in unserved]

        await self._until(problems, within_s)

    def has_service(self, name: str) -> bool:
        """Return whether a balancer had a service for the node in the last answers, or a skipped one may have."""
        return any(isinstance(use, Unknown) or use.services for use in self.uses[name])

    async def _until(self, find_problems: Callable[[], Awaitable[list[str]]], within_s: float) -> None:
        clock = asyncio.get_running_loop().time
        give_up_at = clock() + within_s
        shown: list[str] = []
        while True:
            try:
                problems = await find_problems()
            except SerfUnreachable as error:  # the agent may be restarting
                if clock() >= give_up_at:
                    raise
                problems = [f"Serf agent: {error}"]
            if not problems:
                return
            if clock() >= give_up_at:
                raise NodeInUse("\n".join(problems))
            if problems != shown:
                for line in problems:
                    self.show_line(line)
                shown = problems
            await asyncio.sleep(min(INTERVAL_S, give_up_at - clock()))

    async def _problems(
        self, names: Sequence[str], judge: _Judge, *, query: str = QUERY, may_be_gone: bool = False
    ) -> list[str]:
        records = await members(self.agent.address, self.agent.auth_key)
        nodes, balancers = nodes_of(records), _balancers(records)
        if not balancers:
            return [f"no alive member has the tag role={ROLE}, so it is not known which requests are left"]
        alive = [each.name for each in balancers if each.is_alive]
        problems = []
        for name in names:
            try:
                (self._found[name],) = find(nodes, [name])
            except NodeUnknown as error:
                if not (may_be_gone and name in self._found):
                    problems.append(f"{name}: {error}")
                    continue
            node = self._found[name]
            payload = payload_for(node.name, node.services)
            answers = await ask_balancers(
                self.agent.address, self.agent.auth_key, query, payload, alive, ANSWER_WITHIN_S
            )
            uses = self.uses[name] = [
                use_in(answers[each.name]) if each.name in answers else SILENT if each.is_alive else LOST
                for each in balancers
            ]
            if missing := "; ".join(self._missing(balancers, uses, judge)):
                problems.append(f"{node.path}: {missing}")
        return problems

    def _missing(self, balancers: Sequence[Node], uses: Sequence[ServerUse | Unknown], judge: _Judge) -> Iterator[str]:
        for balancer, use in zip(balancers, uses, strict=True):
            name = balancer.node
            if isinstance(use, Unknown) and name not in self.skipped and balancer.name not in self.skipped:
                yield f"{name}: unknown, since {use.why} (to go on without it: --skip-balancer {name})"
            elif missing := judge(use):
                yield f"{name}: {missing}"


def _balancers(records: Sequence[MemberRecord]) -> tuple[Node, ...]:
    found = [record for record in records if record.tags.get(b"role") == ROLE.encode()]
    return (*(node for node in nodes_of(found) if node.is_alive), *nodes_of(lost_balancers(found)))


def _not_idle(use: ServerUse | Unknown) -> str:
    if isinstance(use, Unknown):
        return "still uses it" if use.in_use else ""
    return use.not_idle


def _not_back(use: ServerUse | Unknown, *, elapsed_s: float, drained: bool) -> str:
    if isinstance(use, Unknown):
        return ""
    reason = use.unhealthy if drained else use.not_back
    return reason or ("waiting for a new health check" if use.checked_s > elapsed_s else "")


async def announce_act(agent: AgentAccess, act: str, reason: str) -> None:
    """Send the event. The act is done in any case, so a failure is only a warning."""
    try:
        await send_event(agent.address, agent.auth_key, EVENT, lambda node: payload_of(Act(act, _user(), node, reason)))
    except SerfError as error:
        sys.stderr.write(f"warning: this command is missing from the audit log: {error}\n")


def _user() -> str:
    """Return the name of the user that ran the command, also behind sudo."""
    if name := os.environ.get("SUDO_USER"):
        return name
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return f"user {os.getuid()}"
