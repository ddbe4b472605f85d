"""`/v1/balancers` and the page's table of all balancers.

A query is sent only at a request, and at most one at a time for all visitors: see `single_flight`. The answers take
some tenths of a second, since gossip does. The page does not wait for them: it shows those of the last query.
"""

from __future__ import annotations

import asyncio
import contextlib
import time

import structlog
from aiohttp import web

from rosterd.admin.cache import SingleFlight
from rosterd.admin.sources import DataSources
from rosterd.api.balancers import alive_balancers, balancers_answer, lasting
from rosterd.api.schema import Balancers
from rosterd.errors import SerfError

log = structlog.get_logger(__name__)


class BalancerView:
    """What all balancers serve, for every visitor."""

    def __init__(self, insight: DataSources) -> None:
        """Start without an answer; nothing is asked yet."""
        self._insight = insight
        self._flight = SingleFlight(self._ask, time.monotonic)
        self._last: Balancers | None = None
        self._next: asyncio.Task[None] | None = None
        self._have_diverged = False

    async def latest(self) -> Balancers:
        """Return an answer that is at most some seconds old. Raises SerfError if the agent was not asked."""
        return await self._flight.latest()

    def last(self) -> Balancers | None:
        """Return the last answer at once, None if there is none, and have a new one for the next call.

        A balancer that is alone is not asked about.
        """
        if len(alive_balancers(self._insight.report())) < 2:
            return None
        if self._next is None or self._next.done():
            self._next = asyncio.create_task(self._look())
        return self._last

    async def close(self) -> None:
        """Cancel the query in progress."""
        if self._next is not None:
            self._next.cancel()
            await asyncio.gather(self._next, return_exceptions=True)
        await self._flight.close()

    async def _look(self) -> None:
        with contextlib.suppress(SerfError):  # the page says that the agent does not answer
            await self._flight.latest()

    async def _ask(self) -> Balancers:
        states = await self._insight.balancers()
        self._last = balancers_answer(self._insight.report(), states)
        self._log(self._last)
        return self._last

    def _log(self, answer: Balancers) -> None:
        """Log when balancers have differed for longer than gossip takes, and when they agree again."""
        if answer["agree"] and self._have_diverged:
            self._have_diverged = False
            log.info("balancers.agreed", balancers=len(answer["balancers"]))
        elif not self._have_diverged and (differences := lasting(answer)):
            self._have_diverged = True
            log.warning("balancers.diverged", differences=differences)


def balancer_route(view: BalancerView) -> web.RouteDef:
    """Return the route of the table."""

    async def get(_: web.Request) -> web.Response:
        try:
            return web.json_response(await view.latest())
        except SerfError as error:
            raise web.HTTPServiceUnavailable(text=f"the balancers cannot be asked: {error}\n") from error

    return web.get("/v1/balancers", get)
