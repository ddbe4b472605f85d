"""A web server whose answers do not end: `python -m tests.support.long_server ADDRESS PORT`.

`/download` sends a line every 50 ms, without end. A request with `Upgrade: websocket` becomes a connection whose lines
are sent back. Every other request gets an empty answer, with the header
`x-backend-ip`.
"""

import asyncio
import socket
import sys
from contextlib import suppress
from functools import partial
from typing import ClassVar, Self

from testbed.web_server import WebServer

ANSWER_S = 10.0
_LINE = b"4\r\nmore\r\n"

_KEY, _ACCEPT = "dGhlIHNhbXBsZSBub25jZQ==", b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
"""The example of RFC 6455: HAProxy compares the answer to a WebSocket with the key of its request."""

_SWITCHED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: "


class LongServer(WebServer):
    """A server with endless answers, in a process of its own."""

    program: ClassVar[str] = "tests.support.long_server"


class LongRequest:
    """A download or a WebSocket in progress, perhaps through a balancer."""

    def __init__(self, address: str, port: int, host: str, *headers: str) -> None:
        """Send the request and read the head of its answer."""
        self._socket = socket.create_connection((address, port), timeout=ANSWER_S)
        self._lines = self._socket.makefile("rb")
        lines = ("GET /download HTTP/1.1", f"Host: {host}", *headers, "", "")
        self._socket.sendall("\r\n".join(lines).encode())
        self.client = "{}:{}".format(*self._socket.getsockname())
        self.status = int(self._lines.readline().split()[1])
        while self._lines.readline().strip():
            pass

    @classmethod
    def websocket(cls, address: str, port: int, host: str) -> Self:
        """Open a WebSocket."""
        key, version = f"Sec-WebSocket-Key: {_KEY}", "Sec-WebSocket-Version: 13"
        return cls(address, port, host, "Connection: Upgrade", "Upgrade: websocket", key, version)

    def is_open(self, text: str = "more") -> bool:
        """True if more of the answer arrives; for a WebSocket, if the server sends this text back."""
        with suppress(OSError):
            if self.status == 101:
                self._socket.sendall(f"{text}\r\n".encode())
                return self._lines.readline() == f"{text}\r\n".encode()
            return self._lines.readline() + self._lines.readline() == _LINE
        return False

    def close(self) -> None:
        """End the connection."""
        self._lines.close()
        self._socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


async def _serve(address: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError, asyncio.IncompleteReadError):
        while True:
            head = await reader.readuntil(b"\r\n\r\n")
            if b"upgrade: websocket" in head.lower():
                writer.write(_SWITCHED + _ACCEPT + b"\r\n\r\n")
                while line := await reader.readline():
                    writer.write(line)
                break
            if head.startswith(b"GET /download "):
                writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                while not writer.is_closing():
                    writer.write(_LINE)
                    await writer.drain()
                    await asyncio.sleep(0.05)
            writer.write(f"HTTP/1.1 200 OK\r\nx-backend-ip: {address}\r\nContent-Length: 0\r\n\r\n".encode())
    writer.close()


async def _main(address: str, port: int) -> None:
    server = await asyncio.start_server(partial(_serve, address), address, port)
    async with server:
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1], int(sys.argv[2])))
