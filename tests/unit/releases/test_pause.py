"""The decisions for a site that is stopped first, and the count of its requests."""

from dataclasses import replace

import pytest

from rosterd.model.counters import BACKEND, Counters
from rosterd.model.running import WAIT_SERVER
from rosterd.releases.deploy import Deploy, DeployStep, Facts, Options, advance
from rosterd.releases.evidence import History
from rosterd.releases.pause import Cost, Pause
from rosterd.releases.standing import Standing
from rosterd.releases.switch import Phase, Switch
from rosterd_node.shared.deploy_protocol import Command, Container, Engines, Verb

OLD, NEW = Container(0, "old", "app-1"), Container(0, "new", "app-2")
SWITCH = Switch("id", "shop/app", "holder", "ann", old=frozenset({"old"}), new=frozenset({"new"}), holds_requests=True)
OPTIONS = Options(SWITCH, stops_first=True, start_s=180, admits=True)
AWAITING = Deploy(OPTIONS, SWITCH, 0, DeployStep.AWAIT, (OLD.ref,), (NEW.ref,), pause=Pause(0), expects_old=True)
RESUMING = AWAITING.at(DeployStep.RESUME, 0, Phase.DROPPED)


def facts_of(container, status=200, **engines):
    is_up = status == 200
    standing = Standing(Phase.STARTING, **{f"{container.id}_up": int(is_up)})
    facts = Facts(0, Engines((container,), **engines), True, {container.ref: container.id}, standings={"lb": standing})
    return facts if is_up else replace(facts, problems=[f"returned {status}"], check_statuses=frozenset({status}))


def next_step(deploy, facts):
    step = deploy.step
    for now in range(1000):
        deploy = advance(deploy, replace(facts, now=now)).deploy
        if deploy.step is not step:
            return deploy
    raise AssertionError(deploy)


@pytest.mark.parametrize(
    ("status", "health", "start_period_s", "seconds"),
    [
        (500, "", 0, 5),
        (500, "starting", 0, 5),
        (500, "starting", 100, 105),
        (502, "", 0, 60),
        (503, "healthy", 0, 60),
        (503, "healthy", 100, 100),
        (503, "starting", 0, 180),
        (200, "starting", 0, 180),
    ],
)
def test_time_after_which_a_start_has_failed(status, health, start_period_s, seconds):
    failed = next_step(AWAITING, facts_of(replace(NEW, health=health, start_period_s=start_period_s), status))
    assert (failed.step, failed.aftermath.new_serves) == (DeployStep.DROP, False)
    assert seconds <= failed.since <= seconds + 1


@pytest.mark.parametrize(("status", "now", "is_told"), [(503, 15, False), (503, 45, True), (404, 15, True)])
def test_progress_names_no_failed_check_of_an_app_that_may_be_starting(status, now, is_told):
    facts = facts_of(NEW, status)
    (message,) = advance(advance(AWAITING, facts).deploy, replace(facts, now=now)).messages
    assert (facts.problems[0] in message) is is_told


def test_500_gets_the_whole_wait_if_no_old_version_waits_to_return():
    assert next_step(replace(AWAITING, expects_old=False), facts_of(NEW, 500)).since == 60


@pytest.mark.parametrize(("has_failed", "phase"), [(False, Phase.SWITCHED), (True, Phase.DROPPED)])
def test_requests_are_held_until_the_client_has_admitted_them(has_failed, phase):
    decision = advance(next_step(AWAITING, facts_of(NEW)), facts_of(NEW))
    assert (decision.commands, decision.deploy.switch.phase) == ((Command(Verb.ADMIT),), Phase.READY)
    assert next_step(decision.deploy, facts_of(NEW, has_failed=has_failed)).switch.phase is phase


def test_new_version_that_crashes_after_its_health_check_does_not_serve():
    crashed = facts_of(replace(NEW, restarts=1))
    resuming = next_step(next_step(next_step(AWAITING, facts_of(NEW)), crashed), crashed)
    assert (resuming.step, resuming.aftermath.new_serves) == (DeployStep.RESUME, False)


@pytest.mark.parametrize(("health", "is_held"), [("starting", True), ("healthy", False)])
def test_old_version_has_to_pass_its_healthcheck_too(health, is_held):
    assert advance(RESUMING, facts_of(replace(OLD, health=health))).deploy.switch.holds_requests is is_held


@pytest.mark.parametrize("has_served", [True, False])
@pytest.mark.parametrize(
    ("facts", "is_to_blame"),
    [
        (facts_of(replace(OLD, is_running=False), 0), True),
        (facts_of(replace(OLD, restarts=2), 0), True),
        (facts_of(OLD, 500), True),
        (facts_of(OLD, 500, lost_hosts=frozenset({1})), False),
        (replace(facts_of(OLD, 0), engines=Engines()), False),
    ],
)
def test_old_version_that_does_not_return_is_found_soon(facts, is_to_blame, has_served):
    ended = next_step(replace(RESUMING, expects_old=has_served), facts)
    assert (ended.step, bool(ended.aftermath.old_failure)) == (DeployStep.END, is_to_blame and has_served)
    assert ended.since < 10


def test_counts_belong_to_a_container_and_not_to_its_predecessor():
    history = History()
    for server_id, container in (1, "earlier"), (2, "old"), (3, "old"):
        history.note_containers({("shop", server_id): container})
    assert history.with_earlier_runs("shop", {3}) == {2, 3}


def test_each_error_counts_once_whoever_has_made_it():
    cost = Cost()
    cost.note_routes({"answered/1/200/3/0/0/GET::00:/before": 9})
    cost.note_counters({("shop", BACKEND): Counters(status_5xx=10)}, is_same_worker=True)
    # One held request has timed out, the app has failed another, and HAProxy has refused a third at once.
    cost.note_routes({f"answered/2147483647/{status}/3/0/0/GET::00:/": 1 for status in (500, 503)})
    rows = {BACKEND: Counters(status_5xx=14), WAIT_SERVER: Counters(2, status_5xx=2), "new": Counters(1, status_5xx=1)}
    cost.note_counters({("shop", name): row for name, row in rows.items()}, is_same_worker=True)
    assert (cost.held, cost.got) == (2, {"failed": 3})


@pytest.mark.parametrize("waiting", [0, 1])
def test_counts_are_incomplete_after_a_reload_with_held_requests(waiting):
    cost = Cost()
    cost.note_counters({("shop", WAIT_SERVER): Counters(active=waiting)}, is_same_worker=True)
    cost.note_counters({}, is_same_worker=False)
    assert cost.is_complete is not bool(waiting)
