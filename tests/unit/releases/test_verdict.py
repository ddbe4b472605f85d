"""The verdict on a switch, on simulated sites. tests/scenarios/test_verdict.py has HAProxy's side of the counting."""

import pytest

from rosterd.model.counters import NOTHING, Sample
from rosterd.releases.evidence import MAX_HISTORY, MAX_ROUTES, Evidence, History
from rosterd.releases.routes import LOOP, is_hashed_file
from rosterd.releases.switch import Switch, mark_of
from rosterd.releases.verdict import MAX_WATCH_S, MIN_WATCH_S, QUIET_WATCH_S, Verdict, judge
from tests.support.seeds import seeds
from tests.unit.releases.simulated_site import (
    GOOD,
    HANG,
    PAGES,
    SITES,
    false_rollbacks,
    once,
    poller,
    shoppers,
    version,
    visitors,
    watch,
)


@pytest.mark.seeded
@pytest.mark.parametrize("site", SITES)
def test_good_version_is_kept(site):
    assert false_rollbacks(site, len(seeds(10))) == []


@pytest.mark.parametrize("rate", [0.5, 20])
@pytest.mark.parametrize(
    ("statuses", "options"),
    [
        ({"GET /cart": 500}, {"history_s": 0}),
        ({"GET /item": 500}, {"history_s": 0}),
        ({"GET /cart": 500}, {"falls_back": False}),
        ({"GET /cart": 500}, {"is_rollback": True}),
        ({"GET /cart": 500}, {"closes": {mark_of("/cart")}}),
        ({"GET /cart": LOOP}, {"history_s": 0}),
        ({"GET /cart": HANG}, {}),
        ({"POST": 403}, {}),
        ({"POST": 403}, {"closes": {mark_of("/or")}}),
        ({"POST": 500}, {}),
        ({"UPGRADE": 404}, {}),
        ({"UPGRADE": 200}, {}),
        ({"GET /.": 403}, {}),
        ({"GET /.": 404}, {"history_s": 0}),
    ],
    ids=str,
)
def test_bad_version_is_undone_beside_a_route_that_fails_in_both(rate, statuses, options):
    clients = [visitors(rate, (*PAGES, "POST /order", "UPGRADE /live")), poller("GET /broken", 2)]
    assert watch(clients, version(statuses), **options).is_undone


@pytest.mark.parametrize(
    ("clients", "statuses", "options"),
    [
        ([once("GET /gone")], {"GET /gone": 404}, {}),
        ([once("GET /cart")], {"GET /cart": 500}, {}),
        ([once(*(f"GET /scan{n}" for n in range(9)))], {"GET /scan": 404}, {}),
        ([once("POST /broken")], {}, {}),
        ([poller("POST /broken", 2)], {}, {}),
        ([poller("GET /poll", 2)], {"GET /poll": HANG}, {"history_s": 0}),
        ([shoppers(0.2), once(*["SCAN /order"] * 30)], {}, {}),
        ([poller("POST /login", 100), once(*["POST /login"] * 5)], {"POST": 401}, {}),
        ([once(*(f"GET /{name}-3fa9c.js" for name in "abcdefg"))], {"GET": 404}, {}),
        ([shoppers(0.2), once(*["GET /x", "GET /y", "GET /z"] * 2)], {"GET /[xyz]": 404}, {}),
        ([shoppers(2)], {"GET|POST": 404}, {"is_rollback": True}),
        ([shoppers(2)], {"GET|POST": 403}, {"closes": {mark_of("/")}}),
        ([poller("POST /item/7/buy", 1)], {"POST": 403}, {"closes": {mark_of("/item/42/")}}),
    ],
)
def test_decision_or_accident_undoes_nothing(clients, statuses, options):
    assert not watch(clients, version(statuses), **options).is_undone


def test_closed_page_is_kept_and_named():
    is_undone, _, verdict = watch([poller("GET /export", 1)], version({"GET /export": 403}))
    assert (is_undone, verdict.doubt, verdict.got["refused"]) == (False, "", 25)
    assert "/export" in verdict.notes.closed


def test_writes_that_nothing_can_be_compared_with_leave_a_doubt():
    is_undone, _, verdict = watch([shoppers(2)], version({"POST": 403}), history_s=0)
    assert not is_undone
    assert "/order" in verdict.notes.unsettled


def test_version_that_fails_a_tenth_is_undone_if_there_is_some_traffic():
    clients = [visitors(2), poller("GET /broken", 2)]
    assert sum(watch(clients, version(errors=0.1), seed=seed).is_undone for seed in range(10)) >= 9


def test_few_writes_fail_even_if_there_are_no_reads():
    assert watch([visitors(20, ["POST /order"])], version(errors=1)).verdict.got["failed"] == 3


def test_good_version_at_one_request_a_second_gets_the_shortest_watch():
    assert watch([shoppers(1)], GOOD).seconds == MIN_WATCH_S


@pytest.mark.parametrize(
    ("verdict", "limit_s", "expected_s"),
    [
        (Verdict(), None, MIN_WATCH_S),
        (Verdict(Sample(9000, 0)), 5, 5),
        (Verdict(Sample(9000, 0)), 600, MIN_WATCH_S),
        (Verdict(expects_requests=True), None, QUIET_WATCH_S),
        (Verdict(Sample(20, 0)), 600, 600),
        (Verdict(Sample(1, 1)), None, MAX_WATCH_S),
    ],
)
def test_watch_lasts_while_it_can_learn_more(verdict, limit_s, expected_s):
    assert verdict.watch_length_s(limit_s) == expected_s


