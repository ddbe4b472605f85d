"""The commands' output for people: plain tables, and unwrapped lines in a pipe.

Text from the network is never interpreted as markup, and its unprintable characters are escaped.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Container, Iterator, Mapping, Sequence
from shutil import get_terminal_size
from typing import Any

from rosterd.api.certificates import certificates_line
from rosterd.api.old_workers import old_workers_lines
from rosterd.api.problems import AGENT, HAPROXY, KEPT, MANUAL_STATE, NOT_READY, severity_of, troubles_of, unmatched
from rosterd.api.wording import BALANCER_TITLES, UNKNOWN, Mood, balancer_cells, duration, listed_services, reachability
from rosterd.cli.styled_line import Line, fitted, joined, line, width_of
from rosterd.cli.top_layout import service_lines, verdict_line
from rosterd.escaping import escaped

PIPE_WIDTH = 10_000
"""Width in columns if standard output is no terminal, so that scripts get unwrapped lines."""

ALL = sys.maxsize
"""Maximum number of servers printed of one service: no limit."""

MAX_CHECK_TROUBLES = 3
"""Maximum number of troubles in the line of `rosterd status --check`."""

_MARKS = {"warning": "!", "error": "!!", "critical": "!!"}

_TIMESTAMP_LENGTH = 23
"""Number of characters shown of a time stamp, down to milliseconds."""


def print_json(answer: object) -> None:
    """Print JSON without colours or wrapping."""
    print(json.dumps(answer, indent=2))  # noqa: T201  standard output is where a command's result goes


def print_event(event: Mapping[str, Any]) -> None:
    """Print one event for people, without buffering."""
    print(event_line(event), flush=True)  # noqa: T201  as above


def print_event_json(event: Mapping[str, Any]) -> None:
    """Print one event as JSON on one line, without buffering."""
    print(json.dumps(event), flush=True)  # noqa: T201  as above


def print_members(answer: Mapping[str, Any]) -> None:
    """Print `/v1/members`."""
    rows: list[tuple[str, ...]] = [("NODE", "NAME", "STATUS", "SINCE", "ADDRESS", "ROLE", "TAGS")]
    for row in answer["members"]:
        shown = sorted((key, value) for key, value in row["tags"].items() if key not in ("role", "node"))
        status = f"quarantined: {row['quarantined']}" if row["quarantined"] else row["status"]
        since, address, role = duration(row["status_age_s"]), row["address"] or UNKNOWN, row["role"]
        tags = " ".join(f"{key}={value}" for key, value in shown)
        texts = (row["node"], row["name"], status, since, address, role or UNKNOWN, tags)
        rows.append(tuple(map(escaped, texts)))
    _print_table(rows)


def _print_table(rows: Sequence[tuple[str, ...]]) -> None:
    widths = [max(map(width_of, column)) for column in zip(*rows, strict=True)]
    for cells in rows:
        print("  ".join(map(fitted, cells, widths)).rstrip())  # noqa: T201  as above


def print_balancers(answer: Mapping[str, Any]) -> None:
    """Print `/v1/balancers`: a line for each balancer, and then the differences."""
    titles = tuple(title.upper() for title in BALANCER_TITLES)
    _print_table([titles, *(tuple(map(escaped, balancer_cells(row))) for row in answer["balancers"])])
    for difference in answer["differences"]:
        _print_line(f"! {difference['text']}")


def print_status(answer: Mapping[str, Any], hidden: Container[Mood] = ()) -> None:
    """Print `/v1/status`: one line per fact, the servers, and the troubles last.

    Servers of a `hidden` mood are only counted.
    """
    agent, proxy = answer["agent"], answer["haproxy"]
    facts = [
        ("rosterd", f"{answer['version']}, pid {answer['pid']}, up {duration(answer['uptime_s'])}"),
        ("agent", _side(agent, f"health score {agent['health_score']}")),
        ("haproxy", _side(proxy, f"version {proxy['version']}, pid {proxy['pid']}")),
        ("serves", f"servers with the digest {proxy['servers_digest'] or UNKNOWN}"),
        ("plan", answer["plan"]["action"]),
        ("file", "in sync" if answer["file"]["in_sync"] else "about to be written"),
        ("reloads", f"{answer['reloads']} done, {answer['reloads_failed']} failed"),
    ]
    facts += [("old", f"worker {line}") for line in old_workers_lines(answer)]
    if certificates := certificates_line(answer):
        facts.append(("https", certificates))
    if others := unmatched(answer):
        facts.append(("others", f"without a service: {others}"))
    _print_styled(joined((line(f"{'state':<9}"), verdict_line(answer))))
    for name, fact in facts:
        _print_line(f"{name:<9}{fact}")
    for each in service_lines(listed_services(answer, ALL, hidden), _width()):
        _print_styled(each)
    for text in _trouble_lines(answer):
        _print_line(text)


def print_unhealthy(answer: Mapping[str, Any]) -> None:
    """Print `/v1/status` without the servers that are up."""
    print_status(answer, frozenset({Mood.GOOD}))


def print_check(answer: Mapping[str, Any]) -> None:
    """Print one line as monitoring plugins do: the word of the exit code, and what holds."""
    words = {0: "OK", 1: "WARNING", 2: "CRITICAL"}[severity_of(answer)]
    found = [f"{trouble.kind}: {trouble.text}" for trouble in troubles_of(answer)]
    _print_line(f"{words}: {'; '.join([verdict_line(answer).plain, *found[:MAX_CHECK_TROUBLES]])}")


def print_states(answer: Mapping[str, Any]) -> None:
    """Print the nodes that have the requested state; the command reports the others on standard error."""
    does = {"ready": "is ready", "drain": "drains", "maint": "is in maintenance"}[answer["state"]]
    for row in answer["nodes"]:
        if row["done"]:
            path = "/".join((row["node"], *row["services"]))
            name = path if row["node"] == row["name"] else f"{path} ({row['name']})"
            when = "as before" if row["after_s"] is None else f"seen in the cluster after {row['after_s']:.2f} s"
            _print_line(f"{name} {does}; {when}")


def print_keys(answer: Mapping[str, Any]) -> None:
    """Print how many members have each gossip key, and which are away."""
    for row in answer["keys"]:
        _print_line(f"{row['key']}  {row['members']} of {answer['members']} members")
    if not answer["settled"]:
        _print_line("the members have different keys: run `rosterd keys rotate`")
    if answer["away"]:
        _print_line(f"away: {', '.join(answer['away'])}")


def print_explanation(answer: Mapping[str, Any]) -> None:
    """Print `/v1/explain`: the sentence that matters, and each stage with what it found."""
    name = answer["node"] if answer["name"] in {None, answer["node"]} else f"{answer['node']} ({answer['name']})"
    what_if = answer["what_if"]
    gets, by = ("would get", f" with {what_if}") if what_if else ("gets", "")
    but = f", but: {answer['reason']}" if answer["reason"] else ""
    reason = f"{gets} traffic{by}{but}" if answer["gets_traffic"] else f"{gets} no traffic{by}: {answer['reason']}"
    if reaches := answer.get("reaches"):
        reason = f"{'would reach' if what_if else 'reaches'} {' and '.join(reaches)}{by}{but}"
    _print_line(f"{name} {reason}")
    for row in answer["stages"]:
        setting = f"  [{row['setting']}]" if row["setting"] else ""
        service = f"{row['service']}: " if row["service"] else ""
        _print_line(f"  {'ok' if row['holds'] else 'NO':<3}{row['stage']:<10}{service}{row['text']}{setting}")


def print_replay(answer: Mapping[str, Any]) -> None:
    """Print what a replay decides otherwise, one server a line, and how many decisions it made."""
    for row in answer["differences"]:
        _print_line(f"{row['time'][:23]} {row['service']}/{row['server']}")
        _print_line(f"  recorded  {row['recorded']}")
        _print_line(f"  replayed  {row['replayed']}")
    number = len(answer["differences"])
    _print_line(f"{answer['decisions']} decisions made again, {number or 'no'} difference{'s' * (number != 1)}")


def print_plan(answer: Mapping[str, Any]) -> None:
    """Print a plan: the action, each reason, command and wait, the changes left out, and the diff of the text."""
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


def event_line(event: Mapping[str, Any]) -> str:
    """Return an event as one line: time, name, trace and fields, with unprintable characters escaped."""
    rest = {key: value for key, value in event.items() if key not in ("id", "time", "event", "level", "trace")}
    mark = _MARKS.get(event.get("level", ""), " ")
    fields = " ".join(f"{key}={_shown(value)}" for key, value in rest.items())
    clock = str(event.get("time", ""))[:_TIMESTAMP_LENGTH].replace("T", " ")
    return escaped(f"{clock:<23} {mark} {event['event']:<21} {event.get('trace', '-'):<9} {fields}").rstrip()


def _shown(value: object) -> str:
    """Return a value as JSON, but a single word without quotes."""
    is_word = isinstance(value, str) and value.isprintable() and value and not set(value) & {" ", '"', "="}
    return str(value) if is_word else json.dumps(value, ensure_ascii=False)


def _side(row: Mapping[str, Any], fine: str) -> str:
    return f"{reachability(row)}, {fine}" if row["reachable"] else f"{reachability(row)}: {row['error']}"


_SHOWN_ELSEWHERE = frozenset({AGENT, HAPROXY, NOT_READY, KEPT, MANUAL_STATE})
"""Kinds of trouble that the facts or the table show."""


def _trouble_lines(answer: Mapping[str, Any]) -> Iterator[str]:
    for trouble in troubles_of(answer):
        if trouble.kind not in _SHOWN_ELSEWHERE:
            more = "" if trouble.for_s is None else f" for {duration(trouble.for_s)} more"
            yield f"{trouble.kind}: {trouble.text}{more}"


def _width() -> int:
    return get_terminal_size().columns if sys.stdout.isatty() else PIPE_WIDTH


def _print_styled(text: Line) -> None:
    """Print a line, in colours where a terminal shows them and the user has not refused them (no-color.org)."""
    has_colours = sys.stdout.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    print(text.coloured() if has_colours else text.plain)  # noqa: T201  as above


def _print_line(text: str) -> None:
    print(escaped(text))  # noqa: T201  as above
