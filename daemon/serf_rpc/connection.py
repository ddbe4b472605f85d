"""One connection to an agent: any number of calls at once, each reply matched with its call by its Seq.

Rules:

- The agent works off the requests of a connection one after the other. So the time that a call may take begins when the
  call before it is answered.
- A reply that is overdue ends the connection, as an agent that hangs never says so. The error reaches every call and
  every subscription.
- A subscription has no sign of life of its own: while there is one, `stats` are read now and then.
- Cancelling a call gives up its reply, and touches no other call.
- What is held for a slow reader is bounded: a subscription with too many unread records ends with `RecordsLost`.
"""

import asyncio
import contextlib
import os
from collections import deque
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Final, Self, cast

from serf_rpc import requests
from serf_rpc.errors import AgentUnreachable, OutOfStep, RecordsLost, SerfRpcError
from serf_rpc.messages import Message, QueryEnded, RecordSkipped, Refused
from serf_rpc.protocol import Wire
from serf_rpc.refusals import refusal
from serf_rpc.requests import Request

MAX_UNREAD: Final = 4_096
"""Records of one subscription that are held for its reader."""


@dataclass(frozen=True, slots=True)
class Deadlines:
    """How long the agent may take, in seconds.

    `reply_s` bounds the wait for the connection and for most replies. A join is answered when each address has answered
    or failed, a leave when the cluster knows of it, and a command about keys when each node has answered or its time is
    over. `heartbeat_s` is how often an agent that sends nothing is asked for a sign of life.
    """

    reply_s: float = 3.0
    join_s: float = 10.0
    leave_s: float = 15.0
    keys_s: float = 30.0
    heartbeat_s: float = 10.0


@dataclass(frozen=True, slots=True, eq=False)
class _Call:
    """A request without its reply, which is due `within` seconds after its turn came."""

    request: Request
    reply: asyncio.Future[Message]
    within: float


