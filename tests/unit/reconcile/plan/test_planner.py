"""Plans over several turns: what the planner remembers, and what it considers for each plan."""

from dataclasses import replace

import pytest

from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.model import (
    AddProbe,
    AddServer,
    AdminState,
    CutSessions,
    LineChange,
    Nothing,
    Plan,
    ReasonKind,
    Reload,
    RemoveServer,
    Running,
    RunningServer,
    Runtime,
    SetState,
    SetWeight,
)
from rosterd.model.plan import Planned
from rosterd.policy import PolicyInput
from rosterd.reconcile.plan.diff import state_in_haproxy
from rosterd.reconcile.plan.planner import Planner, WorkerState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.outcome import Goal, Outcome
from rosterd.settings import ProxySettings, Settings
from testbed.members import table_of
from tests.support.deciding import web
from tests.support.rendering import WHOLE_TEMPLATE, blueprint_of, compile_template, outcome_of

VIEW = PolicyInput(served={}, answering={}, health_score=0)
SETTINGS = Settings(proxy=ProxySettings(drain_timeout_s=30.0, health_check_spread_s=0.5))
USUAL = blueprint_of(SETTINGS, compile_template(WHOLE_TEMPLATE, "t.j2"))
EDITED = blueprint_of(SETTINGS, compile_template(WHOLE_TEMPLATE.replace("global\n", "global\n    maxconn 9\n"), "t.j2"))
ONE_WRITER = blueprint_of(
    SETTINGS, compile_template(WHOLE_TEMPLATE.replace(" id ", "{{ '' if loop.first else ' backup' }} id "), "t.j2")
)
WITHOUT_IDS = blueprint_of(SETTINGS, compile_template(WHOLE_TEMPLATE.replace(" id {{ server.id }}", ""), "t.j2"))
WITH_STAND_IN = blueprint_of(SETTINGS, compile_template(f"{WHOLE_TEMPLATE}    server sorry 10.9.9.9:80\n", "t.j2"))


def outcome(*numbers: int, blueprint: ConfigRevision = USUAL) -> Outcome:
    """Return the outcome with these web nodes."""
    return outcome_of(table_of(*(web(number) for number in numbers)), blueprint, VIEW, 0)


def runs(made_from: Outcome, pid: int = 1, **changes: object) -> Running:
    """Return what a worker runs that was started with the text of an outcome, with these changes of each server."""
    servers = {
        each.name: RunningServer(
            each.name, each.id, each.address, each.port, each.weight, state_in_haproxy(each), up=True, checked=True
        )
        for each in made_from.desired.backends[0].servers
    }
    changed = {name: replace(server, **changes) for name, server in servers.items()}  # type: ignore[arg-type]
    return Running("2.6.12", pid, made_from.desired.structure, {"nodes": changed}, {})


class Turns:
    """The turns of a daemon, with HAProxy started from a known text."""

    def __init__(self, candidate: ConfigRevision = USUAL, good: ConfigRevision | None = None) -> None:
        self.rollout, self.membership = EditRollout(candidate, good), Membership()
        self.inputs = Planner(self.rollout, self.membership)
        self.transitions = self.inputs.transitions

    def reloaded(self, made_from: Outcome) -> Turns:
        """Note that HAProxy was reloaded with this text, and runs all of it."""
        assert self.inputs.record_reload(made_from.desired, 1, runs(made_from)) == ""
        return self

    def plan(self, wanted: Outcome, running: Running | None, now: float = 0.0, **worker: object) -> Planned:
        """Return the plan where the settings and template in force are proven."""
        return self.inputs.plan(Goal(wanted), WorkerState(running=running, **worker), now)  # type: ignore[arg-type]


def on_trial(candidate: Outcome, fallback: Outcome | None) -> Goal:
    return Goal(candidate, is_on_trial=True, fallback=fallback)


def reasons(plan: Plan | None) -> list[str]:
    """Return the reasons of a reload."""
    assert isinstance(plan, Reload)
    return [reason.detail for reason in plan.reasons]


# --- the text that HAProxy runs ---------------------------------------------------------------------------------


def test_running_text_is_determined_once_for_each_worker() -> None:
    turns, wanted = Turns(), outcome(1)
    assert not turns.inputs.knows_config_of(runs(wanted))
    turns.inputs.learn_config(wanted.desired, runs(wanted), on_disk=None, good=None)
    assert turns.inputs.knows_config_of(runs(wanted))
    assert not turns.inputs.knows_config_of(runs(wanted, pid=2))


