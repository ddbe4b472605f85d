"""One conversation with the agent, from the first byte to the last, without I/O: what to ask next, and when.

Rules:

- The table of `session_steps` decides every step, and nothing else changes the state.
- Only the reply with members is data. A log line about members, a `stats` reply with a new mark, and an event without a
  log line before it cause a new request. Of a large table, a member that a line names is read alone; the whole table is
  still read at its intervals, and at once when the counters do not fit (`known_members`).
- Of many changes at once, the first ones are not returned alone: if the whole table has to be read by the time that the
  reply with some members arrives, only the whole table is returned.
- The log is read at the level DEBUG: there the agent says that a member begins to leave, 0.2 s before it does at INFO.
  A line may come just before the table shows its change, so `stats` are polled often for a while after it.
- At most one `stats` and one request for members are in flight. Causes that arrive meanwhile add up to one more, which
  waits as long as the last one of its kind took: a storm of log lines cannot take more than half of the agent's time.
  A member that changes just after the whole table was read does not wait for that.
- The agent answers in order, so a table that is requested after `stats` shows at least what they show. `stats` are read
  before each table; otherwise the next poll would find a new mark and read the same table again.
- Every request has a deadline. The stream carries no heartbeat, so the polled `stats` is also the sign of life.
- Time is an argument: seconds of one monotonic clock.

How to drive it: `open`, then `receive` for each piece of data and `timer` whenever `next_timer` is reached; after each
of the three send what `data_to_send` returns. An instance serves one connection.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias

from serf_rpc import requests
from serf_rpc.errors import AgentUnreachable, OutOfStep
from serf_rpc.known_members import KnownMembers
from serf_rpc.log_lines import ABOUT_JOINING, ABOUT_MEMBERS, TCP_ONLY_PROBE
from serf_rpc.messages import Accepted, Members, Message, RecordSkipped, Refused
from serf_rpc.protocol import Wire
from serf_rpc.refusals import refusal
from serf_rpc.requests import Command, Reading
from serf_rpc.rhythm import LIVELY_S, MAX_INTERVAL_S, MAX_SHARE, ReplyTimes, Rhythm
from serf_rpc.session_steps import Signal, State, advance
from serf_rpc.tcp_only import TcpOnlyMembers
from serf_rpc.values import LogLine, Member, Stats


@dataclass(frozen=True, slots=True)
class JoinBegun:
    """The agent joins other members, as its log says; returned once. Its table may lack them until that succeeds."""


@dataclass(frozen=True, slots=True)
class BecameLive:
    """The first table was read; it follows at once."""


@dataclass(frozen=True, slots=True)
class MemberList:
    """The agent's whole member table at one moment, ordered by name, and the `stats` that were read before it."""

    members: tuple[Member, ...]
    stats: Stats
    tcp_only: tuple[Member, ...] = ()
    """The alive members that respond to the agent's probes by TCP, but not by UDP."""


SessionEvent: TypeAlias = JoinBegun | BecameLive | MemberList

_ACCEPTED: Final[Mapping[Command, Signal]] = {
    Command.HANDSHAKE: Signal.HANDSHAKE_ACCEPTED,
    Command.AUTH: Signal.AUTH_ACCEPTED,
    Command.STREAM: Signal.STREAM_ACCEPTED,
    Command.MONITOR: Signal.MONITOR_ACCEPTED,
}


