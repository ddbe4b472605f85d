"""Log events of decisions: a new fact is logged once, and so is its end."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import pytest
from structlog.contextvars import clear_contextvars, merge_contextvars
from structlog.testing import capture_logs

from rosterd.model import AdminState, Backend, Change, Transition
from rosterd.policy import NO_DECISION, Decision, Exclusion, Held
from rosterd.policy.exclusions import OUTSIDE_NETWORKS
from rosterd.reconcile.journal.decision_events import log_check_intervals, log_decision, log_manual_states
from rosterd.reconcile.journal.journal import Journal, log_member_changes
from rosterd.settings import ServiceSettings, Settings
from rosterd.telemetry.metrics import Metrics
from rosterd.telemetry.trace import traces

NORMAL = NO_DECISION
HELD = replace(NORMAL, held=(Held("nodes", "web-1", 5.0, "failed"),))
DISPLACED = replace(NORMAL, exclusions=(Exclusion.conflict("nodes", "web-2", "web-1"),))
GUARD = replace(NORMAL, guard="the local agent's health score is 7")


def logged(old: Decision | None, new: Decision) -> Sequence[Mapping[str, Any]]:
    """Return the log events of the change from one decision to the next."""
    with capture_logs() as lines:
        log_decision(old, new, lambda hold: 60.0 if hold.why == "failed" else None)
    return lines


def test_each_change_of_a_member_is_logged_with_its_name_in_serf_and_its_node() -> None:
    with capture_logs() as lines:
        log_member_changes([Change(Transition.UPDATED, "web-1-7f3a", "web-1", "weight 7 to 8")])
    assert lines == [
        {
            "event": "member.updated",
            "log_level": "info",
            "member": "web-1-7f3a",
            "node": "web-1",
            "detail": "weight 7 to 8",
        }
    ]


def test_member_change_and_server_change_of_a_turn_have_the_same_trace() -> None:
    """The turn has no trace when it begins. It gets one from what wakes it or what it finds later."""
    journal = Journal(traces("ab12"), Metrics(), lambda: 1.0)
    with capture_logs(processors=[merge_contextvars]) as lines:
        journal.begin_pass()
        journal.wake("agent")
        journal.members_changed((Change(Transition.UPDATED, "web-1", "web-1", ""),))
        journal.servers_changed((), (), 7)
    clear_contextvars()
    assert [(line["event"], line["trace"]) for line in lines] == [
        ("member.updated", "ab12.1"),
        ("servers.changed", "ab12.1"),
    ]
    assert lines[1]["woken_by"] == ["agent"]


def test_failed_unseen_and_quarantined_members_are_warnings() -> None:
    """Other changes are part of normal operation, so an operator need not look at them."""
    with capture_logs() as lines:
        log_member_changes(Change(transition, "a", "a", "") for transition in Transition)
    warnings = {line["event"] for line in lines if line["log_level"] == "warning"}
    assert warnings == {"member.failed", "member.unseen", "member.quarantined"}
    assert len(lines) == len(Transition)


def test_many_changes_of_one_kind_are_one_event() -> None:
    """Single events for half a cluster that fails would push all other events out of the buffer."""
    many = [Change(Transition.FAILED, f"web-{number:03}", "", "") for number in range(500)]
    with capture_logs() as lines:
        log_member_changes([*many, Change(Transition.JOINED, "new", "new", "")])
    assert [(line["event"], line["log_level"]) for line in lines] == [
        ("members.unhealthy", "warning"),
        ("member.joined", "info"),
    ]
    assert (lines[0]["change"], lines[0]["members_total"], len(lines[0]["names"])) == ("failed", 500, 20)


def test_many_kept_servers_are_one_event_and_so_is_their_release() -> None:
    many = replace(NORMAL, held=tuple(Held("nodes", f"web-{number}", 5.0, "failed") for number in range(100)))
    (kept,), (released,) = logged(NORMAL, many), logged(many, NORMAL)
    assert (kept["event"], kept["why"], kept["servers_total"], len(kept["names"])) == (
        "servers.kept",
        "failed",
        100,
        20,
    )
    assert (released["event"], released["was"], released["servers_total"]) == ("servers.released", "failed", 100)


MANY = tuple(f"web-{number}" for number in range(1000))


@pytest.mark.parametrize(
    ("many", "begins", "ends"),
    [
        (
            replace(NORMAL, exclusions=tuple(Exclusion.flapping("nodes", name, 5.0) for name in MANY)),
            "servers.damped",
            "servers.admitted",
        ),
        (
            replace(
                NORMAL,
                exclusions=tuple(Exclusion(OUTSIDE_NETWORKS, "nodes", name, f"its address: {name}") for name in MANY),
            ),
            "servers.barred",
            "",
        ),
        (
            replace(NORMAL, exclusions=tuple(Exclusion.conflict("nodes", name, "lb") for name in MANY)),
            "servers.displaced",
            "",
        ),
    ],
)
def test_same_fact_about_many_servers_is_one_event(many: Decision, begins: str, ends: str) -> None:
    """A thousand events in one turn would leave no room in the event buffer for others."""
    (line,) = logged(NORMAL, many)
    assert (line["event"], line["servers_total"], len(line["names"])) == (begins, 1000, 20)
    assert len(line.get("reasons", ())) in {0, 5}
    assert logged(many, many) == []
    assert [(line["event"], line["servers_total"]) for line in logged(many, NORMAL)] == ([(ends, 1000)] if ends else [])


def test_states_that_are_set_manually_on_many_servers_are_one_event_for_each_state() -> None:
    """HAProxy's page sets the state of all selected servers at once."""
    states = {("nodes", name): AdminState.DRAIN for name in MANY} | {("nodes", "other"): AdminState.MAINT}
    with capture_logs() as lines:
        log_manual_states({}, states)
        log_manual_states(states, {})
    assert [(line["event"], line.get("servers_total", line.get("server"))) for line in lines] == [
        ("servers.manual_state_set", 1000),
        ("server.manual_state_set", "other"),
        ("servers.manual_state_cleared", 1000),
        ("server.manual_state_cleared", "other"),
    ]


