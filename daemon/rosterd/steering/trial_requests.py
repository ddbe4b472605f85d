"""Rehearses a path on both versions of a deploy before its switch, and responds to the query for that."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rosterd.model import Server
from rosterd.proxy.own_check import status_of
from rosterd.releases.deploy_query import asked_to_try, try_answer
from rosterd.releases.redirects import pages_to_ask
from rosterd.releases.rehearsal import (
    ATTEMPTS,
    FRONT_PAGE,
    HEALTH_CHECK,
    Subject,
    Tried,
    Visit,
    compare,
    compare_statuses,
    compare_with_itself,
    prefix_of,
    remembered,
)
from rosterd.releases.routes import NO_RESPONSE, is_served
from rosterd.releases.switch import Phase, Side
from rosterd.releases.verdict import HANG_FACTOR, HANG_S
from rosterd.report import Report
from rosterd.serf.queries.server_use_query import refusal_of
from rosterd.services.routes import Router
from rosterd.settings import ServiceSettings
from rosterd.steering.deploy_watch import DeployWatch
from rosterd.steering.deploys import Deploys

if TYPE_CHECKING:
    from rosterd.steering.browser import Browser

MAX_WITHIN_S: Final = 30.0
STRANGER_WITHIN_S: Final = 2.0
HISTORY_POLLS: Final = 20
HISTORY_POLL_S: Final = 0.05
QUICK_S: Final = 0.2
RETRY_AFTER_S: Final = 0.5
"""Between two rehearsals of a front that has not found its new upstream yet."""
MAX_KEPT: Final = 100


class TrialRequests:
    """`services` returns them with their effective values."""

    def __init__(
        self, deploys: Deploys, report: Callable[[], Report], services: Callable[[], Sequence[ServiceSettings]]
    ) -> None:
        self._deploys = deploys
        self._report = report
        self._services = services
        self._trials: dict[tuple[str, str, Phase, Subject], asyncio.Task[Tried | None]] = {}

    async def answer(self, payload: bytes) -> bytes:
        """Raises InvalidPayload."""
        switch_id, path = asked_to_try(payload)
        if (watch := self._deploys.get(switch_id)) is None:
            return refusal_of("it does not know the deploy")
        subject = Subject.of(watch.switch)
        key = switch_id, path, watch.switch.phase, subject
        if key not in self._trials:
            if len(self._trials) >= MAX_KEPT:
                self._trials.pop(next(iter(self._trials))).cancel()
            self._trials[key] = asyncio.create_task(self._try(watch, path, subject))
            await asyncio.wait([self._trials[key]], timeout=QUICK_S)
        trial = self._trials[key]
        if not trial.done():
            return try_answer(None)
        tried = trial.result()
        if tried is None or (watch.switch.is_in_place and tried.may_be_early):
            self._trials.pop(key, None)  # the next query tries again
        return try_answer(tried)

    async def _try(self, watch: DeployWatch, path: str, subject: Subject) -> Tried | None:
        """Return the result of the worst new server.

        None while no poll has seen a new server up: the script asks HAProxy itself, and may know it earlier.
        """
        services = [each for each in self._services() if each.name in watch.counted_services]
        if path == HEALTH_CHECK:
            services = [each for each in services if each.check.type == "request"]
        if not services:
            return Tried(NO_RESPONSE, NO_RESPONSE)
        side = Side.NEW if subject is Subject.NEW else Side.OLD
        services = [each for each in services if any(self._servers(watch, each, side))]
        if not services:
            return None
        nearest = max(services, key=lambda each: len(prefix_of(each, path)))
        pages = [(nearest, path)]
        if path == FRONT_PAGE and watch.switch.is_watched:
            pages = [(service, self._front_page(service)) for service in services]
            if subject is not Subject.OLD_AGAIN:
                await asyncio.gather(*(self._ask_old_as_stranger(watch, service) for service in services))
        if subject is not Subject.NEW:
            rehearse = self._rehearse_old
        elif _is_single_request(watch, path):
            rehearse = self._ask_once
        else:
            rehearse = self._rehearse
        tried = _worst(await asyncio.gather(*(rehearse(watch, service, page) for service, page in pages)))
        if watch.switch.is_in_place and tried.may_be_early:
            await asyncio.sleep(RETRY_AFTER_S)
        return tried

    def _servers(self, watch: DeployWatch, service: ServiceSettings, side: Side) -> Iterator[Server]:
        if side is Side.OLD and watch.switch.holds_requests:  # it is stopped, whatever its last check has said
            return
        is_aside = side is Side.OLD and Subject.of(watch.switch) is Subject.NEW
        lines = self._report().decided.lines.get(service.name, {})
        for seat in watch.seats.get(service.name, ()):
            can_answer = seat.can_stand_in if is_aside else seat.is_up
            if seat.side is side and can_answer and seat.name in lines:
                yield lines[seat.name]

    def _routed(self, service: ServiceSettings) -> ServiceSettings:
        """A canary has the routes and the rules of its main service."""
        main = next((each for each in self._services() if each.name == service.canary_of), None)
        if main is None:
            return service
        return main.model_copy(update={"protocol": service.protocol, "server_tls": service.server_tls})

    def _front_page(self, service: ServiceSettings) -> str:
        return min(self._routed(service).paths, key=len, default="").rstrip("/") + "/"

    @property
    def _scheme(self) -> str:
        """An application that redirects all plain HTTP would otherwise show nothing of itself."""
        return "https" if self._report().tls.is_on else "http"

    def _browser(
        self, watch: DeployWatch, service: ServiceSettings, server: Server, within_s: float
    ) -> tuple[Browser, str]:
        """Return a browser without cookies for one server, and the origin of its site."""
        from rosterd.steering.browser import Browser  # noqa: PLC0415  aiohttp would delay the daemon's start

        report = self._report()
        routed = self._routed(service)
        router = Router(report.services, report.unrouted, report.service_table.fences)
        names = [name.lower() for name in routed.hosts if "*" not in name]

        def is_routed(host: str, path: str) -> bool:
            return any(owner == routed.name for _, owner in router.matching(host, path)[:1])

        own = watch.names.get((service.name, server.name)) or names or [service.check.host or "localhost"]
        return Browser(server, routed, names, is_routed, within_s), f"{self._scheme}://{own[0]}"

    async def _visit(
        self, watch: DeployWatch, service: ServiceSettings, server: Server, path: str, within_s: float = HANG_S
    ) -> Visit:
        browser, origin = self._browser(watch, service, server, within_s)
        visit = await browser.visit(f"{origin}{path}")
        return replace(visit, slowest_s=browser.slowest_s)

    async def _ask_old_as_stranger(self, watch: DeployWatch, service: ServiceSettings) -> None:
        """Learn where the old version has its login, while it still runs. A quiet site's history may not show it.

        This repeats reads of users, so it is left out if the fallback is off: such a read may have an effect.
        """
        server = next(self._servers(watch, service, Side.OLD), None)
        if server is None or not watch.switch.falls_back:
            return
        for _ in range(HISTORY_POLLS):  # it is read from HAProxy when a deploy begins
            if service.name in watch.evidence:
                break
            await asyncio.sleep(HISTORY_POLL_S)
        else:
            return
        evidence = watch.evidence[service.name]

        async def ask(path: str) -> None:
            browser, origin = self._browser(watch, service, server, STRANGER_WITHIN_S)
            evidence.note_stranger(path, *await browser.first_response(f"{origin}{path}"))

        await asyncio.gather(*map(ask, pages_to_ask(evidence.routes)))

    async def _rehearse_old(self, watch: DeployWatch, service: ServiceSettings, path: str) -> Tried:
        before = watch.old_visits.get((service.name, path))
        servers = list(self._servers(watch, service, Side.OLD))
        if not servers:
            return Tried(NO_RESPONSE, NO_RESPONSE)

        async def visit_to(server: Server) -> Visit:
            if _is_single_request(watch, path):
                return Visit(await self._status(watch, service, server, path))
            return await self._visit(watch, service, server, path, _patience_s(before))

        # After an undo, a server that was stopped may still count as up beside its successor.
        asked = servers if Subject.of(watch.switch) is Subject.OLD_AGAIN else servers[:1]
        visit = await _first_with_response([asyncio.create_task(visit_to(server)) for server in asked])
        if Subject.of(watch.switch) is Subject.OLD:  # else its stop may have cut the visit short
            watch.old_visits[service.name, path] = visit
        return compare_with_itself(path, before, visit)

    async def _rehearse(self, watch: DeployWatch, service: ServiceSettings, path: str) -> Tried:
        new_servers = list(self._servers(watch, service, Side.NEW))
        if old_server := next(self._servers(watch, service, Side.OLD), None):
            old: Visit | None = await self._visit(watch, service, old_server, path)
        else:
            old = watch.old_visits.get((service.name, path)) or remembered(path, watch.evidence.get(service.name))
        visits = (self._visit(watch, service, server, path, _patience_s(old)) for server in new_servers)
        return _worst([compare(path, old, new, watch.switch) for new in await asyncio.gather(*visits)])

    async def _ask_once(self, watch: DeployWatch, service: ServiceSettings, path: str) -> Tried:
        old = list(self._servers(watch, service, Side.OLD))[:1]
        new = list(self._servers(watch, service, Side.NEW))
        statuses = await asyncio.gather(*(self._status(watch, service, server, path) for server in (*old, *new)))
        of_old = statuses[0] if old else watch.old_visits.get((service.name, path), Visit(NO_RESPONSE)).status
        asked = path or service.check.path or "/"
        tried = _worst([compare_statuses(asked, of_old, each, watch.switch) for each in statuses[len(old) :]])
        if path == HEALTH_CHECK and new and await _needs_https(watch, service, new[-1], statuses[-1]):
            return tried._replace(needs_https=True)
        return tried

    async def _status(self, watch: DeployWatch, service: ServiceSettings, server: Server, path: str) -> int:
        check = watch.check_of(service, server.name).model_copy(update={"timeout_s": HANG_S})
        if path:
            stripped = path.removeprefix(prefix_of(service, path)) if service.strip_path else path
            request = {"method": "GET", "path": f"/{stripped.removeprefix('/')}", "port": None}
            check = check.model_copy(update={**request, "host": check.host or "localhost"})
        headers = {"user-agent": "rosterd-deploy", "x-forwarded-proto": self._scheme} if path else {}
        status = NO_RESPONSE
        for _ in range(ATTEMPTS):
            status = await status_of(server, service.model_copy(update={"check": check}), headers)
            if is_served(status) or status == 401:  # an application may lock its owner out after failed logins
                break
        return status


async def _first_with_response(visits: Sequence[asyncio.Task[Visit]]) -> Visit:
    """Return the first of these visits that gets a response, or else the last. The others are cancelled."""
    try:
        for task in visits[:-1]:
            if (visit := await task).status != NO_RESPONSE:
                return visit
        return await visits[-1]
    finally:
        for task in visits:
            task.cancel()


async def _needs_https(watch: DeployWatch, service: ServiceSettings, server: Server, status: int) -> bool:
    """Return whether the status of a server's health check is a redirect that `check.https` would end."""
    check = watch.check_of(service, server.name)
    if check.https or not 300 <= status < 400:
        return False
    forwarded = check.model_copy(update={"https": True, "timeout_s": HANG_S})
    return await status_of(server, service.model_copy(update={"check": forwarded}), {}) != status


def _is_single_request(watch: DeployWatch, path: str) -> bool:
    return path == HEALTH_CHECK or not watch.switch.is_watched


def _patience_s(old: Visit | None) -> float:
    return min(MAX_WITHIN_S, max(HANG_S, HANG_FACTOR * old.slowest_s)) if old else HANG_S


def _worst(results: Sequence[Tried]) -> Tried:
    nothing = Tried(NO_RESPONSE, NO_RESPONSE)
    return max(results, key=lambda each: (each.is_worse, not is_served(each.new)), default=nothing)
