"""Single calls to the Serf agent, with its values and errors converted to rosterd's.

The agent handles one connection's requests in sequence, so each call has its own connection and cannot delay the
subscription. `address` is the agent's RPC address. Every call raises a `SerfError` if it fails.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import serf_rpc
from rosterd.errors import SerfAuthRefused, SerfError, SerfOutOfStep, SerfRefused, SerfUnreachable
from rosterd.members.hosts import HostList, with_containers
from rosterd.members.table import BALANCER_ROLE
from rosterd.model import MemberRecord, Snapshot
from rosterd.model.layered import between_common_ends
from rosterd.model.member import BlockedUdp
from rosterd.serf.stored_lists import read_lists
from serf_rpc import Agent, Deadlines, QueryAnswer, connect
from serf_rpc.session import MemberList
from serf_rpc.values import Member


@contextmanager
def serf_errors() -> Iterator[None]:
    """Convert an error of the Serf client in this context to the matching error of rosterd."""
    try:
        yield
    except serf_rpc.SerfRpcError as error:
        raise serf_error(error) from error


def serf_error(error: serf_rpc.SerfRpcError) -> SerfError:
    match error:
        case serf_rpc.AuthRequired():
            return SerfAuthRefused(
                "an auth key is required; set serf.auth_key_file or serf.auth_key, or run this as root if "
                "rosterd-node has set the agent up"
            )
        case serf_rpc.AuthRefused():
            return SerfAuthRefused(f"the auth key (serf.auth_key, serf.auth_key_file) was refused: {error.reason}")
        case serf_rpc.CommandRefused():
            return SerfRefused(str(error))
        case serf_rpc.AgentUnreachable():
            return SerfUnreachable(str(error))
        case _:
            return SerfOutOfStep(str(error))


def record_of(member: Member) -> MemberRecord:
    return MemberRecord(member.raw_name, member.raw_address, member.port, member.raw_tags, member.raw_status)


def _old_if_equal(old: MemberRecord | None, new: MemberRecord) -> MemberRecord:
    return old if old is not None and old == new else new


class Snapshots:
    """Builds snapshots. An unchanged member keeps its record object, so that snapshots compare fast."""

    def __init__(self) -> None:
        self._members: tuple[Member, ...] = ()
        self._records: tuple[MemberRecord, ...] = ()

    def of(self, table: MemberList) -> Snapshot:
        # Among thousands of members few change, so only the part between the unchanged ends is converted.
        old_part, new_part = between_common_ends(self._members, table.members)
        old_records = {record.name: record for record in self._records[old_part]}
        changed = [_old_if_equal(old_records.get(each.raw_name), record_of(each)) for each in table.members[new_part]]
        self._records = (*self._records[: old_part.start], *changed, *self._records[old_part.stop :])
        self._members = table.members
        return Snapshot(
            records=self._records,
            health_score=table.stats.health_score,
            agent=table.stats.raw_agent,
            encrypted=table.stats.encrypted,
            blocked_udp=_blocked_udp(table),
        )


def _blocked_udp(table: MemberList) -> BlockedUdp | None:
    if not table.tcp_only:
        return None
    own = (each for each in table.members if each.raw_name == table.stats.raw_agent)
    ports = {each.port for each in (*table.tcp_only, *own)}
    names = tuple(each.name for each in table.tcp_only)
    return BlockedUdp(names, tuple(sorted(ports)))


CALLER_DECIDES: Final = Deadlines(reply_s=math.inf, join_s=math.inf)
"""No deadline of the client's own: one `asyncio.timeout` bounds the connection, the handshake and the call together."""

BALANCERS: Final[Mapping[str, str]] = {"role": BALANCER_ROLE}
"""The tag of the members that get a query for balancers."""


async def join(
    address: tuple[str, int], auth_key: str | None, endpoint: str, within: float, *, is_member: bool = False
) -> int:
    """Have the agent whose RPC is at `address` join `endpoint` (host:port); return how many nodes it reached.

    This takes seconds if the node does not respond. A join makes the agent discard every user event that the node has
    seen. That suits a seed; with a node that `is_member` already, it would lose the events that are on their way.

    Raises:
        SerfUnreachable: the agent does not respond `within` these seconds, or closes the connection.
        SerfAuthRefused: the agent requires another key.
        SerfRefused: no node could be reached at `endpoint`; the text is the agent's.
        SerfOutOfStep: the agent sent an unexpected reply.
    """
    try:
        with serf_errors():
            async with asyncio.timeout(within), connect(address, auth_key=auth_key, deadlines=CALLER_DECIDES) as agent:
                if is_member:
                    return await agent.join_and_replay([endpoint])
                return await agent.join([endpoint])
    except TimeoutError:
        raise SerfUnreachable(f"no response to `join` within {within:g} s") from None