@pytest.mark.parametrize(("pace", "is_slower"), [(4, False), (5, True)])
def test_slower_version_is_named(pace, is_slower):
    evidence = Evidence()
    evidence.note_old(Sample(9, 0), {"answered/2/200/3/0/0/GET::00:/": 9}, {2})
    evidence.note_new(Sample(9, 0), {f"answered/1/200/{pace}/0/0/GET::00:/": 9}, {1}, 0)
    assert bool(judge(evidence, Switch("", "", "", ""), 0).notes.slower) is is_slower


@pytest.mark.parametrize(("pace", "is_worse"), [(3, True), (9, False)])
def test_long_poll_is_no_hang(pace, is_worse):
    evidence = Evidence()
    evidence.note_old(Sample(9, 0), {f"answered/2/200/{pace}/0/0/GET::00:/": 20}, {2})
    evidence.note_new(NOTHING, {"sent/GET::00:/": 9}, {1}, 0)
    assert [bool(judge(evidence, Switch("", "", "", ""), now).why_worse) for now in (9, 30)] == [False, is_worse]


@pytest.mark.parametrize(("slowest_pace", "is_hang"), [(7, True), (8, True), (9, False)], ids=["3 s", "10 s", "30 s"])
def test_cold_start_of_the_old_version_hides_no_hang(slowest_pace, is_hang):
    """An answer that took longer than a hang shows a long poll, however quick the others were."""
    evidence, switch = Evidence(), Switch("", "", "", "")
    history = {"answered/2/200/3/0/0/GET::00:/": 20, f"answered/2/200/{slowest_pace}/0/0/GET::00:/": 2}
    evidence.note_old(Sample(22, 0), history, {2})
    evidence.note_new(NOTHING, {"sent/GET::00:/": 3}, {1}, 0)
    early, late = judge(evidence, switch, 9), judge(evidence, switch, QUIET_WATCH_S - 1)
    assert not early.why_worse
    assert early.watch_length_s(None) == (MAX_WATCH_S if is_hang else MIN_WATCH_S)
    assert bool(late.why_worse) is is_hang


@pytest.mark.parametrize(("served", "is_worse"), [(0, True), (20, False)])
def test_without_routes_only_refusals_in_the_place_of_visits_count(served, is_worse):
    evidence = Evidence(switched_at=0)
    evidence.usual = evidence.usual.after(Sample(100, 0), 100)
    evidence.note_new(Sample(90 + served, 0, 90), {}, {1}, 20)
    assert bool(judge(evidence, Switch("", "", "", ""), 20).why_worse) is is_worse


@pytest.mark.parametrize(("status", "is_worse"), [(403, True), (422, False)])
def test_mistakes_of_users_excuse_no_other_refusal(status, is_worse):
    evidence = Evidence()
    evidence.note_old(NOTHING, {"answered/2/200/3/0/0/POST::10:/": 70, "answered/2/422/3/0/0/POST::10:/": 30}, {2})
    evidence.note_new(Sample(12, 0, 12), {f"answered/1/{status}/3/0/0/POST::10:/": 12}, {1}, 0)
    assert bool(judge(evidence, Switch("", "", "", ""), 0).why_worse) is is_worse


def test_history_outlasts_a_reload_and_is_bounded():
    history = History()
    for pid, count in (1, 3), (1, 5), (2, 6):
        history.note(pid, {"key": count})
    assert history.counts == {"key": 11}
    history.note(3, dict.fromkeys(map(str, range(MAX_HISTORY)), 1))
    assert "key" not in history.counts


@pytest.mark.parametrize("order", [list, reversed])
def test_example_of_an_outcome_is_its_most_frequent_route(order):
    refusal = Sample(1, 0, 1), {"answered/1/403/3/0/0/GET::00:/export": 1}
    html_for_a_file = Sample(1, 0, 0), {"answered/1/404/3/0/0/GET::00:/*.js": 1}
    evidence = Evidence()
    for sample, counts in order([refusal] * 9 + [html_for_a_file]):
        evidence.note_new(sample, counts, {1}, 0)
    assert judge(evidence, Switch("", "", "", ""), 1).notes.examples == {"refused": "GET /export"}


def test_memory_for_routes_is_bounded():
    evidence = Evidence()
    evidence.note_new(NOTHING, {f"sent/GET::00:/page{n}": 1 for n in range(2 * MAX_ROUTES)} | {"sent/GE": 1}, {1}, 0)
    assert len(evidence.routes) == MAX_ROUTES


@pytest.mark.parametrize(
    ("path", "is_hashed"),
    [
        ("/assets/index-BxK3_9aZ.js", True),
        ("/assets/index-abcdefgh.css", True),
        ("/static/js/main.3f2a9c1b.chunk.js", True),
        ("/_next/static/Xk29dLm3aa/_buildManifest.js", True),
        ("/assets/application-0d1f7a9c33b2e.css", True),
        ("/static/app.css", False),
        ("/static/bootstrap.min.css", False),
        ("/orders/1234567", False),
        ("/post-12345678.html", False),
    ],
)
def test_only_a_file_with_a_hash_may_be_missing_from_a_new_version(path, is_hashed):
    assert is_hashed_file(path) is is_hashed
