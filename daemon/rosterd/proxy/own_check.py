"""The daemon's own health check of a server: the request that the shipped template has HAProxy make."""

import asyncio
import re
import ssl
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import Final

from rosterd.model import Server
from rosterd.proxy import http2
from rosterd.services.servers import ServerTlsSettings
from rosterd.settings import CheckSettings, ServiceSettings

CONNECT_WITHIN_S: Final = 2.0
"""A server without TLS may never answer a handshake."""

_MAX_ANSWER: Final = 16384
"""HAProxy does not read more of an answer either."""

_FAILURES: Final = (OSError, EOFError, ValueError)
"""ValueError: the response is not one of this protocol."""

_STATUS_LINE: Final = re.compile(rb"HTTP/[0-9]\.[0-9] +([0-9]{3})\s")
_HEADER_LINE: Final = re.compile(rb"[-!#$%&'*+.^_`|~0-9A-Za-z]+:|[ \t]")
"""A field, or the continuation of one."""

_CONTEXT_LOCK: Final = threading.Lock()

_OF_A_TEMPLATE: Final = ServerTlsSettings(verify=False)

OwnCheck = Callable[[Server, ServiceSettings], Awaitable[bool]]
"""Makes the request of a service's check to a server; returns whether the server passes."""


async def passes(server: Server, service: ServiceSettings) -> bool:
    """Return whether a server answers as its service's check requires; `service` has its effective values.

    Without `server_tls`, a template may still use TLS. If the server passes here, HAProxy checks it again.
    """
    if service.server_tls:
        return await passes_by(service.server_tls, server, service)
    return await passes_by(None, server, service) or await passes_by(_OF_A_TEMPLATE, server, service)


async def passes_exactly(server: Server, service: ServiceSettings) -> bool:
    """Return whether a server passes its service's check with exactly the service's TLS settings."""
    return await passes_by(service.server_tls, server, service)


async def passes_by(tls: ServerTlsSettings | None, server: Server, service: ServiceSettings) -> bool:
    try:
        async with _connection(tls, server, service) as (reader, writer):
            return await _answers(service, reader, writer)
    except _FAILURES:
        return False


async def status_of(server: Server, service: ServiceSettings, headers: Mapping[str, str]) -> int:
    """Return the status of the response to the service's check, with these headers added; 0 without a response."""
    try:
        async with _connection(service.server_tls, server, service) as (reader, writer):
            return await _status(service, headers, reader, writer)
    except _FAILURES:
        return 0


@asynccontextmanager
async def _connection(
    tls: ServerTlsSettings | None, server: Server, service: ServiceSettings
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    check = service.check
    async with asyncio.timeout(check.timeout_s):
        context = await tls_context(tls, service.protocol) if tls else None
        async with asyncio.timeout(CONNECT_WITHIN_S):
            reader, writer = await asyncio.open_connection(
                str(server.address), check.port or server.port, ssl=context, server_hostname=tls and tls.name
            )
        try:
            yield reader, writer
        finally:
            writer.close()


async def tls_context(tls: ServerTlsSettings, protocol: str) -> ssl.SSLContext:
    return await asyncio.to_thread(_shared_context, tls, protocol)


def _shared_context(tls: ServerTlsSettings, protocol: str) -> ssl.SSLContext:
    with _CONTEXT_LOCK:  # or each check of a burst would read the CAs
        return _context(tls, protocol, int(time.monotonic() // 60))


@lru_cache(maxsize=32)
def _context(tls: ServerTlsSettings, protocol: str, _minute: int) -> ssl.SSLContext:
    """Reading the system's CAs is slow, so a context is kept; for a minute, since its files may be renewed."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = tls.verify and bool(tls.name)
    if not tls.verify:
        context.verify_mode = ssl.CERT_NONE
    elif tls.ca_file:
        context.load_verify_locations(tls.ca_file)
    else:
        context.load_default_certs()
    if tls.certificate_file:
        key = tls.certificate_file.with_name(f"{tls.certificate_file.name}.key")  # HAProxy looks there too
        context.load_cert_chain(tls.certificate_file, key if key.exists() else None, password="")
    if protocol == "h2":
        context.set_alpn_protocols(["h2"])
    return context


async def _answers(service: ServiceSettings, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
    check = service.check
    if service.mode == "tcp":
        return await _answers_tcp(check, reader, writer)
    if check.type == "connect":
        return True
    status = await _status(service, {}, reader, writer)
    ranges = (each.split("-") for each in str(check.status).split(","))
    return any(int(each[0]) <= status <= int(each[-1]) for each in ranges)


async def _status(
    service: ServiceSettings, added: Mapping[str, str], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> int:
    tls = writer.get_extra_info("ssl_object")
    is_h2 = tls.selected_alpn_protocol() == "h2" if tls else service.protocol == "h2"
    headers = {**_headers(service.check), **added}
    return await (_status_by_h2 if is_h2 else _status_by_h1)(service.check, headers, reader, writer)


def _headers(check: CheckSettings) -> dict[str, str]:
    grpc = {"content-type": "application/grpc", "te": "trailers"} if str(check.method) == "POST" else {}
    forwarded = {"x-forwarded-proto": "https"} if check.https else {}
    return {"user-agent": "rosterd-health-check", **forwarded, **grpc}


async def _status_by_h1(
    check: CheckSettings, headers: Mapping[str, str], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> int:
    version = f"HTTP/1.1\r\nHost: {check.host}\r\nConnection: close" if check.host else "HTTP/1.0"
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    writer.write(f"{check.method} {check.path} {version}\r\n{lines}\r\n".encode())
    while True:
        status = await _read_head(reader)
        if status >= 200:  # otherwise it is an interim response, such as early hints
            return status


async def _read_head(reader: asyncio.StreamReader) -> int:
    """Read the head of a response, and return its status. HAProxy too accepts only a complete and valid head."""
    status_line = _STATUS_LINE.match(await reader.readline())
    if status_line is None:
        raise ValueError("no status line")
    while (line := await reader.readline()) not in (b"\r\n", b"\n"):
        if not _HEADER_LINE.match(line):
            raise ValueError("the head is invalid or cut short")
    return int(status_line[1])


async def _status_by_h2(
    check: CheckSettings, headers: Mapping[str, str], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> int:
    scheme = "https" if writer.get_extra_info("ssl_object") else "http"
    target = {":method": check.method, ":scheme": scheme, ":authority": str(check.host), ":path": str(check.path)}
    return await http2.status_of({**target, **headers}, reader, writer)


async def _answers_tcp(check: CheckSettings, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
    writer.write(check.send.encode())
    answer = b""
    expected = check.expect.encode()
    while expected not in answer:
        part = await reader.read(_MAX_ANSWER)
        if not part or len(answer) > _MAX_ANSWER:
            return False
        answer += part
    return True
