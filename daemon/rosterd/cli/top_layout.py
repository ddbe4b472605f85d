"""The picture of `rosterd top`: the daemon's status and events as lines that fit a terminal. Pure.

- No line is wider than the terminal, and there are no more lines than the terminal has. Troubles come first, and
  servers that are up are left out before servers that are not.
- Text from the network is clipped, and its unprintable characters are escaped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any

from rosterd.api import wording as change_lines
from rosterd.api.problems import Verdict, health_of, sync_of, troubles_of
from rosterd.api.wording import UNKNOWN, Mood, ServerLine, ServiceLines, duration, listed_services, states_in
from rosterd.cli.queries import AdminAddress
from rosterd.cli.styled_line import Line, fitted, joined, line, width_of
from rosterd.escaping import escaped

UNLIMITED = 1_000_000
"""The height, in lines, of a picture without a limit."""

SPARK_SLOTS = 30
"""Number of slots in the line beside the name of a service: five minutes."""

BARS = "▁▂▃▄▅▆▇█"

NO_SPARKLINES: Mapping[str, str] = {}

STYLES = {
    Mood.GOOD: "green",
    Mood.BAD: "bold red",
    Mood.OUT: "yellow",
    Mood.WAITING: "bold",
}


@dataclass(frozen=True, slots=True)
class LastAnswer:
    """The last answer of the daemon at `admin`, and its time `at`; `status` is None before the first answer.

    `traffic` is the last hour, None if the daemon is an older one. `error` says why the daemon does not answer now; it
    is empty if it does.
    """

    admin: AdminAddress
    at: str = ""
    status: Mapping[str, Any] | None = None
    events: Sequence[Mapping[str, Any]] = ()
    traffic: Mapping[str, Any] | None = None
    error: str = ""


def with_others(status: Mapping[str, Any], others: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the status with the servers of another page too, each once."""
    pages = [{service["name"]: service["servers"] for service in page["services"]} for page in (others, status)]
    services = []
    for service in status["services"]:
        rows = {row["name"]: row for page in pages for row in page.get(service["name"], ())}
        services.append({**service, "servers": list(rows.values())})
    return {**status, "services": services}


