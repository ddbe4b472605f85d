"""The status page at `/`, rendered by the daemon.

Rules:

- The page is made from the JSON of `/v1/status` and `/v1/events`, in the same words that the commands use.
- The page is complete without JavaScript. The script only fetches the page again and replaces the parts that differ.
- The page loads no font, image or script from elsewhere, and its content security policy forbids them. The template
  escapes all text from the network.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cache
from importlib.resources import files
from typing import TYPE_CHECKING, Any

from aiohttp import web

from rosterd.admin.charts import HEIGHT, Charts, span_of
from rosterd.admin.cluster_picture import WIDTH, picture
from rosterd.admin.traffic import SLOT_S, SLOTS
from rosterd.api import wording as change_lines
from rosterd.api.certificates import certificates_line
from rosterd.api.old_workers import old_workers_lines
from rosterd.api.problems import Trouble, health_of, remedy_for, severity_of, sync_of, troubles_of, unmatched
from rosterd.api.wording import (
    BALANCER_TITLES,
    EVERYTHING,
    UNKNOWN,
    UNKNOWN_STATE,
    Search,
    ServiceLines,
    balancer_cells,
    duration,
    listed_services,
    reachability,
    states_in,
)

if TYPE_CHECKING:
    import jinja2

Json = Mapping[str, Any]

HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
}
"""Headers of every response of this module."""

PAGE_HEADERS = HEADERS | {"Content-Type": "text/html; charset=utf-8", "Cache-Control": "no-store"}
"""Headers of the page itself."""

MAX_CHANGES = 20
"""Maximum number of traces that the page shows."""

READ_EVENTS = 200
"""Number of the newest events that are searched for these traces."""

MAX_SERVERS = 300
"""Maximum number of servers shown of one service; rendering them takes milliseconds, in which the loop is blocked."""

MAX_SERVICES = 30
"""Maximum number of services listed at once. A thousand of them would make megabytes of HTML, each second anew."""

MAX_SEARCH = 200
"""Maximum number of characters of a search; the rest is ignored."""

MAX_WITHOUT_OVERVIEW = 20
"""Maximum number of servers without an overview: one small square for each server, above the table."""

_FOLDER = files("rosterd.admin") / "page"
_ICONS = ("page.svg", "page-warning.svg", "page-critical.svg")
"""The icon of the browser tab, by the severity of the status."""

_STATIC = {
    "page.css": "text/css",
    "page.js": "text/javascript",
    "help.html": "text/html",
    **dict.fromkeys(_ICONS, "image/svg+xml"),
}


_SOURCES = {name: (_FOLDER / name).read_text(encoding="utf-8") for name in ("page.html", "explanation.html")}


@cache
def _template(name: str) -> jinja2.Template:
    """Compile a template for its first visitor: that takes so long that the daemon's start does not wait for it."""
    import jinja2  # noqa: PLC0415  as above

    environment = jinja2.Environment(
        autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    return environment.from_string(_SOURCES[name])


def search_in(query: Mapping[str, str]) -> Search:
    """Return the search of a request: its words, the only service that is listed, and where the list begins."""
    start = query.get("from", "")
    return Search(
        words=tuple(query.get("find", "")[:MAX_SEARCH].lower().split()),
        service=query.get("service", ""),
        start=int(start) if start.isascii() and start.isdigit() and len(start) < 7 else 0,
    )


@dataclass(frozen=True, slots=True)
class Beside:
    """What the page shows beside status and events.

    `charted` are the charts of services. `drawn` is the status with the servers that the picture of the cluster needs,
    if that is another one. `balancers` is the answer of `/v1/balancers`, None if there is no other balancer.
    """

    charted: Sequence[Charts] = ()
    drawn: Json | None = None
    balancers: Json | None = None


NOTHING_BESIDE = Beside()


def render(
    status: Json,
    events: Iterable[Json],
    now: datetime,
    beside: Beside = NOTHING_BESIDE,
    search: Search = EVERYTHING,
) -> str:
    """Return the HTML of the page; `search` says which servers are listed."""
    troubles, charted = troubles_of(status), beside.charted
    services, more_services = _listed(status, search)
    span = span_of(charted)
    at = now.strftime("%Y-%m-%dT%H:%M:%SZ")

    def when(time: str) -> str:
        """Return the time of day, with the date if it is not the date of `now`."""
        return f"{time[11:19]} UTC" if time[:10] == at[:10] else f"{time[:10]} {time[11:19]} UTC"

    return _template("page.html").render(
        status=status,
        title=_title(status, troubles),
        icon=_ICONS[severity_of(status)],
        verdicts=(health_of(status), sync_of(status)),
        at=at,
        when=when,
        urgent=[trouble for trouble in troubles if trouble.urgent],
        notes=[trouble for trouble in troubles if not trouble.urgent],
        remedy_for=remedy_for,
        cluster=picture(beside.drawn or status),
        cluster_width=WIDTH,
        services=services,
        more_services=more_services,
        services_shown=MAX_SERVICES,
        search=search,
        servers_shown=MAX_SERVERS,
        servers=sum(sum(states_in(service).values()) for service in status["services"]),
        charts=charted,
        chart_box=f"{SLOTS - span} 0 {span} {HEIGHT}",
        chart_height=HEIGHT,
        charted_minutes=span * SLOT_S // 60,
        max_without_overview=MAX_WITHOUT_OVERVIEW,
        changes=change_lines.changes(events, MAX_CHANGES),
        balancers=beside.balancers,
        balancer_titles=BALANCER_TITLES,
        balancer_cells=balancer_cells,
        facts=list(_facts(status)),
    )


def first_services(services: Sequence[Json]) -> Sequence[Json]:
    """Return all services in the order in which they are listed: if there are many, those with a problem come first."""
    return services if len(services) <= MAX_SERVICES else sorted(services, key=_is_well)


def _is_well(service: Json) -> bool:
    states = states_in(service)
    return states.get("up", 0) > 0 and not (states.get("down") or states.get(UNKNOWN_STATE))


def _listed(status: Json, search: Search) -> tuple[Sequence[ServiceLines], int]:
    """Return the services that are listed, and the number of those that follow."""
    if search.service:
        return listed_services(status, MAX_SERVERS, search=search), 0
    start, search = search.start, replace(search, start=0)
    services = first_services(status["services"])
    if search.words:
        found = listed_services({"services": services}, MAX_SERVERS, search=search)
        lines = found if len(found) <= MAX_SERVICES else [each for each in found if each.found]
        return lines[start : start + MAX_SERVICES], max(0, len(lines) - start - MAX_SERVICES)
    shown = services[start : start + MAX_SERVICES]
    return listed_services({"services": shown}, MAX_SERVERS), max(0, len(services) - start - MAX_SERVICES)


def render_explanation(answer: Json, error: str = "") -> bytes:
    """Return the HTML of an explanation, encoded; `error` says what is wrong with the request."""
    return _template("explanation.html").render(answer=answer, error=error).encode()


def _title(status: Json, troubles: Sequence[Trouble]) -> str:
    """Return the title of the browser tab: the urgent problems, or else how the servers are, and then the name."""
    urgent = [trouble.kind for trouble in troubles if trouble.urgent]
    name = f"rosterd {status['agent'].get('address') or ''}".strip()
    return f"{', '.join(urgent) or health_of(status).text} - {name}"


def _facts(status: Json) -> Iterator[tuple[str, str]]:
    agent, haproxy, unknown = status["agent"], status["haproxy"], UNKNOWN
    yield "Serf agent", f"{reachability(agent)}, health score {agent['health_score']}"
    yield (
        "HAProxy",
        f"{reachability(haproxy)}, version {haproxy['version'] or unknown}, pid {haproxy['pid'] or unknown}",
    )
    yield from (("Old worker", line) for line in old_workers_lines(status))
    if certificates := certificates_line(status):
        yield "HTTPS", certificates
    if others := unmatched(status):
        yield "Members without a service", others
    yield "Plan", {"nothing": "nothing to do"}.get(status["plan"]["action"], status["plan"]["action"])
    yield from _generations(status["generations"])
    last = status["last_reload"]
    ago = f", the last {duration(last['age_s'])} ago" if last else ""
    yield "Reloads", f"{status['reloads']} done, {status['reloads_failed']} failed{ago}"
    kept = status["haproxy"].get("keeps_counters")
    yield "Errors are counted", "since HAProxy started" if kept else "since the last reload"
    if status["traffic"]["error"]:
        yield "Traffic", f"not known: {status['traffic']['error']}"
    yield "rosterd", f"{status['version']}, pid {status['pid']}, up {duration(status['uptime_s'])}"


def _generations(generations: Json) -> Iterator[tuple[str, str]]:
    """Yield whether file and HAProxy have what is wanted, and the three digests if they differ."""
    known = [one for one in generations.values() if one]
    if len(known) == len(generations) and len({(one["structure"], one["servers_digest"]) for one in known}) == 1:
        since = duration(min(one["age_s"] for one in known))
        yield "Configuration", f"the same as desired, in the file, and in HAProxy, for {since}"
        return
    for name, title in ("desired", "Desired"), ("file", "In the file"), ("running", "HAProxy runs"):
        one = generations[name]
        yield (
            title,
            f"servers {one['servers_digest']}, for {duration(one['age_s'])}" if one else UNKNOWN,
        )


def render_now(
    status: Json,
    events: Iterable[Json],
    beside: Beside = NOTHING_BESIDE,
    search: Search = EVERYTHING,
) -> bytes:
    """Return the page as it is at this moment, encoded."""
    return render(status, events, datetime.now(UTC), beside, search).encode()


def files_routes() -> list[web.RouteDef]:
    """Return the routes of the files that the page loads."""
    return [_static(name, kind) for name, kind in _STATIC.items()]


def _static(name: str, kind: str) -> web.RouteDef:
    body = (_FOLDER / name).read_bytes()

    async def static(_: web.Request) -> web.Response:
        # The content type has no charset: the page declares UTF-8, and its script and style sheet inherit that.
        return web.Response(body=body, content_type=kind, headers=HEADERS | {"Cache-Control": "no-cache"})

    return web.get(f"/{name}", static)
