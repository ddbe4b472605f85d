"""Sets the tags `state` and `state.SERVICE` of nodes, by a Serf query.

Only a node's own agent can set its tags. So each node gets `QUERY` with the state and its Serf name as the payload:
`drain web1`, or `drain web1/shop` for one service. A handler there sets the tag, or refuses another node's name, and
responds with `OK` or the reason. Gossip then spreads the tag.

- The member list decides. A node whose tag shows there is done, with or without a response, which may be lost or
  forged. A refusal ends the wait for its node, and so does the node's departure.
- The query may miss a node, so it is repeated until acknowledged; it is idempotent.
- A container of a Docker host has no agent. Its host gets the query, and its tags come from the host's list. One host
  may be asked for several, so an acknowledgement proves nothing, and an error begins with the member's name.
- The first release's handler takes the state alone. A node that refuses the name gets that form next.
- The new tag may miss the local agent, which then syncs with the node.
- Each read of the member list has its own deadline, so a hung agent is not mistaken for silent nodes. Losing the
  agent midway does not change what its list has already shown.

`StateChange` does no I/O, and takes monotonic seconds as an argument; `_carry_out` drives it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias

from rosterd.errors import NodeUnknown, SerfError, SerfOutOfStep, SerfUnreachable
from rosterd.escaping import SHOWN_LENGTH, printable
from rosterd.model import AdminState, Endpoint
from rosterd.serf.endpoints import endpoint_of, text_of
from rosterd.serf.node_names import Node, find, nodes_of
from rosterd.serf.rpc import CALLER_DECIDES, join, record_of, records_with_containers, serf_errors
from rosterd.serf.stored_lists import read_lists
from rosterd.serf.subscription import agent_at
from rosterd_node.shared import advice
from serf_rpc import SerfRpcError, connect
from serf_rpc import requests as rpc
from serf_rpc.messages import Accepted, Members, Message, QueryEnded
from serf_rpc.requests import Command, Request
from serf_rpc.values import Member, QueryAck, QueryAnswer

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
    from pathlib import Path

    from rosterd.members.hosts import HostList
    from serf_rpc import Agent


QUERY: Final = "rosterd-state"
OK: Final = b"ok"

OUTDATED: Final = "; its handler is older than this command: install the new state_handler.py there"

_STATE_ONLY: Final = "the payload is none of"
"""How the handler of the first release refuses a payload that has more than the state."""

AGAIN_S: Final = 1.5
"""Interval at which a query is repeated: it reaches a node within 0.2 s, or not at all."""

LATE_S: Final = 1.0
"""The time after which the tag of a node that has got the query is late: gossip takes 0.2 s, or misses the agent."""

READ_INTERVAL_S: Final = 0.05
MAX_READ_INTERVAL_S: Final = 1.0
"""Interval at which the member table is read; longer, up to the maximum, if one read takes longer."""


@dataclass(frozen=True, slots=True)
class ChangeTimeouts:
    """Timeouts in seconds: of one reply of the local agent, and of the whole change."""

    agent_s: float
    nodes_s: float


@dataclass(frozen=True, slots=True)
class Shown:
    """The member table shows the state, `after_s` seconds after the start."""

    node: Node
    after_s: float


@dataclass(frozen=True, slots=True)
class ShownBefore:
    """The member table showed the state at the start; no query was sent."""

    node: Node


@dataclass(frozen=True, slots=True)
class NotShown:
    """The member table does not show the state; `why` is for a person."""

    node: Node
    why: str


NodeResult: TypeAlias = Shown | ShownBefore | NotShown


@dataclass(slots=True)
class _Asked:
    """The progress of one node. `outcome` is None until it is known.

    `due` is the time of the next query, or of the next sync once the node has received one. `endpoint` is its
    gossip address, None before the first member list.
    """

    node: Node
    due: float
    endpoint: Endpoint | None = None
    received: bool = False
    responded: bool = False
    state_only: bool = False
    outcome: NodeResult | None = None


class StateChange:
    """`lists` returns the hosts' present lists."""

    def __init__(
        self,
        nodes: Sequence[Node],
        state: AdminState,
        now: float,
        timeouts: ChangeTimeouts,
        lists: Callable[[], Mapping[str, HostList]] = dict,
    ) -> None:
        self._lists = lists
        self._state = state
        self._began = now
        self._timeouts = timeouts
        self._deadline = now + timeouts.nodes_s
        self._asked = {node.name: _Asked(node, now) for node in nodes}
        for asked in self._asked.values():
            if asked.node.shows(state, asked.node.services):
                asked.outcome = ShownBefore(asked.node)
        self._acknowledged: set[bytes] = set()
        self._members: Sequence[Member] = ()
        self._read_due = now
        self._reading_since: float | None = None

    # --- public -------------------------------------------------------------------------------------------------

    def is_over(self, now: float) -> bool:
        """Return whether the change is over; after the deadline only the reply to the last read is awaited."""
        return not any(self._open()) or (now >= self._deadline and self._reading_since is None)

    def requests(self, now: float) -> list[Request]:
        """Return the requests that are due.

        Raises:
            SerfUnreachable: the agent has not answered within its timeout.
        """
        if now >= self._silent_at():
            raise SerfUnreachable(f"no response to `members` within {self._timeouts.agent_s:g} s")
        if now >= self._deadline:
            return []
        requests = [self._query(asked, now) for asked in self._unreached() if asked.due <= now]
        if self._reading_since is None and self._read_due <= now:
            self._reading_since = now
            requests.append(rpc.members())
        return requests

    def late(self, now: float) -> list[Endpoint]:
        """Return where the nodes gossip whose tag is late; a join has the agent compare its table with a node's."""
        due = [asked for asked in self._open() if asked.received and asked.due <= now < self._deadline]
        for asked in due:
            asked.due = now + AGAIN_S
        return [asked.endpoint for asked in due if asked.endpoint is not None]

    def next_timer(self, now: float) -> float:
        """Return when `requests` and `is_over` must be called again, if no message comes before."""
        if self.is_over(now):  # the deadline may have passed since the caller asked
            return now
        if now >= self._deadline:
            return self._silent_at()
        read = math.inf if self._reading_since is not None else self._read_due
        return min([self._deadline, self._silent_at(), read, *(asked.due for asked in self._open())])

    def take(self, message: Message, now: float) -> None:
        """Process a message of the agent.

        Raises:
            SerfOutOfStep: the message belongs to no request.
        """
        match message:
            case QueryAck(sender):
                self._acknowledged.add(sender)
                for asked in self._of(sender):
                    self._note_received(asked, now)
            case QueryAnswer(sender, payload):
                for asked in self._of(sender):
                    self._note_received(asked, now)
                    self._take_response(asked, payload, now)
                self._take_host_response(sender, payload)
            case Members():
                self._take_members(message, now)
            case Accepted(Command.QUERY) | QueryEnded():
                pass
            case _:
                raise SerfOutOfStep(f"{type(message).__name__}, for which there was no request")

    def lose_agent(self, why: str) -> None:
        """End the wait for all open nodes, because the agent, whose table would show their states, has failed."""
        for asked in self._open():
            asked.outcome = NotShown(asked.node, f"{asked.node} may have done it or not: {why}")

    def outcomes(self) -> tuple[NodeResult, ...]:
        """Return the outcome of each node, in the order in which the nodes were given."""
        return tuple(asked.outcome or self._not_shown(asked) for asked in self._asked.values())

    # --- private ------------------------------------------------------------------------------------------------

    def _silent_at(self) -> float:
        return math.inf if self._reading_since is None else self._reading_since + self._timeouts.agent_s

    def _open(self) -> Iterator[_Asked]:
        return (asked for asked in self._asked.values() if asked.outcome is None)

    def _unreached(self) -> Iterator[_Asked]:
        return (asked for asked in self._open() if not asked.received)

    def _of(self, sender: bytes) -> Iterator[_Asked]:
        return (asked for asked in self._open() if asked.node.name.encode() == sender)

    def _query(self, asked: _Asked, now: float) -> Request:
        asked.due = now + AGAIN_S
        target = "" if asked.state_only else f" {'/'.join((asked.node.name, *asked.node.services))}"
        payload = f"{self._state.value}{target}".encode()
        return rpc.query(QUERY, payload, within=self._deadline - now, nodes=[asked.node.host_agent or asked.node.name])

    def _note_received(self, asked: _Asked, now: float) -> None:
        if not asked.received:
            asked.received, asked.due = True, now + LATE_S

    def _take_response(self, asked: _Asked, payload: bytes, now: float) -> None:
        words = printable(payload.strip().removeprefix(b"error: ")[: 4 * SHOWN_LENGTH])
        is_older = words.startswith(_STATE_ONLY)
        if payload.strip() == OK:
            asked.responded = True
        elif is_older and not asked.node.services:
            if not asked.state_only:  # else this responses a repetition of the first form
                asked.state_only, asked.received, asked.due = True, False, now
        else:
            remedy = OUTDATED if is_older else ""
            asked.outcome = NotShown(asked.node, f"{asked.node} refused: {words or 'an empty response'}{remedy}")

    def _take_host_response(self, sender: bytes, payload: bytes) -> None:
        for asked in self._open():
            prefix = f"error: {asked.node.name}: ".encode()
            if asked.node.host_agent.encode() == sender and payload.startswith(prefix):
                words = printable(payload.removeprefix(prefix).strip()[: 4 * SHOWN_LENGTH])
                asked.outcome = NotShown(asked.node, f"the host of {asked.node} refused: {words}")

    def _take_members(self, members: Members, now: float) -> None:
        began = now if self._reading_since is None else self._reading_since
        self._reading_since = None
        self._read_due = now + min(max(READ_INTERVAL_S, now - began), MAX_READ_INTERVAL_S)
        self._members = members.records
        names = {asked.node.name.encode() for asked in self._open()}
        if any(asked.node.host_agent for asked in self._open()):
            meant = [each for each in records_with_containers(members.records, self._lists()) if each.name in names]
        else:
            meant = [record_of(row) for row in members.records if row.raw_name in names]
        present = {node.name: node for node in nodes_of(meant)}
        endpoints = {record.name.decode(): endpoint_of(record) for record in meant}
        for asked in self._open():
            node, asked.endpoint = present.get(asked.node.name), endpoints.get(asked.node.name)
            if node is None or not node.is_alive:
                status = "no longer listed" if node is None else node.status
                asked.outcome = NotShown(asked.node, f"{asked.node} is {status} meanwhile")
            elif node.shows(self._state, asked.node.services):
                asked.outcome = Shown(asked.node, now - self._began)

    def _not_shown(self, asked: _Asked) -> NotShown:
        within = f"within {self._timeouts.nodes_s:g} s"
        host = asked.node.host_agent
        if host and host.encode() not in self._acknowledged:
            why = f"is on a host that did not acknowledge the query {within}: {self._udp_remedy(host)}"
        elif host:
            why = f"does not have the state in its host's list {within}: check the host's agent, and the daemon here"
        elif asked.responded:
            tag = asked.node.tags[0]
            why = f"says that it is done, but its tag `{tag}` is not seen here {within}: compare `{advice.MEMBERS}`"
        elif asked.received:
            why = f"received the query but did not respond {within}: its agent has no handler for {QUERY}, or it failed"
            why += _local_remedy(self._state, asked.node)
        else:
            why = f"did not acknowledge the query {within}: {self._udp_remedy(asked.node.name)}"
        return NotShown(asked.node, f"{asked.node} {why}")

    def _udp_remedy(self, agent: str) -> str:
        """Return what to check for an agent that gets no query. TCP alone keeps it alive in the member list."""
        ports = (f"UDP port {each.port} of {each.address}" for each in self._members if each.raw_name == agent.encode())
        return (
            f"queries travel by UDP, so unless it has just stopped, open {next(ports, 'its gossip port')} "
            "and this machine's gossip port in each firewall between them"
        )


