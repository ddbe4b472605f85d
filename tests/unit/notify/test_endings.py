"""From statuses to messages: each way in which a problem can vanish, and only evidence resolves it."""

from dataclasses import replace

import pytest

from rosterd.api.problems.kinds import KINDS, Severity
from rosterd.api.problems.verdict import problems_of
from rosterd.api.wording import state_of
from rosterd.model import AdminState, RunningServer
from rosterd.model.counters import Sample
from rosterd.notify.evidence import Evidence
from rosterd.notify.findings import findings_in, observation_of
from rosterd.notify.incidents import Incidents, advance
from rosterd.notify.outbox import Outbox
from rosterd.notify.situation import situation_of
from rosterd.notify.wording import message_of
from rosterd.settings import ServiceSettings
from rosterd.steering.error_watch import ErrorWatch
from tests.page.scenes import server
from tests.support.problem_scenes import (
    DOWN,
    SCENES,
    STATIC,
    UP,
    acme,
    backend,
    missing,
    own_certificate,
    silent,
    site,
    status_with,
)

WELL, UNKNOWN, LASTS = "success", "info", None
MENDED = server(DOWN["name"])


def evidence(scene):
    """A scene may also have the names that are `alive`, `responses`, and the `watched` files."""
    status = status_with(scene)

    def servers_in(service, state):
        return [row["name"] for row in seen.services[service]["servers"] if state_of(row)[0] == state]

    problems = list(problems_of(status))
    seen = Evidence(status, problems, {}, servers_in, scene.get("responses", {}), scene.get("watched", ()))
    seen = replace(seen, running=scene.get("running", {}))
    vars(seen)["alive"] = frozenset(scene.get("alive", ()))
    return seen


def news_of(*scenes, polls=15):
    """Yield the notices of each message with its situation. Each scene lasts for some `polls` of 20 s."""
    incidents = Incidents()
    for seen in map(evidence, scenes):
        for _ in range(polls):
            incidents, news = advance(incidents, observation_of(seen, incidents, 20, 0), 60)
            if news:
                yield news, situation_of(seen)


def messages(*scenes):
    return [message_of("lb", *each) for each in news_of(*scenes)]


def alive(*names):
    return {"alive": names}


def unchecked(scene, backend, name):
    server = RunningServer(name, 1, None, 80, 1, AdminState.READY, up=True, checked=True, has_own_check=False)
    return {**scene, "running": {backend: {name: server}}}


def api_with(total, errors, refusals=0):
    return {**site("api", UP), "responses": {"api": Sample(total, errors, refusals)}}


def acme_now(state):
    return acme("", names=[{**acme(state)["acme"]["names"][0], "name": "overdue.test"}])


NO_AGENT, RELOAD_DUE = SCENES["agent lost"], SCENES["applying"]
LASTING_FINDING = {"new_findings": [{"id": "lost-log", "place": "a.j2:3", "total": 1, "warning": False}]}

