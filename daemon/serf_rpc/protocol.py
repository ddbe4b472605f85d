"""Serf's RPC as bytes: requests to bytes, bytes to messages. No I/O, no clock.

The wire is a TCP stream of msgpack objects without framing. A request is a header map `{Command, Seq}`, then for some
commands a body map. A reply is a header map `{Error, Seq}`, then for some commands a body. `stream`, `monitor` and
`query` go on sending header and body pairs with the Seq of their request, `query` up to a record that is its end.

Rules:

- `Wire` owns the Seq numbers, and with them the knowledge which command a reply belongs to and whether a body follows.
- Nothing about a shape is taken on trust: what does not fit raises `OutOfStep` with the name of the field. After that
  the stream has no known position, and the only cure is a new connection.
- Strings in replies need not be UTF-8; requests use msgpack's str, as Serf closes the connection on anything else.
- What a peer can make the client hold is bounded; `unpacking.py` has the limits.

Source: Serf's `command/agent/ipc.go`, and the bytes recorded in `tests/fixtures/serf`.
"""

from collections import deque
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from itertools import count
from typing import Final, TypeAlias

import msgpack

from serf_rpc.bodies import RECORDS, REPLIES, REPLIES_THOUGH_REFUSED, field
from serf_rpc.errors import OutOfStep
from serf_rpc.messages import Accepted, Message, QueryEnded, RecordSkipped, Refused
from serf_rpc.requests import Command, Reading, Request
from serf_rpc.text import one_line
from serf_rpc.unpacking import MAX_FEED_BYTES, Map, Partial, Unpacking
from serf_rpc.values import KeyReport

# Answered before the command is even looked at, so no command's body follows.
AUTH_REQUIRED: Final = "Authentication required"
_NO_BODY_AFTER: Final = frozenset({AUTH_REQUIRED, "Handshake required"})

MAX_STOPPED: Final = 1_024
"""Stopped subscriptions of which late records are still recognised."""

Numbered: TypeAlias = tuple[int, Message]
"""A message and the Seq of the request that it is for."""


class Wire:
    """One connection's numbering and decoding. Raising leaves it broken: throw it away with its connection."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._asked: dict[int, Request] = {}
        self._subscribed: dict[int, Request] = {}
        self._stopped: deque[int] = deque()
        self._input = Unpacking()
        self._messages = self._read_messages()

    @property
    def is_within_message(self) -> bool:
        """Whether a part of the next message has come, so that the rest will follow at once."""
        return self._input.is_within_message

    def request(self, request: Request) -> bytes:
        """Number a request, expect its reply, and return its bytes."""
        return self.number(request)[1]

    def number(self, request: Request) -> tuple[int, bytes]:
        """Number a request, expect its reply, and return its Seq and its bytes."""
        seq = next(self._numbers)
        self._asked[seq] = request
        data: bytes = msgpack.packb({"Command": request.command.value, "Seq": seq})
        if request.body is not None:
            data += msgpack.packb(request.body, unicode_errors="surrogateescape")
        return seq, data

    def receive(self, data: bytes) -> Iterator[Message]:
        """Take bytes in any pieces and yield the messages that they complete, in order, as `receive_numbered` does."""
        return (message for _, message in self.receive_numbered(data))

    def receive_numbered(self, data: bytes) -> Iterator[Numbered]:
        """Take bytes in any pieces and yield the messages that they complete, in order, each with its Seq.

        What came before a fault is yielded before the fault is raised: an agent that wants auth says so first and is
        out of step only then.

        Raises:
            OutOfStep: the bytes are no msgpack, fit no request, exceed a limit, or there is no memory to decode them.
        """
        for start in range(0, len(data), MAX_FEED_BYTES):
            try:
                self._input.feed(data[start : start + MAX_FEED_BYTES])
                while (numbered := next(self._messages)) is not None:
                    yield numbered
            except MemoryError:
                raise OutOfStep("there is no memory to decode what it sent") from None
            self._input.check_length()

    def _read_messages(self) -> Generator[Numbered | None]:
        """Yield the messages in order, and None whenever the next one is not complete."""
        while True:
            self._input.begin_message()
            header = self._take_header((yield from self._input.map("a header")))
            if header.is_record:
                yield header.seq, (yield from self._read_record(header))
            elif header.has_body:
                yield header.seq, (yield from self._read_reply(header))
            else:
                yield header.seq, self._take_reply(header)

    def _read_record(self, header: _Header) -> Partial[Message]:
        command = header.request.command
        if header.request.reading is Reading.SKIPPED:
            yield from self._input.skip_map(f"the body of `{command.value}`")
            return RecordSkipped(command)
        message = yield from RECORDS[command](self._input)
        if isinstance(message, QueryEnded):
            del self._subscribed[header.seq]
        return message

    def _read_reply(self, header: _Header) -> Partial[Message]:
        command = header.request.command
        message = yield from REPLIES[command](self._input)
        if header.error:
            return Refused(command, header.error, message if isinstance(message, KeyReport) else None)
        return message

    def _take_header(self, item: Map) -> _Header:
        seq = field(item, b"Seq", int, "a header")
        text = field(item, b"Error", bytes, "a header")
        error = one_line(text)
        request = self._asked.pop(seq, None)
        if request is not None:
            return _Header(request, seq, error, has_body=_has_body(request.command, error))
        request = self._subscribed.get(seq)
        if request is None or error:
            raise OutOfStep(f"a reply with Seq {seq} that fits no request; Error: {error!r}")
        return _Header(request, seq, error, is_record=True)

    def _take_reply(self, header: _Header) -> Message:
        """Take a reply that is its header alone."""
        command = header.request.command
        if header.error:
            return Refused(command, header.error)
        if command in RECORDS:
            self._subscribed[header.seq] = header.request
        if command is Command.STOP and header.request.body is not None:
            self._stop(header.request.body["Stop"])
        return Accepted(command)

    def _stop(self, seq: object) -> None:
        """Pass over what still comes for a subscription: the agent sends what it had collected before the stop."""
        request = self._subscribed.get(seq) if isinstance(seq, int) else None
        if request is None or not isinstance(seq, int) or seq in self._stopped:
            return
        self._subscribed[seq] = Request(request.command, reading=Reading.SKIPPED)
        self._stopped.append(seq)
        if len(self._stopped) > MAX_STOPPED:
            del self._subscribed[self._stopped.popleft()]


@dataclass(frozen=True, slots=True)
class _Header:
    """What the header of a reply or of a subscription's record said, and whether a body follows."""

    request: Request
    seq: int
    error: str
    has_body: bool = False
    is_record: bool = False


def _has_body(command: Command, error: str) -> bool:
    """Whether Serf sends a body after this header of a reply."""
    if error:
        return command in REPLIES_THOUGH_REFUSED and error not in _NO_BODY_AFTER
    return command in REPLIES
