"""Limits for clients of the admin interface: they can neither exhaust the daemon nor keep it from stopping."""

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from resource import RLIMIT_NOFILE, getrlimit, setrlimit

import aiohttp
import pytest
import pytest_asyncio
from structlog.testing import capture_logs

from rosterd.admin.http.contract import STREAM
from rosterd.admin.http.limits import ConnectionLimits
from rosterd.admin.http.listener import EXHAUSTED_S
from rosterd.telemetry.events import EventBuffer
from testbed.loopback import free_port
from testbed.reports import EARLY
from tests.support.insight import insight, serving
from tests.support.waiting import until
from tests.unit.idle_clock import IdleClock

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Connect = Callable[..., Awaitable[Streams]]

SMALL = ConnectionLimits(max_connections=3, head_s=0.2, idle_s=0.2, read_check_interval_s=0.1, stop_s=0.1)
SOON = ConnectionLimits(stop_s=0.1)
WHOLE = 10_000_000
"""A list of events with this number of bytes does not fit into the buffers of a socket."""


def full() -> EventBuffer:
    """Return a history whose list has more than that number of bytes."""
    history = EventBuffer("ab12")
    for _ in range(1000):
        history.record(None, "info", {"event": "member.updated", "level": "info", "detail": ["x" * 1000] * 10})
    return history


@pytest_asyncio.fixture
async def listen() -> AsyncIterator[str]:
    """Serve with low limits, and yield the address."""
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY, full()), SMALL):
        yield at


@pytest_asyncio.fixture
async def connect() -> AsyncIterator[Connect]:
    """Yield a function that connects. Its connections are closed at the end, also if the test fails."""

    async def connect(listen: str, request: str = "", made: socket.socket | None = None, **headers: str) -> Streams:
        """Connect with a small receive buffer and send this request, if any. `made` is an optional socket to use."""
        host, port = listen.split(":")
        raw = opened.enter_context(made or socket.socket())
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        raw.setblocking(False)
        await asyncio.get_running_loop().sock_connect(raw, (host, int(port)))
        reader, writer = await asyncio.open_connection(sock=raw, limit=1024)
        opened.callback(writer.close)
        if request:
            lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": "127.0.0.1", **headers}.items())
            writer.write(f"GET {request} HTTP/1.1\r\n{lines}\r\n".encode())
        return reader, writer

    with ExitStack() as opened:
        yield connect


async def is_ended(reader: asyncio.StreamReader) -> bool:
    """Return True if the server closes the connection soon. Data before the end is read."""
    try:
        async with asyncio.timeout(30):
            while await reader.read(65536):
                pass
    except TimeoutError:
        return False
    except ConnectionError:
        pass
    return True


async def test_connection_without_a_complete_request_is_closed(listen: str, connect: Connect) -> None:
    """This holds for a silent connection and for an incomplete request head."""
    idle, _ = await connect(listen)
    half, half_writer = await connect(listen)
    half_writer.write(b"GET / HTTP/1.1\r\nHo")
    assert await is_ended(idle)
    assert await is_ended(half)


async def test_new_connection_replaces_the_oldest_silent_one(connect: Connect) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY), ConnectionLimits(max_connections=3, head_s=600, idle_s=600)):
        follower, follower_writer = await connect(at, "/v1/events", Accept=STREAM)
        assert (await follower.readline()).startswith(b"HTTP/1.1 200")
        oldest, _ = await connect(at)
        younger, younger_writer = await connect(at)
        new_reader, _ = await connect(at, "/healthz")
        assert (await new_reader.readline()).startswith(b"HTTP/1.1 200")
        assert await is_ended(oldest)
        younger_writer.write(b"GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        assert (await younger.readline()).startswith(b"HTTP/1.1 200")
        assert not follower_writer.is_closing()


async def test_new_connection_is_closed_while_streams_use_all_connections(connect: Connect) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY), ConnectionLimits(max_connections=2, max_streams=2)):
        followers = [await connect(at, "/v1/events", Accept=STREAM) for _ in range(2)]
        for reader, _ in followers:
            assert (await reader.readline()).startswith(b"HTTP/1.1 200")
        new_reader, _ = await connect(at, "/healthz")
        assert await is_ended(new_reader)


async def test_silent_connections_do_not_lock_out_a_request(connect: Connect) -> None:
    at = f"127.0.0.1:{free_port()}"
    limits = ConnectionLimits(max_connections=20, head_s=600)
    async with serving(at, insight(lambda: EARLY), limits):
        for _ in range(3 * limits.max_connections):
            await connect(at)
        reader, _ = await connect(at, "/readyz")
        assert (await reader.readline()).startswith(b"HTTP/1.1 503 ")


async def test_head_that_arrives_byte_by_byte_does_not_extend_its_deadline(connect: Connect) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY), ConnectionLimits(head_s=2.0, idle_s=600)):
        reader, writer = await connect(at, "/healthz")
        assert (await reader.readline()).startswith(
            b"HTTP/1.1 200"
        )  # from now on, the connection is idle and has a long timeout

        async def drip() -> None:
            with suppress(ConnectionError):
                while True:
                    writer.write(b"G")
                    await writer.drain()
                    await asyncio.sleep(0.05)

        dripping = asyncio.create_task(drip())
        assert await is_ended(reader)
        dripping.cancel()


@contextmanager
def no_free_descriptors() -> Iterator[None]:
    """Prevent this process from opening more files and sockets."""
    soft, hard = getrlimit(RLIMIT_NOFILE)
    setrlimit(RLIMIT_NOFILE, (0, hard))
    try:
        yield
    finally:
        setrlimit(RLIMIT_NOFILE, (soft, hard))


