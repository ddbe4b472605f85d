"""The HTTP and the certificate of a host's list, which balancers of other releases rely on."""

import asyncio
import base64
import hashlib
import subprocess
import sys
from contextlib import closing

import aiohttp
import pytest

from rosterd_node.hosts import listing, tls
from rosterd_node.hosts.list_server import MAX_REQUEST_BYTES, ListServer
from testbed.loopback import free_address

KEY = base64.b64encode(bytes(32)).decode()
PORT = 7948


def with_key():
    return {"ssl": tls.client_context(KEY), "server_hostname": tls.server_name(KEY)}


async def get(address, etag=""):
    url = f"https://{address}:{PORT}{listing.PATH}"
    async with aiohttp.request("GET", url, headers={"If-None-Match": etag}, **with_key()) as response:
        return response.status, response.headers.get("ETag"), await response.read()


async def test_certificate_is_that_of_release_0_4_0():
    async with ListServer().serving(address := free_address(), PORT, lambda: [KEY]):
        _, writer = await asyncio.open_connection(address, PORT, **with_key())
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.transport.abort()
    assert tls.server_name(KEY) == "047dbc6a0210583c.rosterd.invalid"
    assert hashlib.sha256(certificate).hexdigest() == "0a6fb89a26c299dfba2ad3fec82c86a7e9d0b34d7920b8a623c77404c9bddf07"


async def test_long_poll_ends_without_a_list_unless_there_is_a_new_one():
    server, address, unready = ListServer(), free_address(), free_address()
    server.publish({})
    async with server.serving(address, PORT, lambda: [KEY]), ListServer().serving(unready, PORT, lambda: [KEY]):
        _, etag, _ = await get(address)
        assert await asyncio.gather(get(address, etag), get(unready)) == [(304, None, b""), (503, None, b"")]

        large = {f"shop-{number}": {"role": "x" * 2000} for number in range(500)}
        asyncio.get_running_loop().call_later(0.1, server.publish, large)
        status, _, body = await get(address, etag)
        assert (status, body) == (200, listing.encode(large))


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        ("GET /other HTTP/1.1\r\nHost: a\r\n\r\n", b"404"),
        (f"HEAD {listing.PATH} HTTP/1.1\r\nHost: a\r\n\r\n", b"501"),
        ("nonsense\r\n\r\n", b"400"),
        ("GET /" + "x" * MAX_REQUEST_BYTES, b"431"),
    ],
    ids=["path", "method", "malformed", "endless"],
)
async def test_other_requests_are_refused_and_closed(sent, status):
    async with ListServer().serving(address := free_address(), PORT, lambda: [KEY]):
        reader, writer = await asyncio.open_connection(address, PORT, **with_key())
        with closing(writer):
            writer.write(sent.encode())
            assert (await reader.read()).split()[1] == status
        await writer.wait_closed()


def test_programs_of_every_host_load_no_large_library():
    program = "import sys, rosterd_node.hosts.agent, rosterd_node.registrar.host; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not {"aiohttp", "cryptography", "docker"}.intersection(loaded)
