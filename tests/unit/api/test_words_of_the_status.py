"""Status and events as text, for the page and the commands."""

from __future__ import annotations

from typing import Any

import pytest

from rosterd import hold_reasons
from rosterd.api.problems import Trouble, health_of, troubles_of
from rosterd.api.wording import Mood, duration, listed_services, reachability
from rosterd.model import Status
from rosterd.policy import hold
from tests.page.scenes import Json, quiet, server, service, troubled
from tests.support.answers import status_answer
from tests.support.reports import EARLY

MANY = 1000


class TestTroubles:
    """Troubles in the status."""

    def test_healthy_status_has_no_trouble(self) -> None:
        """A trouble is shown only if there is a problem."""
        assert troubles_of(quiet()) == ()

    def test_each_problem_is_a_trouble_of_its_kind(self) -> None:
        """Troubles of the whole balancer are first and urgent. Their text is the reason that the daemon gives."""
        found = troubles_of(troubled())
        assert [trouble.kind for trouble in found if trouble.urgent] == [
            "Serf agent",
            "HAProxy",
            "guard",
            "edit rejected",
            "last action failed",
        ]
        assert [trouble.kind for trouble in found if not trouble.urgent] == [
            "open",
            "displaced",
            "barred",
            "damped",
            "quarantined",
            "down",
            "kept",
            "manual state",
        ]
        assert Trouble("last action failed", "the disk is full", urgent=True) in found
        assert Trouble("damped", "nodes/web-4: it changes too often, and waits", for_s=40.0) in found
        assert Trouble("manual state", "nodes/web-9: drain set manually") in found

    def test_trouble_of_a_full_service_has_the_number_of_members_left_out(self) -> None:
        """There may be thousands, so a list of names would not help."""
        row = {"service": "nodes", "max_servers": 1000, "left_out": 4000, "names": ["evil-1"]}
        assert troubles_of({**quiet(), "full": [row]}) == (
            Trouble("full", "nodes has its 1000 servers: 4000 are left out"),
        )

    def test_servers_that_are_down_for_one_reason_are_one_trouble(self) -> None:
        """Other troubles must stay visible in an outage. A few servers are listed singly, each with its command."""
        many = [server(f"web-{number}", up=False, check="refused") for number in range(200)]
        odd = server("odd", up=False, check="L7STS")
        assert troubles_of(quiet(service("nodes", *many, odd, server("fine"))))[-2:] == (
            Trouble("down", "200 servers of nodes: refused (web-0, web-1, web-2 and 197 more)"),
            Trouble("down", "nodes/odd: L7STS"),
        )
        assert [trouble.node for trouble in troubles_of(quiet(service("nodes", *many[:3], server("fine"))))] == [
            "web-0",
            "web-1",
            "web-2",
        ]

    def test_error_of_several_lines_is_shown_on_one_line(self) -> None:
        """HAProxy's error has several lines, and escaped newlines are hard to read."""
        status = {
            **quiet(),
            "blueprint": {"error": "line 2 is wrong\nit is: x"},
            "action_error": "no reload\nsee the log",
        }
        assert troubles_of(status) == (
            Trouble("edit rejected", "line 2 is wrong; it is: x", urgent=True),
            Trouble("last action failed", "no reload; see the log", urgent=True),
        )

    def test_daemon_without_a_complete_state_is_not_ready(self) -> None:
        """The balancer is not ready although the agent and HAProxy answer."""
        status = {**quiet(), "ready": False}
        assert troubles_of(status) == (Trouble("not ready", "no complete state has been applied yet", urgent=True),)

    @pytest.mark.parametrize("rows", [(), (server("a", up=False), server("b", state="drain"), server("c", up=None))])
    def test_service_without_a_server_that_is_up_is_urgent(self, rows: tuple[Json, ...]) -> None:
        """A service with a leaving server still serves, so that it has no trouble."""
        status = quiet(service("nodes", *rows), service("cache", server("d")))
        assert troubles_of(status)[0] == Trouble("not serving", "nodes has no server that is up", urgent=True)
        leaving = [{"name": "web-0", "leaving_for_s": 3.5, "sessions": 2}]
        assert not [each for each in troubles_of(quiet(service("nodes", *rows, leaving=leaving))) if each.urgent]

    def test_service_with_only_a_template_server_is_a_trouble(self) -> None:
        """The trouble names the server, because clients get its answers and no member's."""
        status = quiet(service("nodes", server("a", up=False), template_servers=[server("sorry")]))
        assert troubles_of(status)[0].text == "nodes only sorry of the template serves"

    def test_differences_that_stay_after_a_reload_are_troubles(self) -> None:
        """No reload is made for some of them, and others remain after one."""
        status = quiet()
        status = {**status, "plan": {**status["plan"], "left": [{"kind": "text", "detail": "nodes/a: no line"}]}}
        assert troubles_of(status) == (Trouble("not applied", "nodes/a: no line", urgent=True),)

    def test_overridden_guard_is_urgent(self) -> None:
        """It lets the daemon remove servers that the guard would keep."""
        (found,) = troubles_of({**quiet(), "guard_overridden": "most of nodes failed"})
        assert found == Trouble(
            "guard overridden", "failed members are removed although most of nodes failed", urgent=True
        )

    def test_number_of_troubles_of_a_kind_is_limited(self) -> None:
        """The last trouble has the number of those left out."""
        status = {**quiet(), "quarantined": [{"name": f"x{number}", "reason": "y"} for number in range(50)]}
        found = troubles_of(status)
        assert len(found) == 21
        assert found[-1] == Trouble("quarantined", "and 30 more")

    def test_fields_that_an_older_daemon_lacks_are_no_trouble(self) -> None:
        """The status may be that of a daemon of another version."""
        status = {key: value for key, value in quiet().items() if key not in {"barred", "damped", "guard_overridden"}}
        assert troubles_of(status) == ()


