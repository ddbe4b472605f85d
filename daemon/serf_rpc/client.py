"""A client of one Serf agent, over asyncio.

    async with connect("127.0.0.1:7373", auth_key="...") as agent:
        for member in await agent.members():
            print(member.name, member.status)

A method is a command of the agent's RPC. Any number of calls and subscriptions can be under way at once on one
connection; the agent answers the calls one after the other, so a slow one (`join`, `leave`, keys) holds up those behind
it. Give it a connection of its own where that matters.

Every method raises:
    AgentUnreachable: the agent does not answer in time, or the connection broke. The connection is of no use any more.
    OutOfStep: the agent sent what does not fit the protocol. The connection is of no use any more.
    CommandRefused: the agent answered with an error; the connection goes on.
    AuthRequired: the agent wants an auth key, and `connect` was given none.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

from serf_rpc import requests
from serf_rpc.connection import Connection, Deadlines, Records, open_connection
from serf_rpc.errors import OutOfStep, SerfRpcError
from serf_rpc.messages import Accepted, Joined, Located, Members, Message
from serf_rpc.requests import Request
from serf_rpc.values import (
    Coordinate,
    Event,
    KeyReport,
    LogLine,
    Member,
    MemberEvent,
    QueryAck,
    QueryAnswer,
    QueryEvent,
    Stats,
    UserEvent,
)

DEFAULT_PORT: Final = 7373

DEADLINES: Final = Deadlines()


@asynccontextmanager
async def connect(
    address: str | tuple[str, int], *, auth_key: str | None = None, deadlines: Deadlines = DEADLINES
) -> AsyncIterator[Agent]:
    """Connect to the agent whose RPC is at `address`, and close the connection at the end of the block.

    `address` is `host`, `host:port`, `[IPv6]:port` or a pair of host and port; the default port is 7373. `auth_key` is
    the agent's `rpc_auth`. Where an agent wants a key and none is given, the first call raises `AuthRequired`.

    Raises:
        AgentUnreachable: there is no connection in time.
        AuthRefused: the agent does not accept the key.
        CommandRefused: the agent speaks another version of the RPC.
        ValueError: the address is no address.
    """
    where = host_and_port(address) if isinstance(address, str) else address
    connection: Connection | None = None
    try:
        connection = await open_connection(where, deadlines)
        await connection.call(requests.handshake(), deadlines.reply_s)
        if auth_key is not None:
            await connection.call(requests.auth(auth_key), deadlines.reply_s)
    except BaseException as error:
        if connection is not None:
            connection.abort()
        if isinstance(error, SerfRpcError):
            error.add_note(f"The address of the agent's RPC is {where[0]} port {where[1]}.")
        raise
    try:
        yield Agent(connection, deadlines)
    finally:
        connection.abort()


def host_and_port(text: str) -> tuple[str, int]:
    """Read `host`, `host:port`, `[IPv6]` or `[IPv6]:port`.

    Raises:
        ValueError: the text is none of these.
    """
    host, colon, port = text.rpartition(":")
    if not colon or (text.startswith("[") and text.endswith("]")):
        host, port = text, str(DEFAULT_PORT)
    bracketed = host.startswith("[") and host.endswith("]")
    name = host[1:-1] if bracketed else host
    if not name or (":" in name) is not bracketed or not (port.isascii() and port.isdigit() and int(port[:6]) < 65_536):
        raise ValueError(f"{text!r} is not host, host:port or [IPv6]:port")
    return name, int(port)


class Agent:
    """A connection to an agent, as `connect` gives it."""

    def __init__(self, connection: Connection, deadlines: Deadlines) -> None:
        self._connection = connection
        self._deadlines = deadlines

    # --- members ------------------------------------------------------------------------------------------------

    async def members(self) -> tuple[Member, ...]:
        """Return every member that the agent knows, itself included, in no particular order."""
        return (await self._ask(requests.members(), Members)).records

    async def members_filtered(
        self, *, tags: Mapping[str, str] | None = None, status: str = "", name: str = ""
    ) -> tuple[Member, ...]:
        """Return the members that match. Each filter is a regular expression of Go that must match as a whole.

        The agent closes the connection on an expression that it cannot read, which raises `AgentUnreachable`.
        """
        return (await self._ask(requests.members_filtered(tags or {}, status, name), Members)).records

    async def join(self, addresses: Sequence[str]) -> int:
        """Have the agent join members at these `host:port`; return how many answered; none is `CommandRefused`."""
        return (await self._ask(requests.join(addresses), Joined, self._deadlines.join_s)).reached

    async def join_and_replay(self, addresses: Sequence[str]) -> int:
        """Do what `join` does, and have the agent deliver user events that were sent before."""
        return (await self._ask(requests.join_and_replay(addresses), Joined, self._deadlines.join_s)).reached

    async def leave(self) -> None:
        """Have the agent leave the cluster in order and end. The connection ends with it."""
        await self._ask(requests.leave(), Accepted, self._deadlines.leave_s)

    async def force_leave(self, name: str) -> None:
        """Declare that the failed member of this name has left. An unknown name is accepted too."""
        await self._ask(requests.force_leave(name), Accepted)

    async def force_leave_and_prune(self, name: str) -> None:
        """Declare that the member of this name has left, and have the cluster forget it."""
        await self._ask(requests.force_leave_and_prune(name), Accepted)

    async def set_tags(self, tags: Mapping[str, str], *, delete: Sequence[str] = ()) -> None:
        """Set tags of the agent's own member, and delete others; Serf allows 512 bytes after encoding."""
        await self._ask(requests.tags(tags, delete), Accepted)

    # --- events and queries -------------------------------------------------------------------------------------

    async def send_event(self, name: str, payload: bytes = b"") -> None:
        """Send a user event to all members, of which every one is delivered."""
        await self._ask(requests.event(name, payload), Accepted)

    async def send_coalesced_event(self, name: str, payload: bytes = b"") -> None:
        """Send a user event to all members, of which the newest stands for those that come close together."""
        await self._ask(requests.coalesced_event(name, payload), Accepted)

    def stream(self, types: str = "*") -> Records[Event]:
        """Return the agent's events as they come.

        `types` is `*`, or names with commas between them: `member-join`, `member-leave`, `member-failed`,
        `member-update`, `member-reap`, `user`, `user:NAME`, `query`, `query:NAME`.
        """
        return self._records(requests.stream(types), _as_event)

    def monitor(self, level: str = "INFO") -> Records[LogLine]:
        """Return the agent's log from `TRACE`, `DEBUG`, `INFO`, `WARN` or `ERR` on, the last 512 lines first.

        A connection has room for one.
        """
        return self._records(requests.monitor(level), lambda record: _as_kind(record, LogLine))

    def query(
        self,
        name: str,
        payload: bytes = b"",
        *,
        within: float = 5.0,
        nodes: Sequence[str] = (),
        tags: Mapping[str, str] | None = None,
        relay_factor: int = 0,
    ) -> Records[QueryAck | QueryAnswer]:
        """Send a query, and return acknowledgements and answers as they come; they end after `within` seconds.

        The query goes to all members, or to those of these names (`nodes`) whose tags match these regular expressions.
        Each answer comes over `relay_factor` other members too.
        """
        return self.run_query(
            requests.query(name, payload, within=within, nodes=nodes, tags=tags, relay_factor=relay_factor)
        )

    def run_query(self, request: Request) -> Records[QueryAck | QueryAnswer]:
        """Send a query that `serf_rpc.requests.query` made; otherwise as `query`."""
        return self._records(request, _as_query_record)

    async def respond(self, query: QueryEvent, payload: bytes = b"") -> None:
        """Answer a query that came on a stream of this connection. `CommandRefused` once its time is over."""
        await self._ask(requests.respond(query.id, payload), Accepted)

    # --- keys ---------------------------------------------------------------------------------------------------

    async def install_key(self, key: str) -> KeyReport:
        """Have every member accept a gossip key, base64 of 16, 24 or 32 bytes. `KeysRefused` if a member fails."""
        return await self._ask(requests.install_key(key), KeyReport, self._deadlines.keys_s)

    async def use_key(self, key: str) -> KeyReport:
        """Have every member encrypt with a key that is installed. `KeysRefused` if a member fails."""
        return await self._ask(requests.use_key(key), KeyReport, self._deadlines.keys_s)

    async def remove_key(self, key: str) -> KeyReport:
        """Have every member forget a key that is not in use. `KeysRefused` if a member fails."""
        return await self._ask(requests.remove_key(key), KeyReport, self._deadlines.keys_s)

    async def list_keys(self) -> KeyReport:
        """Ask every member for its keys. `KeysRefused` if a member fails, as all do where gossip is not encrypted."""
        return await self._ask(requests.list_keys(), KeyReport, self._deadlines.keys_s)

    # --- the agent ----------------------------------------------------------------------------------------------

    async def stats(self) -> Stats:
        """Return the agent's counters."""
        return await self._ask(requests.stats(), Stats)

    async def get_coordinate(self, name: str) -> Coordinate | None:
        """Return the network coordinate of the member of this name, None where the agent knows none."""
        return (await self._ask(requests.get_coordinate(name), Located)).coordinate

    # --- inside -------------------------------------------------------------------------------------------------

    async def _ask[Kind](self, request: Request, kind: type[Kind], within: float | None = None) -> Kind:
        reply = await self._connection.call(request, self._deadlines.reply_s if within is None else within)
        return _as_kind(reply, kind)

    def _records[Kind](self, request: Request, read: Callable[[Message], Kind]) -> Records[Kind]:
        return Records(self._connection, request, self._deadlines.reply_s, read)


def _as_kind[Kind](message: Message, kind: type[Kind]) -> Kind:
    if not isinstance(message, kind):
        raise OutOfStep(f"{type(message).__name__} where {kind.__name__} was due")
    return message


def _as_event(record: Message) -> Event:
    if not isinstance(record, MemberEvent | UserEvent | QueryEvent):
        raise OutOfStep(f"{type(record).__name__} on a stream of events")
    return record


def _as_query_record(record: Message) -> QueryAck | QueryAnswer:
    if not isinstance(record, QueryAck | QueryAnswer):
        raise OutOfStep(f"{type(record).__name__} where an answer to a query was due")
    return record
