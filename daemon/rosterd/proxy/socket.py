"""HAProxy's sockets: one connection for each request, with a deadline and a size limit."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import cast

from rosterd.errors import ProxyUnreachable
from rosterd.model import Action, Running
from rosterd.proxy.runtime_api import worker as replies
from rosterd.proxy.runtime_api.actions import Result, batch, lines_of, result_of, split_replies
from rosterd.proxy.runtime_api.worker import PartialQuery
from rosterd.system.event_loop import apart

# HAProxy's sockets: one connection for each question, with a deadline and a maximum answer.
#
# Rules:
#
# - The caller gets the complete answer or an error, never a part. HAProxy closes the connection after an answer; the
#   master socket does so only after the client has closed its half. A batch ends with a line that makes HAProxy close
#   the
#   connection, and its client closes nothing.
# - The answer is read while the question is still being written: HAProxy stops reading while its answers are not read.
# - Every `OSError` becomes `ProxyUnreachable` with the socket's path.

MAX_ANSWER = 64 * 1024 * 1024
"""Bytes; the answer to `show servers state` with 10,000 servers takes a fiftieth of it."""

LONG_ANSWER = 32 * 1024
"""Bytes from which on an answer counts as long, such as one about more than 200 servers."""

REST_S = 0.005
"""Time between two pieces of a long answer. HAProxy writes 16 kB at a time, and each piece would wake the process."""


@dataclass(frozen=True, slots=True)
class HAProxySocket:
    """HAProxy's runtime or master socket at `path`; `deadline_s` covers one question and its answer."""

    path: Path
    deadline_s: float

    async def ask(self, line: str) -> str:
        """Send one line (commands joined by `;`) and return the complete answer.

        Raises `ProxyUnreachable` if the socket is absent, refuses or breaks the connection, does not answer before the
        deadline, or answers with too many bytes.
        """
        async with self._conversation(_Question(line)) as conversation:
            return _decoded(await conversation.answer)

    async def ask_for_lines(self, line: str, take: Callable[[str], None]) -> None:
        """Send one line, and call `take` with complete lines of the answer while HAProxy still writes the rest.

        Raises `ProxyUnreachable` as `ask` does, and what `take` raises.
        """
        async with self._conversation(_Question(line)) as conversation:
            while not (await asyncio.wait({conversation.answer}, timeout=REST_S))[0]:
                if lines := conversation.take_lines():
                    take(_decoded(lines))
            take(_decoded(await conversation.answer))

    async def ask_batch(self, lines: Sequence[str]) -> tuple[str, ...]:
        """Send many lines in one write and return the reply to each.

        Raises `ProxyUnreachable` as `ask` does, and `ProxyGarbled` if the number of replies differs.
        """
        async with self._conversation(_Batch(batch(lines))) as conversation:
            return split_replies(_decoded(await conversation.answer), len(lines))

    @asynccontextmanager
    async def _conversation(self, question: _Question) -> AsyncIterator[_Conversation]:
        """Ask, and disconnect in the end; raises `ProxyUnreachable`."""
        loop = asyncio.get_running_loop()
        conversation = _Conversation(question, loop.create_future())
        try:
            async with asyncio.timeout(self.deadline_s):
                transport, _ = await loop.create_unix_connection(lambda: conversation, str(self.path))
                try:
                    yield conversation
                finally:
                    transport.abort()
        except TimeoutError:
            raise ProxyUnreachable(
                f"HAProxy's socket {self.path} did not answer '{_shown(question.text)}' within {self.deadline_s:g} s"
            ) from None
        except OSError as error:
            reason = error.strerror or str(error)
            raise ProxyUnreachable(f"HAProxy's socket {self.path} cannot be reached: {reason}") from error


