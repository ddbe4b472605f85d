"""Protection against DNS rebinding: a web page whose name resolves to this machine cannot read the interface."""

import asyncio
from contextlib import closing

import aiohttp
import pytest

from rosterd.admin.http.responses import authority_of, is_allowed
from rosterd.admin.server import Access
from testbed.loopback import free_port
from testbed.reports import EARLY
from tests.support.insight import insight, serving

NAMES = frozenset({"balancer", "b1.example.org"})


@pytest.mark.parametrize(
    "host",
    [
        "127.0.0.1",
        "10.1.2.3:9780",
        "127.0.0.1.:9780",
        "[::1]:9780",
        "[fe80::1]",
        "localhost",
        "LocalHost.:9780",
        "balancer:9780",
        "B1.Example.ORG",
        "b1.example.org.",
    ],
)
def test_addresses_localhost_and_listed_names_are_allowed(host: str) -> None:
    assert is_allowed(host, NAMES)


@pytest.mark.parametrize(
    "host",
    [
        "",
        "evil.example",
        "evil.example:9780",
        "127.0.0.1.evil.example",
        "localhost.evil.example",
        "evil.balancer",
        "127.0.0.1@evil.example",
        "2130706433",
        "0x7f.1",
        "127.1",
        "127.0.0.01",
        "0177.0.0.1",
        "127.0.0.1:9780:9780",
        "[::1",
        "::1",
        "[evil.example]",
        "balancer:port",
        "balancer balancer",
    ],
)
def test_other_names_are_not_allowed(host: str) -> None:
    assert not is_allowed(host, NAMES)


@pytest.mark.parametrize(
    ("target", "authority"),
    [
        ("/", None),
        ("*", None),
        ("/v1/events?after=http://evil.example/", None),
        ("//evil.example/", None),
        ("http://evil.example", "evil.example"),
        ("HTTP://evil.example:9780/healthz", "evil.example:9780"),
        ("http://evil.example?after=1", "evil.example"),
        ("http://user@127.0.0.1/", "user@127.0.0.1"),
        ("http:///healthz", ""),
    ],
)
def test_target_in_absolute_form_has_a_host(target: str, authority: str | None) -> None:
    assert authority_of(target) == authority


async def raw(at: str, lines: str) -> tuple[str, str]:
    """Send this request head, and return the status line and the body."""
    host, port = at.split(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    with closing(writer):
        writer.write(lines.replace("\n", "\r\n").encode())
        async with asyncio.timeout(30):
            head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
    return head.splitlines()[0], body


@pytest.mark.parametrize("path", ["/", "/v1/status", "/v1/events", "/metrics", "/page.js", "/nowhere"])
async def test_request_for_an_unknown_host_gets_421_on_every_path(path: str) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with (
        serving(at, insight(lambda: EARLY), access=Access(hosts=("balancer",))),
        aiohttp.ClientSession(f"http://{at}") as session,
    ):
        async with session.get(path, headers={"Host": "evil.example"}) as answer:
            assert answer.status == 421
            text = await answer.text()
            assert "'evil.example'" in text
            assert "admin.hosts" in text
        async with session.get(path, headers={"Host": "Balancer:9780"}) as answer:
            assert answer.status == (404 if path == "/nowhere" else 200)


async def test_request_without_exactly_one_host_is_refused() -> None:
    """HTTP/1.1 requires exactly one. HTTP/1.0 does not, and health checks use it."""
    at = f"127.0.0.1:{free_port()}"
    async with serving(at, insight(lambda: EARLY)):
        assert (await raw(at, "GET /healthz HTTP/1.1\nConnection: close\n\n"))[0].startswith("HTTP/1.1 400 ")
        two = "GET /healthz HTTP/1.1\nHost: 127.0.0.1\nHost: evil.example\nConnection: close\n\n"
        assert (await raw(at, two))[0].startswith("HTTP/1.1 400 ")
        assert (await raw(at, "GET /healthz HTTP/1.0\n\n"))[0].startswith("HTTP/1.0 200 ")
        assert (await raw(at, "GET /healthz HTTP/1.0\nHost: evil.example\n\n"))[0].startswith("HTTP/1.0 421 ")


async def test_host_in_the_request_target_takes_precedence() -> None:
    """RFC 9112, section 3.2.2: the absolute form of a target takes precedence over the `Host` header."""
    at = f"127.0.0.1:{free_port()}"
    heads = {
        "GET http://evil.example/healthz HTTP/1.1\nHost: 127.0.0.1\nConnection: close\n\n": 421,
        "GET http://127.0.0.1/healthz HTTP/1.1\nHost: evil.example\nConnection: close\n\n": 421,
        "GET http://evil.example/healthz HTTP/1.0\n\n": 421,
        "GET http://LOCALHOST:9780/healthz HTTP/1.1\nHost: 127.0.0.1\nConnection: close\n\n": 200,
        "GET http://127.0.0.1/healthz HTTP/1.0\n\n": 200,
        "OPTIONS * HTTP/1.1\nHost: evil.example\nConnection: close\n\n": 421,
        "CONNECT evil.example:80 HTTP/1.1\nHost: evil.example\nConnection: close\n\n": 421,
    }
    async with serving(at, insight(lambda: EARLY)):
        assert {head: int((await raw(at, head))[0].split()[1]) for head in heads} == heads


@pytest.mark.parametrize("path", ["/", "/healthz", "/v1/status", "/v1/events", "/metrics", "/page.css", "/nowhere"])
@pytest.mark.parametrize("host", ["127.0.0.1", "evil.example"])
async def test_every_answer_has_headers_against_other_sites(path: str, host: str) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with (
        serving(at, insight(lambda: EARLY)),
        aiohttp.ClientSession(f"http://{at}") as session,
        session.get(path, headers={"Host": host}) as answer,
    ):
        assert answer.headers["X-Content-Type-Options"] == "nosniff"
        assert answer.headers["Cross-Origin-Resource-Policy"] == "same-origin"
        assert "Access-Control-Allow-Origin" not in answer.headers
        assert "Server" not in answer.headers
