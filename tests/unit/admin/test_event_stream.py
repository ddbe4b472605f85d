"""`/v1/events` over HTTP: a list or a stream of events."""

import asyncio
import json
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import aiohttp
import pytest
import pytest_asyncio

from rosterd.admin.http.contract import STREAM
from rosterd.admin.http.limits import MAX_STREAMS
from rosterd.telemetry.events import EventBuffer
from testbed.loopback import free_port
from testbed.reports import EARLY
from tests.support.insight import insight, serving

LONG = ["x" * 2_000] * 25
"""A value that the history keeps whole. Longer texts and lists are truncated."""

MANY = 400
"""The number of events whose data, 20 MB with such a value, exceeds the buffers of a connection."""


@dataclass(frozen=True)
class Daemon:
    """The admin interface of a daemon with this history."""

    history: EventBuffer
    base: str
    session: aiohttp.ClientSession

    def record_events(self, *names: str, **fields: object) -> None:
        """Record these events."""
        for name in names:
            self.history.record(None, "info", {"event": name, "level": "info", **fields})

    @asynccontextmanager
    async def stream(self, after: str = "", **headers: str) -> AsyncIterator[aiohttp.StreamReader]:
        """Follow the stream, and yield its reader."""
        url = f"{self.base}/v1/events" + (f"?after={after}" if after else "")
        async with self.session.get(url, headers={"Accept": STREAM, **headers}) as response:
            assert response.status == 200
            assert response.headers["Content-Type"] == STREAM
            assert await next_message(response.content) == {"retry": "1000"}
            yield response.content


async def next_message(reader: aiohttp.StreamReader) -> dict[str, str]:
    """Return the fields of the next message in the stream."""
    text = await asyncio.wait_for(reader.readuntil(b"\n\n"), 5)
    return dict(line.split(": ", 1) for line in text.decode().strip().split("\n"))


async def next_event(reader: aiohttp.StreamReader) -> dict[str, Any]:
    """Return the next event. Its id equals that of the message."""
    message = await next_message(reader)
    event: dict[str, Any] = json.loads(message["data"])
    assert message["id"] == event["id"]
    return event


@pytest_asyncio.fixture
async def daemon() -> AsyncIterator[Daemon]:
    """Serve an empty history on loopback."""
    history = EventBuffer("ab12")
    listen = f"127.0.0.1:{free_port()}"
    async with serving(listen, insight(lambda: EARLY, history)), aiohttp.ClientSession() as session:
        yield Daemon(history, f"http://{listen}", session)


async def listed(daemon: Daemon, query: str = "") -> list[str]:
    """Return the names of the listed events."""
    async with daemon.session.get(f"{daemon.base}/v1/events{query}") as response:
        assert response.status == 200
        return [event["event"] for event in (await response.json())["events"]]


async def test_list_has_the_newest_events(daemon: Daemon) -> None:
    """The list has all stored events, or the newest ones up to `limit`."""
    assert await listed(daemon) == []
    daemon.record_events("member.joined", "servers.changed", "member.left", trace="ab12.1")
    assert await listed(daemon) == ["member.joined", "servers.changed", "member.left"]
    assert await listed(daemon, "?limit=2") == ["servers.changed", "member.left"]


@pytest.mark.parametrize("limit", ["0", "-1", "x", "1001", "", "9" * 5000])
async def test_invalid_limit_is_refused(daemon: Daemon, limit: str) -> None:
    """The answer names the parameter and its range."""
    async with daemon.session.get(f"{daemon.base}/v1/events?limit={limit}") as response:
        assert response.status == 400
        assert (await response.text()).startswith("limit: should be a number from 1 to 1000")


async def test_stream_has_each_new_event_with_its_fields(daemon: Daemon) -> None:
    daemon.record_events("daemon.started")
    async with daemon.stream() as reader:
        daemon.record_events("member.joined", member="web\n1", trace="ab12.1")
        event = await next_event(reader)
    assert event == {"id": "ab12-2", "event": "member.joined", "level": "info", "member": "web\n1", "trace": "ab12.1"}


