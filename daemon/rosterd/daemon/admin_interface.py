"""Starts the admin interface in two steps, so that HAProxy does not wait for the import of the HTTP server.

All that the settings can make fail happens in the first step, before the control loop runs. Clients that connect
before the second one wait in the socket's queue.
"""

import asyncio
import contextlib
import gc
import importlib
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass

import structlog

from rosterd.admin.http.certificate import ListenerCertificate, certificate_of
from rosterd.admin.http.limits import MAX_CONNECTIONS, WANTED_DESCRIPTORS, ConnectionLimits, limits_within
from rosterd.admin.http.sockets import listening
from rosterd.admin.sources import DataSources
from rosterd.settings import AdminSettings
from rosterd.system.process import raise_limit

log = structlog.get_logger(__name__)

HEAD_START_S = 0.5
"""The longest wait for the control loop. If that is held up, the interface has to say why.

The short wait also makes the import a part of the start: a later upgrade of the files cannot mix two versions.
"""
POLL_S = 0.01


@dataclass(frozen=True, slots=True)
class AdminInterface:
    """An interface that listens, and responds once `run` has loaded its server. That ends with `stack`."""

    admin: AdminSettings
    sockets: Sequence[socket.socket]
    limits: ConnectionLimits
    certificate: ListenerCertificate | None
    stack: contextlib.AsyncExitStack

    async def run(self, sources: DataSources, is_haproxy_configured: Callable[[], bool]) -> None:
        """Start the server after the control loop's head start, and wait until cancelled."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(HEAD_START_S):
                while not is_haproxy_configured():  # noqa: ASYNC110  the loop knows nothing of this interface
                    await asyncio.sleep(POLL_S)
        await asyncio.to_thread(importlib.import_module, "rosterd.admin.server")
        gc.freeze()  # as for the modules that came before
        from rosterd.admin.server import Access, serving_on  # noqa: PLC0415  the thread has loaded it

        access = Access(self.admin.hosts, self.certificate)
        await self.stack.enter_async_context(serving_on(self.sockets, self.admin.listen, sources, self.limits, access))
        await asyncio.Event().wait()


@contextlib.asynccontextmanager
async def admin_interface(admin: AdminSettings) -> AsyncIterator[AdminInterface]:
    """Listen at the admin address until the context exits. Raises AdminAddressTaken or SettingsError."""
    limits = _connection_limits()
    certificate = certificate_of(admin)
    async with contextlib.AsyncExitStack() as stack:
        sockets = await stack.enter_async_context(listening(admin.listen, admin.socket_group))
        yield AdminInterface(admin, sockets, limits, certificate, stack)


def _connection_limits() -> ConnectionLimits:
    """Return the limits, with as many connections as the process's descriptors allow."""
    descriptors = raise_limit(WANTED_DESCRIPTORS)
    limits = limits_within(descriptors)
    if limits.max_connections < MAX_CONNECTIONS:
        log.warning(
            "visitors.limited",
            descriptors=descriptors,
            connections=limits.max_connections,
            effect="the admin interface accepts fewer connections; raise the limit (LimitNOFILE=, ulimit -n)",
        )
    return limits
