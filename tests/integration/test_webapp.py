"""The web app as a real process: signals, invalid settings and a port in use."""

import asyncio
import os
import re
import select
import signal
import socket
import subprocess
import sys
from contextlib import asynccontextmanager, closing
from http.client import HTTPConnection
from typing import TYPE_CHECKING

from demo.local.cluster import HOME
from demo.traffic.client import get
from demo.waiting import ask_until
from testbed.loopback import free_address, free_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

TIMEOUT_S = 60.0
DELAY = b"POST /delay HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n"
"""The head of a request that sets the delay."""


def environment(address: str, port: int) -> dict[str, str]:
    """Return the environment of the app."""
    return {
        "PATH": os.environ["PATH"],
        "NODE": "s1",
        "NODE_ADDRESS": address,
        "SERVICE_PORT": str(port),
        "WEBAPP_SECRET": "what all nodes share",
    }


def spawn(environ: dict[str, str]) -> subprocess.Popen[bytes]:
    """Start the app."""
    command = [sys.executable, "-m", "webapp"]
    return subprocess.Popen(command, env=environ, cwd=HOME, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


@asynccontextmanager
async def running(address: str, port: int) -> AsyncIterator[subprocess.Popen[bytes]]:
    """Run an app that listens, and kill it at the end."""
    with spawn(environment(address, port)) as process:
        try:
            await ask_until(lambda: listens(address, port), TIMEOUT_S, "the app to listen")
            yield process
        finally:
            process.kill()


def listens(address: str, port: int) -> bool:
    """True if a connection is accepted."""
    with socket.socket() as probe:
        return probe.connect_ex((address, port)) == 0


async def ask(address: str, port: int, request: bytes) -> bytes:
    """Send a raw request and read the first piece of the answer."""
    reader, writer = await asyncio.open_connection(address, port)
    with closing(writer):
        writer.write(request)
        return await reader.readuntil(b"\r\n\r\n")


async def test_sigterm_finishes_running_requests_and_exits_0() -> None:
    """The slow answer is complete; meanwhile the app accepts no connection."""
    address = free_address()
    port = free_port(address)
    async with running(address, port) as process:
        body = b'{"delay": 6000}'
        head = b"POST /delay HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n" % len(
            body
        )
        assert b"200 OK" in await ask(address, port, head + body)
        with closing(HTTPConnection(address, port, timeout=TIMEOUT_S)) as slow:
            slow.request("GET", "/")
            # The app reads that request before it answers a later one.
            assert b"200 OK" in await ask(address, port, b"HEAD / HTTP/1.1\r\nhost: x\r\n\r\n")
            process.send_signal(signal.SIGTERM)

            await ask_until(lambda: not listens(address, port), TIMEOUT_S, "the app to stop listening")
            assert select.select([slow.sock], [], [], 0)[0] == []
            answer = slow.getresponse()
            assert answer.read().rstrip().endswith(b"}")
        await ask_until(lambda: process.poll() is not None, TIMEOUT_S, "the app to end")

    assert (answer.status, answer.headers["x-backend-ip"]) == (200, address)
    assert process.returncode == 0


async def test_head_and_body_arrive_together() -> None:
    """So a kill, as in the demo, cannot leave half a response."""
    address = free_address()
    port = free_port(address)
    async with running(address, port):
        with socket.create_connection((address, port), TIMEOUT_S) as client:
            for _ in range(200):
                client.sendall(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n")
                assert client.recv(65536).rstrip().endswith(b"}")


async def test_health_check_is_answered_without_the_delay() -> None:
    """The check is a HEAD request."""
    address = free_address()
    port = free_port(address)
    async with running(address, port):
        body = b'{"delay": 10000}'
        head = b"POST /delay HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n" % len(
            body
        )
        await ask(address, port, head + body)
        async with asyncio.timeout(9):
            assert b"200 OK" in await ask(address, port, b"HEAD / HTTP/1.1\r\nhost: x\r\n\r\n")


async def test_client_that_closes_the_connection_during_its_request_is_one_log_line() -> None:
    """There is no traceback, and the app continues."""
    address = free_address()
    port = free_port(address)
    async with running(address, port) as process:
        _, writer = await asyncio.open_connection(address, port)
        writer.write(DELAY % 99 + b"{")
        await writer.drain()
        writer.close()
        # The app reads the end of that connection before it reads this request.
        assert (await get(address, port, "/", TIMEOUT_S)).status == 200
        process.send_signal(signal.SIGTERM)
        output = (await asyncio.to_thread(process.communicate, timeout=TIMEOUT_S))[0].decode()

    assert "Traceback" not in output
    assert [event for event in re.findall(r'"event": "([^"]+)"', output) if event.startswith("request")] == [
        "request.abandoned"
    ]


def test_all_invalid_settings_are_named() -> None:
    """The exit code is 2, and there is no traceback."""
    with spawn({"PATH": os.environ["PATH"], "SERVICE_PORT": "x"}) as process:
        output = process.communicate(timeout=TIMEOUT_S)[0].decode()

    assert process.returncode == 2
    assert all(key in output for key in ("NODE:", "SERVICE_PORT:", "WEBAPP_SECRET:"))
    assert "Traceback" not in output


def test_port_in_use_is_named() -> None:
    """The exit code is 3, and there is no traceback."""
    address = free_address()
    with socket.create_server((address, 0)) as taken:
        port = taken.getsockname()[1]
        with spawn(environment(address, port)) as process:
            output = process.communicate(timeout=TIMEOUT_S)[0].decode()

    assert process.returncode == 3
    assert str(port) in output
    assert "address already in use" in output
    assert "Traceback" not in output
