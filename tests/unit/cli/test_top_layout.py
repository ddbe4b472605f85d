"""The display of `rosterd top` for terminals of any size."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.admin.traffic import traffic_answer
from rosterd.cli.output import plain, width_of
from rosterd.cli.queries import AdminAddress
from rosterd.cli.top import LastAnswer, picture, with_others
from tests.page.scenes import Json, changed, event, joined, quiet, server, service, troubled
from tests.support.answers import judged
from tests.support.traffic import busy_hour

EVENTS = (joined(1, "web-1", "ab12.4"), changed(2, "web-1", "ab12.4"), event(3, "guard.engaged", level="warning"))
WIDE = 1000


def answer(status: Json | None, events: Sequence[Json] = EVENTS, error: str = "") -> LastAnswer:
    """Return an answer of the daemon, received at 16:15."""
    return LastAnswer(AdminAddress(), "16:15:00", status and judged(status), events, error=error)


def text(found: LastAnswer, width: int = WIDE, height: int = WIDE) -> str:
    """Return the display without colours."""
    return "\n".join(plain(line) for line in picture(found, width, height))


def crowd(number: int, **fields: object) -> Json:
    """Return a service with this number of servers."""
    return service("nodes", *(server(f"web-{each}", **fields) for each in range(number)))


class TestContent:
    """Content of the display."""

    def test_80_columns_show_every_figure_with_its_window(self) -> None:
        row = server("web-2", up=False, check="L4CON", down_reason="health check failed: refused", queue=2)
        found = replace(
            answer(quiet(service("nodes", server("web-1"), row))), traffic=traffic_answer(busy_hour(0, "nodes"), 0)
        )
        lines = [" ".join(line.split()) for line in text(found, 80, 24).splitlines()]
        assert lines == [
            "rosterd 1 of 2 servers down, in sync 16:15:00 UTC",
            "SERVICE STATE ACTIVE REQ/S 5XX LATENCY REQUESTS ROUTE",
            "SERVER now 1 s 1 min 1024 req 5 min",
            "nodes degraded 1/2 7 40 0% 12 ms ██████████ nodes.example.o…",
            "web-2 down 7 +2 40 refused 10.0.0.1:3000",
            "web-1 up 7 40 10.0.0.1:3000",
            "",
            "16:00:03 isolation guard engaged",
            "16:00:01 web-1 joined",
        ]

    def test_display_without_any_answer(self) -> None:
        """It has only the address and the error."""
        assert text(answer(None, (), "no rosterd answers at 127.0.0.1:9780")) == (
            "rosterd\nno rosterd answers at 127.0.0.1:9780."
        )

    def test_display_after_the_daemon_has_stopped_answering(self) -> None:
        """The last answer stays visible, with its time."""
        shown = text(answer(quiet(), error="no rosterd answers"))
        assert "no rosterd answers. Showing data from 16:15:00 UTC." in shown
        assert "web-1" in shown

    def test_display_before_the_first_decision(self) -> None:
        """There are no services yet."""
        assert text(answer({**quiet(), "ready": False, "services": []}, ())).endswith("\nNo services yet.")

    def test_declared_services_are_marked_at_80_columns(self) -> None:
        status = quiet(service("own", server("a")), service("shop", server("b"), source="declared"))
        lines = text(answer(status, ()), 80, 24).splitlines()
        assert lines[1].startswith("SERVICE *declared ")
        assert [line.split()[0] for line in lines[3::2]] == ["own", "shop*"]

    def test_degraded_service_without_a_history_shows_its_errors(self) -> None:
        """Only the first 50 services have one."""
        degraded = {"limit": 0.05, "requests": 200, "error_ratio": 0.83}
        lines = text(answer(quiet(service("shop", server("a"), degraded=degraded)), ()), 80, 24).splitlines()
        assert "service shop is degraded: 83% 5xx" in lines[0]
        assert lines[4].split()[:6] == ["shop", "degraded", "1/1", "7", "40", "83%"]


class TestRoom:
    """Parts that are left out in small terminals."""

    def test_six_services_show_their_servers_at_80_by_24(self) -> None:
        status = quiet(*(service(f"s{n}", server(f"web-{n}a"), server(f"web-{n}b")) for n in range(6)))
        events = [joined(number, f"new-{number}") for number in range(60)]
        shown = text(answer(status, events), 80, 24)
        assert (shown.count("  web-"), shown.count(" joined")) == (12, 3)

    def test_failing_services_come_first_among_200(self) -> None:
        status = quiet(*(service(f"s{n}", server(f"a{n}", up=n != 150), server(f"b{n}")) for n in range(200)))
        lines = text(answer(status, ()), 80, 24).splitlines()
        assert [line.split()[:2] for line in lines[3:6]] == [["s150", "degraded"], ["a150", "down"], ["s0", "healthy"]]
        assert lines[-1] == "not shown: 181 services, 399 servers"

    def test_servers_that_are_up_are_left_out_first(self) -> None:
        """Their number is shown. A small service keeps its lines beside a large one."""
        rows = crowd(100)["servers"]
        status = quiet(service("nodes", *rows, server("zz-down", up=False)), service("cache", server("c")))
        lines = text(answer(status), 80, 24).splitlines()
        assert len(lines) == 24
        assert any(line.startswith("  zz-down") for line in lines)
        assert any(line.startswith("  c ") for line in lines)
        assert sum(line.startswith("  web-") for line in lines) >= 10
        assert any(line.startswith("not shown: 8") for line in lines)

    def test_changes_take_the_lines_that_servers_leave(self) -> None:
        events = [joined(number, f"new-{number}", f"t.{number}") for number in range(60)]
        assert text(answer(quiet(crowd(3)), events), 80, 24).count(" joined") >= 15

    def test_problems_do_not_displace_the_servers(self) -> None:
        """The urgent problems come first."""
        status = {
            **troubled(),
            "quarantined": [{"name": f"x{number}", "address": None, "reason": "y"} for number in range(50)],
        }
        lines = text(answer(status), 80, 24).splitlines()
        assert [line.partition(":")[0] for line in lines[1:4]] == ["Serf agent", "HAProxy", "isolation guard"]
        assert lines[5].startswith("SERVICE")


HOSTILE = st.text(
    st.sampled_from("a漢\u0301\u200b\u202e\x1b[]31m\r\n\t\x07\x00\ud800😀/."), max_size=40
)  # wide, combining, right-to-left, escape, bell, surrogate


def hostile(name: str) -> dict[str, Any]:
    """Return a status with this name in each field."""
    return {
        **troubled(),
        "services": [service(name, server(name, check=name, kept=name, up=False, address=name))],
        "quarantined": [{"name": name, "address": None, "reason": name}],
        "action_error": name,
    }


@given(HOSTILE, st.integers(1, 200), st.integers(1, 60))
def test_display_fits_any_terminal_with_any_text(name: str, width: int, height: int) -> None:
    """Neither the width nor the height is exceeded, and no character moves the cursor or rings the bell."""
    lines = picture(answer(hostile(name), [joined(1, name, name), changed(2, name)], name), width, height)
    assert len(lines) <= height
    for line in lines:
        assert width_of(plain(line)) <= width
        assert plain(line).isprintable()
        plain(line).encode()


def test_two_combined_pages_have_each_server_once() -> None:
    """A kept server that is up is on both pages: that of unhealthy servers and that of servers that are up."""
    states = {"up": 1000, "down": 1, "unknown": 0, "drain": 0, "maint": 0}
    kept = server("web-2", kept="failed")
    unhealthy = quiet(service("nodes", server("web-1", up=False), kept, states=states))
    healthy = quiet(service("nodes", kept, server("web-3"), states=states))
    lines = text(answer(with_others(unhealthy, healthy), ()), 80, 24).splitlines()
    assert [line.split()[0] for line in lines if line.startswith("  web-")] == ["web-1", "web-2", "web-3"]
    assert "not shown: 998 servers" in lines


@pytest.mark.parametrize("width", [80, 120, 200])
def test_address_is_whole_and_not_below_a_figure(width):
    _, header, _, _, row = text(answer(quiet(service("nodes", server("shop-app-1"))), ()), width, 24).splitlines()
    assert header.index("REQUESTS") <= row.index("10.0.0.1:3000") <= header.index("ROU")


def test_long_names_can_be_told_apart_at_80_columns():
    servers = [server(f"a-long-project-name-app-{number}-8e603f") for number in (10, 11)]
    status = quiet(service("a-long-project-name-blue", *servers), service("a-long-project-name-green"))
    names = [line.split()[0] for line in text(answer(status, ()), 80, 24).splitlines()[-4:]]
    assert names == ["…-project-name-blue", "…ject-name-app-10…", "…ject-name-app-11…", "…project-name-green"]