def test_reachability_has_its_duration() -> None:
    assert reachability({"reachable": True, "state_age_s": 90_061.0}) == "has answered for 25 h"
    assert reachability({"reachable": False, "state_age_s": 9.0}) == "has not answered for 9 s"


class TestServices:
    """Services and their servers."""

    def one(self, **fields: object) -> Any:
        """Return the line of a server with these fields."""
        ((line,),) = (
            lines.servers for lines in listed_services(quiet(service("nodes", server("web-1", **fields))), MANY)
        )
        return line

    @pytest.mark.parametrize(
        ("fields", "state", "mood", "note"),
        [
            ({}, "up", Mood.GOOD, ""),
            ({"up": False, "check": "L4CON"}, "down", Mood.BAD, "L4CON"),
            ({"up": False, "check": "L7OK"}, "down", Mood.BAD, "L7OK, so not by its check"),
            ({"up": False, "check": "L4CON", "down_reason": "refused"}, "down", Mood.BAD, "refused"),
            ({"up": False, "check": None}, "down", Mood.BAD, "no reason known"),
            ({"up": None}, "unknown", Mood.WAITING, ""),
            ({"state": "drain", "weight": 0}, "drain", Mood.OUT, ""),
            ({"state": "maint", "manual_state": "maint"}, "maint", Mood.OUT, "set manually"),
            ({"out_by_agent": "drain"}, "drain", Mood.OUT, "by its agent"),
            ({"out_by_tracked": "maint", "up": False}, "maint", Mood.OUT, "by the server that it tracks"),
            ({"kept": "failed"}, "up", Mood.GOOD, "kept: failed"),
            ({"kept": "failed", "kept_for_s": 40.0}, "up", Mood.GOOD, "kept: failed, 40 s more"),
            ({"kept": "unseen", "up": False, "check": "L7TOUT"}, "down", Mood.BAD, "kept: unseen, L7TOUT"),
        ],
    )
    def test_each_state_has_one_word_and_its_note(
        self, fields: dict[str, object], state: str, mood: Mood, note: str
    ) -> None:
        """The note explains the state."""
        line = self.one(**fields)
        assert (line.state, line.mood, line.note) == (state, mood, note)

    def test_figures_are_shown_as_text(self) -> None:
        """Queued requests are beside running ones, and an unknown figure is a dash."""
        line = self.one(queue=2)
        assert (line.since, line.sessions, line.rate, line.errors) == ("65 s", "7 +2", "40", "0")
        unknown = dict.fromkeys(("sessions", "queue", "rate_per_s", "errors", "check", "health_age_s"))
        line = self.one(**unknown)
        assert (line.since, line.sessions, line.rate, line.errors) == ("-", "-", "-", "-")

    def test_missing_figures_of_an_older_daemon_are_shown_as_unknown(self) -> None:
        """The status may be that of a daemon of another version."""
        old = {key: value for key, value in server("web-1").items() if key not in {"sessions", "queue", "rate_per_s"}}
        (lines,) = listed_services(quiet({"name": "nodes", "servers": [old], "leaving": []}), MANY)
        assert (lines.summary, lines.servers[0].sessions) == ("1 of 1 server up", "-")

    def test_ipv6_address_is_shown_in_brackets(self) -> None:
        """The brackets separate the address from the port."""
        assert self.one(address="2001:db8::1").place == "[2001:db8::1]:3000"

    def test_leaving_servers_are_listed_last(self) -> None:
        """Each has the number of its unfinished requests."""
        leaving = [{"name": "web-0", "leaving_for_s": 3.5, "sessions": 2}]
        (lines,) = listed_services(quiet(service("nodes", server("web-1"), leaving=leaving)), MANY)
        assert [line.name for line in lines.servers] == ["web-1", "web-0"]
        gone = lines.servers[1]
        assert (gone.state, gone.since, gone.sessions, gone.weight) == ("leaving", "4 s", "2", "0")

    def test_summary_has_servers_up_and_traffic(self) -> None:
        """Queued requests and errors are left out if there are none."""
        rows = server("web-1"), server("web-2", up=False), server("web-3", state="drain")
        (lines,) = listed_services(quiet(service("nodes", *rows, sessions=1, queue=4, errors=2)), MANY)
        assert lines.summary == "1 of 3 servers up, 1 session, 40/s, 4 queued, 2 errors"

    def test_servers_that_are_up_are_left_out_first(self) -> None:
        """The others keep their order."""
        rows = server("a"), server("b"), server("c", up=False), server("d"), server("e", state="maint")
        (lines,) = listed_services(quiet(service("nodes", *rows)), 3)
        assert ([line.name for line in lines.servers], lines.more) == (["c", "e", "a"], 2)
        assert lines.summary.startswith("3 of 5 servers up")

    def test_status_before_the_first_decision_has_no_services(self) -> None:
        """This is no error."""
        assert listed_services(status_answer(EARLY), MANY) == ()


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (None, "-"),
        (0, "0 s"),
        (99.4, "99 s"),
        (100, "2 min"),
        (5999, "100 min"),
        (6000, "2 h"),
        (172799, "48 h"),
        (172800, "2 d"),
    ],
)
def test_duration_is_shown_in_one_unit(seconds: float | None, text: str) -> None:
    assert duration(seconds) == text


