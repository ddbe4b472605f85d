"""A command in a running container, through the engine's API.

A stream that closes proves nothing: sshd or a proxy may have closed it. `docker exec` then exits with 0. Here, only the
engine says whether a command has ended.
"""

import contextlib
import select
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

import docker
from docker.errors import create_api_error_from_http_exception
from requests import HTTPError, Response

STDOUT: Final = 1
_HEADER: Final = struct.Struct(">BxxxL")
"""It precedes each frame of output, with the number of the stream and the frame's length."""
_CHUNK: Final = 2**16


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The options of `docker exec`. Each of the `variables` is NAME=VALUE, or a NAME to unset."""

    variables: Sequence[str] = ()
    user: str | None = None
    workdir: str | None = None
    is_privileged: bool = False
    has_terminal: bool = False


class StreamCut(ConnectionError):
    """The stream of a command has closed too early."""

    def __init__(self) -> None:
        super().__init__("a command's output has ended before the command")


class Exec:
    """One run of a command. `where` names the host in errors."""

    def __init__(
        self,
        api: docker.APIClient,
        where: str,
        container: str,
        command: Sequence[str],
        settings: Settings,
        *,
        has_input: bool,
    ) -> None:
        self._api = api
        self._where = where
        self._has_terminal = settings.has_terminal
        self.id: str = api.exec_create(
            container,
            list(command),
            stdin=has_input,
            tty=settings.has_terminal,
            privileged=settings.is_privileged,
            user=settings.user or "",
            environment=list(settings.variables),
            workdir=settings.workdir,
        )["Id"]

    @contextlib.contextmanager
    def started(self, rows_and_columns: Sequence[int] | None = None) -> Iterator[Stream]:
        """Start the command, and yield its stream. Leaving the block ends the command's input."""
        api = self._api
        url = f"{api.base_url}/v{api.api_version}/exec/{self.id}/start"
        body = {"Tty": self._has_terminal, "Detach": False, "ConsoleSize": rows_and_columns}
        headers = {"Connection": "Upgrade", "Upgrade": "tcp"}
        with api.post(url, json=body, headers=headers, stream=True, timeout=api.timeout) as response:
            try:
                response.raise_for_status()
            except HTTPError as error:
                create_api_error_from_http_exception(error)
            with contextlib.closing(Stream(response)) as stream:
                yield stream

    def output_in(self, chunks: Iterable[bytes]) -> Iterator[tuple[int, bytes]]:
        """Yield the frames of the stream's chunks, each with the number of its descriptor. Raises StreamCut."""
        if self._has_terminal:
            yield from ((STDOUT, chunk) for chunk in chunks)
            return
        pending = bytearray()
        for chunk in chunks:
            pending += chunk
            while len(pending) >= _HEADER.size:
                descriptor, length = _HEADER.unpack_from(pending)
                end = _HEADER.size + length
                if len(pending) < end:
                    break
                yield descriptor, bytes(pending[_HEADER.size : end])
                del pending[:end]
        if pending:
            raise self._cut()

    def exit_code(self) -> int:
        """Return the exit code, once the stream has closed. Raises StreamCut if the command has not ended.

        The engine stores the code before it closes the stream, so there is nothing to wait for.
        """
        state = self._api.exec_inspect(self.id)
        if state["Running"] or state["ExitCode"] is None:
            raise self._cut()
        return int(state["ExitCode"])

    def _cut(self) -> StreamCut:
        error = StreamCut()
        error.add_note(self._where)
        return error


class Stream:
    """The connection of a started command. One thread may send while another one receives."""

    def __init__(self, response: Response) -> None:
        # The SDK reads the bare socket, and so loses the output that has arrived together with the response's header.
        reader: Any = response.raw._fp.fp  # noqa: SLF001  as the SDK does
        self._socket: socket.socket = reader.raw._sock  # noqa: SLF001
        self._descriptor = self._socket.fileno()
        self._socket.setblocking(False)
        self._early_output = b""
        with contextlib.suppress(OSError):  # nothing has arrived yet
            self._early_output = reader.read1()
        self._in_use = threading.Lock()  # TLS allows one call at a time
        self.last_used_at = self.closed_at = time.monotonic()

    def chunks(self) -> Iterator[bytes]:
        """Yield what arrives until the connection closes. An engine resets it if a command has left input unread."""
        if self._early_output:
            yield self._early_output
        with contextlib.suppress(OSError):
            while chunk := self._when_ready(select.POLLIN, self._socket.recv, _CHUNK):
                self.last_used_at = time.monotonic()
                yield chunk
        self.closed_at = time.monotonic()

    def send(self, data: bytes) -> None:
        """Send input. Raises OSError if the connection has closed."""
        while data:
            count = self._when_ready(select.POLLOUT, self._socket.send, data)
            data = data[count:]
            self.last_used_at = time.monotonic()

    def end_input(self) -> None:
        self._shut_down(socket.SHUT_WR)

    def close(self) -> None:
        self._shut_down(socket.SHUT_RDWR)

    def _shut_down(self, direction: int) -> None:
        with contextlib.suppress(OSError):  # it has closed
            socket.socket.shutdown(self._socket, direction)  # the method of a TLS socket would also stop decrypting

    def _when_ready[T](self, event: int, call: Callable[[Any], T], argument: object) -> T:
        poll = select.poll()
        poll.register(self._descriptor, event)
        while True:
            with self._in_use, contextlib.suppress(BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                return call(argument)
            poll.poll()
