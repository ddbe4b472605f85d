"""Repeats the health check of each server that is alone in a service whose checks are ignored.

HAProxy cannot try such a check: if it failed, the last server of the service would be down. So rosterd makes the same
request itself, and has HAProxy check the server again once that succeeds.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from rosterd.model import Server, ServerKey
from rosterd.settings import CheckSettings, ServiceSettings
from rosterd.system.ticks import pause
from rosterd.system.unverified_tls import unverified_tls
from rosterd.weights.panic_mode import PanicMode

CHECK_EVERY_S: Final = 1.0

CONNECT_WITHIN_S: Final = 2.0
"""A server without TLS may never answer a handshake."""

OwnCheck = Callable[[Server, ServiceSettings], Awaitable[bool]]
"""Makes the request of a service's check to a server; returns whether the server passes."""

_MAX_ANSWER: Final = 16384
"""HAProxy does not read more of an answer either."""


@dataclass(slots=True, kw_only=True, eq=False)
class LoneServers:
    """Keeps which of these servers pass. `changed` wakes the loop."""

    services: Callable[[], tuple[ServiceSettings, ...]]
    panic_modes: Callable[[], Mapping[str, PanicMode]]
    changed: Callable[[], object]
    own_check: OwnCheck
    passing: frozenset[ServerKey] = field(default=frozenset(), init=False)

    async def run(self) -> None:
        """Check until cancelled."""
        while True:
            await self.check()
            await pause(CHECK_EVERY_S)

    async def check(self) -> None:
        """Check each of these servers once."""
        panic_modes, found = self.panic_modes(), dict[ServerKey, tuple[Server, ServiceSettings]]()
        for service in self.services():
            if (panic_mode := panic_modes.get(service.name)) and (name := panic_mode.lone_server):
                found[service.name, name] = panic_mode.checks.servers[name], service
        results = await asyncio.gather(*(self.own_check(server, service) for server, service in found.values()))
        passing = frozenset(key for key, result in zip(found, results, strict=True) if result)
        if passing != self.passing:
            self.passing = passing
            self.changed()


async def passes(server: Server, service: ServiceSettings) -> bool:
    """Return whether a server answers as its service's check requires, in plain text or over TLS.

    The template decides which of them HAProxy uses, and whether it verifies the certificate. If the server passes here,
    HAProxy checks it again.
    """
    return await _passes_by(None, server, service) or await _passes_by(unverified_tls(), server, service)


async def _passes_by(tls: ssl.SSLContext | None, server: Server, service: ServiceSettings) -> bool:
    check = service.check
    try:
        async with asyncio.timeout(check.timeout_s):
            async with asyncio.timeout(CONNECT_WITHIN_S):
                reader, writer = await asyncio.open_connection(str(server.address), check.port or server.port, ssl=tls)
            try:
                return await (_answers_http if service.mode == "http" else _answers_tcp)(check, reader, writer)
            finally:
                writer.close()
    except (OSError, ValueError):  # ValueError: the line of the status does not end
        return False


async def _answers_http(check: CheckSettings, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
    version = f"HTTP/1.1\r\nHost: {check.host}\r\nConnection: close" if check.host else "HTTP/1.0"
    writer.write(f"{check.method} {check.path} {version}\r\nUser-Agent: rosterd-health-check\r\n\r\n".encode())
    answer, _, rest = (await reader.readline()).decode("latin-1").partition(" ")
    ranges = (each.split("-") for each in str(check.status).split(","))
    return answer.startswith("HTTP/") and any(each[0] <= rest[:3] <= each[-1] for each in ranges)


async def _answers_tcp(check: CheckSettings, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
    writer.write(check.send.encode())
    answer, expected = b"", check.expect.encode()
    while expected not in answer:
        part = await reader.read(_MAX_ANSWER)
        if not part or len(answer) > _MAX_ANSWER:
            return False
        answer += part
    return True
