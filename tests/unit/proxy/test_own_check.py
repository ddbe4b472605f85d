"""The daemon's own check of a server has the same result as HAProxy's."""

import asyncio
import ssl
from collections.abc import Mapping
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from rosterd.model import AdminState, Server
from rosterd.proxy.own_check import passes
from rosterd.settings import ProxySettings, ServiceSettings
from rosterd.settings.schema import effective_service
from testbed.authority import authority
from tests.unit.idle_clock import run_in_idle_time

TCP = {"mode": "tcp", "bind": "127.0.0.1:1"}
PING = {**TCP, "check": {"send": "PING\r\n", "expect": "+PONG"}}
H2 = {"protocol": "h2"}


def h2_headers(block: str) -> bytes:
    """Return a HEADERS frame with these hexadecimal fields."""
    return len(bytes.fromhex(block)).to_bytes(3) + bytes.fromhex(f"01 04 00000001 {block}")


async def check(
    answer: bytes | None, settings: Mapping[str, object], tls: ssl.SSLContext | None = None
) -> tuple[bool, bytes]:
    """Return if a server with this answer passes, and the request that it got. Without an answer it does not accept."""
    asked, served = b"", asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal asked
        asked = await reader.read(1000)
        writer.write(answer or b"")
        writer.close()
        served.set()

    listener = await asyncio.start_server(serve, "127.0.0.1", ssl=tls)
    async with listener:
        port = listener.sockets[0].getsockname()[1]
        if answer is None:
            listener.close()
        server = Server("a", 1, IPv4Address("127.0.0.1"), port, 100, AdminState.READY)
        result = await passes(server, effective_service(ServiceSettings(name="web", **settings), ProxySettings()))
        if result:
            await served.wait()
        return result, asked


@pytest.mark.parametrize(
    ("answer", "settings", "expected"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\n", {}, True),
        (b"HTTP/1.1 200 OK\r\nServer: x\r\n", {}, False),
        (b"HTTP/1.1 200 OK\r\nno field\r\n\r\n", {}, False),
        (b"HTTP/1.1 2000 OK\r\n\r\n", {}, False),
        (b"HTTP/1.1 200\nServer: x\n\n", {}, True),
        (b"HTTP/1.1 302 Found\r\n\r\n", {}, True),
        (b"HTTP/1.1 401 Login\r\n\r\n", {}, True),
        (b"HTTP/1.1 401 Login\r\n\r\n", {"check": {"path": "/"}}, False),
        (b"HTTP/1.1 503 Broken\r\n\r\n", {}, False),
        (b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n\r\n", {}, True),
        (b"HTTP/1.1 400 Plain request to a TLS port\r\n\r\n", {"server_tls": {"verify": False}}, False),
        (b"HTTP/1.1 200 OK\r\n\r\n", H2, False),
        (h2_headers("88"), H2, True),
        (h2_headers("8e"), H2, False),
        (h2_headers("3fe11f 48 82 6402"), H2 | {"check": {"status": 302}}, True),
        (h2_headers("48 83 6c0cff"), H2 | {"check": {"status": 503}}, True),
        (h2_headers("08 03 313033") + h2_headers("40 07 3a737461747573 03 323031"), H2, True),
        (h2_headers(""), H2, False),
        (b"200 220\r\n", {}, False),
        (b"", {}, False),
        (None, {}, False),
        (b"HTTP/1.1 503 Maintenance\r\n\r\n", {"check": {"type": "connect"}}, True),
        (None, {"check": {"type": "connect"}}, False),
        (b"", TCP, True),
        (None, TCP, False),
        (b"+PONG\r\n", PING, True),
        (b"-LOADING\r\n", PING, False),
    ],
)
def test_server_passes_with_an_expected_answer(
    answer: bytes | None,
    settings: Mapping[str, object],
    expected: bool,  # noqa: FBT001
) -> None:
    assert run_in_idle_time(check(answer, settings))[0] is expected


@pytest.mark.parametrize(
    ("answer", "expected"), [(b"HTTP/1.1 200 OK\r\n\r\n", True), (b"HTTP/1.1 503 Broken\r\n\r\n", False)]
)
def test_server_may_use_tls(tmp_path: Path, answer: bytes, expected: bool) -> None:  # noqa: FBT001
    """HAProxy uses TLS where the template has `ssl` in a `default-server` line."""
    bundle = tmp_path / "server.pem"
    bundle.write_bytes(authority().issue("web").bundle)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(bundle)
    assert run_in_idle_time(check(answer, {}, tls))[0] is expected


def test_request_is_that_of_the_settings() -> None:
    settings = {"check": {"method": "GET", "path": "/ready"}}
    has_passed, request = run_in_idle_time(check(b"HTTP/1.0 200 OK\r\n\r\n", settings))
    assert has_passed
    assert request.startswith(b"GET /ready HTTP/1.0\r\n")