ENDS = {
    ("HAProxy", "haproxy lost"): {WELL: [{}], LASTS: [SCENES["not ready"]]},
    ("not ready", "not ready"): {WELL: [{}], LASTS: [SCENES["agent stale"]]},
    ("Serf agent", "agent lost"): {WELL: [{}]},
    ("not serving", "no healthy server"): {
        WELL: [site("shop", UP)],
        UNKNOWN: [
            {},
            site("shop", idle=True),
            unchecked(site("shop", UP), "shop", UP["name"]),
            {**site("shop", UP), "responses": {"shop": Sample(8, 8, 0)}},
            site("shop", template_servers=[STATIC], serving=1),
            site("shop", UP, checks_ignored=1),
            site("shop", UP, degraded={"limit": 0.05, "requests": 9, "error_ratio": 1}),
            site("shop", canary={"name": "next", "percent": 5.0, "serving": 1}),
        ],
        LASTS: [site("shop", removed=True), site("shop", DOWN, maintenance=True), NO_AGENT],
    },
    ("removed", "removed"): {WELL: [site("blog", UP)], UNKNOWN: [{}], LASTS: [site("blog", DOWN)]},
    ("fallback", "only static"): {WELL: [site("sorry", UP)], UNKNOWN: [{}], LASTS: [site("sorry")]},
    ("too few up", "too few"): {
        WELL: [site("pair", UP, MENDED, min_servers=2)],
        LASTS: [site("pair", DOWN, min_servers=2), site("pair", UP, MENDED, expected_up=1)],
    },
    ("too many up", "two primaries"): {
        WELL: [site("split", UP, DOWN, expected_up=1)],
        LASTS: [
            site("split", DOWN, expected_up=1),
            {**SCENES["two primaries"], "deploys": [{"services": ["split"], "abandoned": False}]},
        ],
    },
    ("panic mode", "panic"): {WELL: [site("panic", UP)], UNKNOWN: [site("panic", UP, DOWN)], LASTS: [site("panic")]},
    ("degraded", "degraded"): {
        WELL: [api_with(5, 0), api_with(100, 2)],
        UNKNOWN: [site("api", UP), api_with(12, 12), api_with(1, 0), api_with(12, 4), api_with(9, 0, 9), {}],
        LASTS: [site("api", DOWN), site("api", UP, maintenance=True)],
    },
    ("rolled back", "rolled back"): {UNKNOWN: [site("gamma", UP, canary_of="nodes"), site("gamma", canary_of="nodes")]},
    ("down", "down"): {
        WELL: [site("web", UP, MENDED)],
        UNKNOWN: [
            site("web", UP),
            site("web"),
            unchecked(site("web", UP, MENDED), "web", MENDED["name"]),
            site("web", UP, {**DOWN, "state": "drain"}),
            site("web", UP, {**DOWN, "state": "maint"}),
            site("web", UP, DOWN, expected_up=1),
        ],
        LASTS: [
            site("web", UP, {**DOWN, "up": None}),
            site("web", UP, {**DOWN, "weight_reason": "deploy"}),
            site("web", UP, MENDED, checks_ignored=1),
        ],
    },
    ("backend down", "backend down"): {
        WELL: [backend(1, "old2")],
        UNKNOWN: [backend(0), {}, unchecked(backend(1), "legacy", "old1")],
    },
    ("missing", "missing"): {WELL: [alive("web3")], UNKNOWN: [{}], LASTS: [missing("web3", warning=False), NO_AGENT]},
    ("host", "host"): {WELL: [alive("web1")], UNKNOWN: [{}], LASTS: [missing("web1", warning=True), NO_AGENT]},
    ("refused", "refused"): {WELL: [alive("web1", "app-1@web1")], UNKNOWN: [alive("web1"), {}]},
    ("crashing", "crashing"): {WELL: [alive("web1", "app-2@web1")], UNKNOWN: [alive("web1"), {}]},
    ("declaration", "declaration"): {WELL: [alive("c", "d")], UNKNOWN: [alive("c")]},
    ("UDP blocked", "udp"): {WELL: [alive("web1", "web2")], UNKNOWN: [{}], LASTS: [NO_AGENT]},
    ("isolation guard", "guard"): {WELL: [{}], UNKNOWN: [SCENES["guard overridden"], SCENES["long missing"]]},
    ("guard overridden", "guard overridden"): {WELL: [{}], UNKNOWN: [SCENES["guard"]]},
    ("rules differ", "rules differ"): {UNKNOWN: [{}], LASTS: [NO_AGENT]},
    ("unfinished deploy", "unfinished"): {
        UNKNOWN: [{}],
        LASTS: [{"deploys": [{"name": "shop/app", "services": [], "abandoned": False}]}],
    },
    ("certificate", "own certificate expires"): {
        WELL: [own_certificate(90)],
        UNKNOWN: [{}],
        LASTS: [own_certificate(-1)],
    },
    ("ACME", "acme overdue"): {
        WELL: [acme_now("valid")],
        UNKNOWN: [{}, acme_now("skipped")],
        LASTS: [acme_now("failed")],
    },
    ("ACME", "acme broken"): {WELL: [acme("valid")], UNKNOWN: [{}]},
    ("apply failed", "apply failed"): {WELL: [{}], LASTS: [SCENES["edit rejected"], RELOAD_DUE]},
    ("edit rejected", "edit rejected"): {WELL: [{}], UNKNOWN: [SCENES["not applied"]], LASTS: [SCENES["apply failed"]]},
    ("futile reload", "futile reload"): {WELL: [{}], LASTS: [RELOAD_DUE]},
    ("not applied", "not applied"): {WELL: [{}], UNKNOWN: [SCENES["futile reload"]]},
    ("file rejected", "file rejected"): {
        WELL: [{"watched": ["a.map"]}],
        UNKNOWN: [{}],
        LASTS: [{"changed_files": [{"file": "a.map", "rejected": False, "reason": "", "due_in_s": 9.0}]}],
    },
    ("hand edit", "hand edit"): {WELL: [{}], LASTS: [SCENES["haproxy lost"]]},
    ("new finding", "new finding"): {UNKNOWN: [{}], LASTS: [LASTING_FINDING]},
    ("frontend paused", "frontend paused"): {WELL: [{}]},
    ("stale mount", "stale mount"): {WELL: [{}]},
    ("unfinished replacement", "unfinished replacement"): {WELL: [{}]},
    ("RPC key", "RPC key"): {WELL: [{}], LASTS: [NO_AGENT]},
    ("shared address", "closed check port"): {WELL: [{}]},
    ("same cookie", "same cookie"): {WELL: [{}], LASTS: [NO_AGENT]},
    ("disk full", "disk full"): {WELL: [{}]},
    ("message waits", "message waits"): {WELL: [{}]},
}
"""By a kind and the scene that raises it: the scenes that may follow, by the type of their message."""