def test_kept_server_is_logged_once_and_so_is_its_release() -> None:
    assert logged(NORMAL, HELD) == [
        {
            "event": "server.kept",
            "log_level": "warning",
            "service": "nodes",
            "server": "web-1",
            "why": "failed",
            "reason": "its member has failed",
            "removed_in_s": 60.0,
        }
    ]
    assert logged(HELD, HELD) == []
    assert logged(HELD, NORMAL) == [
        {"event": "server.released", "log_level": "info", "service": "nodes", "server": "web-1", "was": "failed"}
    ]


def test_kept_server_is_logged_again_for_another_reason() -> None:
    """The removal time of the server is over, and the server stays because too few others serve."""
    overdue = replace(NORMAL, held=(Held("nodes", "web-1", 5.0, "overdue"),))
    assert [(line["event"], line["why"]) for line in logged(HELD, overdue)] == [("server.kept", "overdue")]


def test_isolation_guard_is_logged_when_it_engages_and_when_it_releases() -> None:
    """A changed number in its reason is no new event."""
    assert [line["event"] for line in logged(NORMAL, GUARD)] == ["guard.engaged"]
    assert logged(GUARD, replace(GUARD, guard="the local agent's health score is 6")) == []
    assert [line["event"] for line in logged(GUARD, NORMAL)] == ["guard.released"]


def test_override_of_the_isolation_guard_is_logged_once_and_so_is_its_end() -> None:
    """The event has the reason of the guard, and the override ends as the guard does."""
    overridden = replace(NORMAL, guard_overridden=GUARD.guard)
    assert [(line["event"], line["reason"]) for line in logged(GUARD, overridden)] == [
        ("guard.overridden", GUARD.guard)
    ]
    assert logged(overridden, overridden) == []
    assert [line["event"] for line in logged(overridden, NORMAL)] == ["guard.released"]


def test_full_service_is_logged_once_and_so_is_its_end() -> None:
    """The number of members that are left out may change without another event."""
    full = replace(
        NORMAL, exclusions=tuple(Exclusion.service_full("nodes", f"evil-{number}", 3) for number in range(100))
    )
    more = replace(NORMAL, exclusions=(Exclusion.service_full("nodes", "evil-1", 3),))
    (line,) = logged(NORMAL, full)
    assert (line["event"], line["max_servers"], line["left_out"], len(line["names"])) == ("service.filled", 3, 100, 20)
    assert logged(full, more) == []
    assert [line["event"] for line in logged(more, NORMAL)] == ["service.has_room"]


def test_damped_server_is_logged_once_and_so_is_its_admission() -> None:
    damped = replace(NORMAL, exclusions=(Exclusion.flapping("nodes", "web-1", 5.0),))
    assert [(line["event"], line["server"]) for line in logged(NORMAL, damped)] == [("server.damped", "web-1")]
    assert logged(damped, replace(NORMAL, exclusions=(Exclusion.flapping("nodes", "web-1", 9.0),))) == []
    assert [(line["event"], line["server"]) for line in logged(damped, NORMAL)] == [("server.admitted", "web-1")]


def test_barred_server_is_logged_once() -> None:
    barred = replace(
        NORMAL,
        exclusions=(Exclusion(OUTSIDE_NETWORKS, "nodes", "web-1", "its address is in no network of the settings"),),
    )
    assert [(line["event"], line["server"]) for line in logged(NORMAL, barred)] == [("server.barred", "web-1")]
    assert logged(barred, barred) == []


def test_displaced_server_is_logged_once_for_each_server_that_displaces_it() -> None:
    assert [line["event"] for line in logged(NORMAL, DISPLACED)] == ["server.displaced"]
    assert logged(DISPLACED, DISPLACED) == []
    by_another = replace(DISPLACED, exclusions=(Exclusion.conflict("nodes", "web-2", "web-9"),))
    assert [line["by"] for line in logged(DISPLACED, by_another)] == ["web-9"]


def test_first_decision_logs_everything_that_it_contains() -> None:
    assert logged(None, NORMAL) == []
    assert len(logged(None, HELD)) == len(logged(None, GUARD)) == len(logged(None, DISPLACED)) == 1


def test_new_check_intervals_of_many_services_are_one_event() -> None:
    services = tuple(ServiceSettings(name=f"s{number}", hosts=(f"s{number}.example.org",)) for number in range(12))
    slower = [Backend(each.name, (), 2) for each in services]
    with capture_logs() as logs:
        log_check_intervals((), slower, Settings(services=services).services, 250)
        log_check_intervals(slower[:-1], slower, Settings(services=services).services, 250)
    assert [line["event"] for line in logs] == ["services.check_intervals_changed", "service.check_interval_changed"]
    assert (logs[0]["services_total"], logs[0]["longest_s"], logs[1]["service"]) == (12, 4.0, "s11")