async def gossip_encryption(address: tuple[str, int], auth_key: str | None) -> bool | None:
    """Ask the agent whose RPC is at `address` whether gossip is encrypted; None if it does not report that.

    There is no timeout; the caller has to set one.
    """
    with serf_errors():
        async with connect(address, auth_key=auth_key, deadlines=CALLER_DECIDES) as agent:
            return (await agent.stats()).encrypted


async def members(
    address: tuple[str, int], auth_key: str | None, lists_file: Path | None = None
) -> tuple[MemberRecord, ...]:
    """Return the member table of the agent whose RPC is at `address`, with the containers in the daemon's file."""
    with serf_errors():
        async with connect(address, auth_key=auth_key) as agent:
            return records_with_containers(await agent.members(), read_lists(lists_file))


def records_with_containers(rows: Iterable[Member], lists: Mapping[str, HostList]) -> tuple[MemberRecord, ...]:
    return with_containers(tuple(map(record_of, rows)), lists)


async def send_event(
    address: tuple[str, int], auth_key: str | None, name: str, payload: Callable[[str], bytes]
) -> None:
    """Send a user event to all members; `payload` returns its content for the name of the agent's own member."""
    with serf_errors():
        async with connect(address, auth_key=auth_key) as agent:
            own = (await agent.stats()).agent
            await agent.send_event(name, payload(own))


async def ask_balancers(
    address: tuple[str, int], auth_key: str | None, query: str, payload: bytes, names: Collection[str], within: float
) -> Mapping[str, bytes]:
    """Send a query to the balancers with these Serf names; return the responses that arrive `within` seconds.

    This takes no longer than the slowest of them needs. The first response of a name counts.
    """
    responses: dict[str, bytes] = {}
    with serf_errors(), contextlib.suppress(TimeoutError):
        async with asyncio.timeout(2 * within), contextlib.AsyncExitStack() as stack:
            agent = await stack.enter_async_context(connect(address, auth_key=auth_key))
            node_filter = tuple(names) if len(names) == 1 else ()  # more names might not fit into the query
            sent = agent.query(query, payload, within=within, nodes=node_filter, tags=BALANCERS)
            records = await stack.enter_async_context(sent)
            async for record in records:
                if isinstance(record, QueryAnswer) and record.sender in names:
                    responses.setdefault(record.sender, record.payload)
                if len(responses) == len(names):
                    _finish_in_background(records, stack.pop_all(), within)
                    break
    return responses


_ending_queries: Final[set[asyncio.Task[None]]] = set()
"""The event loop keeps only weak references to its tasks."""


def _finish_in_background(records: AsyncIterable[object], connection: contextlib.AsyncExitStack, within: float) -> None:
    task = asyncio.create_task(_read_to_end(records, connection, within))
    _ending_queries.add(task)
    task.add_done_callback(_ending_queries.discard)


async def _read_to_end(records: AsyncIterable[object], connection: contextlib.AsyncExitStack, within: float) -> None:
    """Stay connected until a query ends: the agent cannot cancel it, and logs an error if its client is gone."""
    with suppress(serf_rpc.SerfRpcError, TimeoutError):
        async with connection, asyncio.timeout(2 * within):
            async for _ in records:
                pass


ROUND_TRIPS_WITHIN_S: Final = 10.0


async def round_trips(address: tuple[str, int], auth_key: str | None, names: Iterable[str]) -> Mapping[str, float]:
    """Return the round-trip times in seconds from the agent to these members, as its network coordinates estimate them.

    Members that the agent has not probed are left out. An agent with `disable_coordinates` knows none.
    """
    try:
        with serf_errors():
            async with (
                asyncio.timeout(ROUND_TRIPS_WITHIN_S),
                connect(address, auth_key=auth_key, deadlines=CALLER_DECIDES) as agent,
            ):
                distances = await _distances(agent, names)
    except TimeoutError:
        raise SerfUnreachable(f"no response to `get-coordinate` within {ROUND_TRIPS_WITHIN_S:g} s") from None
    return {name: seconds for name, seconds in distances.items() if math.isfinite(seconds)}


async def _distances(agent: Agent, names: Iterable[str]) -> dict[str, float]:
    own_name = (await agent.stats()).agent
    here = await agent.get_coordinate(own_name)
    if not here:
        return {}
    distances = {}
    for name in names:
        if there := await agent.get_coordinate(name):
            with suppress(ValueError):  # a member may claim any coordinate, also one of other dimensions
                distances[name] = here.distance_to(there)
    return distances
