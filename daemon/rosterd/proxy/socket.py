"""HAProxy's sockets: one connection for each request, with a deadline and a size limit.

The caller gets the complete response or `ProxyUnreachable`. A response ends when HAProxy closes the connection, which
the master does only after the client's half-close; a batch ends with `quit` instead. The response is read while the
request is still being written, because HAProxy stops reading when its output is not consumed.

A caller that gives up disconnects, so that HAProxy drops the remaining commands. But nobody may disconnect within
`show servers state` (see `late_answers`), so that query never shares a connection with commands.
"""

import asyncio
import errno
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from math import ceil
from pathlib import Path
from typing import cast

from rosterd.errors import ProxyUnreachable
from rosterd.model import Action, Running
from rosterd.proxy import late_answers
from rosterd.proxy.runtime_api import worker as replies
from rosterd.proxy.runtime_api.actions import Result, batch, commands_of, result_of, split_replies
from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS
from rosterd.proxy.runtime_api.worker import PartialQuery
from rosterd.system.event_loop import in_thread

MAX_ANSWER = 64 * 1024 * 1024
"""Bytes; the response to `show servers state` with 10,000 servers takes a fiftieth of it."""

LONG_ANSWER = 32 * 1024
"""Bytes from which on a response counts as long, such as one about more than 200 servers."""

REST_S = 0.001
"""Time between two pieces of a long response. HAProxy writes 16 kB at a time, and each piece would wake the process.

In this time it about fills the socket's buffer. A longer rest would make it wait, and the reconcile pass with it.
"""

TAKE_EVERY_S = 0.005

LINES_PER_DEADLINE = 100
MAX_DEADLINES = 5
"""A long batch gets several deadlines. HAProxy 3.2 collects its replies, so they cannot show that it is at work."""


@dataclass(frozen=True, slots=True)
class HAProxySocket:
    """HAProxy's runtime or master socket at `path`; `deadline_s` covers one request and its response."""

    path: Path
    deadline_s: float

    async def ask(self, line: str) -> str:
        """Send one line (commands joined by `;`) and return the complete response.

        Raises `ProxyUnreachable` if the socket is absent, refuses or breaks the connection, does not respond before the
        deadline, or responds with too many bytes.
        """
        async with self._exchange(_Request(line)) as exchange:
            return _decoded(await exchange.response)

    async def ask_relay(self, line: str) -> str:
        """Ask as `ask` does, but close no half of the connection, which a relay would take for its end."""
        async with self._exchange(_Batch(line)) as exchange:
            return _decoded(await exchange.response)

    async def ask_for_lines(self, line: str, take: Callable[[str], None]) -> None:
        """Send one line, and call `take` with complete lines of the response while HAProxy still writes the rest.

        Raises `ProxyUnreachable` as `ask` does, and what `take` raises.
        """
        async with self._exchange(_Request(line)) as exchange:
            while not (await asyncio.wait({exchange.response}, timeout=TAKE_EVERY_S))[0]:
                if lines := exchange.take_lines():
                    take(_decoded(lines))
            take(_decoded(await exchange.response))

    async def ask_batch(self, lines: Sequence[str]) -> tuple[str, ...]:
        """Send many lines in one write and return the reply to each.

        Raises `ProxyUnreachable` as `ask` does, and `ProxyGarbled` if the number of replies differs.
        """
        deadlines = min(ceil((len(lines) or 1) / LINES_PER_DEADLINE), MAX_DEADLINES)
        patient = replace(self, deadline_s=deadlines * self.deadline_s)
        async with patient._exchange(_Batch(batch(lines))) as exchange:  # noqa: SLF001  it is of this class
            return split_replies(_decoded(await exchange.response), len(lines))

    @asynccontextmanager
    async def _exchange(self, request: _Request) -> AsyncIterator[_Exchange]:
        """Ask, and disconnect in the end; raises `ProxyUnreachable`."""
        loop = asyncio.get_running_loop()
        exchange = _Exchange(request, loop.create_future())
        try:
            async with asyncio.timeout(self.deadline_s):
                transport, _ = await loop.create_unix_connection(lambda: exchange, str(self.path))
                try:
                    yield exchange
                finally:
                    transport.abort()
        except TimeoutError:
            raise ProxyUnreachable(
                f"HAProxy's socket {self.path} did not answer '{_shown(request.text)}' within {self.deadline_s:g} s"
            ) from None
        except OSError as error:
            reason = error.strerror or str(error)
            raise ProxyUnreachable(f"HAProxy's socket {self.path} cannot be reached: {reason}") from error