def test_each_kind_that_is_sent_has_its_ends():
    assert {kind for kind, _ in ENDS} == {kind.word for kind in KINDS if kind.severity > Severity.OK}


@pytest.mark.parametrize(("kind", "scene"), ENDS)
def test_only_evidence_resolves_a_problem(kind, scene):
    assert kind in {word for word, _ in findings_in(evidence(SCENES[scene]))}
    for level, afterwards in [*ENDS[kind, scene].items(), (LASTS, [SCENES["haproxy lost"]])]:
        for after in afterwards:
            notices = (each for news, _ in news_of(SCENES[scene], after) for each in news)
            ends = [each for each in notices if each.finding.kind == kind and each.ended_at is not None]
            assert [message_of("lb", [each]).level for each in ends] == ([level] if level else []), after


def test_server_that_failed_later_and_is_gone_is_not_forgotten():
    _, end = messages(site("web", DOWN, UP), site("web", DOWN, UP, server("later", up=False)), site("web", MENDED, UP))
    assert (end.level, "later" in end.body) == (UNKNOWN, True)


@pytest.mark.parametrize("closed", [site("shop", DOWN, maintenance=True), site("shop", removed=True, maintenance=True)])
def test_closed_site_is_silent_until_it_opens(closed):
    down, up = site("shop", DOWN), site("shop", UP, MENDED)
    assert messages(up, closed, up) == []
    assert [each.level for each in messages(up, closed, down)] == ["failure"]
    assert [each.level for each in messages(down, closed, down)] == ["failure", "failure"]
    assert [each.level for each in messages(down, *[closed] * 4, up)] == ["failure", WELL]


def test_service_that_may_be_empty_is_silent_between_its_runs():
    assert messages(site("job", idle=True), site("job", UP), site("job", idle=True, removed=True)) == []


def test_end_keeps_the_first_cause_and_says_what_is_still_wrong():
    steps = DOWN, {**DOWN, "check": "L7OK"}, MENDED
    _, end = messages(*({**site("web", UP, each), **backend(0, "old1")} for each in steps))
    assert DOWN["down_reason"] in end.body
    assert all("legacy" in line for line in end.body.splitlines()[-2:])


def test_message_names_the_servers_that_it_counts():
    (many,), (two,) = messages(SCENES["many down"]), messages(SCENES["two primaries"])
    assert "5 of 6" in many.title
    assert all(f"down-{number}" in many.body for number in range(5))
    assert "up-1, up-2" in two.body


def test_good_responses_from_before_the_errors_are_no_evidence():
    watch = ErrorWatch()
    for slot, sample in enumerate([Sample(1000, 0), Sample(100, 50), *[None] * 7, Sample(1, 1)]):
        watch.note([ServiceSettings(name="api")], {"api": sample} if sample else {}, (), 10.0 * slot)
    assert (watch.degraded, watch.since_degraded) == ({}, {"api": Sample(1, 1)})


def test_forgotten_manual_state_is_sent_once():
    outbox, sent = Outbox(), []
    for news, situation in news_of(*[SCENES["still out"]] * 4, {}):
        assert situation.findings == ()
        sent += Outbox().with_news(news).notices
        outbox = outbox.with_news(news)
    assert [message_of("lb", [each]).level for each in sent] == ["info"]
    assert outbox.notices == (), "a receiver that was away gets no outdated reminder"


def cut_off(*nodes):
    return {**silent(*nodes, guard="score 7"), "agent": {"health_score": 7}}


def test_blocked_gossip_is_one_alert_although_machines_fail_and_return_one_by_one():
    scenes = *[cut_off("web1")] * 5, *[cut_off("web1", "web2")] * 5, silent("web2"), *[alive("web1", "web2")] * 9
    assert [message_of("lb", *each).level for each in news_of(*scenes, polls=1)] == ["warning", WELL]


@pytest.mark.parametrize(
    "scenes",
    [
        [silent("web1")],
        [*[cut_off()] * 3, cut_off("web1")],
        [*[cut_off()] * 5, {}, *[silent("web1")] * 3],
        [*[{"guard": "5 of 7 failed"}] * 5, silent("web1", guard="6 of 7") | {"agent": {"health_score": 0}}],
    ],
    ids=["alone", "with the guard", "with the guard's end", "after a scale-in"],
)
def test_missing_machine_is_told_no_later_because_it_serves(scenes):
    """The status has it 10 s before its minute is over, so the next poll tells it."""
    told = news_of(*scenes, scenes[-1], polls=1)
    assert ("missing", "web1") in [each.finding.key for news, _ in told for each in news]