def _local_remedy(state: AdminState, node: Node) -> str:
    """Return a clause with the command that needs no handler; empty for `ready`, which has to end a tag."""
    match state:
        case AdminState.DRAIN:
            return f"; on one balancer alone: `{advice.rosterd('drain', '--local', node.path)}`"
        case AdminState.MAINT:
            return f"; on one balancer alone: `{advice.rosterd('maint', '--local', node.path)}`"
        case AdminState.READY:
            return ""


async def change_state(
    address: tuple[str, int],
    auth_key: str | None,
    names: Sequence[str],
    state: AdminState,
    timeouts: ChangeTimeouts,
    lists_file: Path | None = None,
) -> tuple[NodeResult, ...]:
    """Have the nodes of these names set their state, and wait until the table of the agent at `address` shows it.

    Once a query was sent, outcomes are returned even if the agent fails: they report the progress until then.

    Raises:
        NodeUnknown: no node has a name, or several have it, or the node is out of all services and cannot be ready in
            one; nothing was sent to any node.
        SerfUnreachable, SerfAuthRefused, SerfRefused, SerfOutOfStep: a request to the local agent failed; nothing was
            sent to any node.
    """
    loop = asyncio.get_running_loop()
    async with AsyncExitStack() as stack:
        try:
            deadline = loop.time() + timeouts.agent_s
            agent = await stack.enter_async_context(_reached(address, auth_key, deadline))
            nodes = find(await _nodes(agent, deadline, lists_file), names)
            if state is AdminState.READY:
                _refuse_nodes_that_are_out(nodes)
        except SerfError as error:
            raise type(error)(f"{agent_at(address)}: {error}") from error
        change = StateChange(nodes, state, loop.time(), timeouts, partial(read_lists, lists_file))
        inbox = await stack.enter_async_context(_inbox(agent, partial(_compare, address, auth_key, timeouts.agent_s)))
        try:
            await _carry_out(change, inbox)
        except SerfError as error:
            change.lose_agent(f"{agent_at(address)}: {error}")
    return change.outcomes()


