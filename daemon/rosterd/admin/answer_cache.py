"""Connects each answer that all visitors share with the data it is made from; `cached_answer` says when it is made."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping

from aiohttp import ETag

from rosterd import compat
from rosterd.admin import page
from rosterd.admin.balancer_view import BalancerView
from rosterd.admin.cache import CachedAnswer
from rosterd.admin.charts import charts
from rosterd.admin.http.responses import Tagged, tagged
from rosterd.admin.metrics import FORMATS, Collected, Format, MetricsCollector, OldWorkers
from rosterd.admin.sources import DataSources, Overviews
from rosterd.admin.tables import MemberTable, OfHAProxy, StatusTable, TableRoute
from rosterd.admin.traffic import traffic_answer
from rosterd.api import members
from rosterd.api import status as server_rows
from rosterd.api.overview import ALL, EVERYTHING, UNHEALTHY
from rosterd.api.schema import Status, TrafficHistory
from rosterd.system.event_loop import in_slices


class AnswerCache:
    """The expensive answers, each made once for all visitors."""

    def __init__(self, insight: DataSources) -> None:
        """Connect the answers with the daemon's state; none is made yet."""
        self._insight = insight
        version, clock = insight.version, time.monotonic
        self._overviews = Overviews(insight)
        servers, member_table = StatusTable(insight, self._overviews), MemberTable(self._overviews)
        self._servers = servers
        self._status_tag: CachedAnswer[None, ETag] = CachedAnswer(
            _nothing, lambda _: servers.tag(EVERYTHING), version, clock
        )
        self._status_text: CachedAnswer[OfHAProxy, Tagged] = CachedAnswer(
            self._of_haproxy, servers.whole, version, clock
        )
        self._members_tag: CachedAnswer[None, ETag] = CachedAnswer(
            _nothing, lambda _: member_table.tag(EVERYTHING), version, clock
        )
        self._members_text: CachedAnswer[None, Tagged] = CachedAnswer(
            _nothing, lambda _: member_table.page(EVERYTHING), version, clock
        )
        self.status: CachedAnswer[OfHAProxy, Status] = CachedAnswer(self._of_haproxy, self._status, version, clock)
        self.page: CachedAnswer[OfHAProxy, bytes] = CachedAnswer(self._of_haproxy, self._page, version, clock)
        self.balancers = BalancerView(insight)
        self.traffic: CachedAnswer[None, Tagged] = CachedAnswer(_nothing, self._traffic, version, clock)
        self.metrics: Mapping[Format, CachedAnswer[OldWorkers, bytes]] = {
            form: CachedAnswer(insight.old_workers, self._metrics_in(form), version, clock) for form in FORMATS.values()
        }

        self.tables = (
            TableRoute(
                path="/v1/status",
                states=(*server_rows.STATES, UNHEALTHY),
                tag=self._status_tag.latest,
                whole=self._status_text.latest,
                page_tag=servers.tag,
                page=servers.page,
            ),
            TableRoute(
                path="/v1/members",
                states=members.STATES,
                tag=self._members_tag.latest,
                whole=self._members_text.latest,
                page_tag=member_table.tag,
                page=member_table.page,
            ),
        )

    async def close(self) -> None:
        """Cancel the answers in progress."""
        for close in (
            *(each.close for each in self.metrics.values()),
            self.page.close,
            self.balancers.close,
            self.traffic.close,
            self.status.close,
            self._members_text.close,
            self._members_tag.close,
            self._status_text.close,
            self._status_tag.close,
        ):
            await close()

    async def _of_haproxy(self) -> OfHAProxy:
        return await asyncio.gather(self._insight.traffic(), self._insight.old_workers())

    async def _status(self, of_haproxy: OfHAProxy) -> Status:
        """Return the status with all servers."""
        found = await self._servers.frame(of_haproxy)
        names = {each.service: found.overview.servers_in(each.service, ALL) for each in found.overview.backends}
        return await self._servers.value(found, names)

    async def _page(self, of_haproxy: OfHAProxy) -> bytes:
        """Return the HTML page, which lists the first servers. A thread renders it: Jinja cannot work in slices."""
        found = await self._servers.frame(of_haproxy)
        listed = [each["name"] for each in page.first_services(found.fields["services"])]
        first = {service: found.first(service, page.MAX_SERVERS) for service in listed[: page.MAX_SERVICES]}
        shown = await self._servers.value(found, first)
        events = self._insight.history.newest(page.READ_EVENTS)
        charted = charts(self._insight.traffic_history, time.monotonic())
        beside = page.Beside(charted, balancers=self.balancers.last())
        return await asyncio.to_thread(page.render_now, shown, events, beside)

    async def _traffic(self, _: None) -> Tagged:
        return tagged(traffic_answer(self._insight.traffic_history, time.monotonic()), TrafficHistory)

    def _metrics_in(self, form: Format) -> Callable[[OldWorkers], Awaitable[bytes]]:
        async def metrics(old_workers: OldWorkers) -> bytes:
            figures = MetricsCollector(self._insight.metrics, await self._overviews.latest(), old_workers)
            return form.encode(Collected(await in_slices(compat.with_old_metrics(figures.collect()))))

        return metrics


async def _nothing() -> None:
    """Gather nothing: the answer is made from the report alone."""