@dataclass(frozen=True, slots=True)
class _Question:
    """One line of commands; HAProxy answers, and closes the connection after the client has closed its half."""

    text: str

    def send(self, connection: asyncio.Transport) -> None:
        """Write the line, and close the client's half."""
        connection.write(self.text.encode() + b"\n")
        connection.write_eof()


@dataclass(frozen=True, slots=True)
class _Batch(_Question):
    """Lines of commands, the last of which makes HAProxy close the connection."""

    def send(self, connection: asyncio.Transport) -> None:
        """Write the lines, and leave the connection open."""
        connection.write(self.text.encode() + b"\n")


class _Conversation(asyncio.Protocol):
    """One question and its answer: all bytes that arrive until HAProxy closes the connection.

    The transport continues to write while it reads.
    """

    def __init__(self, question: _Question, answer: asyncio.Future[bytes]) -> None:
        self.answer = answer
        self._question = question
        self._said = bytearray()
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._question.send(self._transport)

    def data_received(self, data: bytes) -> None:
        self._said += data
        if len(self._said) > MAX_ANSWER and not self.answer.done():
            self.answer.set_exception(OSError(errno.EMSGSIZE, f"it answers with more than {MAX_ANSWER} bytes"))
        elif len(self._said) >= LONG_ANSWER and not self._said.endswith(b"\n\n") and self._transport is not None:
            self._transport.pause_reading()  # more follows: an empty line ends each answer
            asyncio.get_running_loop().call_later(REST_S, self._transport.resume_reading)

    def take_lines(self) -> bytes:
        """Return the complete lines that have arrived, which the answer then lacks."""
        end = self._said.rfind(b"\n") + 1
        lines = bytes(self._said[:end])
        del self._said[:end]
        return lines

    def connection_lost(self, exc: Exception | None) -> None:
        if self.answer.done():
            return
        if exc is None:
            self.answer.set_result(bytes(self._said))
        else:
            self.answer.set_exception(exc)


def _decoded(answer: bytes) -> str:
    return answer.decode("utf-8", "replace")


def _shown(line: str) -> str:
    # What follows is the content of a file, which may have a key in it.
    shown = line.partition(" <<\n")[0].replace("\n", ";")
    return shown if len(shown) <= 80 else f"{shown[:77]}..."


async def carry_out(
    socket: HAProxySocket, actions: Sequence[Action], then: str = replies.OBSERVE, some: PartialQuery | None = None
) -> tuple[tuple[Result, ...], Running]:
    """Have HAProxy carry out actions in order, and return the result of each and the observed state after them.

    `then` is the question for the observed state, as `observation_of` returns it. Where `some` servers are given, the
    others count as they were.

    Raises `ProxyUnreachable` or `ProxyGarbled`: the caller then does not know which actions were carried out.
    """
    lines = [lines_of(action) for action in actions]
    commands = [line for action_lines in lines for line in action_lines]
    questions = (some.question if some else then).split(";")
    answer = await socket.ask_batch([*commands, *questions])
    answers = iter(answer[: len(commands)])
    results = tuple(
        result_of(action, [next(answers) for _ in action_lines])
        for action, action_lines in zip(actions, lines, strict=True)
    )
    text = "".join(f"{reply}\n\n" for reply in answer[len(commands) :])
    if some is None:
        return results, await parsed(text)
    return results, some.running_by(text) or await observe(socket, then)


async def observe(socket: HAProxySocket, question: str = replies.OBSERVE, some: PartialQuery | None = None) -> Running:
    """Return HAProxy's observed state; the question on its runtime socket is one that `observation_of` returns.

    Where `some` servers are given, the others count as they were.

    Raises `ProxyUnreachable` or `ProxyGarbled`.
    """
    running = some.running_by(await socket.ask(some.question)) if some else None
    return running or await parsed(await socket.ask(question))


async def parsed(text: str) -> Running:
    """Return the observed state by the answer to `observation_of`. Raises `ProxyGarbled`."""
    return await apart(text.count("\n"), partial(replies.parse_observation, text))
