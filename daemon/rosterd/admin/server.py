"""The admin interface: aiohttp inside the daemon's loop, read-only, on loopback, a unix socket, or with TLS elsewhere.

    /             the status page (page.py), with ?find=WORDS the servers that have these words in their line
    /help.html    the operator's guide
    /healthz      200 while the daemon answers
    /readyz       200 if a complete state is in force, HAProxy answers and the member table is not stale; else 503 with
                  the reasons. With ?service=NAME, 503 also while no server of that service serves
    /metrics      counters and gauges for Prometheus (gauges.py)
    /v1/status    the state of the daemon, the agent, HAProxy and all services, as JSON
    /v1/members   the member table, as JSON
    /v1/explain   why the node of ?node=NAME gets traffic or does not, as JSON
    /v1/balancers all balancers, and how they differ, as JSON (balancer_view.py)
    /v1/traffic   the traffic of the last hour, as JSON
    /explain      the same as /v1/explain, as a page
    /v1/events    the daemon's events, as a list or as a stream (event_stream.py)
    /v1/openapi.json  the OpenAPI description of these paths

Rules:

- Every request waits for its turn (pace.py). Expensive answers are made once for all visitors (cached_answer.py).
- A `Host` that is no address, not `localhost` and not in `admin.hosts` gets 421 (host_header.py), and so does such a
  host in the target (`GET http://HOST/`). On a unix socket, every `Host` is accepted. An HTTP/1.0 request may have no
  `Host`: browsers do not send HTTP/1.0.
- Every response has `X-Rosterd-Version`, the headers that make a browser keep it from other sites, and no `Server`.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager
from dataclasses import dataclass
from importlib.resources import files

from aiohttp import HttpVersion11, web
from aiohttp.typedefs import Middleware

from rosterd.admin import page
from rosterd.admin.answer_cache import AnswerCache
from rosterd.admin.balancer_view import balancer_route
from rosterd.admin.cache import UncachedAnswers
from rosterd.admin.charts import charts
from rosterd.admin.event_stream import EventSource
from rosterd.admin.explain_routes import explain_routes
from rosterd.admin.http.connection import HEADERS, RateLimiter, visitor_of
from rosterd.admin.http.listener import ConnectionLimits, ListenerCertificate, serving_at
from rosterd.admin.http.responses import JSON_HEADERS, REVALIDATE, Sender, authority_of, is_allowed, refusal
from rosterd.admin.metrics import format_for
from rosterd.admin.sources import DataSources
from rosterd.admin.tables import table_route
from rosterd.api.status import ready_answer
from rosterd.api.wording import EVERYTHING
from rosterd.escaping import escaped
from rosterd.paths import UNIX_PREFIX
from rosterd.settings import split_host_port

LIMITS = ConnectionLimits()

OPENAPI = files("rosterd.admin") / "openapi.json"

MAX_SHOWN_NAME = 100
"""Maximum number of characters of a service's or node's name in a request that the answer repeats."""


@dataclass(frozen=True, slots=True)
class Access:
    """The host names that requests may use, the group of the unix socket, and the certificate for TLS."""

    hosts: tuple[str, ...] = ()
    socket_group: str | None = None
    certificate: ListenerCertificate | None = None


ANYWHERE = Access()
"""The default: addresses and `localhost`; a unix socket has the daemon's own group; no TLS."""


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    for name, value in HEADERS.items():
        response.headers.setdefault(name, value)
    response.headers.pop("Server", None)
    if visitor_of(request).closes_after_answer:
        response.headers["Connection"] = "close"


def application(
    insight: DataSources, pace: RateLimiter, hosts: Collection[str] | None, max_streams: int
) -> web.Application:
    """Return the application with all routes; `hosts` are the accepted host names, None accepts any."""
    source = EventSource(insight.history, Sender(pace), max_streams)
    answers, uncached = AnswerCache(insight), UncachedAnswers(time.monotonic)

    async def close(_: web.Application) -> None:
        await answers.close()

    app = web.Application(middlewares=[_admission(pace, hosts)])
    app.on_response_prepare.append(_add_headers)
    app.on_shutdown.append(source.close)
    app.on_cleanup.append(close)
    app.add_routes(
        [
            *_small_routes(insight),
            *explain_routes(insight, uncached),
            *_shared_routes(insight, answers, uncached, Sender(pace)),
            _page_route(insight, answers, uncached, Sender(pace)),
            web.get("/v1/events", source.get, allow_head=False),  # the length of a stream is unknown
            *page.files_routes(),
        ]
    )
    return app


Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def _admission(pace: RateLimiter, hosts: Collection[str] | None) -> Middleware:
    """Return the middleware of every request: it waits for a turn, checks the host and tracks the visitor's state."""

    @web.middleware
    async def admit(request: web.Request, handler: Handler) -> web.StreamResponse:
        visitor = visitor_of(request)
        visitor.begin(request)
        try:
            await pace.turn()
            if hosts is not None:
                _check_host(request, hosts)
            return await handler(request)
        finally:
            visitor.end()

    return admit