class Session:
    """A conversation: bytes and times in, requests and tables out."""

    def __init__(self, auth_key: str | None, rhythm: Rhythm) -> None:
        self._auth_key = auth_key
        self._rhythm = rhythm
        self._state = State.CLOSED
        self._wire = Wire()
        self._outgoing = bytearray()
        # Of each request in flight: when it was sent. The time-out is the same for all, so the first is due first.
        self._sent: dict[Command, float] = {}
        self._stats: Stats | None = None
        self._known = KnownMembers()
        self._tcp_only = TcpOnlyMembers()
        self._woken = False
        self.lines = 0
        """Number of log lines that have come so far."""
        self._log_spoke = self._has_joined = False
        self._sign_at = -math.inf
        self._stats_due = 0.0
        self._stats_read_at = 0.0
        self._members_due = 0.0
        self._rested_at = self._rested_from_some_at = 0.0
        self._all_took = ReplyTimes(math.inf)
        self._some_took = ReplyTimes(0.0)

    @property
    def can_wait(self) -> bool:
        """Whether the conversation has begun, and the agent is not in the middle of a message."""
        return self._state is State.LIVE and not self._wire.is_within_message

    @property
    def state(self) -> State:
        """How far the conversation is."""
        return self._state

    # --- what happens to it -------------------------------------------------------------------------------------

    def open(self, now: float) -> None:
        """The connection is made."""
        self._step(Signal.OPENED)
        self._ask(requests.handshake(), now)

    def receive(self, data: bytes, now: float) -> list[SessionEvent]:
        """Take what the agent sent, in any pieces.

        Raises:
            OutOfStep: it does not fit the protocol or what was asked.
            AuthRefused: the agent wants another key, or one where we have none.
            CommandRefused: the agent answered a request with an error.
        """
        events: list[SessionEvent] = []
        for message in self._wire.receive(data):
            events += self._take(message, now)
        self._ask_what_is_due(now)
        return events

    def timer(self, now: float) -> None:
        """The time that `next_timer` named has come.

        Raises:
            AgentUnreachable: a reply is overdue.
        """
        for command, sent in self._sent.items():
            if now >= sent + self._rhythm.request_timeout:
                raise AgentUnreachable(f"no answer to `{command.value}` within {self._rhythm.request_timeout:g} s")
        self._ask_what_is_due(now)

    def close(self) -> None:
        """The connection is gone, or given up."""
        if self._state is not State.CLOSED:
            self._step(Signal.CLOSED)
        self._sent.clear()
        self._outgoing.clear()

    # --- what it wants ------------------------------------------------------------------------------------------

    def data_to_send(self) -> bytes:
        """Return the requests that were not sent yet; each is returned once."""
        data = bytes(self._outgoing)
        self._outgoing.clear()
        return data

    def next_timer(self) -> float:
        """Return when `timer` must be called if nothing comes before; infinity where nothing is waited for."""
        overdue = min(self._sent.values(), default=math.inf) + self._rhythm.request_timeout
        if self._state is not State.LIVE:
            return overdue
        stats = math.inf if Command.STATS in self._sent else self._stats_due
        members = math.inf if self._are_members_asked else self._members_at()
        return min(overdue, stats, members)

    # --- inside -------------------------------------------------------------------------------------------------

    def _step(self, signal: Signal) -> None:
        self._state = advance(self._state, signal)

    def _ask(self, request: requests.Request, now: float) -> None:
        self._outgoing += self._wire.request(request)
        self._sent[request.command] = now

    def _take(self, message: Message, now: float) -> tuple[SessionEvent, ...]:
        match message:
            case RecordSkipped():
                self._step(Signal.RECORD_READ)
                self._take_event(now)
            case LogLine(text):
                self._step(Signal.RECORD_READ)
                self.lines += 1
                if ABOUT_MEMBERS.search(text):
                    self._log_spoke = True
                    self._take_news(text, now)
                elif probe := TCP_ONLY_PROBE.match(text):
                    self._tcp_only.note(probe[1], now)
                elif not self._has_joined and ABOUT_JOINING.search(text):
                    self._has_joined = True
                    return (JoinBegun(),)
            case Accepted(command):
                self._take_accepted(command, now)
            case Stats():
                self._take_stats(message, now)
            case Members():
                return self._take_members(message, now)
            case Refused():
                raise refusal(message)
            case _:
                raise OutOfStep(f"{type(message).__name__}, for which this connection never asks")
        return ()

    def _take_accepted(self, command: Command, now: float) -> None:
        del self._sent[command]
        self._step(_ACCEPTED[command])
        if command is Command.HANDSHAKE and self._auth_key is not None:
            self._ask(requests.auth(self._auth_key), now)
        elif command is Command.HANDSHAKE:
            self._step(Signal.AUTH_SKIPPED)
            self._ask(requests.stream(reading=Reading.SKIPPED), now)
        elif command is Command.AUTH:
            self._ask(requests.stream(reading=Reading.SKIPPED), now)
        elif command is Command.STREAM:
            self._ask(requests.monitor("DEBUG"), now)
        else:
            self._ask(requests.stats(), now)

    def _take_event(self, now: float) -> None:
        """Have the table read, unless log lines came before: they came a second earlier, with the change."""
        if not self._log_spoke:
            self._wake(now)
        self._log_spoke = False

    def _take_news(self, line: str, now: float) -> None:
        """Schedule a read of the member that a log line names, or of the whole table."""
        # Counters that came with the line may be from before the change.
        self._stats_due = min(self._stats_due, now + self._rhythm.poll_interval)
        if self._known.note_line(line):
            self._sign_at = now
        else:
            self._wake(now)

    def _wake(self, now: float) -> None:
        """Have the table read at once, and the counters soon."""
        self._woken = True
        self._sign_at = now

    def _take_stats(self, stats: Stats, now: float) -> None:
        self._step(Signal.STATS_READ)
        rhythm = self._rhythm
        sent = self._sent.pop(Command.STATS)
        since_sign = now - self._sign_at
        wait = max(rhythm.poll_interval, since_sign)
        self._stats_due = sent + wait if wait < rhythm.quiet_poll_interval else self._in_quiet(sent)
        self._stats_read_at = now
        before = self._stats
        self._stats = stats
        if self._state is State.SNAPSHOT:
            self._ask_members(now)
        elif before is not None and stats.mark != before.mark and Command.MEMBERS not in self._sent:
            # Members in flight were asked for after these stats.
            is_lively = since_sign < LIVELY_S and stats.health_score == before.health_score
            # A member that has yet to be read explains them: the table is compared with them after that.
            is_known = self._known.has_changed or self._known.explains(stats)
            is_explained = self._are_members_asked or (is_lively and is_known)
            if not (is_explained and self._known.note_leaving()):
                self._wake(now)

    def _take_members(self, members: Members, now: float) -> tuple[SessionEvent, ...]:
        was_live = self._state is State.LIVE
        self._step(Signal.MEMBERS_READ)
        if self._stats is None:
            raise OutOfStep("`members` before `stats`")
        is_partial = Command.MEMBERS_FILTERED in self._sent and self._woken
        if (sent := self._sent.pop(Command.MEMBERS_FILTERED, None)) is not None:
            self._rested_from_some_at = now + self._some_took.note(now - sent)
            if not (self._known.take_changed(members.records) and self._known.fits(self._stats)):
                self._wake(now)
        else:
            sent = self._sent.pop(Command.MEMBERS)
            took = self._all_took.note(now - sent)
            interval = max(self._rhythm.members_interval, min(took / MAX_SHARE, MAX_INTERVAL_S))
            self._members_due = self._in_quiet(sent, interval)
            self._known.take_all(members.records)
            self._rested_at = now + took
        if is_partial:
            return ()
        in_order = self._known.in_order
        table = MemberList(in_order, self._stats, self._tcp_only.among(in_order, self._stats, now))
        return (table,) if was_live else (BecameLive(), table)

    def _ask_what_is_due(self, now: float) -> None:
        if self._state is not State.LIVE:
            return
        are_members_due = not self._are_members_asked and now >= self._members_at()
        are_stats_due = now > self._stats_read_at if are_members_due else now >= self._stats_due
        if are_stats_due and Command.STATS not in self._sent:
            self._ask(requests.stats(), now)
        if are_members_due and (self._woken or now >= self._members_due):
            self._ask_members(now)
        elif are_members_due:
            self._ask(requests.members_filtered({}, "", self._known.pattern()), now)

    def _ask_members(self, now: float) -> None:
        # Cleared now and not with the reply: what wakes us from here on may have come too late for it.
        self._woken = False
        self._known.forget_changes()
        self._ask(requests.members(), now)

    def _in_quiet(self, now: float, interval: float = 0.0) -> float:
        """Return the last instant within an interval at which counters are read in quiet."""
        step = self._rhythm.quiet_poll_interval
        return (now + max(interval, step)) // step * step

    @property
    def _are_members_asked(self) -> bool:
        return Command.MEMBERS in self._sent or Command.MEMBERS_FILTERED in self._sent

    def _members_at(self) -> float:
        if self._woken:
            return self._rested_at
        return min(self._rested_from_some_at, self._members_due) if self._known.has_changed else self._members_due
