"""The commands' output for people: tables and lines, coloured in a terminal and plain in a pipe.

Text from the network is escaped. rich is not used for drawing here: it takes longer to load than a command takes to
run, and tens of seconds for 10,000 lines.
"""

import json
import os
import sys
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

from rich.cells import cell_len, set_cell_size

from rosterd.api import wording
from rosterd.api.changes import mood_of, sentence
from rosterd.api.problems import kinds
from rosterd.api.wording import BALANCER_TITLES, UNKNOWN, Json, Mood, ServerLine, ServiceLines, balancer_cells, duration
from rosterd.cli.names import shortened
from rosterd.escaping import escaped
from rosterd_node.shared import advice
from rosterd_node.shared.check_line import monitoring_line

if TYPE_CHECKING:
    from rosterd.api import schema

Part: TypeAlias = tuple[str, str]
"""A printable text and its style, such as `bold red`."""

Line: TypeAlias = Sequence[Part]

STYLES = {Mood.GOOD: "green", Mood.WARN: "yellow", Mood.BAD: "bold red", Mood.OUT: "cyan", Mood.WAITING: ""}
_CODES = {"bold": "1", "dim": "2", "red": "31", "green": "32", "yellow": "33", "cyan": "36"}
_MARKS = {Mood.WARN: "!", Mood.BAD: "!!"}

_ENVELOPE = frozenset({"id", "time", "event", "level", "trace"})

MAX_CHECK_PROBLEMS = 3


def width_of(text: str) -> int:
    return len(text) if text.isascii() else cell_len(text)


def fitted(text: str, width: int) -> str:
    """Pad the text to exactly `width` columns, or cut it with an ellipsis."""
    needed = width_of(text)
    return text + " " * (width - needed) if needed <= width else set_cell_size(text, width - 1) + "…"


def plain(line: Line) -> str:
    return "".join([text for text, _ in line])


def print_lines(lines: Iterable[Line]) -> None:
    """Print with colours if a terminal shows them and the user has not turned them off (no-color.org)."""
    has_colours = sys.stdout.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    for line in lines:
        print("".join(map(_coloured, line)) if has_colours else plain(line))  # noqa: T201  a command's result


def _coloured(part: Part) -> str:
    text, style = part
    return f"\x1b[{';'.join(_CODES[word] for word in style.split())}m{text}\x1b[0m" if style else text


def _print_line(text: str) -> None:
    print(escaped(text))  # noqa: T201  as above


def print_json(answer: object) -> None:
    print(json.dumps(answer, indent=2))  # noqa: T201  as above


def print_event(event: Mapping[str, Any]) -> None:
    """Print an event as a sentence. A pipe also gets all fields, for grep."""
    print(event_line(event, has_fields=not sys.stdout.isatty()), flush=True)  # noqa: T201  as above


def print_event_json(event: Mapping[str, Any]) -> None:
    print(json.dumps(event), flush=True)  # noqa: T201  as above


def print_members(answer: schema.Members) -> None:
    rows: list[tuple[str, ...]] = [("NODE", "NAME", "STATUS", "SINCE", "ADDRESS", "ROLE", "TAGS")]
    for row in answer["members"]:
        shown = sorted((key, value) for key, value in row["tags"].items() if key not in ("role", "node"))
        status = f"quarantined: {row['quarantined']}" if row["quarantined"] else row["status"]
        since = duration(row["status_age_s"])
        address = row["address"] or UNKNOWN
        role = row["role"]
        tags = " ".join(f"{key}={value}" for key, value in shown)
        texts = (row["node"], row["name"], status, since, address, role or UNKNOWN, tags)
        rows.append(tuple(map(escaped, texts)))
    _print_table(rows)


def _print_table(rows: Sequence[tuple[str, ...]]) -> None:
    widths = [max(map(width_of, column)) for column in zip(*rows, strict=True)]
    for cells in rows:
        print("  ".join(map(fitted, cells, widths)).rstrip())  # noqa: T201  as above


def print_balancers(answer: schema.Balancers) -> None:
    titles = tuple(title.upper() for title in BALANCER_TITLES)
    _print_table([titles, *(tuple(map(escaped, balancer_cells(row))) for row in answer["balancers"])])
    for row in answer["balancers"]:
        if applied := row["applied"]:
            _print_line(f"{row['name']}: files {applied['digest']}, applied by {applied['by']} at {applied['at']}")
    for kept in answer.get("kept", ()):  # 0.13.0 lacks the key
        remedy = f"if it is gone for good, run `{advice.rosterd('forget', kept['name'])}`"
        _print_line(f"{kept['name']} at {kept['address']} is absent, and stays in the template's `balancers`; {remedy}")
    for difference in answer["differences"]:
        _print_line(f"! {difference['text']}")


