"""Status and events as text, for the page and the commands."""

from typing import Any

import pytest

from rosterd import hold_reasons
from rosterd.api.problems.verdict import problems_of, severity_of
from rosterd.api.wording import Mood, ServiceLines, details_of, duration, recent_figures, service_lines
from rosterd.model import Status
from rosterd.policy import hold
from tests.page.scenes import Json, quiet, server, service, static_server, troubled
from tests.support.answers import judged
from tests.support.problem_scenes import Shown, shown_in

MANY = 1000
RECOVERING = "health check passed: still recovering, or set down by an agent check or command"


def lines_of(found: Json, max_servers: int = MANY) -> ServiceLines:
    return service_lines(found, max_servers)


def routed(name: str, *servers: Json, **routing: object) -> Json:
    found = service(name, *servers)
    return {**found, "routing": {**found["routing"], **routing}}


class TestTroubles:
    """Troubles in the status."""

    def test_healthy_status_has_no_trouble(self) -> None:
        """A trouble is shown only if there is a problem."""
        assert shown_in(quiet()) == ()

    def test_each_problem_is_a_trouble_of_its_kind(self) -> None:
        """Troubles of the whole balancer are first and urgent. Their text is the reason that the daemon gives."""
        found = shown_in(troubled())
        assert [trouble.kind for trouble in found if trouble.urgent] == [
            "Serf agent",
            "HAProxy",
            "isolation guard",
            "edit rejected",
            "apply failed",
        ]
        assert [trouble.kind for trouble in found if not trouble.urgent] == [
            "open gossip",
            "down",
            "kept",
            "manual override",
            "displaced",
            "barred",
            "damped",
            "quarantined",
        ]
        assert Shown("apply failed", "the disk is full", urgent=True) in found
        assert Shown("damped", "nodes/web-4: its member is flapping, so its changes are delayed", for_s=40.0) in found
        assert Shown("manual override", "nodes/web-9: drain set manually") in found

    def test_trouble_of_a_full_service_has_the_number_of_members_left_out(self) -> None:
        """There may be thousands, so a list of names would not help."""
        row = {"service": "nodes", "max_servers": 1000, "left_out": 4000, "names": ["evil-1"]}
        assert shown_in({**quiet(), "full": [row]}) == (
            Shown("full", "nodes reached max_servers = 1000; 4000 more are excluded"),
        )

    def test_servers_that_are_down_for_one_reason_are_one_trouble(self) -> None:
        """Other troubles must stay visible in an outage. A few servers are listed singly, each with its command."""
        many = [server(f"web-{number}", up=False, check="L4CON", down_reason="refused") for number in range(200)]
        odd = server("odd", up=False, check="L7STS")
        assert shown_in(quiet(service("nodes", *many, odd, server("fine"))))[-2:] == (
            Shown("down", "200 servers of nodes: refused (web-0, web-1, web-2 and 197 more)"),
            Shown("down", "nodes/odd: health check failed: L7STS"),
        )
        assert [trouble.node for trouble in problems_of(quiet(service("nodes", *many[:3], server("fine"))))] == [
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
        assert shown_in(status) == (
            Shown(
                "edit rejected",
                "line 2 is wrong; it is: x; until this is corrected, no edit of settings or template applies",
                urgent=True,
            ),
            Shown("apply failed", "no reload; see the log", urgent=True),
        )

    def test_daemon_without_a_complete_state_is_not_ready(self) -> None:
        """The balancer is not ready although the agent and HAProxy answer."""
        status = {**quiet(), "ready": False}
        assert shown_in(status) == (
            Shown("not ready", "the initial configuration has not been applied yet", urgent=True),
        )

    @pytest.mark.parametrize("rows", [(), (server("a", up=False), server("b", state="drain"), server("c", up=None))])
    def test_service_without_a_server_that_is_up_is_urgent(self, rows: tuple[Json, ...]) -> None:
        """A service with a leaving server still serves, so that it has no trouble."""
        status = quiet(service("nodes", *rows), service("cache", server("d")))
        first = judged(status)["problems"][0]
        assert (first["kind"], first["subject"], first["urgent"]) == ("not serving", "nodes", True)
        leaving = [{"name": "web-0", "leaving_for_s": 3.5, "sessions": 2, "finishing": False}]
        assert not [each for each in shown_in(quiet(service("nodes", *rows, leaving=leaving))) if each.urgent]

    def test_static_server_in_place_of_members_is_a_warning(self) -> None:
        status = quiet(service("nodes", template_servers=[static_server("sorry")]))
        assert [(each.kind, each.urgent) for each in shown_in(status)] == [("fallback", False)]
        assert severity_of(judged(status)) == 1

    def test_service_of_static_servers_is_judged_like_any_other(self) -> None:
        for ups, state, severity in ((True, True), "healthy", 0), ((True, False), "degraded", 1), ((False,), "down", 2):
            rows = [static_server(f"s{number}", up=up) for number, up in enumerate(ups)]
            found = {**routed("old", match={}), "template_servers": rows}
            assert (lines_of(found).state, severity_of(judged(quiet(found)))) == (state, severity)
            assert lines_of(found).up == f"{sum(ups)}/{len(ups)}"

    def test_canary_without_a_healthy_server_is_not_an_outage(self) -> None:
        for rows, state, severity in ((), "idle", 0), ((server("a", up=False),), "degraded", 1):
            found = {**routed("next", *rows, canary_of="shop", canary_percent=5.0), "serving": 0, "min_servers": 1}
            assert (lines_of(found).state, severity_of(judged(quiet(found)))) == (state, severity)

    def test_differences_that_stay_after_a_reload_are_troubles(self) -> None:
        """No reload is made for some of them, and others remain after one."""
        status = quiet()
        status = {**status, "plan": {**status["plan"], "left": [{"kind": "text", "detail": "nodes/a: no line"}]}}
        assert shown_in(status) == (Shown("not applied", "nodes/a: no line", urgent=True),)

    def test_overridden_guard_is_urgent(self) -> None:
        """It lets the daemon remove servers that the guard would keep."""
        (found,) = shown_in({**quiet(), "guard_overridden": "most of nodes failed"})
        assert found == Shown(
            "guard overridden", "failed members are removed although most of nodes failed", urgent=True
        )

    def test_number_of_shown_in_a_kind_is_limited(self) -> None:
        """The last trouble has the number of those left out."""
        status = {
            **quiet(),
            "quarantined": [{"name": f"x{number}", "address": None, "reason": "y"} for number in range(50)],
        }
        found = shown_in(status)
        assert len(found) == 21
        assert found[-1] == Shown("quarantined", "and 30 more")

    def test_fields_that_the_last_release_lacks_are_no_trouble(self) -> None:
        newer = {"kept_balancers", "node_entries", "new_findings", "paused_frontends"}
        assert shown_in({key: value for key, value in quiet().items() if key not in newer}) == ()


def test_details_say_since_when_a_part_is_unreachable() -> None:
    assert dict(details_of(troubled()))["Serf agent"] == "unreachable for 8 s: no agent at 127.0.0.1:7373"


@pytest.mark.parametrize(
    ("routing", "route"),
    [
        ({"hosts": ["a.org", "b.org"], "paths": ["/api"]}, "a.org/api, b.org/api"),
        ({"hosts": [], "paths": ["/api"]}, "/api"),
        ({"hosts": ["a.org"], "is_default": True}, "a.org, default"),
        ({"hosts": [], "canary_of": "shop", "canary_percent": 2.5}, "2.5% of shop"),
        ({"hosts": [], "bind": ":5432"}, ":5432"),
    ],
)
def test_route_says_which_requests_reach_a_service(routing: dict[str, object], route: str) -> None:
    assert lines_of(routed("x", **routing)).route == route


@pytest.mark.parametrize(
    ("errors", "figures"),
    [
        ([100, 0, 0, 0, 0, 0, 0], ("0%", Mood.GOOD, "12 ms")),
        ([0, 0, 0, 0, 0, 0, 1], ("0.2%", Mood.GOOD, "12 ms")),
        ([0, 0, 0, 0, 0, 20, 100], ("20%", Mood.WARN, "12 ms")),
        ([100] * 7, ("100%", Mood.WARN, "-")),
    ],
)
def test_errors_are_those_of_the_last_minute(errors: list[int], figures: tuple[str, Mood, str]) -> None:
    series = {"requests": [100] * 7, "server_errors": errors, "mean_ms": [12] * 7}
    assert recent_figures(series, 10, is_tcp=False) == figures


class TestServices:
    """Services and their servers."""

    def one(self, **fields: object) -> Any:
        """Return the line of a server with these fields."""
        (line,) = lines_of(service("nodes", server("web-1", **fields))).servers
        return line

    @pytest.mark.parametrize(
        ("fields", "state", "mood", "note"),
        [
            ({}, "up", Mood.GOOD, ""),
            ({"up": False, "check": "L4CON"}, "down", Mood.BAD, "health check failed: L4CON"),
            (
                {"up": False, "check": "L7OK"},
                "down",
                Mood.BAD,
                RECOVERING,
            ),
            ({"up": False, "check": "L4CON", "down_reason": "refused"}, "down", Mood.BAD, "refused"),
            ({"up": False, "check": None}, "down", Mood.BAD, "health check failed"),
            ({"up": None}, "unknown", Mood.WAITING, ""),
            ({"state": "drain", "weight": 0}, "drain", Mood.OUT, ""),
            ({"state": "maint", "manual_state": "maint"}, "maint", Mood.OUT, "set manually"),
            ({"out_by_agent": "drain"}, "drain", Mood.OUT, "set by its agent check"),
            ({"out_by_tracked": "maint", "up": False}, "maint", Mood.OUT, "follows a tracked server"),
            ({"out_by_check": "drain", "up": False}, "drain", Mood.OUT, "drained by its check"),
            ({"kept": "failed"}, "up", Mood.GOOD, "kept: failed"),
            ({"kept": "failed", "kept_for_s": 40.0}, "up", Mood.GOOD, "kept: failed (40 s left)"),
            (
                {"kept": "unseen", "up": False, "check": "L7TOUT"},
                "down",
                Mood.BAD,
                "kept: unseen, health check failed: L7TOUT",
            ),
            ({"weight_reason": "ejected"}, "ejected", Mood.WARN, ""),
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
        assert (line.since, line.active, line.rate, line.errors) == ("65 s", "7 +2", "40", "0")
        unknown = dict.fromkeys(("sessions", "queue", "rate_per_s", "errors", "check", "health_age_s"))
        line = self.one(**unknown)
        assert (line.since, line.active, line.rate, line.errors) == ("-", "-", "-", "-")

    def test_ipv6_address_is_shown_in_brackets(self) -> None:
        """The brackets separate the address from the port."""
        assert self.one(address="2001:db8::1").address == "[2001:db8::1]:3000"

    def test_leaving_servers_are_listed(self) -> None:
        """Each has the number of its unfinished requests."""
        leaving = [{"name": "web-0", "leaving_for_s": 3.5, "sessions": 2, "finishing": False}]
        lines = lines_of(service("nodes", server("web-1"), leaving=leaving))
        assert [line.name for line in lines.servers] == ["web-0", "web-1"]
        assert lines.state == "healthy"
        gone = lines.servers[0]
        assert (gone.state, gone.since, gone.active, gone.weight) == ("leaving", "4 s", "2", "0")

    def test_service_has_its_health_and_traffic(self) -> None:
        rows = server("web-1"), server("web-2", up=False), server("web-3", state="drain")
        lines = lines_of(service("nodes", *rows, sessions=1, queue=4, errors=2))
        assert (lines.state, lines.up, lines.active, lines.rate, lines.errors) == ("degraded", "1/3", "1 +4", "40", "2")

    def test_servers_that_are_up_are_left_out_first(self) -> None:
        """The others keep their order."""
        rows = server("a"), server("b"), server("c", up=False), server("d"), server("e", state="maint")
        lines = lines_of(service("nodes", *rows), 3)
        assert ([line.name for line in lines.servers], lines.more) == (["c", "e", "a"], 2)
        assert lines.up == "3/5"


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


def test_every_kind_of_hold_has_a_text() -> None:
    """The texts are in a module of their own, so that commands need not load the policy."""
    kinds = {hold.QUARANTINED, hold.OVERDUE, hold.LEFT, hold.DRAINED, hold.ENABLED}
    assert hold_reasons.REASONS.keys() == kinds | {Status.FAILED.value, Status.UNSEEN.value}


def test_page_with_some_of_the_servers_has_the_verdict_of_all() -> None:
    """Every answer has the number of servers in each state."""
    states = {"up": 990, "down": 10, "unknown": 0, "drain": 0, "maint": 0}
    rows = [server(f"web-{number}", up=False, check="L4CON") for number in range(5)]
    status = {**quiet(service("nodes", *rows, states=states)), "page": {"total": 10, "next": "nodes/web-4"}}
    assert judged(status)["health"]["text"] == "10 of 1000 servers down"
    shown = lines_of(status["services"][0])
    assert (shown.up, shown.more) == ("990/1000", 995)
    (trouble,) = shown_in(status)
    assert trouble.text.startswith("at least 5 servers of nodes: ")


@pytest.mark.parametrize(("error", "ending"), [("", "2 s ago"), ("unknown keyword", "2 s ago (not applied)")])
def test_rejected_attempt_is_not_shown_as_a_reload(error: str, ending: str) -> None:
    status = quiet() | {"last_reload": {"age_s": 2, "reasons": [], "error": error}}
    assert dict(details_of(status))["Reloads"].endswith(ending)


def test_outage_names_the_dead_servers_before_one_that_is_out_on_purpose() -> None:
    out = server("web-1", state="maint", manual_state="maint")
    status = judged(quiet(service("nodes", out, server("web-2", up=False))))
    text = status["problems"][0]["text"]
    assert text.index("web-2") < text.index("web-1")