async def _compare(address: tuple[str, int], auth_key: str | None, within: float, endpoint: Endpoint) -> None:
    """Sync the agent's member list with a node's. A failure is harmless: gossip and anti-entropy continue."""
    with suppress(SerfError):
        await join(address, auth_key, text_of(endpoint), within, is_member=True)


def _refuse_nodes_that_are_out(nodes: Sequence[Node]) -> None:
    """Raise NodeUnknown for a node that is to be ready in a service, while it is out of all services."""
    if lines := [
        f"{node} stays out, since the tag `state` takes the whole node out: "
        f"run `{advice.rosterd('ready', node.node)}` first"
        for node in nodes
        if node.services and not node.shows(AdminState.READY, ())
    ]:
        raise NodeUnknown("\n".join(lines))


@asynccontextmanager
async def _reached(address: tuple[str, int], auth_key: str | None, deadline: float) -> AsyncIterator[Agent]:
    """Connect to the agent by the deadline; the error of a failure names the setting to check."""
    async with AsyncExitStack() as stack:
        try:
            with _response_by(deadline):
                async with asyncio.timeout_at(deadline):
                    agent = await stack.enter_async_context(
                        connect(address, auth_key=auth_key, deadlines=CALLER_DECIDES)
                    )
        except SerfUnreachable as error:
            raise SerfUnreachable(f"{error}; is it running, and is serf.rpc_address right?") from error
        yield agent


