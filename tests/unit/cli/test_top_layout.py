"""The display of `rosterd top` for terminals of any size."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.cli.queries import AdminAddress
from rosterd.cli.top_layout import LastAnswer, picture, with_others
from tests.page.scenes import Json, changed, event, joined, quiet, server, service, troubled

EVENTS = (joined(1, "web-1", "ab12.4"), changed(2, "web-1", "ab12.4"), event(3, "guard.engaged", level="warning"))
WIDE = 1000

QUIET = """\
rosterd   service cache is down, in sync  16:15:00 UTC  HAProxy 2.6.12
not serving: cache has no server that is up
down: nodes/web-2: L4CON
kept: nodes/web-2: its member has failed
SERVER  STATE                     ADDRESS        SINCE  WEIGHT  SESS  RATE  ERR
nodes  1 of 2 servers up, 7 sessions, 40/s
web-2   down kept: failed, L4CON  10.0.0.1:3000  65 s      100  7 +2    40    0
web-1   up                        10.0.0.1:3000  65 s      100     7    40    0
cache  0 of 1 server up, 7 sessions, 40/s
c       drain                     10.0.0.1:3000  65 s      100     7    40    0

16:00:03          guard.engaged
16:00:02 ab12.4   member.joined web-1 (shop), 10.0.0.1 port 3000
16:00:02 ab12.4   servers.changed web-1 joined, applied in 5 ms, triggered by Serf"""


def answer(status: Json | None, events: Sequence[Json] = EVENTS, error: str = "") -> LastAnswer:
    """Return an answer of the daemon, received at 16:15."""
    return LastAnswer(AdminAddress(), "16:15:00", status, events, error=error)


def text(found: LastAnswer, width: int = WIDE, height: int = WIDE) -> str:
    """Return the display without colours."""
    return "\n".join(line.plain for line in picture(found, width, height))


def crowd(number: int, **fields: object) -> Json:
    """Return a service with this number of servers."""
    return service("nodes", *(server(f"web-{each}", **fields) for each in range(number)))


class TestContent:
    """Content of the display."""

    def test_display_of_a_healthy_balancer(self) -> None:
        """It has a header, the services with servers and traffic, and the last changes."""
        row = server("web-2", up=False, check="L4CON", kept="failed", queue=2)
        shown = text(
            answer(quiet(service("nodes", server("web-1"), row), service("cache", server("c", state="drain"))))
        )
        assert shown == QUIET

    def test_display_without_any_answer(self) -> None:
        """It has only the address and the error."""
        assert text(answer(None, (), "no rosterd answers at 127.0.0.1:9780")) == (
            "rosterd\nno rosterd answers at 127.0.0.1:9780."
        )

    def test_display_after_the_daemon_has_stopped_answering(self) -> None:
        """The last answer stays visible, with its time."""
        shown = text(answer(quiet(), error="no rosterd answers"))
        assert "no rosterd answers. This is how it was at 16:15:00 UTC." in shown
        assert "web-1" in shown

    def test_display_before_the_first_decision(self) -> None:
        """There are no services yet."""
        assert "SERVER" in text(answer({**quiet(), "services": []}, ()))


class TestRoom:
    """Parts that are left out in small terminals."""

    def test_80_columns_show_every_figure(self) -> None:
        """Only the address is left out, in favour of the note on the state."""
        busy = server(
            "web1-1a2b3c", up=False, kept="failed", check="L7TOUT", sessions=1234, rate_per_s=5678, errors=910, queue=3
        )
        lines = text(answer(quiet(service("nodes", busy))), 80, 24).splitlines()
        (row,) = (line for line in lines if line.startswith("web1-1a2b3c"))
        assert row.split() == [
            "web1-1a2b3c",
            "down",
            "kept:",
            "failed,",
            "L7TOUT",
            "65",
            "s",
            "100",
            "1234",
            "+3",
            *("5678", "910"),
        ]

    @pytest.mark.parametrize(("width", "columns"), [(80, 8), (60, 7), (42, 6), (34, 5), (16, 2)])
    def test_narrow_terminal_leaves_out_columns(self, width: int, columns: int) -> None:
        """Name and state are kept longest."""
        lines = text(answer(quiet(service("nodes", server("web-1234567")))), width, 24).splitlines()
        titles = next(line.split() for line in lines if line.startswith("SERVER"))
        assert titles[:2] == ["SERVER", "STATE"]
        assert len(titles) == columns

    def test_servers_that_are_up_are_left_out_first(self) -> None:
        """Their number is shown. A small service keeps its lines beside a large one."""
        rows = crowd(100)["servers"]
        status = quiet(service("nodes", *rows, server("zz-down", up=False)), service("cache", server("c")))
        lines = text(answer(status), 80, 24).splitlines()
        assert len(lines) == 24
        assert any(line.startswith("zz-down") for line in lines)
        assert any(line.startswith("c ") for line in lines)
        assert sum(line.startswith("web-") for line in lines) >= 10
        assert any(line.startswith("and 8") and line.endswith(" more") for line in lines)

    def test_changes_have_at_least_a_third_of_the_lines(self) -> None:
        """Many servers do not displace them, and few servers leave more lines for them."""
        events = [joined(number, f"new-{number}", f"t.{number}") for number in range(60)]
        assert text(answer(quiet(crowd(100)), events), 80, 24).count("member.joined") >= 5
        assert text(answer(quiet(crowd(3)), events), 80, 24).count("member.joined") >= 15

    def test_problems_have_at_most_a_third_of_the_lines(self) -> None:
        """The urgent problems come first."""
        status = {**troubled(), "quarantined": [{"name": f"x{number}", "reason": "y"} for number in range(50)]}
        lines = text(answer(status), 80, 24).splitlines()
        kinds = [line.partition(":")[0] for line in lines]
        assert kinds[1:6] == ["Serf agent", "HAProxy", "guard", "edit rejected", "last action failed"]
        assert any(line.startswith("SERVER") for line in lines[:12])


HOSTILE = st.text(
    st.sampled_from("a漢\u0301\u200b\u202e\x1b[]31m\r\n\t\x07\x00\ud800😀/."), max_size=40
)  # wide, combining, right-to-left, escape, bell, surrogate


def hostile(name: str) -> dict[str, Any]:
    """Return a status with this name in each field."""
    return {
        **troubled(),
        "services": [service(name, server(name, check=name, kept=name, up=False, address=name))],
        "quarantined": [{"name": name, "reason": name}],
        "action_error": name,
    }


@given(HOSTILE, st.integers(1, 200), st.integers(1, 60))
def test_display_fits_any_terminal_with_any_text(name: str, width: int, height: int) -> None:
    """Neither the width nor the height is exceeded, and no character moves the cursor or rings the bell."""
    lines = picture(answer(hostile(name), [joined(1, name, name), changed(2, name)], name), width, height)
    assert len(lines) <= height
    for line in lines:
        assert line.width <= width
        assert line.plain.isprintable()
        line.plain.encode()


def test_two_combined_pages_have_each_server_once() -> None:
    """A kept server that is up is on both pages: that of unhealthy servers and that of servers that are up."""
    states = {"up": 1000, "down": 1, "unknown": 0, "drain": 0, "maint": 0}
    kept = server("web-2", kept="failed")
    unhealthy = quiet(service("nodes", server("web-1", up=False), kept, states=states))
    healthy = quiet(service("nodes", kept, server("web-3"), states=states))
    lines = text(answer(with_others(unhealthy, healthy), ()), 80, 24).splitlines()
    assert [line.split()[0] for line in lines if line.startswith("web-")] == ["web-1", "web-2", "web-3"]
    assert "and 998 more" in lines
