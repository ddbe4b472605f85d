"""A small web server in a process of its own, so that a test can kill it.

`python -m testbed.web_server ADDRESS PORT [PEM]` starts it.

Each answer has the header `x-backend-ip` and, as its body, the head of the request. `/last-check` has
that of the last health check instead. `/die` ends the connection without
an answer; `/deaths` has the number of such requests; `/wait/N` takes N seconds; `/hold` takes until `release` is
called, or two minutes. `/check` answers 503 after `break_checks`, and each third request for `/` gets 500 after
`fail_some`. With a PEM file (certificate and key) it serves HTTPS.
"""

import asyncio
import contextlib
import os
import signal
import socket
import ssl
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar, Self

from testbed import forked_rosterd
from testbed.loopback import free_address, free_port

_START_S = 60.0
_HOLD_S = 120.0


@dataclass(frozen=True, slots=True)
class WebServer:
    """A web server that runs at `address:port`; or another server, whose program a subclass names."""

    program: ClassVar[str] = "testbed.web_server"

    address: str
    port: int
    process: forked_rosterd.ForkedProcess

    @classmethod
    def start(cls, address: str | None = None, port: int = 0, pem: Path | None = None) -> Self:
        """Start a server and return when it accepts connections. The default port is a free one."""
        address = address or free_address()
        port = port or free_port(address)
        arguments = [address, str(port), *([] if pem is None else [str(pem)])]
        with Path(os.devnull).open("rb") as nothing:
            process = forked_rosterd.start(arguments, os.environ, (nothing.fileno(), 1, 2), cls.program)
        deadline = time.monotonic() + _START_S
        while time.monotonic() < deadline:
            try:
                socket.create_connection((address, port), timeout=1).close()
            except OSError:
                time.sleep(0.01)
            else:
                return cls(address, port, process)
        process.kill()
        process.wait()
        raise RuntimeError(f"no {cls.program} at {address}:{port}")

    def release(self) -> None:
        """Answer all waiting requests for `/hold`; without effect if the server has ended."""
        self._request("/release")

    def break_checks(self) -> None:
        """Answer `/check` with 503 from now on; all other requests are served as before."""
        self._request("/checks/broken")

    def mend_checks(self) -> None:
        """Answer `/check` with 200 again."""
        self._request("/checks/good")

    def fail_some(self) -> None:
        """Answer each third request for `/` with 500 from now on; health checks are not counted."""
        self._request("/fail/some")

    def fail_none(self) -> None:
        """Answer all requests for `/` with 200 again."""
        self._request("/fail/none")

    def _request(self, path: str) -> None:
        with (
            contextlib.suppress(OSError),
            socket.create_connection((self.address, self.port), timeout=_START_S) as direct,
        ):
            direct.sendall(f"GET {path} HTTP/1.1\r\nHost: tests\r\n\r\n".encode())
            direct.recv(4096)

    def kill(self) -> None:
        """End the server at once, like a crash; a second call has no effect."""
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()


class _Handler:
    def __init__(self, address: str) -> None:
        self._address = address
        self._deaths = 0
        self._last_check = b""
        self._check_status = "200 OK"
        self._fails_some, self._requests = False, 0
        self._released = asyncio.Event()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer requests on one connection until the client ends it."""
        try:
            while await self._answer(reader, writer):
                await writer.drain()
        except OSError, asyncio.IncompleteReadError:
            return
        finally:
            writer.close()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
        head = await reader.readuntil(b"\r\n\r\n")
        path = head.split(b" ", 2)[1]
        if path == b"/die":
            self._deaths += 1
            return False
        if path.startswith(b"/wait/"):
            await asyncio.sleep(float(path.removeprefix(b"/wait/")))
        if path == b"/hold":
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_HOLD_S):
                    await self._released.wait()
        if path == b"/release":
            self._released.set()
            self._released = asyncio.Event()
        if path.startswith(b"/checks/"):
            self._check_status = "200 OK" if path.endswith(b"good") else "503 Broken"
        if path.startswith(b"/fail/"):
            self._fails_some = path.endswith(b"some")
        if b"rosterd-health-check" in head:
            self._last_check = head
        status = self._check_status if path == b"/check" else "200 OK"
        if path == b"/" and not head.startswith(b"HEAD ") and b"rosterd-health-check" not in head:
            self._requests += 1
            status = "500 Broken" if self._fails_some and self._requests % 3 == 0 else status
        body = (
            str(self._deaths).encode() if path == b"/deaths" else self._last_check if path == b"/last-check" else head
        )
        answer = f"HTTP/1.1 {status}\r\nx-backend-ip: {self._address}\r\nContent-Length: {len(body)}\r\n\r\n".encode()
        writer.write(answer if head.startswith(b"HEAD ") else answer + body)
        return True


async def _main(address: str, port: int, pem: str = "") -> None:
    context = None
    if pem:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pem)
    server = await asyncio.start_server(_Handler(address).serve, address, port, ssl=context)
    async with server:
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1], int(sys.argv[2]), *sys.argv[3:]))
