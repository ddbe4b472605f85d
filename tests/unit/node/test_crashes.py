"""When a container counts as crashing, and how that reaches the status."""

import json

import pytest

from rosterd_node.hosts import listing
from rosterd_node.registrar.containers import Container
from rosterd_node.registrar.crashes import CrashRecord, Inspection, crash_problem, watched_among


def after(record, *inspections, is_site=True, was_stopped=False):
    for seen in inspections:
        record = record.after(seen, max(seen.started_at, seen.finished_at), is_site=is_site, was_stopped=was_stopped)
    return record


def ended_at(*times, code=1, is_site=True):
    """Return the record of a container that Docker has restarted a second after each of these times."""
    record = after(CrashRecord(), Inspection("running", 0, 0))
    for restarts, at in enumerate(times, 1):
        down = Inspection("restarting", restarts, record.last.started_at, at, code)
        record = after(record, down, Inspection("running", restarts, at + 1, at, code), is_site=is_site)
    return record


def test_third_crash_is_a_warning_for_ten_minutes():
    assert not ended_at(10, 20).is_crashing(21)
    record = ended_at(10, 20, 30)
    assert record.crashes == 3
    assert [record.is_crashing(now) for now in (31, 630, 631)] == [True, True, False]


def test_only_ten_steady_minutes_begin_a_new_count():
    assert ended_at(500, 1000, 1500, 2000).crashes == 4
    assert ended_at(10, 20, 30, 700).crashes == 1
    assert ended_at(86_400, 2 * 86_400, 3 * 86_400).crashes == 1


@pytest.mark.parametrize(("is_site", "code", "crashes"), [(True, 0, 3), (False, 0, 0), (False, 137, 3)])
def test_only_a_worker_may_end_with_0(is_site, code, crashes):
    assert ended_at(10, 20, 30, code=code, is_site=is_site).crashes == crashes


def test_restart_by_hand_is_no_crash_and_no_recovery():
    by_hand = Inspection("exited", 3, 31, 40, 143), Inspection("running", 0, 41, 40, 143)
    stopped = after(ended_at(10, 20, 30), by_hand[0], was_stopped=True)
    assert not stopped.is_crashing(40)
    started = after(stopped, by_hand[1])
    assert (started.crashes, started.is_crashing(42)) == (3, True)
    assert after(started, Inspection("running", 1, 51, 50, 1)).crashes == 4


def test_container_that_is_down_stays_in_the_warning():
    record = ended_at(10, 20, 30)
    assert after(record, Inspection("restarting", 4, 31, 40, 1)).is_crashing(100)
    last_try = Inspection("exited", 3, 31, 40, 1, max_restarts=3)
    given_up = after(record, last_try, last_try)
    assert (given_up.crashes, given_up.is_crashing(86_400)) == (4, True)
    assert not after(record, last_try, was_stopped=True).is_crashing(41)


@pytest.mark.parametrize(
    ("seen", "is_crashing"),
    [
        (Inspection("running", 5, 9_900), True),
        (Inspection("running", 5, 9_000), False),
        (Inspection("restarting", 5, 9_990, 9_991, 1), True),
        (Inspection("restarting", 5, 1_000, 9_999, 1), False),
        (Inspection("exited", 5, 9_990, 9_991, 143), False),
    ],
)
def test_new_registrar_goes_by_the_count_of_docker(seen, is_crashing):
    assert CrashRecord().after(seen, 10_000, is_site=True, was_stopped=False).is_crashing(10_000) is is_crashing


def test_containers_of_strangers_are_not_watched():
    def in_project(name, project, **labels):
        compose = {"com.docker.compose.project": project, "com.docker.compose.container-number": "1"}
        return Container(name, name, compose | labels)

    containers = [
        in_project("site", "shop", **{"rosterd.hosts": "shop"}),
        in_project("db", "shop"),
        in_project("job", "shop", **{"com.docker.compose.oneoff": "True"}),
        in_project("worker", "mail", **{"org.rosterd.release": "4"}),
        in_project("stranger", "other"),
        Container("plain site", "plain site", {"rosterd.hosts": "blog"}),
        Container("plain", "plain", {}),
    ]
    assert [each.name for each in watched_among(containers)] == ["site", "db", "worker", "plain site"]


def test_list_has_the_count_and_a_text_that_names_the_container():
    problem = crash_problem(Container("id", "shop-app-1", {}), ended_at(10, 20, 30))
    content = listing.encode({}, problems=[problem])
    assert listing.problems_in(content) == (listing.Problem(problem.text, "shop-app-1", 3),)
    [row] = json.loads(content)["problems"]
    assert "shop-app-1" in row["text"]