async def _nodes(agent: Agent, deadline: float, lists_file: Path | None) -> tuple[Node, ...]:
    with _response_by(deadline):
        async with asyncio.timeout_at(deadline):
            return nodes_of(records_with_containers(await agent.members(), read_lists(lists_file)))


@contextmanager
def _response_by(deadline: float) -> Iterator[None]:
    """Convert errors of the client, and a deadline that expires in this context, to errors of rosterd."""
    within_s = deadline - asyncio.get_running_loop().time()
    try:
        with serf_errors():
            yield
    except TimeoutError:
        raise SerfUnreachable(f"no response within {within_s:.3g} s") from None


class _Inbox:
    """The replies to the requests of a state change, in the order of their arrival.

    `compare` has the agent compare its member table with that of a node.
    """

    def __init__(self, agent: Agent, compare: Callable[[Endpoint], Coroutine[None, None, None]]) -> None:
        self._agent = agent
        self._compare = compare
        self._arrived: asyncio.Queue[Message | SerfRpcError] = asyncio.Queue()
        self._tasks: set[asyncio.Task[None]] = set()

    def send(self, request: Request) -> None:
        """Send a request; `message` returns its replies."""
        self._start(self._collect(request))

    def compare(self, endpoint: Endpoint) -> None:
        """Have the agent compare tables; the next read of its table shows the result."""
        self._start(self._compare(endpoint))

    async def message(self) -> Message:
        """Return the next message. A cancelled call loses no message."""
        arrived = await self._arrived.get()
        if isinstance(arrived, SerfRpcError):
            with serf_errors():
                raise arrived
        return arrived

    async def close(self) -> None:
        tasks = tuple(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _start(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _collect(self, request: Request) -> None:
        try:
            if request.command is Command.MEMBERS:
                self._arrived.put_nowait(Members(await self._agent.members()))
                return
            async for record in self._agent.run_query(request):
                self._arrived.put_nowait(record)
        except SerfRpcError as error:
            self._arrived.put_nowait(error)


@asynccontextmanager
async def _inbox(agent: Agent, compare: Callable[[Endpoint], Coroutine[None, None, None]]) -> AsyncIterator[_Inbox]:
    inbox = _Inbox(agent, compare)
    try:
        yield inbox
    finally:
        await inbox.close()


async def _carry_out(change: StateChange, inbox: _Inbox) -> None:
    loop = asyncio.get_running_loop()
    while not change.is_over(loop.time()):
        for request in change.requests(loop.time()):
            inbox.send(request)
        for endpoint in change.late(loop.time()):
            inbox.compare(endpoint)
        try:
            async with asyncio.timeout_at(change.next_timer(loop.time())):
                message = await inbox.message()
        except TimeoutError:
            continue
        change.take(message, loop.time())