HEALTHZ = b"GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n"


@pytest.mark.parametrize(
    "rest",
    [
        b"Transfer-Encoding: chunked\r\n\r\nno number of a chunk\r\n",
        b"Content-Encoding: gzip\r\nContent-Length: 8\r\n\r\nnot gzip",
        b"\r\n\0 no request\r\n\r\n",
    ],
    ids=["chunks", "compressed", "another request"],
)
async def test_data_after_the_head_of_a_request_is_not_parsed(rest: bytes, connect: Connect) -> None:
    """Parsing a body uses time of the event loop: 8 clients that sent compressed zeros delayed a join by 4.5 s."""
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY), SOON):
        reader, writer = await connect(at)
        writer.write(HEALTHZ + rest)
        answer = await reader.read(-1)  # until the connection is closed
        assert answer.startswith(b"HTTP/1.1 200 ")
        assert b"\r\nConnection: close\r\n" in answer
        assert answer.count(b"HTTP/1.1 ") == 1


async def test_head_of_a_request_may_be_split_at_every_byte(connect: Connect) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY)):
        reader, writer = await connect(at)
        writer.transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for _ in range(2):
            for byte in b"\r\n" + HEALTHZ + b"\r\n":
                writer.write(bytes([byte]))
                await asyncio.sleep(0.001)
            head = await reader.readuntil(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 200 ")
            assert await reader.readexactly(len(b'{"alive": true}')) == b'{"alive": true}'


async def test_lack_of_descriptors_pauses_accepting_and_closes_a_silent_connection(connect: Connect) -> None:
    """By itself, asyncio would retry at once and forever, and log a traceback each time."""
    at = f"127.0.0.1:{free_port()}"
    loop = asyncio.get_running_loop()
    async with serving(at, insight(lambda: EARLY), ConnectionLimits(head_s=600)):
        silent, _ = await connect(at)
        served, _ = await connect(at, "/healthz")
        assert (await served.readline()).startswith(b"HTTP/1.1 200")  # the silent connection was accepted earlier
        with socket.socket() as made, capture_logs() as lines:
            began_at = loop.time()
            async with asyncio.timeout(60):
                with no_free_descriptors():
                    new_reader, _ = await connect(at, "/healthz", made)
                    while len(lines) < 3:  # noqa: ASYNC110  the log has no event to wait for
                        await asyncio.sleep(0.01)
                    assert loop.time() - began_at >= 2 * EXHAUSTED_S
                    assert await is_ended(silent)
                assert (await new_reader.readline()).startswith(b"HTTP/1.1 200")
            assert {line["event"] for line in lines} == {"visitors.not_accepted"}


async def test_error_answers_do_not_name_the_server_software(connect: Connect) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY)):
        reader, writer = await connect(at)
        writer.write(b"nonsense\r\n\r\n")
        head = (await reader.readuntil(b"\r\n\r\n")).decode().lower().splitlines()
        assert head[0].startswith("http/1.1 400 ")
        assert "x-content-type-options: nosniff" in head
        assert "cross-origin-resource-policy: same-origin" in head
        assert not [line for line in head if line.startswith("server:") or "aiohttp" in line]
        assert await is_ended(reader)


async def test_client_that_reads_nothing_is_disconnected(listen: str, connect: Connect) -> None:
    """All connections were used by such clients, and the next client is served."""
    stuck = [await connect(listen, "/v1/events") for _ in range(SMALL.max_connections)]
    async with aiohttp.ClientSession() as session, asyncio.timeout(30):
        status = 0
        while status != 200:
            try:
                async with session.get(f"http://{listen}/healthz") as response:
                    status = response.status
            except aiohttp.ClientError:
                await asyncio.sleep(0.02)
    for reader, _ in stuck:
        assert await is_ended(reader)


async def test_visitor_that_leaves_during_a_long_answer_is_no_error(
    caplog: pytest.LogCaptureFixture, connect: Connect
) -> None:
    """A command gives up after some seconds, and a browser when its page is left."""
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY, full())):
        tasks = len(asyncio.all_tasks())
        reader, writer = await connect(at, "/v1/events")
        assert (await reader.readline()).startswith(b"HTTP/1.1 200")
        writer.close()
        await until(lambda: len(asyncio.all_tasks()) <= tasks)
    assert [record.getMessage() for record in caplog.records if record.name == "aiohttp.server"] == []


async def test_client_that_reads_slowly_is_not_disconnected(connect: Connect, idle_clock: IdleClock) -> None:
    """It reads some data between two checks, and gets the whole answer."""
    at = f"127.0.0.1:{free_port()}"
    limits = ConnectionLimits(read_check_interval_s=600, stop_s=0.1)
    async with serving(at, insight(lambda: EARLY, full()), limits):
        reader, _ = await connect(at, "/v1/events")
        assert (await reader.readline()).startswith(b"HTTP/1.1 200")
        for _ in range(4):
            await idle_clock.skip(limits.read_check_interval_s)
            await reader.readexactly(WHOLE // 4)  # raises if the connection is closed


async def test_clients_do_not_keep_the_daemon_from_stopping(connect: Connect) -> None:
    """By itself, aiohttp would wait a minute for a client that reads nothing or sends no request."""
    at = f"127.0.0.1:{free_port()}"
    async with asyncio.timeout(40):
        async with serving(at, insight(lambda: EARLY, full()), SOON):
            connected = [await connect(at, request) for request in ("/v1/events", "/v1/events?limit=999", "")]
            assert (await connected[0][0].readline()).startswith(b"HTTP/1.1 200")