@dataclass(frozen=True, slots=True)
class _Request:
    """One line of commands; HAProxy responds, and closes the connection after the client has closed its half."""

    text: str

    def send(self, connection: asyncio.Transport) -> None:
        connection.write(self.text.encode() + b"\n")
        connection.write_eof()


@dataclass(frozen=True, slots=True)
class _Batch(_Request):
    """Lines of commands, the last of which makes HAProxy close the connection."""

    def send(self, connection: asyncio.Transport) -> None:
        connection.write(self.text.encode() + b"\n")


class _Exchange(asyncio.Protocol):
    """One request and its response: all bytes that arrive until HAProxy closes the connection.

    The transport continues to write while it reads.
    """

    def __init__(self, request: _Request, response: asyncio.Future[bytes]) -> None:
        self.response = response
        self._request = request
        self._received = bytearray()
        self._transport: asyncio.Transport | None = None
        self._has_ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._request.send(self._transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) > MAX_ANSWER and not self.response.done():
            self.response.set_exception(OSError(errno.EMSGSIZE, f"it answers with more than {MAX_ANSWER} bytes"))
        elif (
            len(self._received) >= LONG_ANSWER and not self._received.endswith(b"\n\n") and self._transport is not None
        ):
            self._transport.pause_reading()  # more follows: an empty line ends each response
            asyncio.get_running_loop().call_later(REST_S, self._transport.resume_reading)

    def take_lines(self) -> bytes:
        """Return the complete lines that have arrived, which the response then lacks."""
        end = self._received.rfind(b"\n") + 1
        lines = bytes(self._received[:end])
        del self._received[:end]
        return lines

    def eof_received(self) -> None:
        self._has_ended = True

    def connection_lost(self, exc: Exception | None) -> None:
        is_abandoned = exc is None and not self._has_ended and len(self._received) <= MAX_ANSWER
        if is_abandoned and SHOW_SERVERS in self._request.text and self._transport is not None:
            late_answers.read_to_end(self._transport.get_extra_info("socket").dup, MAX_ANSWER)
        if self.response.done():
            return
        if exc is None:
            self.response.set_result(bytes(self._received))
        else:
            self.response.set_exception(exc)


def _decoded(response: bytes) -> str:
    return response.decode("utf-8", "replace")


def _shown(line: str) -> str:
    # What follows is the content of a file, which may have a key in it.
    shown = line.partition(" <<\n")[0].replace("\n", ";")
    return shown if len(shown) <= 80 else f"{shown[:77]}..."


async def carry_out(
    socket: HAProxySocket, actions: Sequence[Action], then: str = replies.OBSERVE, some: PartialQuery | None = None
) -> tuple[tuple[Result, ...], Running]:
    """Run actions in order, and return their results and what HAProxy runs afterwards.

    That is read with the partial query `some`, or else with the full query `then`. Raises `ProxyUnreachable` or
    `ProxyGarbled`: any number of the actions may have run.
    """
    commands = list(commands_of(actions))
    queries = some.question.split(";") if some else []
    response = await socket.ask_batch([line for _, line in commands] + queries)
    replies_by_action: list[list[str]] = [[] for _ in actions]
    for (position, _), reply in zip(commands, response, strict=False):
        replies_by_action[position].append(reply)
    results = tuple(map(result_of, actions, replies_by_action))
    text = "".join(f"{reply}\n\n" for reply in response[len(commands) :])
    running = some.running_by(text) if some else None
    return results, running or await observe(socket, then)


async def observe(socket: HAProxySocket, request: str = replies.OBSERVE, some: PartialQuery | None = None) -> Running:
    """Poll `some` servers, or all if that gives no clear result. Raises `ProxyUnreachable` or `ProxyGarbled`."""
    running = some.running_by(await socket.ask(some.question)) if some else None
    return running or await parsed(await socket.ask(request))


async def parsed(text: str) -> Running:
    """Parse the response to a full poll, in a thread if it is long. Raises `ProxyGarbled`."""
    return await in_thread(text.count("\n"), partial(replies.parse_observation, text))