class Connection(asyncio.Protocol):
    """The asyncio binding of `Wire`. `abort` ends it; once it has ended, every call raises the reason."""

    def __init__(self, heartbeat_s: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._heartbeat_s = heartbeat_s
        self._wire = Wire()
        self._transport: asyncio.Transport | None = None
        self._calls: dict[int, _Call] = {}
        self._channels: dict[int, _Channel] = {}
        self._watched: _Call | None = None
        self._overdue: asyncio.TimerHandle | None = None
        self._heartbeat: asyncio.TimerHandle | None = None
        self._end: SerfRpcError | None = None

    # --- what its users do --------------------------------------------------------------------------------------

    async def call(self, request: Request, within: float) -> Message:
        """Send a request and return its reply.

        Raises:
            AgentUnreachable: the reply is overdue, or the connection broke.
            OutOfStep: the agent sent what fits no request.
            CommandRefused, AuthRefused: the agent refused.
        """
        return await self._send(request, within)[1]

    async def subscribe(self, request: Request, within: float) -> tuple[int, _Channel]:
        """Send a request for records; return its Seq and where the records arrive. Raises what `call` raises.

        The agent accepts a stream a moment before it sends records, and answers the next request after that. So nothing
        is missed that happens once this has returned.
        """
        channel = _Channel()
        seq, reply = self._send(request, within, channel)
        try:
            await reply
            if request.command is not requests.Command.QUERY:
                await self.call(requests.stats(), within)
        except SerfRpcError:
            self._channels.pop(seq, None)
            raise
        except asyncio.CancelledError:
            self.unsubscribe(seq)
            raise
        return seq, channel

    def unsubscribe(self, seq: int) -> None:
        """Take no more records of a subscription, and have the agent send none. Safe at any time."""
        channel = self._channels.pop(seq, None)
        if channel is not None and channel.request.command is not requests.Command.QUERY and self._end is None:
            _retrieve(self._send(requests.stop(seq), channel.within)[1])

    def abort(self) -> None:
        """End the connection at once; safe at any time."""
        self._close(AgentUnreachable("the connection is closed"))

    # --- what asyncio does --------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Take the transport."""
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        """Hand each message to its call or subscription."""
        try:
            for seq, message in self._wire.receive_numbered(data):
                self._take(seq, message)
        except OutOfStep as error:
            self._close(error)
        self._watch()

    def connection_lost(self, exc: Exception | None) -> None:
        """End every call and subscription with the reason."""
        match exc:
            case OSError():
                self._close(AgentUnreachable(reason_of(exc)))
            case MemoryError():  # asyncio had none for what it was about to read
                self._close(OutOfStep("there is no memory for what it sent"))
            case _:
                self._close(AgentUnreachable("closed the connection"))

    # --- inside -------------------------------------------------------------------------------------------------

    def _send(
        self, request: Request, within: float, channel: _Channel | None = None
    ) -> tuple[int, asyncio.Future[Message]]:
        if self._end is not None or self._transport is None:
            raise _again(self._end or AgentUnreachable("there is no connection"))
        seq, data = self._wire.number(request)
        call = _Call(request, self._loop.create_future(), within)
        self._calls[seq] = call
        if channel is not None:  # before the reply: the first records may come in one piece with it
            channel.request = request
            channel.within = within
            self._channels[seq] = channel
            self._beat_later()
        self._transport.write(data)
        self._watch()
        return seq, call.reply

    def _take(self, seq: int, message: Message) -> None:
        call = self._calls.pop(seq, None)
        if call is not None:
            _resolve(call.reply, message)
            return
        channel = self._channels.get(seq)
        if channel is None or isinstance(message, RecordSkipped):
            return
        if isinstance(message, QueryEnded):
            del self._channels[seq]
            channel.end(None)
        elif not channel.put(message):
            channel.end(RecordsLost(f"more than {MAX_UNREAD} records of `{channel.request.command.value}` are unread"))
            self.unsubscribe(seq)

    def _watch(self) -> None:
        """Watch the deadline of the oldest call, whose turn has come."""
        oldest = next(iter(self._calls.values()), None)
        if oldest is self._watched:
            return
        self._watched = oldest
        if self._overdue is not None:
            self._overdue.cancel()
        self._overdue = None if oldest is None else self._loop.call_later(oldest.within, self._give_up, oldest)

    def _give_up(self, call: _Call) -> None:
        command = call.request.command.value
        self._close(AgentUnreachable(f"no answer to `{command}` within {call.within:g} s"))

    def _beat_later(self) -> None:
        if self._heartbeat is None:
            self._heartbeat = self._loop.call_later(self._heartbeat_s, self._beat)

    def _beat(self) -> None:
        self._heartbeat = None
        if not self._channels:
            return
        if not self._calls:
            within = next(iter(self._channels.values())).within
            _retrieve(self._send(requests.stats(), within)[1])
        self._beat_later()

    def _close(self, error: SerfRpcError) -> None:
        if self._end is not None:
            return
        self._end = error
        if self._transport is not None:
            hang_up(self._transport)
        for timer in (self._overdue, self._heartbeat):
            if timer is not None:
                timer.cancel()
        calls = self._calls
        self._calls = {}
        for call in calls.values():
            if not call.reply.done():
                call.reply.set_exception(_again(error))
        channels = self._channels
        self._channels = {}
        for channel in channels.values():
            channel.end(error)


class _Channel:
    """The unread records of one subscription, for one reader."""

    def __init__(self) -> None:
        self.request = requests.stats()
        self.within = 0.0
        self._records: deque[Message] = deque()
        self._news = asyncio.Event()
        self._is_over = False
        self._error: SerfRpcError | None = None

    def put(self, record: Message) -> bool:
        """Add a record; False if too many are unread."""
        if len(self._records) >= MAX_UNREAD:
            return False
        self._records.append(record)
        self._news.set()
        return True

    def end(self, error: SerfRpcError | None) -> None:
        """Add nothing more; the reader gets what is unread, and then the error."""
        self._is_over = True
        self._error = error
        self._news.set()

    async def next(self) -> Message | None:
        """Return the next record, None at the end. May be cancelled and called again; nothing is lost."""
        while not self._records:
            if self._error is not None:
                raise _again(self._error)
            if self._is_over:
                return None
            self._news.clear()
            await self._news.wait()
        return self._records.popleft()


class Records[Record]:
    """Records as they come: `async for` subscribes, and ends the subscription with the loop.

    `async with` subscribes at once and ends the subscription with the block; `async for` inside it may be left and
    begun again.
    """

    def __init__(
        self, connection: Connection, request: Request, within: float, read: Callable[[Message], Record]
    ) -> None:
        self._connection = connection
        self._request = request
        self._within = within
        self._read = read
        self._subscription: tuple[int, _Channel] | None = None

    async def __aenter__(self) -> Self:
        self._subscription = await self._connection.subscribe(self._request, self._within)
        return self

    async def __aexit__(self, *_exception: object) -> None:
        if self._subscription is not None:
            self._connection.unsubscribe(self._subscription[0])
            self._subscription = None

    def __aiter__(self) -> AsyncIterator[Record]:
        return self._read_subscribed() if self._subscription is None else self._read_on(self._subscription[1])

    async def _read_subscribed(self) -> AsyncIterator[Record]:
        seq, channel = await self._connection.subscribe(self._request, self._within)
        try:
            async for record in self._read_on(channel):
                yield record
        finally:
            self._connection.unsubscribe(seq)

    async def _read_on(self, channel: _Channel) -> AsyncIterator[Record]:
        while (record := await channel.next()) is not None:
            yield self._read(record)


async def open_connection(address: tuple[str, int], deadlines: Deadlines) -> Connection:
    """Connect to the agent whose RPC is at this host and port.

    Raises:
        AgentUnreachable: there is no connection in time.
    """
    connection = Connection(deadlines.heartbeat_s)
    try:
        async with asyncio.timeout(deadlines.reply_s):
            await asyncio.get_running_loop().create_connection(lambda: connection, *address)
    except TimeoutError:
        raise AgentUnreachable(f"no connection within {deadlines.reply_s:g} s") from None
    except OSError as error:
        raise AgentUnreachable(reason_of(error)) from error
    return connection


def hang_up(transport: asyncio.Transport) -> None:
    """Close at once. Unread data makes that a reset, which the agent logs as an error unless the end has come first."""
    with contextlib.suppress(OSError):
        transport.write_eof()
    transport.abort()


def reason_of(error: OSError) -> str:
    """Return in a few words what the system has against a connection; asyncio's own text repeats the address."""
    if error.errno is None or error.errno <= 0:  # no number, or one of the resolver's
        return error.strerror or str(error)
    return os.strerror(error.errno)


def _again(error: SerfRpcError) -> SerfRpcError:
    """Return an equal error: one instance raised in several tasks would collect their tracebacks."""
    return type(error)(str(error))


def _resolve(reply: asyncio.Future[Message], message: Message) -> None:
    if reply.done():  # its caller was cancelled
        return
    if isinstance(message, Refused):
        reply.set_exception(refusal(message))
    else:
        reply.set_result(message)


def _retrieve(reply: asyncio.Future[Message]) -> None:
    """Take note of a reply for which no caller waits, or asyncio would log its error."""
    reply.add_done_callback(lambda done: None if done.cancelled() else done.exception() and None)
