"""`rosterd drain`, `maint` and `ready`: set the state of nodes over Serf, and wait until they are idle or back.

The daemons only follow the nodes' tags. Each balancer gives its own verdict on a node (`api/node_use.py`);
`serf/server_use_query.py` says how the verdicts are combined.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pwd
import sys
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, TypeAlias

from rosterd.api.node_states import last_servers, refusals, states_answer
from rosterd.cli.queries import Show, ask_daemon
from rosterd.errors import (
    DaemonUnreachable,
    NodeInUse,
    NodeIsLast,
    NodeUnknown,
    NodeUnmoved,
    SerfError,
    SerfUnreachable,
)
from rosterd.escaping import escaped
from rosterd.members.table import ROLE, lost_balancers
from rosterd.model import AdminState, MemberRecord
from rosterd.model.member import ServerUse
from rosterd.serf.act_event import EVENT, Act, payload_of
from rosterd.serf.node_names import Node, find, nodes_of
from rosterd.serf.roll_lock import keep_drained
from rosterd.serf.rpc import ask_balancers, members, send_event
from rosterd.serf.server_use_query import CLOSE, QUERY, OlderUse, Response, Unknown, payload_for, use_in
from rosterd.serf.state_change import ChangeTimeouts, NotShown, Shown, change_state
from rosterd.settings import SerfSettings, load

INTERVAL_S = 0.5
"""Time between two rounds of queries."""

ANSWER_WITHIN_S = 2.0
"""How long the balancers may take to answer one query."""

SETTLE_S = 10.0
"""How long to retry when only responses are missing; they can be lost."""

SILENT = Unknown("it does not respond: its rosterd is stopped or too old")
LOST = Unknown("its Serf agent has failed, and its HAProxy may still send requests")
NOT_SERVED = "does not serve it yet (if it has no service for this node: --skip-balancer)"
OLDER = (
    "runs rosterd 0.1.0, which reports neither new health checks nor idle connections to an old worker: "
    "its response is used as it is; upgrade it"
)


@dataclass(frozen=True, slots=True)
class AgentAccess:
    """The RPC of this machine's Serf agent: host and port, and its auth key if it has one."""

    address: tuple[str, int]
    auth_key: str | None


ShowLine: TypeAlias = Callable[[str], None]

_Judge: TypeAlias = Callable[[ServerUse | OlderUse, bool], str]
"""Returns what is missing by the response of one balancer, which may be skipped; empty if nothing is."""


@dataclass(slots=True)
class Waiter:
    """Polls the balancers about nodes. Balancers in `skipped` are ignored while they give no verdict.

    Each wait raises NodeInUse when it times out, with a line for each node that says what is missing where.
    """

    agent: AgentAccess
    show_line: ShowLine
    skipped: Collection[str] = ()
    uses: dict[str, list[Response]] = field(default_factory=dict)
    """The last responses about each name."""
    _found: dict[str, Node] = field(default_factory=dict)
    _warned: set[str] = field(default_factory=set)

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
        await self._until(partial(self._problems, names, lambda *_: ""), SETTLE_S)

    async def idle(self, names: Sequence[str], within_s: float, *, close: bool = False) -> None:
        """Wait until the nodes are idle; with `close`, close the connections that are left when the time is over."""
        problems = partial(self._problems, names, lambda use, _: use.not_idle, may_be_gone=True)
        try:
            await self._until(problems, within_s)
        except NodeInUse:
            if not close:
                raise
            self.show_line(f"{', '.join(names)}: closing the connections that are left")
            await self._until(partial(problems, query=CLOSE), SETTLE_S)

    async def back(self, names: Sequence[str], since: float, within_s: float, *, drained: bool = False) -> None:
        """Wait until the nodes are back, by health checks that began after `since` on the event loop's clock.

        For nodes that are still `drained`, only the health checks count.
        """

        async def problems() -> list[str]:
            elapsed_s = asyncio.get_running_loop().time() - since
            found = await self._problems(names, partial(_not_back, elapsed_s=elapsed_s, drained=drained))
            unserved = (name for name in names if not self.has_service(name))
            return found or [f"{name}: no balancer has a service in which it is ready" for name in unserved]

        await self._until(problems, within_s)

    def has_service(self, name: str) -> bool:
        """Return whether a balancer had a service for the node in the last responses, or may have and cannot tell."""
        return any(not isinstance(use, ServerUse) or use.services for use in self.uses[name])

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
            responses = await self._ask(query, node, alive)
            if query == CLOSE and (silent := [each for each in alive if each not in responses]):  # as 0.1.0 is
                responses = {**await self._ask(QUERY, node, silent), **responses}
            uses = self.uses[name] = [
                use_in(responses[each.name]) if each.name in responses else SILENT if each.is_alive else LOST
                for each in balancers
            ]
            if missing := "; ".join(self._missing(balancers, uses, judge)):
                problems.append(f"{node.path}: {missing}")
        return problems

    async def _ask(self, query: str, node: Node, balancers: Sequence[str]) -> Mapping[str, bytes]:
        payload = payload_for(node.name, node.services)
        return await ask_balancers(self.agent.address, self.agent.auth_key, query, payload, balancers, ANSWER_WITHIN_S)

    def _missing(self, balancers: Sequence[Node], uses: Sequence[Response], judge: _Judge) -> Iterator[str]:
        for balancer, use in zip(balancers, uses, strict=True):
            name = balancer.node
            is_skipped = name in self.skipped or balancer.name in self.skipped
            if isinstance(use, OlderUse) and name not in self._warned:
                self._warned.add(name)
                self.show_line(f"warning: {name} {OLDER}")
            if isinstance(use, Unknown):
                if not is_skipped:
                    yield f"{name}: unknown, since {use.why} (to continue without it: --skip-balancer {name})"
            elif missing := judge(use, is_skipped):
                yield f"{name}: {missing}"