def test_first_worker_runs_the_last_good_text_and_a_new_one_that_of_the_file() -> None:
    """Both texts have the digest that HAProxy shows, and they give the second server different options."""
    turns = Turns(ONE_WRITER)
    alone, both = outcome(2, blueprint=ONE_WRITER), outcome(1, 2, blueprint=ONE_WRITER)
    assert alone.desired.structure == both.desired.structure
    turns.inputs.learn_config(alone.desired, runs(alone), on_disk=both.text, good=alone.text)
    assert turns.plan(alone, runs(alone)).plan == Nothing()
    turns.inputs.learn_config(alone.desired, runs(alone, pid=2), on_disk=both.text, good=alone.text)
    assert reasons(turns.plan(alone, runs(alone, pid=2)).plan) == ["nodes/web-2: options 'backup' to ''"]


@pytest.mark.parametrize("rollout", [(WITH_STAND_IN, USUAL), (USUAL, WITH_STAND_IN)], ids=["candidate", "last good"])
def test_own_server_of_a_template_is_known_from_the_candidate_and_the_last_good_blueprint(
    rollout: tuple[ConfigRevision, ConfigRevision],
) -> None:
    """HAProxy may run the text of one of them while the other one is desired."""
    turns, ran, wanted = Turns(*rollout), outcome(1, blueprint=WITH_STAND_IN), outcome(1)
    turns.inputs.learn_config(wanted.desired, runs(ran), on_disk=ran.text, good=None)
    planned = turns.plan(wanted, runs(ran))
    assert planned.lines == (LineChange(False, "backend nodes", "server sorry 10.9.9.9:80"),)


def test_added_server_has_the_options_of_the_text_that_it_was_added_for() -> None:
    turns, one, both = Turns(ONE_WRITER), outcome(1, blueprint=ONE_WRITER), outcome(1, 2, blueprint=ONE_WRITER)
    turns.reloaded(one)
    plan = turns.plan(both, runs(one)).plan
    assert isinstance(plan, Runtime)
    assert reasons(turns.plan(both, runs(both)).plan) == ["nodes/web-2: options unknown ones to 'backup'"]
    turns.inputs.record_actions(plan.actions, both.desired, 0.0)
    assert turns.plan(both, runs(both)).plan == Nothing()


# --- candidates, and the return to the last good ----------------------------------------------------------------


def test_candidate_waits_for_its_reload_while_members_are_served_by_the_proven_blueprint() -> None:
    """The proven blueprint adds the server of the new member, and servers that leave are noted for it."""
    turns = Turns(EDITED, USUAL).reloaded(outcome(1))
    candidate, proven = outcome(2, blueprint=EDITED), outcome(2)
    planned = turns.inputs.plan(on_trial(candidate, proven), WorkerState(running=runs(outcome(1))), 5.0)
    assert isinstance(planned.plan, Reload)
    assert planned.plan.actions == ()
    assert isinstance(planned.meanwhile, Runtime)
    assert [type(action) for action in planned.meanwhile.actions] == [AddServer]
    assert turns.inputs.planned is planned
    assert turns.transitions.departed == {("nodes", "web-1"): 5.0}


def test_nothing_is_done_meanwhile_without_a_proven_blueprint() -> None:
    turns = Turns(EDITED, USUAL).reloaded(outcome(1))
    planned = turns.inputs.plan(
        on_trial(outcome(2, blueprint=EDITED), None), WorkerState(running=runs(outcome(1))), 5.0
    )
    assert isinstance(planned.plan, Reload)
    assert planned.meanwhile == Nothing()
    assert turns.transitions.departed == {}


def test_servers_of_a_proven_blueprint_do_not_wait_for_its_reload() -> None:
    """The reload is for an edit that another balancer has proven, or for a line that depends on the servers."""
    turns, wanted = Turns(EDITED).reloaded(outcome(1)), outcome(1, 2, blueprint=EDITED)
    planned = turns.plan(wanted, runs(outcome(1)))
    assert isinstance(planned.plan, Reload)
    assert [type(action) for action in planned.plan.actions] == [AddServer]
    assert planned.meanwhile is planned.plan


def test_candidate_that_needs_no_reload_is_planned_as_usual() -> None:
    """An edit of the settings may leave the text as it is. Servers that leave are noted."""
    turns = Turns(USUAL, EDITED).reloaded(outcome(1))
    planned = turns.inputs.plan(
        on_trial(outcome(), outcome(blueprint=EDITED)), WorkerState(running=runs(outcome(1))), 5.0
    )
    assert isinstance(planned.plan, Runtime)
    assert planned.plan.actions == (SetWeight("nodes", "web-1", 0),)
    assert planned.meanwhile == Nothing()
    assert turns.transitions.departed == {("nodes", "web-1"): 5.0}


