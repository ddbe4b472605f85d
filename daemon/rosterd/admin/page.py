"""The status page at `/`, rendered from the JSON of `/v1/status` and `/v1/events`.

The page is complete without JavaScript: the script only fetches it again and replaces what differs. It loads nothing
from other sites, which its content security policy enforces. The template escapes all text.
"""

import re
from base64 import b64encode
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cache
from importlib.resources import files
from typing import TYPE_CHECKING

from aiohttp import web

from rosterd.admin.charts import HEIGHT, SPARK_SLOTS, Charts
from rosterd.api import acme_wording, schema, wording
from rosterd.api.changes import changes
from rosterd.api.problems.kinds import NOT_SERVING
from rosterd.api.problems.verdict import severity_of
from rosterd.api.wording import EVERYTHING, Json, Mood, Search, ServiceLines, service_lines, service_state, states_in

if TYPE_CHECKING:
    import jinja2

HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src 'self' data:; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
}
PAGE_HEADERS = HEADERS | {"Content-Type": "text/html; charset=utf-8", "Cache-Control": "no-store"}

MAX_CHANGES = 15
READ_EVENTS = 500
MAX_SEARCH = 200
"""Characters of a search; the rest is ignored."""

MAX_SERVICES = 30
MAX_SERVERS = 300
MAX_CHARTED = 10
"""Services on a page, servers of each, and services with charts. They bound the cost; links reach the rest."""

Marks = Mapping[str, tuple[str, str]]
"""The services that lack a certificate, each with a word for its state and a note."""

_WITHOUT_PROBLEM = (Mood.GOOD, Mood.OUT)

_FOLDER = files("rosterd.admin") / "page"
_ICONS = ("page.svg", "page-warning.svg", "page-critical.svg")
"""The favicon by severity."""

_STALE_ICON = f"data:image/svg+xml;base64,{b64encode((_FOLDER / 'page-warning.svg').read_bytes()).decode()}"
"""The favicon while the daemon is unreachable. It is part of the page, since it cannot be fetched then."""

_IN_BACKTICKS = re.compile(r"`([^`]+)`")

_TIME = "%Y-%m-%dT%H:%M:%SZ"

_STATIC = {
    "page.css": "text/css",
    "page.js": "text/javascript",
    "help.html": "text/html",
    **dict.fromkeys(_ICONS, "image/svg+xml"),
}


_SOURCES = {name: (_FOLDER / name).read_text(encoding="utf-8") for name in ("page.html", "explanation.html")}