def _balancers(records: Sequence[MemberRecord]) -> tuple[Node, ...]:
    found = [record for record in records if record.tags.get(b"role") == ROLE.encode()]
    return (*(node for node in nodes_of(found) if node.is_alive), *nodes_of(lost_balancers(found)))


def _not_back(use: ServerUse | OlderUse, is_skipped: bool, /, *, elapsed_s: float, drained: bool) -> str:  # noqa: FBT001
    if isinstance(use, OlderUse):
        return "" if use.serves or drained or is_skipped else NOT_SERVED
    reason = use.unhealthy if drained else use.not_back
    return reason or ("waiting for a new health check" if use.checked_s > elapsed_s else "")


async def announce_act(agent: AgentAccess, act: str, reason: str) -> None:
    """Send an audit event. The command has already taken effect, so a failure is only a warning."""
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


def refuse_last(settings_file: Path | None, names: Sequence[str]) -> None:
    """Raise NodeIsLast if a service would have no healthy server without these nodes.

    The check is skipped without a local daemon: the commands also work on web nodes.
    """
    with contextlib.suppress(DaemonUnreachable):
        if lines := last_servers(*status_and_members(settings_file), names):
            raise NodeIsLast("\n".join(lines))


def wait_idle(
    settings_file: Path | None, names: Sequence[str], within_s: float, skipped: Sequence[str], *, close: bool
) -> None:
    """Wait until the nodes are idle on every balancer. Raises NodeInUse."""
    asyncio.run(waiter_for(settings_file, skipped).idle(names, within_s, close=close))


def ready_and_wait(
    settings_file: Path | None,
    names: Sequence[str],
    within_s: float,
    skipped: Sequence[str],
    set_ready: Callable[[], None],
) -> None:
    """Wait for the nodes to join, call `set_ready`, and wait until they are back. Raises NodeInUse."""
    waiter, began_at = waiter_for(settings_file, skipped), time.monotonic()
    asyncio.run(waiter.joined(names, within_s))
    set_ready()
    asyncio.run(waiter.back(names, began_at, began_at + within_s - time.monotonic()))


def status_and_members(settings_file: Path | None) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    return ask_daemon(settings_file, "/v1/status"), ask_daemon(settings_file, "/v1/members")


def waiter_for(settings_file: Path | None, skipped: Sequence[str]) -> Waiter:
    return Waiter(_agent(load(settings_file).serf), _show_line, skipped)


def _agent(serf: SerfSettings) -> AgentAccess:
    return AgentAccess(serf.host_port, serf.plain_auth_key)


def _show_line(text: str) -> None:
    """Show progress; the terminal may be gone meanwhile."""
    with contextlib.suppress(OSError):
        sys.stderr.write(f"{escaped(text)}\n")
        sys.stderr.flush()


def note_act(settings_file: Path | None, act: str, reason: str) -> None:
    """Add an entry to the audit log of every balancer."""
    asyncio.run(announce_act(_agent(load(settings_file).serf), act, reason))


def set_state(
    settings_file: Path | None, names: Sequence[str], word: str, within_s: float, show: Show, reason: str = ""
) -> None:
    """Make nodes set their tag `state` to `word`, and wait until the cluster shows it.

    Every balancer logs it, with the `reason`.

    Raises:
        NodeUnknown: no alive node has one of the names, or several have it; no node was changed.
        NodeUnmoved: at least one node does not have the state; the others have it.
    """
    serf, state = load(settings_file).serf, AdminState(word)
    agent, timeouts = _agent(serf), ChangeTimeouts(serf.request_timeout_s, within_s)
    outcomes = asyncio.run(change_state(agent.address, agent.auth_key, names, state, timeouts))
    asyncio.run(announce_act(agent, f"{word} {' '.join(names)}", reason))
    show(states_answer(outcomes, state))
    whole = [each for each in outcomes if not each.node.services and not isinstance(each, NotShown)]
    if state is AdminState.DRAIN:
        asyncio.run(_keep_drained(agent, [each.node.node for each in whole if not isinstance(each, Shown)]))
    for node in (each.node for each in whole if state is AdminState.READY):
        for service, other in node.service_states.items():
            if other != state.value:
                _show_line(
                    f"{node.node}/{service} keeps its state {other}, until `rosterd ready {node.node}/{service}`"
                )
    if problems := refusals(outcomes, state):
        raise NodeUnmoved("\n".join(problems))


async def _keep_drained(agent: AgentAccess, nodes: Sequence[str]) -> None:
    await asyncio.gather(*(keep_drained(agent.address, agent.auth_key, node) for node in nodes))


def refuse_unknown_services(settings_file: Path | None, names: Sequence[str]) -> None:
    """Raise NodeUnknown for a service that the daemon here does not have; without a daemon, that is not known.

    A service for which some node has a state is accepted, so that the state can be ended after the service has.
    """
    services = {service for name in names for service in name.split("/")[1:]}
    if not services:
        return
    with contextlib.suppress(DaemonUnreachable):
        known = [service["name"] for service in ask_daemon(settings_file, "/v1/status?limit=1")["services"]]
        agent = _agent(load(settings_file).serf)
        nodes = nodes_of(asyncio.run(members(agent.address, agent.auth_key)))
        if unknown := sorted(services.difference(known, *(node.service_states for node in nodes))):
            raise NodeUnknown(f"there is no service {', '.join(map(repr, unknown))}; there are: {', '.join(known)}")
