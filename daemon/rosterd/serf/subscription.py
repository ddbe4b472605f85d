"""The subscription to the local Serf agent: runs a `serf_rpc.session.Session` over an asyncio connection.

`Subscription` owns the connection and its retries, `Session` the protocol. There is one connection at a time, with
one reader and one timer. The listener is called in the event loop, in order, and must not block; an exception from
it ends `run`.

The agent's log lines are the first sign of a join or leave, so each is normally read at once. But members control
how many lines there are, so above `LINES_PER_S` the socket is read only once per `READ_PAUSE_S`. The kernel buffers
them meanwhile; the agent would drop lines that are more than 512 behind.
"""

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol, cast

from rosterd.errors import SerfAuthRefused, SerfError, SerfUnreachable
from rosterd.serf.rpc import Snapshots, serf_error
from rosterd.system.timing import backoff
from serf_rpc import AgentUnreachable, OutOfStep, SerfRpcError
from serf_rpc.connection import hang_up, reason_of
from serf_rpc.rhythm import Rhythm
from serf_rpc.session import BecameLive, JoinBegun, MemberList, Session, SessionEvent

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterator

    from rosterd.model import Snapshot


LINES_PER_S: Final = 200.0
"""Ten joins a second cause about a hundred lines."""

BURST_LINES: Final = 100.0

READ_PAUSE_S: Final = 0.02


class LineRateLimit:
    """A token bucket for log lines. `now` is monotonic seconds."""

    def __init__(self) -> None:
        self._tokens = BURST_LINES
        self._refilled_at = 0.0

    def is_exceeded_by(self, lines: int, now: float) -> bool:
        """Count lines, and return whether the rate is exceeded."""
        refilled = min(BURST_LINES, self._tokens + (now - self._refilled_at) * LINES_PER_S)
        self._refilled_at = now
        self._tokens = max(-BURST_LINES, refilled - lines)  # the debt is bounded, so pauses end soon after a flood
        return self._tokens < 0.0


MAX_READ_BYTES: Final = 64 * 1024
"""Bytes that are read at once. A table of 10,000 members has 1.6 MB, and takes a tenth of a second to decode."""


@dataclass(frozen=True, slots=True)
class SerfTiming:
    """The intervals and timeouts of the subscription, in seconds.

    A changed member is normally seen when its log line arrives. `poll_interval` and `members_interval`, which
    `serf_rpc.rhythm.Rhythm` explains, catch the changes whose lines are lost. `request_timeout` applies to connecting
    and to each reply. `join_timeout` applies to a join, which ends only when each address has responded or failed.
    """

    request_timeout: float = 3.0
    poll_interval: float = 0.05
    members_interval: float = 2.0
    backoff_first: float = 0.2
    backoff_max: float = 10.0
    join_timeout: float = 10.0

    @property
    def rhythm(self) -> Rhythm:
        return Rhythm(
            request_timeout=self.request_timeout,
            poll_interval=self.poll_interval,
            members_interval=self.members_interval,
        )


class SerfListener(Protocol):
    def snapshot_read(self, snapshot: Snapshot) -> None:
        """A whole member list was read; it may equal the last one."""

    def agent_reached(self) -> None:
        """A session is live; its first snapshot follows at once."""

    def agent_joins(self) -> None:
        """The agent is joining other members; its list may lack them until that succeeds."""

    def agent_lost(self, error: SerfError) -> None:
        """An attempt failed or a session broke; the next attempt follows after a back-off."""


def is_fatal_at_start(error: SerfError) -> bool:
    """Return whether a retry is useless for this error before any session has succeeded."""
    return isinstance(error, SerfAuthRefused)


def agent_at(address: tuple[str, int]) -> str:
    """Return the name of the agent with this RPC address, for error texts."""
    host, port = address
    return f"Serf agent at [{host}]:{port}" if ":" in host else f"Serf agent at {host}:{port}"


