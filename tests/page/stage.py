"""The page with any status and any events, without a daemon, for states that are hard to cause on a real balancer.

The page and its routes are the daemon's own, and only the data are the test's. Events are sent to all listeners.
"""

import asyncio
import json
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from rosterd.admin import page
from rosterd.admin.charts import charts
from rosterd.admin.traffic import TrafficHistory
from rosterd.api.explain import explanation
from testbed.loopback import free_address
from testbed.reports import at_work
from tests.support.answers import judged

Json = Mapping[str, Any]


@dataclass
class Stage:
    """The data of the page: a test replaces `status`, and calls `add_event`. `requests` counts those for the page.

    While `delays_listeners` is set, requests for the stream of events get no answer. Neither do the next
    `hanging_requests` for the page.
    """

    status: Json
    history: list[Json] = field(default_factory=list)
    traffic: TrafficHistory = field(default_factory=TrafficHistory)
    balancers: Json | None = None
    sends_events: bool = True
    is_away: bool = False
    delays_listeners: bool = False
    hanging_requests: int = 0
    requests: int = 0
    url: str = ""
    listeners: set[asyncio.Queue[Json | None]] = field(default_factory=set)
    loop: asyncio.AbstractEventLoop = field(default_factory=asyncio.new_event_loop)

    def add_event(self, event: Json) -> None:
        """Add an event, and send it to the listeners."""
        self.history.append(event)
        self._send(event)

    def close_streams(self) -> None:
        """Close the connection of each listener."""
        self._send(None)

    def _send(self, event: Json | None) -> None:
        for queue in list(self.listeners):
            self.loop.call_soon_threadsafe(queue.put_nowait, event)

    def application(self) -> web.Application:
        """Return the application with the page's routes and the stream of events."""
        app = web.Application()
        app.add_routes([web.get("/", self._page), web.get("/explain", self._explanation), *page.files_routes()])
        if self.sends_events:
            app.add_routes([web.get("/v1/events", self._events)])
        return app

    async def _status(self) -> Json:
        self.requests += 1
        if self.hanging_requests:
            self.hanging_requests -= 1
            await asyncio.Event().wait()
        if self.is_away:
            raise web.HTTPServiceUnavailable
        return judged(self.status)

    async def _page(self, request: web.Request) -> web.Response:
        beside = page.Beside(charts(self.traffic, time.monotonic()), balancers=self.balancers)
        body = page.render_now(
            await self._status(), self.history[-page.READ_EVENTS :], beside, page.search_in(request.query)
        )
        return web.Response(body=body, headers=page.PAGE_HEADERS)

    async def _explanation(self, request: web.Request) -> web.Response:
        await self._status()
        answer = explanation(at_work(), request.query["node"], request.query.get("if", ""))
        return web.Response(body=page.render_explanation(answer), headers=page.PAGE_HEADERS)

    async def _events(self, request: web.Request) -> web.StreamResponse:
        while self.delays_listeners:  # noqa: ASYNC110  tests set it from their own thread
            await asyncio.sleep(0.05)
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream", "Cache-Control": "no-store"})
        await response.prepare(request)
        queue: asyncio.Queue[Json | None] = asyncio.Queue()
        self.listeners.add(queue)
        try:
            await response.write(b"retry: 100\n\n")
            while (event := await queue.get()) is not None:
                await response.write(f"id: {event['id']}\ndata: {json.dumps(event)}\n\n".encode())
        except ConnectionError:
            pass  # the browser has closed the connection
        finally:
            self.listeners.discard(queue)
        return response


@contextmanager
def staged(stage: Stage) -> Iterator[Stage]:
    """Serve the page meanwhile, in a thread with an event loop of its own."""
    started, stop = threading.Event(), asyncio.Event()

    async def serve() -> None:
        runner = web.AppRunner(stage.application(), access_log=None, shutdown_timeout=1.0, handler_cancellation=True)
        await runner.setup()
        await web.TCPSite(runner, free_address(), 0).start()
        host, port = runner.addresses[0][:2]
        stage.url = f"http://{host}:{port}/"
        started.set()
        await stop.wait()
        for queue in stage.listeners:
            queue.put_nowait(None)
        await runner.cleanup()

    thread = threading.Thread(target=stage.loop.run_until_complete, args=(serve(),))
    thread.start()
    try:
        assert started.wait(60), "the stage does not start"
        yield stage
    finally:
        stage.loop.call_soon_threadsafe(stop.set)
        thread.join()
        stage.loop.close()