@cache
def _template(name: str) -> jinja2.Template:
    """Compile a template on first use, which would otherwise delay the daemon's start."""
    import jinja2  # noqa: PLC0415  as above

    environment = jinja2.Environment(
        autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    environment.filters["with_code"] = _with_code
    return environment.from_string(_SOURCES[name], {"stale_icon": _STALE_ICON})


def _with_code(text: str) -> str:
    """Return a sentence as HTML, with the words between backticks as code."""
    from markupsafe import Markup, escape  # noqa: PLC0415  it comes with jinja2

    return Markup(_IN_BACKTICKS.sub(r"<code>\1</code>", str(escape(text))))  # noqa: S704  it is escaped


def search_in(query: Mapping[str, str]) -> Search:
    start = query.get("from", "")
    return Search(
        words=tuple(query.get("find", "")[:MAX_SEARCH].lower().split()),
        service=query.get("service", ""),
        start=int(start) if start.isascii() and start.isdigit() and len(start) < 7 else 0,
    )


@dataclass(frozen=True, slots=True)
class Beside:
    """What the page shows beside status and events. `balancers` is `/v1/balancers`, None if this is the only one."""

    charts: Charts = Charts()  # noqa: RUF009  frozen
    balancers: schema.Balancers | None = None


NOTHING_BESIDE = Beside()


def render(
    status: schema.Status,
    events: Iterable[Json],
    now: datetime,
    beside: Beside = NOTHING_BESIDE,
    search: Search = EVERYTHING,
) -> str:
    problems = [each for each in status["problems"] if _is_shown(each, status)]
    urgent = [each for each in problems if each["urgent"]]
    services, more_services = _listed(status, search)
    marks = acme_wording.marks(status["acme"])
    headline = ", ".join(dict.fromkeys(each["kind"] for each in urgent)) or status["health"]["text"]
    return _template("page.html").render(
        status=status,
        headline=headline,
        balancer_name=f"rosterd {status['agent']['address'] or ''}".strip(),
        icon=_ICONS[severity_of(status)],
        verdicts=(status["health"], status["sync"]),
        subjects={each["subject"] for each in problems},
        at=now.strftime(_TIME),
        urgent=urgent,
        notes=[each for each in problems if not each["urgent"]],
        deploys=list(wording.deploy_lines(status)),
        services=[_marked(each, marks) for each in services],
        service_states=Counter(_state(each, marks) for each in wording.worst_first(status["services"])),
        more_services=more_services,
        missing=list(filter(search.finds_missing, status["missing_nodes"])),
        unmatched=list(filter(search.finds_unmatched, status["unmatched"]["members"])),
        declared=sum(map(wording.is_declared, status["services"])),
        servers=sum(states_in(service).total() for service in status["services"]),
        search=search,
        limits={"services": MAX_SERVICES, "servers": MAX_SERVERS, "charted": MAX_CHARTED},
        charts=beside.charts,
        height=HEIGHT,
        spark_slots=SPARK_SLOTS,
        changes=changes(events, MAX_CHANGES),
        balancers=beside.balancers,
        wording=wording,
    )


def _is_shown(problem: schema.Problem, status: schema.Status) -> bool:
    """Return whether the page lists a problem. For `not serving`, that differs from `rosterd status`.

    The page gives the reason of every outage. It leaves out the warning that follows the reload for an edit, while
    servers already take requests and only their first check is pending.
    """
    if problem["kind"] != NOT_SERVING.word:
        return problem["listed"]
    serves = any(each["name"] == problem["subject"] and each["serving"] for each in status["services"])
    return problem["severity"] == NOT_SERVING.severity.word or not serves


def render_now(
    status: schema.Status, events: Iterable[Json], beside: Beside = NOTHING_BESIDE, search: Search = EVERYTHING
) -> bytes:
    return render(status, events, datetime.now(UTC), beside, search).encode(
        errors="replace"
    )  # a template may not be UTF-8


def render_explanation(answer: schema.Explanation, error: str = "", typed: str = "") -> bytes:
    """`typed` is the entry of the form that has caused the `error`."""
    at = datetime.now(UTC).strftime(_TIME)
    page = _template("explanation.html").render(answer=answer, error=error, typed=typed or answer["what_if"], at=at)
    return page.encode(errors="replace")


def first_services(services: Sequence[schema.Service]) -> Sequence[schema.Service]:
    """Return the services in page order. Rows keep their places unless there are more than fit on one page."""
    return services if len(services) <= MAX_SERVICES else wording.worst_first(services)


def _listed(status: schema.Status, search: Search) -> tuple[Sequence[ServiceLines], int]:
    """Return the services on this page, and the number of those that follow."""
    if search.service:
        named = (each for each in status["services"] if each["name"] == search.service)
        return [service_lines(each, MAX_SERVERS, search=search) for each in named], 0
    start = search.start
    search = replace(search, start=0)
    services = first_services(status["services"])
    if search.words:
        services = [each for each in services if search.finds_service(each)]
    shown = [service_lines(each, MAX_SERVERS, search=search) for each in services[start : start + MAX_SERVICES]]
    return shown, max(0, len(services) - start - MAX_SERVICES)


def _state(service: schema.Service, marks: Marks) -> tuple[str, Mood]:
    """A missing certificate shows unless the service has another problem."""
    state, mood = service_state(service)
    if service["name"] in marks and mood in _WITHOUT_PROBLEM:
        return marks[service["name"]][0], Mood.WARN
    return state, mood


def _marked(lines: ServiceLines, marks: Marks) -> ServiceLines:
    if lines.name not in marks:
        return lines
    state, note = marks[lines.name]
    lines = replace(lines, notes=(*lines.notes, f"HTTPS: {note}"))
    return replace(lines, state=state, mood=Mood.WARN) if lines.mood in _WITHOUT_PROBLEM else lines


def files_routes() -> list[web.RouteDef]:
    return [_static(name, kind) for name, kind in _STATIC.items()]


def _static(name: str, kind: str) -> web.RouteDef:
    body = (_FOLDER / name).read_bytes()

    async def static(_: web.Request) -> web.Response:
        # The content type has no charset: the page declares UTF-8, and its script and style sheet inherit that.
        return web.Response(body=body, content_type=kind, headers=HEADERS | {"Cache-Control": "no-cache"})

    return web.get(f"/{name}", static)