class Subscription:
    """Stays subscribed to one agent, across its restarts.

    `address` is the host and port of its RPC, `auth_key` its `rpc_auth`, None if it has none.
    """

    def __init__(
        self,
        *,
        address: tuple[str, int],
        auth_key: str | None,
        timing: SerfTiming,
        listener: SerfListener,
        rng: random.Random,
    ) -> None:
        self._address = address
        self._auth_key = auth_key
        self._timing = timing
        self._listener = listener
        self._rng = rng
        self._snapshots = Snapshots()
        self._was_ever_live = False
        self._retry_delays = self._new_retry_delays()

    async def run(self) -> None:
        """Listen until cancelled, and reconnect whenever the session breaks.

        Raises:
            SerfAuthRefused: the agent refuses the key and has never accepted it: the settings are wrong. After a first
                success the listener gets this error like any other loss, and the subscription tries again.
        """
        while True:
            error = await self._run_session()
            if is_fatal_at_start(error) and not self._was_ever_live:
                raise error
            self._listener.agent_lost(error)
            await asyncio.sleep(next(self._retry_delays))

    async def _run_session(self) -> SerfError:
        """Run one session and return the error that ended it, with the agent's address in its text."""
        agent = agent_at(self._address)
        try:
            await self._connect_and_listen()
        except SerfRpcError as error:
            converted = serf_error(error)
            return type(converted)(f"{agent}: {converted}")
        return SerfUnreachable(f"{agent}: closed the connection")

    async def _connect_and_listen(self) -> None:
        loop = asyncio.get_running_loop()
        session = Session(self._auth_key, self._timing.rhythm)
        protocol = _SessionProtocol(session, self._deliver, loop)
        try:
            async with asyncio.timeout(self._timing.request_timeout):
                await loop.create_connection(lambda: protocol, *self._address)
        except TimeoutError:
            raise AgentUnreachable(f"no connection within {self._timing.request_timeout:g} s") from None
        except OSError as error:
            raise AgentUnreachable(reason_of(error)) from error
        try:
            reason = await protocol.ended
        finally:
            protocol.abort()
        if reason is not None:
            raise reason

    def _deliver(self, event: SessionEvent) -> None:
        match event:
            case MemberList():
                self._listener.snapshot_read(self._snapshots.of(event))
            case JoinBegun():
                self._listener.agent_joins()
            case BecameLive():
                self._was_ever_live = True
                self._retry_delays = self._new_retry_delays()
                self._listener.agent_reached()

    def _new_retry_delays(self) -> Iterator[float]:
        return backoff(self._timing.backoff_first, self._timing.backoff_max, self._rng.random)


class _SessionProtocol(asyncio.BufferedProtocol):
    """Connects one session to its socket and its timer. `ended` gets the error, None for a plain close.

    Unsent data is bounded because the session has at most two requests in flight; unread data is bounded by the kernel,
    because each chunk is decoded before the next is read. Between two chunks the event loop does what else is due.
    """

    def __init__(
        self, session: Session, deliver: Callable[[SessionEvent], None], loop: asyncio.AbstractEventLoop
    ) -> None:
        self.ended: asyncio.Future[Exception | None] = loop.create_future()
        self._session = session
        self._deliver = deliver
        self._loop = loop
        self._transport: asyncio.Transport | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._line_limit = LineRateLimit()
        self._buffer = bytearray(MAX_READ_BYTES)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._session.open(self._loop.time())
        self._flush_and_set_timer()

    def get_buffer(self, _size_hint: int) -> bytearray:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.data_received(bytes(memoryview(self._buffer)[:nbytes]))

    def data_received(self, data: bytes) -> None:
        now = self._loop.time()
        lines_before = self._session.lines
        try:
            events = self._session.receive(data, now)
        except SerfRpcError as error:
            self._end(error)
            return
        self._flush_and_set_timer()
        for event in events:
            self._deliver(event)
        new_lines = self._session.lines - lines_before
        if self._session.can_wait and self._line_limit.is_exceeded_by(new_lines, now):
            self._pause_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        """End the session; `exc` is the system's error, or an unexpected error of the listener."""
        match exc:
            case OSError():
                self._end(AgentUnreachable(reason_of(exc)))
            case MemoryError():  # for a chunk, or for the session's table
                self._end(OutOfStep("out of memory while reading its reply"))
            case _:
                self._end(exc)

    def abort(self) -> None:
        """Drop the connection at once; safe at any time."""
        self._end(None)

    def _pause_reading(self) -> None:
        if self._transport is not None:
            self._transport.pause_reading()
            self._loop.call_later(READ_PAUSE_S, self._transport.resume_reading)

    def _on_timer(self) -> None:
        try:
            self._session.timer(self._loop.time())
        except SerfRpcError as error:
            self._end(error)
            return
        self._flush_and_set_timer()

    def _flush_and_set_timer(self) -> None:
        data = self._session.data_to_send()
        if data and self._transport is not None:
            self._transport.write(data)
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_at(self._session.next_timer(), self._on_timer)

    def _end(self, error: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._transport is not None:
            hang_up(self._transport)
        self._session.close()
        if not self.ended.done():
            self.ended.set_result(error)
