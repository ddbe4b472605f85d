"""Serves a host's list to the holders of the gossip key."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import time
from typing import TYPE_CHECKING

from aiohttp import web

from rosterd_node.hosts import listing, tls
from rosterd_node.hosts.readers import Readers

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Collection, Iterable

HANDSHAKE_WITHIN_S = 5.0


class ListServer:
    """Responds with 503 until the first list is published, since an empty list would remove all servers."""

    def __init__(self) -> None:
        self.readers = Readers()
        self._body = b""
        self._etag = ""
        self._changed = asyncio.Event()

    def publish(
        self,
        containers: listing.Listing,
        roles: Collection[str] | None = None,
        *,
        is_alone: bool = False,
        problems: Iterable[listing.Problem] = (),
        stopped: Collection[str] | None = None,
    ) -> None:
        body = listing.encode(containers, roles, is_alone=is_alone, problems=problems, stopped=stopped)
        if body != self._body:
            self._body, self._etag = body, f'"{hashlib.sha256(body).hexdigest()[:32]}"'
            self._changed.set()
            self._changed = asyncio.Event()

    @contextlib.asynccontextmanager
    async def serving(self, address: str, port: int, keys: Callable[[], Iterable[str]]) -> AsyncIterator[None]:
        app = web.Application()
        app.router.add_get(listing.PATH, self._respond)
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await runner.setup()
        assert runner.server is not None  # noqa: S101  it is set up
        server = await asyncio.get_running_loop().create_server(
            runner.server, address, port, ssl=tls.server_context(keys), ssl_handshake_timeout=HANDSHAKE_WITHIN_S
        )
        try:
            yield
        finally:
            server.close()
            await runner.cleanup()

    async def _respond(self, request: web.Request) -> web.Response:
        if request.remote:
            self.readers.note(request.remote, time.monotonic())
        known = request.headers.get("If-None-Match", "")
        if not self._etag or known == self._etag:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), listing.LONG_POLL_S)
        if not self._etag:
            response = web.Response(status=503)
        elif known == self._etag:
            response = web.Response(status=304)
        else:
            response = web.Response(body=self._body, content_type="application/json", headers={"ETag": self._etag})
        response.force_close()  # the next request has to prove a key that is still valid
        return response