def print_status(answer: schema.Status, hidden: Container[Mood] = ()) -> None:
    """Print the verdict, the problems, the servers and the details. Servers of a `hidden` mood are only counted."""
    services = [wording.service_lines(each, sys.maxsize, hidden) for each in answer["services"]]
    print_lines([verdict_line(answer), *problem_lines(answer, {kinds.KEPT.word}), ()])
    print_lines(server_table(answer, services, is_wide=True))
    if more := sum(each.more for each in services):
        _print_line(f"{wording.counted(more, 'more server')} not shown")
    print_lines([(), *([(f"{title:<12}", "dim"), (escaped(text), "")] for title, text in wording.details_of(answer))])


def print_unhealthy(answer: schema.Status) -> None:
    print_status(answer, {Mood.GOOD})


def print_check(answer: schema.Status) -> None:
    """Print one line in the format of monitoring plugins."""
    word = answer["severity"].upper()
    found = [f"{each['kind']}: {each['text']}" for each in answer["problems"] if each["listed"]]
    _print_line(monitoring_line(word, "; ".join([plain(verdict_line(answer)), *found[:MAX_CHECK_PROBLEMS]])))


def verdict_line(status: schema.Status) -> Line:
    health, sync = ((escaped(each["text"]), STYLES[Mood(each["mood"])]) for each in (status["health"], status["sync"]))
    return health, (", ", ""), sync


def problem_lines(status: schema.Status, omitted: Container[str]) -> Iterator[Line]:
    for line in wording.deploy_lines(status):
        yield ("deploy: ", STYLES[Mood.WAITING]), (escaped(line), "")
    for problem in status["problems"]:
        if problem["listed"] and problem["kind"] not in omitted:
            left = "" if problem["for_s"] is None else f" ({duration(problem['for_s'])} left)"
            style = STYLES[Mood.BAD if problem["urgent"] else Mood.WARN]
            yield (f"{problem['kind']}: ", style), (escaped(problem["text"]) + left, "")


def server_table(
    status: schema.Status,
    services: Sequence[ServiceLines],
    *,
    is_wide: bool,
    max_name: int = sys.maxsize,
    max_width: int = sys.maxsize,
    extra: tuple[Line, Line, Mapping[str, Line]] = ((), (), {}),
) -> Iterator[Line]:
    """Yield two header lines, the second with each figure's time window, and each service with its servers.

    `extra` are further columns for services only: their two header lines, and their cells by service. A server's
    note takes that room, and its address as much of it as `max_width` requires.
    """
    if not status["services"]:
        yield [(wording.no_services(status), "")]
        return
    title = "SERVICE *declared" if any(each.is_declared for each in services) else "SERVICE"
    header = (title, "STATE", "SINCE", "WEIGHT", "FAILURES", "ACTIVE", "REQ/S")
    windows = ("  SERVER", "", "", "", wording.errors_window(status), "now", "1 s")
    rows: list[tuple[Sequence[str], str, str, Line | ServerLine]] = [
        (header, "dim", "dim", [*extra[0], ("ROUTE", "dim")]),
        (windows, "dim", "dim", [*extra[1], ("ADDRESS" if not extra[1] else "", "dim")]),
    ]
    names = shortened((escaped(each.name) for each in services), max_name - 1)
    servers = shortened((escaped(one.name) for each in services for one in each.servers), max_name - 2)
    for each in services:
        name = names[escaped(each.name)] + ("*" if each.is_declared else "")
        cells = name, f"{each.state} {each.up}", "", "", each.errors, each.active, each.rate
        rest = [*extra[2].get(each.name, ()), (escaped(", ".join((each.route, *each.notes))), "")]
        rows.append((cells, "bold", STYLES[each.mood], rest))
        for one in each.servers:
            cells = (
                f"  {servers[escaped(one.name)]}",
                one.state,
                one.since,
                one.weight,
                one.errors,
                one.active,
                one.rate,
            )
            rows.append((cells, "", STYLES[one.mood], one))
    shown = [[escaped(cell) for cell in (cells if is_wide else (*cells[:2], *cells[5:]))] for cells, *_ in rows]
    widths = [max(map(width_of, column)) for column in zip(*shown, strict=True)]
    used = sum(widths) + len(widths) + 2
    longest = max((len(one.address) for each in services for one in each.servers), default=0)
    indent = max(0, min(width_of(plain(extra[0])), max_width - used - longest))
    for (name, state, *figures), (_, name_style, style, rest_of_line) in zip(shown, rows, strict=True):
        numbers = "".join(f" {text:>{width}}" for text, width in zip(figures, widths[2:], strict=True))
        yield (
            (f"{fitted(name, widths[0])}  ", name_style),
            (fitted(state, widths[1]), style),
            (f"{numbers}  ", "dim" if style == "dim" else ""),
            *(_about(rest_of_line, indent, is_wide=is_wide) if isinstance(rest_of_line, ServerLine) else rest_of_line),
        )