async def test_reconnected_client_misses_no_event(daemon: Daemon) -> None:
    """It sends the header of a browser or the query parameter."""
    daemon.record_events("one", "two")
    async with daemon.stream(**{"Last-Event-ID": "ab12-1"}) as reader:
        assert (await next_event(reader))["event"] == "two"
    async with daemon.stream(after="ab12-1") as reader:
        assert (await next_event(reader))["event"] == "two"


async def test_value_without_a_json_type_is_shown_as_in_the_log(daemon: Daemon) -> None:
    """A field may have a value of any type."""
    daemon.record_events("seed.join_failed", seed={1})
    async with daemon.session.get(f"{daemon.base}/v1/events") as response:
        assert (await response.json())["events"][0]["seed"] == "{1}"


async def test_slow_client_does_not_delay_other_clients(daemon: Daemon) -> None:
    """It reads nothing while more events are sent than its buffers hold. The other clients get each event at once."""
    host, port = daemon.base.removeprefix("http://").split(":")
    with socket.create_connection((host, int(port))) as slow:
        slow.sendall(f"GET /v1/events HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: {STREAM}\r\n\r\n".encode())
        async with daemon.stream() as reader:
            for number in range(MANY):
                daemon.record_events("member.updated", detail=LONG, number=number)
                assert (await next_event(reader))["number"] == number


async def test_number_of_streams_is_limited(daemon: Daemon) -> None:
    """Another client gets 503 with a time to retry. The list is still available."""
    host, port = daemon.base.removeprefix("http://").split(":")
    followers = []
    try:
        for _ in range(MAX_STREAMS):
            reader, writer = await asyncio.open_connection(host, int(port))
            followers.append(writer)
            writer.write(f"GET /v1/events HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: {STREAM}\r\n\r\n".encode())
            await reader.readuntil(b"retry: ")
        async with daemon.session.get(f"{daemon.base}/v1/events", headers={"Accept": STREAM}) as response:
            assert (response.status, response.headers["Retry-After"]) == (503, "10")
        assert await listed(daemon) == []
    finally:
        for writer in followers:
            writer.close()


async def test_stopping_daemon_ends_its_streams() -> None:
    """Clients get the last events. The daemon does not wait until they disconnect."""
    history = EventBuffer("ab12")
    listen = f"127.0.0.1:{free_port()}"
    async with aiohttp.ClientSession() as session:
        async with asyncio.timeout(10):
            async with serving(listen, insight(lambda: EARLY, history)):
                response = await session.get(f"http://{listen}/v1/events", headers={"Accept": STREAM})
                await next_message(response.content)
                history.record(None, "info", {"event": "daemon.stopped", "level": "info"})
            assert (await next_event(response.content))["event"] == "daemon.stopped"
            assert await response.content.read() == b""


async def test_stopping_daemon_does_not_wait_for_a_client_that_reads_nothing(open_connection) -> None:
    """The data exceeds all buffers, so the client is disconnected after a deadline."""
    history = EventBuffer("ab12")
    port = free_port()
    async with asyncio.timeout(30):
        async with serving(f"127.0.0.1:{port}", insight(lambda: EARLY, history)):
            reader, writer = await open_connection("127.0.0.1", port)
            writer.write(f"GET /v1/events HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: {STREAM}\r\n\r\n".encode())
            await reader.readuntil(b"retry: ")
            for _ in range(MANY):
                history.record(None, "info", {"event": "member.updated", "level": "info", "detail": LONG})


async def test_stream_is_not_cached(daemon: Daemon) -> None:
    async with daemon.session.get(f"{daemon.base}/v1/events", headers={"Accept": STREAM}) as response:
        assert response.headers["Cache-Control"] == "no-store"
