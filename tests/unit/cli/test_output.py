"""Output of the commands for people."""

from collections.abc import Callable

import pytest

from rosterd.cli.output import (
    event_line,
    print_check,
    print_explanation,
    print_members,
    print_plan,
    print_states,
    print_status,
    print_unhealthy,
)
from tests.page.scenes import Json, quiet, server, service, troubled
from tests.support.answers import judged

BAD = "a\x1b[2J\n\u202e\ud800\U000e0001\\b"
SHOWN = r"a\u001b[2J\u000a\u202e\ud800\U000e0001\b"

MEMBER = {"name": BAD, "node": BAD, "address": None, "role": BAD, "status": "alive", "status_age_s": 90_061.0}
STATUS = {
    **troubled(),
    "version": BAD,
    "action_error": BAD,
    "services": [service(BAD, server(BAD, kept=BAD))],
    "quarantined": [{"name": BAD, "address": None, "reason": BAD}],
}
PLAN = {
    "action": "reload",
    "reasons": [{"kind": "structure", "detail": BAD}],
    "commands": [BAD],
    "waits": [{"service": BAD, "server": BAD, "for": BAD}],
    "left": [{"kind": "text", "detail": BAD}],
    "refused": BAD,
    "certificates": [BAD],
    "diff": [BAD],
}
STATES = {
    "state": "drain",
    "nodes": [{"node": BAD, "name": BAD, "services": [], "done": True, "after_s": None, "problem": ""}],
}


@pytest.mark.parametrize(
    ("shows", "answer", "times"),
    [
        (print_members, {"members": [{**MEMBER, "quarantined": BAD, "tags": {BAD: BAD}}]}, 6),
        (print_status, judged(STATUS), 7),
        (print_plan, PLAN, 8),
        (print_states, STATES, 1),
    ],
)
def test_unprintable_characters_are_escaped(
    capsys: pytest.CaptureFixture[str], shows: Callable[[Json], None], answer: Json, times: int
) -> None:
    """A daemon of another version may send them unescaped."""
    shows(answer)
    printed = capsys.readouterr().out
    assert printed.count(SHOWN) == times
    assert all(line.isprintable() for line in printed.split("\n"))


def test_status_begins_with_verdict_problems_and_servers(capsys: pytest.CaptureFixture[str]) -> None:
    """Ages have a readable unit, and servers that are down come first."""
    rows = server("web-1", health_age_s=90_061), server("web-2", up=False, check="L4CON"), server("web-3", up=None)
    leaving = [{"name": "web-0", "leaving_for_s": 3.5, "sessions": 2, "finishing": False}]
    by_hand = server("web-4", state="drain", weight=0, manual_state="drain", address="2001:db8::1")
    print_status(judged({**quiet(service("nodes", *rows, by_hand, leaving=leaving)), "uptime_s": 90_061.0}))
    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    assert lines[:12] == [
        "health checks pending, in sync",
        "down: nodes/web-2: health check failed: L4CON",
        "manual override: nodes/web-4: drain set manually",
        "",
        "SERVICE STATE SINCE WEIGHT FAILURES ACTIVE REQ/S ROUTE",
        "SERVER since reload now 1 s ADDRESS",
        "nodes degraded 1/4 0 7 40 nodes.example.org",
        "web-2 down 65 s 100 0 7 40 10.0.0.1:3000 health check failed: L4CON",
        "web-3 unknown - 100 0 7 40 10.0.0.1:3000",
        "web-4 drain - 0 0 7 40 [2001:db8::1]:3000 set manually",
        "web-0 leaving 4 s 0 - 2 -",
        "web-1 up 25 h 100 0 7 40 10.0.0.1:3000",
    ]
    assert lines[-1].endswith(", up 25 h")


def test_unhealthy_servers_can_be_shown_without_the_others(capsys: pytest.CaptureFixture[str]) -> None:
    """An operator finds one of 200 servers at once. The others are counted."""
    rows = (
        server(f"web-{number}", up=number != 7, down_reason="its port refuses connections") for number in range(200)
    )
    print_unhealthy(judged(quiet(service("nodes", *rows))))
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines if "10.0.0.1:" in line] == ["web-7"]
    assert "199 more servers not shown" in lines


@pytest.mark.parametrize(
    ("rows", "line"),
    [
        ([server("a")], "OK: healthy, in sync"),
        (
            [server("a"), server("b", up=False, check="L4CON", down_reason="refused")],
            "WARNING: 1 of 2 servers down, in sync; down: nodes/b: refused",
        ),
        (
            [server("b", up=False, check="L4CON", down_reason="refused")],
            (
                "CRITICAL: service nodes is down, in sync; not serving: nodes has no healthy server; "
                "down: nodes/b: refused"
            ),
        ),
    ],
)
def test_line_for_a_monitoring_system_starts_with_the_state(
    rows: list[Json], line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The word matches the exit code."""
    print_check(judged(quiet(service("nodes", *rows))))
    assert capsys.readouterr().out == f"{line}\n"


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ("joined", "joined"),
        ("two words", '"two words"'),
        ("", '""'),
        (["a", "b c"], '["a", "b c"]'),
        (0.5, "0.5"),
        (None, "null"),
        ("\U000e0001", r'"\U000e0001"'),
        ("\u202e", r'"\u202e"'),
    ],
)
def test_field_of_an_event_is_printable(value: object, shown: str) -> None:
    """A single word has no quotes. Any other value is JSON."""
    time = "2026-11-25T16:00:03.115128Z"
    line = event_line({"id": "a-1", "time": time, "level": "warning", "event": "x.y", "trace": "t.1", "why": value})
    assert line == f"2026-11-25 16:00:03.115 !  {'x.y':<21} {'t.1':<9} x y  why={shown}"


def test_event_is_printed_on_one_line() -> None:
    """Key, name, trace and time may come from a daemon of another version."""
    line = event_line({"event": BAD, "trace": BAD, "time": BAD, BAD: 1})
    assert line.isprintable()
    assert line.count(SHOWN) == 5


def test_long_stage_name_widens_its_column(capsys):
    stages = [
        {"stage": name, "holds": True, "text": "x", "service": "", "setting": ""} for name in ("a", "shop-app-10")
    ]
    print_explanation(
        {
            "node": "app",
            "name": None,
            "what_if": "",
            "reason": "",
            "gets_traffic": True,
            "reaches": [],
            "stages": stages,
        }
    )
    assert capsys.readouterr().out.splitlines()[1:] == ["  ok a            x", "  ok shop-app-10  x"]