def _about(server: ServerLine, indent: int, *, is_wide: bool) -> Line:
    """Return a server's address, after `indent` columns, and its note. That comes first where the end may be cut."""
    address = "" if server.address == server.name else server.address
    note = server.note if is_wide else server.note.replace("health check failed: ", "")
    first, second = (address, note) if is_wide and not indent else (note, address)
    return [(escaped(f"{first and f'{first}  ':<{indent}}{second}".rstrip()), "")]


def print_states(answer: schema.States, where: str = "in the cluster", ready: str = "is ready") -> None:
    """Print the nodes that have the requested state; the command reports the others on standard error."""
    does = {"ready": ready, "drain": "drains", "maint": "is in maintenance"}[answer["state"]]
    for row in answer["nodes"]:
        if row["done"]:
            path = "/".join((row["node"], *row["services"]))
            name = path if row["node"] == row["name"] else f"{path} ({row['name']})"
            when = "as before" if row["after_s"] is None else f"seen {where} after {row['after_s']:.2f} s"
            _print_line(f"{name} {does}; {when}")


def print_keys(answer: Mapping[str, Any]) -> None:
    for row in answer["keys"]:
        _print_line(f"{row['key']}  {row['members']} of {answer['members']} members")
    if not answer["settled"]:
        _print_line(f"the members have different keys: run `{advice.rosterd('keys', 'rotate')}`")
    if answer["away"]:
        _print_line(f"away: {', '.join(answer['away'])}")


def print_explanation(answer: schema.Explanation) -> None:
    name = answer["node"] if answer["name"] in {None, answer["node"]} else f"{answer['node']} ({answer['name']})"
    what_if = answer["what_if"]
    gets, by = ("would get", f" with {what_if}") if what_if else ("gets", "")
    but = f", but: {answer['reason']}" if answer["reason"] else ""
    reason = f"{gets} traffic{by}{but}" if answer["gets_traffic"] else f"{gets} no traffic{by}: {answer['reason']}"
    if reaches := answer["reaches"]:
        reason = f"{'would reach' if what_if else 'reaches'} {' and '.join(reaches)}{by}{but}"
    _print_line(f"{name} {reason}")
    width = max([8, *(len(row["stage"]) for row in answer["stages"])])
    for row in answer["stages"]:
        setting = f"  [{row['setting']}]" if row["setting"] else ""
        service = f"{row['service']}: " if row["service"] else ""
        _print_line(f"  {'ok' if row['holds'] else 'NO':<3}{row['stage']:<{width}}  {service}{row['text']}{setting}")


def print_replay(answer: Mapping[str, Any]) -> None:
    for row in answer["differences"]:
        source = " (declared service)" if row["source"] == "declared" else ""
        _print_line(f"{row['time'][:23]} {row['service']}/{row['server']}{source}")
        _print_line(f"  recorded  {row['recorded']}")
        _print_line(f"  replayed  {row['replayed']}")
    number = len(answer["differences"])
    _print_line(f"{answer['decisions']} decisions made again, {number or 'no'} difference{'s' * (number != 1)}")


def print_plan(answer: schema.DryRun) -> None:
    _print_line(answer["action"])
    for reason in answer["reasons"]:
        _print_line(f"  {reason['kind']}: {reason['detail']}")
    for command in answer["commands"]:
        _print_line(f"  {command}")
    for wait in answer["waits"]:
        _print_line(f"  {wait['service']}/{wait['server']} waits for {wait['for']}")
    for change in answer["certificates"]:
        _print_line(f"  certificate: {change}")
    for reason in answer["left"]:
        _print_line(f"  stays as it is: {reason['detail']}")
    for text in answer["diff"]:
        _print_line(text)
    for text in answer["refused"].splitlines():
        _print_line(f"refused by HAProxy: {text}")


def event_line(event: Json, *, has_fields: bool = True) -> str:
    clock = str(event.get("time", ""))[:23].replace("T", " ")
    head = f"{clock:<23} {_MARKS.get(mood_of(event), ''):<2} {event['event']:<21}"
    if not has_fields:
        return escaped(f"{head} {sentence(event)}")
    rest = (f"{key}={_shown(value)}" for key, value in event.items() if key not in _ENVELOPE)
    return escaped(f"{head} {event.get('trace', '-'):<9} {sentence(event)}  {' '.join(rest)}").rstrip()


def _shown(value: object) -> str:
    """Return a value as JSON, but a single word without quotes."""
    is_word = isinstance(value, str) and value.isprintable() and value and not set(value) & {" ", '"', "="}
    return str(value) if is_word else json.dumps(value, ensure_ascii=False)