def test_template_servers_are_listed_after_the_members_servers() -> None:
    """They are up or down, and do not count as servers of members."""
    own = {key: value for key, value in server("sorry", up=False).items() if key not in ("kept", "manual_state")}
    (lines,) = listed_services(quiet(service("nodes", server("a"), template_servers=[own])), MANY)
    assert [(line.name, line.state, line.note) for line in lines.servers] == [
        ("a", "up", ""),
        ("sorry", "down", "the template's own"),
    ]
    assert lines.summary.startswith("1 of 1 server up")
    assert lines.more == 0


def test_every_kind_of_hold_has_a_text() -> None:
    """The texts are in a module of their own, so that commands need not load the policy."""
    kinds = {hold.QUARANTINED, hold.OVERDUE, hold.LEFT, hold.DRAINED}
    assert hold_reasons.REASONS.keys() == kinds | {Status.FAILED.value, Status.UNSEEN.value}


def test_page_with_some_of_the_servers_has_the_verdict_of_all() -> None:
    """Every answer has the number of servers in each state."""
    states = {"up": 990, "down": 10, "unknown": 0, "drain": 0, "maint": 0}
    rows = [server(f"web-{number}", up=False, check="L4CON") for number in range(5)]
    status = {**quiet(service("nodes", *rows, states=states)), "page": {"total": 10, "next": "nodes/web-4"}}
    assert health_of(status).text == "10 of 1000 servers down"
    (shown,) = listed_services(status, MANY)
    assert (shown.summary.partition(",")[0], shown.more) == ("990 of 1000 servers up", 995)
    (trouble,) = troubles_of(status)
    assert trouble.text.startswith("at least 5 servers of nodes: L4CON")