def test_return_to_the_last_good_blueprint_always_needs_a_reload() -> None:
    """HAProxy runs a candidate without its effect, or does not answer at all."""
    turns, wanted = Turns(EDITED, USUAL).reloaded(outcome(1)), outcome(1)
    turns.rollout.note_no_effect(EDITED)
    for running in (runs(wanted), None):
        planned = turns.plan(wanted, running)
        assert reasons(planned.plan) == ["back to the last good settings and template"]
    turns.rollout.note_effect()
    assert turns.plan(wanted, runs(wanted)).plan == Nothing()
    assert turns.plan(wanted, None).plan is None


def test_silent_worker_is_replaced_for_the_reason_that_is_given() -> None:
    """No action is possible before the reload, because the worker does not answer."""
    turns = Turns(EDITED, USUAL)
    worker = WorkerState(running=None, silence="it hangs")
    planned = turns.inputs.plan(on_trial(outcome(1, blueprint=EDITED), outcome(1)), worker, 0.0)
    assert (reasons(planned.plan), planned.meanwhile) == (["it hangs"], Nothing())


# --- refused commands and slow answers of a worker --------------------------------------------------------------


def test_plan_considers_what_the_worker_has_refused() -> None:
    turns, both = Turns().reloaded(outcome(1)), outcome(1, 2)
    plan = turns.plan(both, runs(outcome(1))).plan
    assert isinstance(plan, Runtime)
    again = turns.plan(both, runs(outcome(1)), refused={plan.actions[0]: "no."}).plan
    assert isinstance(again, Reload)
    assert [reason.kind for reason in again.reasons] == [ReasonKind.COMMAND_REJECTED]


def test_only_reloads_are_planned_while_the_runtime_api_fails() -> None:
    plan = Turns().reloaded(outcome(1)).plan(outcome(1, 2), runs(outcome(1)), by_reload=True).plan
    assert isinstance(plan, Reload)
    assert plan.actions == ()


@pytest.mark.parametrize(
    ("now", "worker", "is_probed"), [(10.5, {}, False), (10.6, {}, True), (10.6, {"polled_at": 10.5}, False)]
)
def test_first_check_counts_as_skipped_after_its_spread(now, worker, is_probed) -> None:
    """The time counts from the first look at the server without a check result."""
    turns, wanted = Turns().reloaded(outcome(1)), outcome(1)
    idle = runs(wanted, weight=0, checked=False)
    turns.plan(wanted, idle, 10.0)
    plan = turns.plan(wanted, idle, now, **worker).plan
    assert isinstance(plan, Runtime)
    assert [type(action) for action in plan.actions] == ([AddProbe] if is_probed else [])


def test_check_that_a_later_one_has_overtaken_counts_as_skipped_at_once() -> None:
    turns, wanted = Turns().reloaded(outcome(1)), outcome(1, 2, 3, 4)
    additions = turns.plan(wanted, runs(outcome(1))).plan.actions
    turns.inputs.record_actions(tuple(replace(action, options=("check",)) for action in additions), wanted.desired, 0.0)
    checked, untried = runs(wanted), runs(wanted, up=False, checked=False, stopping=True).backends["nodes"]
    _, second, _, last = untried
    servers = {**checked.backends["nodes"], second: untried[second], last: untried[last]}
    (probe,) = turns.plan(wanted, replace(checked, backends={"nodes": servers})).plan.actions
    assert (type(probe), probe.name) == (AddProbe, second)


@pytest.mark.parametrize("was_disabled", [False, True])
def test_server_that_a_reload_brings_gets_a_probe_only_if_its_check_was_disabled(was_disabled) -> None:
    turns, wanted = Turns(), outcome(1)
    untried = {"up": False, "checked": False, "stopping": True}
    turns.inputs.record_reload(wanted.desired, 1, runs(wanted, **untried))
    turns.plan(wanted, runs(wanted, **untried, check_off=was_disabled), 10.0)
    plan = turns.plan(wanted, runs(wanted, **untried), 12.0).plan
    assert [type(action) for action in plan.actions] == ([AddProbe] if was_disabled else [])