def _check_host(request: web.Request, hosts: Collection[str]) -> None:
    """Refuse a foreign host in the `Host` header or the target: a web page of another site could send it."""
    named = request.headers.getall("Host", [])
    if len(named) > 1 or (not named and request.version >= HttpVersion11):  # health checks may speak HTTP/1.0
        raise web.HTTPBadRequest(text="a request has one Host header\n")
    if (authority := authority_of(request.raw_path)) is not None:
        named = [*named, authority]
    for host in named:
        if not is_allowed(host, hosts):
            raise web.HTTPMisdirectedRequest(text=refusal(host))


def _small_routes(insight: DataSources) -> list[web.RouteDef]:
    """Return the routes whose answers are cheap and made for each request."""
    description = OPENAPI.read_bytes()

    async def healthz(_: web.Request) -> web.Response:
        return web.json_response({"alive": True})

    async def readyz(request: web.Request) -> web.Response:
        report = insight.report()
        service = request.query.get("service")
        known = [each.name for each in report.services]
        if service is not None and service not in known:
            shown = escaped(service[:MAX_SHOWN_NAME])
            raise web.HTTPNotFound(text=f"there is no service '{shown}'; there are: {', '.join(known)}\n")
        answer = ready_answer(report, service)
        return web.json_response(answer, status=200 if answer["ready"] else 503)

    async def openapi(_: web.Request) -> web.Response:
        return web.Response(body=description, content_type="application/json")

    return [
        web.get("/healthz", healthz),
        web.get("/readyz", readyz),
        web.get("/v1/openapi.json", openapi),
    ]


def _shared_routes(
    insight: DataSources, answers: AnswerCache, own: UncachedAnswers, sender: Sender
) -> list[web.RouteDef]:
    """Return the routes whose answers are shared by all visitors, apart from pages of the two tables."""

    def services() -> list[str]:
        return [service.name for service in insight.report().services]

    async def traffic(request: web.Request) -> web.StreamResponse:
        answer = await answers.traffic.latest()
        headers = JSON_HEADERS | REVALIDATE
        return answer.unchanged(request) or await sender.answer(request, answer.body, headers, answer.tag)

    async def metrics(request: web.Request) -> web.StreamResponse:
        form = format_for(request.headers.get("Accept", ""))
        return await sender.answer(request, await answers.metrics[form].latest(), {"Content-Type": form.content_type})

    return [
        web.get("/metrics", metrics),
        web.get("/v1/traffic", traffic),
        balancer_route(answers.balancers),
        *(table_route(table, services, own, sender) for table in answers.tables),
    ]


def _page_route(insight: DataSources, answers: AnswerCache, own: UncachedAnswers, sender: Sender) -> web.RouteDef:
    """Return the route of the page: shared by all visitors, apart from searches."""

    async def status_page(request: web.Request) -> web.StreamResponse:
        search = page.search_in(request.query)
        if search == EVERYTHING:
            return await sender.answer(request, await answers.page.latest(), page.PAGE_HEADERS)
        status, events = await answers.status.latest(), insight.history.newest(page.READ_EVENTS)
        charted = charts(insight.traffic_history, time.monotonic())
        beside = page.Beside(charted, balancers=answers.balancers.last())
        body = await own.make(lambda: page.render_now(status, events, beside, search))
        return await sender.answer(request, body, page.PAGE_HEADERS)

    return web.get("/", status_page)


def _names(listen: str, hosts: Collection[str]) -> frozenset[str] | None:
    """Return the accepted host names: those of `hosts` and the host of `listen`; None (any) for a unix socket."""
    if listen.startswith(UNIX_PREFIX):
        return None
    return frozenset(name.lower().removesuffix(".") for name in (*hosts, split_host_port(listen)[0]))


@asynccontextmanager
async def serving(
    listen: str, insight: DataSources, limits: ConnectionLimits = LIMITS, access: Access = ANYWHERE
) -> AsyncIterator[None]:
    """Serve at `listen` (host:port or unix:PATH) until the context exits. Raises AdminAddressTaken if that fails."""
    pace = RateLimiter(time.monotonic)
    app = application(insight, pace, _names(listen, access.hosts), limits.max_streams)
    async with serving_at(listen, app, limits, access.socket_group, access.certificate):
        yield