def picture(snapshot: LastAnswer, width: int, height: int = UNLIMITED) -> list[Line]:
    """Return the picture: at most `height` lines, none wider than `width`.

    If the height is not enough, troubles take at most a third of it, and the changes at most a third of the rest.
    """
    lines = list(_head(snapshot))
    if snapshot.status is not None:
        troubles = _limited([*_troubles(snapshot.status)], max(1, (height - len(lines)) // 3))
        room = height - len(lines) - len(troubles)
        changes = [*_changes(snapshot.events)]
        needed = sum(_lines_of(size, UNLIMITED) for size in _sizes(snapshot.status)) + 1
        spare = max(room - needed, room // 3)
        changes = [Line(), *_limited(changes, spare - 1)] if changes and spare > 5 else _limited(changes, spare)
        lines += [*troubles, *_services(snapshot, width, room - len(changes)), *changes]
    return [each.clipped(width) for each in lines[:height]]


def _limited(lines: list[Line], limit: int) -> list[Line]:
    """Return at most `limit` lines; if some are left out, the last line says how many."""
    if len(lines) <= limit:
        return lines
    return [*lines[: max(0, limit - 1)], line((f"and {len(lines) - limit + 1} more", "dim"))][: max(0, limit)]


def _head(snapshot: LastAnswer) -> Iterator[Line]:
    name = line(("rosterd", "bold"))
    if (status := snapshot.status) is None:
        yield name
    else:
        haproxy = escaped(status["haproxy"]["version"] or UNKNOWN)
        address = line(f" {escaped(status['agent'].get('address') or '')}  ")
        yield joined((name, address, verdict_line(status), line((f"  {snapshot.at} UTC  HAProxy {haproxy}", "dim"))))
    if snapshot.error:
        older = "" if status is None else f" This is how it was at {snapshot.at} UTC."
        yield line((f"{escaped(snapshot.error)}.{older}", "bold red"))


def verdict_line(status: Mapping[str, Any]) -> Line:
    """Return whether clients are served, and whether HAProxy runs what is wanted."""
    health, sync = health_of(status), sync_of(status)
    return line((escaped(health.text), _strong(health)), ", ", (sync.text, _strong(sync)))


def _strong(verdict: Verdict) -> str:
    style = STYLES[verdict.mood]
    return style if style.startswith("bold") else f"bold {style}"


def _troubles(status: Mapping[str, Any]) -> Iterator[Line]:
    for trouble in troubles_of(status):
        more = "" if trouble.for_s is None else f" for {duration(trouble.for_s)} more"
        yield line((f"{trouble.kind}: ", "bold red" if trouble.urgent else "yellow"), escaped(trouble.text) + more)


def _sizes(status: Mapping[str, Any]) -> list[int]:
    """Return the number of servers of each service, also of those that the answer does not list."""
    return [
        sum(states_in(service).values()) + len(service["leaving"]) + len(service.get("template_servers", ()))
        for service in status["services"]
    ]


def _lines_of(rows: int, max_rows: int) -> int:
    """Return the number of lines of a service that shows at most `max_rows` rows: its name, the rows and `more`."""
    return 1 + min(rows, max_rows) + (rows > max_rows)


def _services(snapshot: LastAnswer, width: int, room: int) -> Iterator[Line]:
    """Return the lines of all services, each with as many servers as the room allows."""
    status = snapshot.status or {"services": ()}
    sizes = _sizes(status)
    limits = range(max(sizes, default=0), -1, -1)
    max_servers = next((limit for limit in limits if 1 + sum(_lines_of(size, limit) for size in sizes) <= room), 0)
    return service_lines(listed_services(status, max_servers), width, _sparklines(snapshot.traffic))


def _sparklines(traffic: Mapping[str, Any] | None) -> Mapping[str, str]:
    """Return the requests of the last minutes of each service, one character for each slot."""
    services = traffic["services"] if traffic else ()
    return {service["name"]: _sparkline(service["requests"][-SPARK_SLOTS:]) for service in services}


def _sparkline(requests: Sequence[int | None]) -> str:
    most = max((number or 0 for number in requests), default=0)
    if not most:
        return ""
    height = len(BARS) - 1
    return "".join(" " if number is None else BARS[-(-number * height // most)] for number in requests).strip()


def service_lines(
    shown: Sequence[ServiceLines], width: int, sparklines: Mapping[str, str] = NO_SPARKLINES
) -> Iterator[Line]:
    """Yield the titles of the columns, and of each service its name, its last minutes and its servers."""
    rows = _table([_cells(each) for service in shown for each in service.servers], width)
    yield next(rows)
    for service in shown:
        last = sparklines.get(service.name, "")
        yield line((escaped(service.name), "bold"), f"  {service.summary}", *([(f"  {last}", "cyan")] if last else []))
        yield from islice(rows, len(service.servers))
        if service.more:
            yield line((f"and {service.more} more", "dim"))


def _changes(events: Iterable[Mapping[str, Any]]) -> Iterator[Line]:
    for change in change_lines.changes(events, UNLIMITED):
        for event in change.events:
            when = f"{escaped(change.time[11:19])} {escaped(change.trace):<8} "
            name = escaped(event.name), "bold red" if event.is_loud else "cyan"
            yield line((when, "dim"), name, *([f" {escaped(event.text)}"] if event.text else []))


# --- the table --------------------------------------------------------------------------------------------------

COLUMNS = ("SERVER", "STATE", "ADDRESS", "SINCE", "WEIGHT", "SESS", "RATE", "ERR")
NUMBERS = frozenset({"WEIGHT", "SESS", "RATE", "ERR"})
FAIR = {"SERVER": 16, "STATE": 24}
"""Minimum widths of columns that are clipped before the address is left out."""

NARROWEST = {"SERVER": 8, "STATE": 8}
"""Minimum widths of columns that are clipped before further columns are left out."""

DROPPED = ("ERR", "WEIGHT", "SINCE", "RATE", "SESS")
"""Columns that a narrow terminal leaves out, in this order."""

GAP = 2
_GAP = " " * GAP

Cells = tuple[str, ...]
"""The text of each column."""


@dataclass(frozen=True, slots=True)
class _Row:
    """A line of the table: its texts, the style of the state, and how much of that text has the style."""

    cells: Cells
    style: str
    styled: int


def _cells(server: ServerLine) -> _Row:
    state, note = escaped(server.state), escaped(server.note)
    texts = (server.place, server.since, server.weight, server.sessions, server.rate, server.errors)
    cells = (escaped(server.name), f"{state} {note}" if note else state, *map(escaped, texts))
    return _Row(cells, STYLES[server.mood], len(state))


def _table(rows: Sequence[_Row], width: int) -> Iterator[Line]:
    """Yield the line of titles and a line for each row."""
    widths = _widths([COLUMNS, *(row.cells for row in rows)], width)
    yield line((_GAP.join(_fitted(COLUMNS, widths)).rstrip(), "dim"))
    for row in rows:
        name, state, *others = _fitted(row.cells, widths)
        rest = _GAP.join((state[row.styled :], *others)).rstrip()
        yield line(name + _GAP, (state[: row.styled], row.style), rest)


def _fitted(cells: Cells, widths: Sequence[int]) -> list[str]:
    """Return the cells of the columns that are shown, each in its width; numbers stand to the right."""
    return [
        text.rjust(width) if title in NUMBERS else fitted(text, width)
        for title, text, width in zip(COLUMNS, cells, widths, strict=True)
        if width
    ]


def _widths(rows: Sequence[Cells], width: int) -> list[int]:
    """Return the width of each column; 0 for those that a narrow terminal leaves out."""
    wanted = {column: max(map(width_of, texts)) for column, texts in zip(COLUMNS, zip(*rows, strict=True), strict=True)}
    fair = {column: min(wide, FAIR.get(column, wide)) for column, wide in wanted.items()}
    least = {column: min(wide, NARROWEST.get(column, wide)) for column, wide in wanted.items()}
    if _total(fair) > width:
        del least["ADDRESS"]
    for column in DROPPED:
        if _total(least) <= width:
            break
        del least[column]
    widths = dict(least)
    for column in NARROWEST:
        widths[column] += max(0, min(wanted[column] - least[column], width - _total(widths)))
    return [widths.get(column, 0) for column in COLUMNS]


def _total(widths: Mapping[str, int]) -> int:
    return sum(widths.values()) + GAP * (len(widths) - 1)