def test_server_is_removed_when_the_drain_time_since_the_first_plan_is_over() -> None:
    """It is removed earlier if its requests have ended."""
    turns = Turns().reloaded(outcome(1))
    drained = replace(runs(outcome(1), weight=0), sessions={("nodes", "web-1"): 2})
    for now, actions in (
        (100.0, ()),
        (129.9, ()),
        (
            130.0,
            (
                SetWeight("nodes", "web-1", 0),
                SetState("nodes", "web-1", AdminState.MAINT),
                CutSessions("nodes", "web-1", 2),
                RemoveServer("nodes", "web-1"),
            ),
        ),
    ):
        plan = turns.plan(outcome(), drained, now).plan
        assert isinstance(plan, Runtime)
        assert plan.actions == actions


def test_own_servers_of_the_template_do_not_leave() -> None:
    turns = Turns().reloaded(outcome(1))
    turns.membership.set_template_servers([("nodes", "web-1")])
    turns.plan(outcome(), runs(outcome(1, 2)), 5.0)
    assert turns.transitions.departed == {("nodes", "web-2"): 5.0}


def test_departed_servers_are_forgotten_once_they_are_gone() -> None:
    by_reload = Settings(proxy=ProxySettings(apply_mode="reload"))
    reloading = blueprint_of(by_reload, compile_template(WHOLE_TEMPLATE, "t.j2"))
    for blueprint in (USUAL, reloading):
        turns, wanted = Turns(blueprint), outcome(1, blueprint=blueprint)
        turns.transitions.departed = {("nodes", "web-9"): 1.0}
        turns.plan(wanted, runs(wanted))
        assert turns.transitions.departed == {}


# --- remaining differences, and changes by other clients --------------------------------------------------------


def test_difference_that_remains_after_a_reload_is_reported_and_needs_no_other_reload() -> None:
    """A reload with another text may remove the difference."""
    turns, wanted = Turns(WITHOUT_IDS), outcome(1, 2, 3, 4, blueprint=WITHOUT_IDS)
    numbered = runs(wanted, id=1)
    reported = turns.inputs.record_reload(wanted.desired, 1, numbered)
    assert reported.startswith("it still differs: nodes/web-1: id ")
    assert [words.partition(":")[0] for words in reported.removeprefix("it still differs: ").split("; ")] == [
        "nodes/web-1",
        "nodes/web-2",
        "nodes/web-3",
    ]
    planned = turns.plan(wanted, numbered)
    assert (planned.plan, len(planned.ineffective)) == (Nothing(), 4)
    assert isinstance(turns.plan(outcome(1, 2, 3, blueprint=WITHOUT_IDS), numbered).plan, Reload)


def test_reload_fails_if_the_new_worker_does_not_answer() -> None:
    reported = Turns().inputs.record_reload(outcome(1).desired, 1, None)
    assert reported == "it does not answer on its runtime socket"


def test_change_by_another_client_is_drift_once() -> None:
    """HAProxy ran the desired state before, and does not run it now although the desired state is the same."""
    turns, wanted = Turns().reloaded(outcome(1)), outcome(1)
    changed = turns.plan(wanted, runs(wanted, weight=7))
    assert not turns.inputs.is_drift(changed, wanted.desired), "HAProxy has never run the desired state"
    settled = turns.plan(wanted, runs(wanted))
    assert not turns.inputs.is_drift(settled, wanted.desired)
    assert not turns.inputs.is_drift(Planned(None), wanted.desired), "the running state is unknown"
    assert turns.inputs.is_drift(changed, wanted.desired)
    assert not turns.inputs.is_drift(changed, wanted.desired)


def test_change_of_the_desired_state_or_of_the_worker_is_no_drift() -> None:
    turns, wanted, other = Turns().reloaded(outcome(1)), outcome(1), outcome(1, 2)
    settled, changed = turns.plan(wanted, runs(wanted)), turns.plan(other, runs(wanted))
    turns.inputs.is_drift(settled, wanted.desired)
    assert not turns.inputs.is_drift(changed, other.desired)
    turns.inputs.is_drift(settled, wanted.desired)
    turns.inputs.expect_new_worker()
    assert not turns.inputs.is_drift(changed, wanted.desired)


@pytest.mark.parametrize("numbers", [(1,), (1, 2)])
def test_restart_of_haproxy_is_drift_only_with_an_older_file(numbers: tuple[int, ...]) -> None:
    """After a restart with the desired text, the weights of zones still have to be set at run time."""
    turns, wanted = Turns().reloaded(outcome(1)), outcome(1)
    turns.inputs.is_drift(turns.plan(wanted, runs(wanted)), wanted.desired)
    restarted = runs(wanted, pid=2, weight=7)
    turns.inputs.learn_config(wanted.desired, restarted, on_disk=outcome(*numbers).text, good=None)
    assert turns.inputs.is_drift(turns.plan(wanted, restarted), wanted.desired) is (numbers != (1,))
