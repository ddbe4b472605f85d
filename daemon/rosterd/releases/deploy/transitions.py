"""The table of a deploy's steps, and `advance`, which takes one of them."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple, TypeAlias

from rosterd.releases import deploy_words
from rosterd.releases.deploy import ending, in_place, preparing, trial, undoing
from rosterd.releases.deploy.health import may_be_starting
from rosterd.releases.deploy.state import FAILED, Decision, Deploy, DeployStep, Facts

TELL_EVERY_S: Final = 15.0

_Decide: TypeAlias = Callable[[Deploy, Facts], Decision]


class Transition(NamedTuple):
    """What decides at a step, the steps that may follow, and what decides instead in a deploy in place."""

    decide: _Decide
    leads_to: set[DeployStep]
    decide_in_place: _Decide | None = None


TRANSITIONS: Final[Mapping[DeployStep, Transition]] = {
    DeployStep.LOCK: Transition(
        preparing.lock,
        {DeployStep.START, DeployStep.WATCH, DeployStep.RETIRE, DeployStep.UNDO, DeployStep.DROP, DeployStep.END},
        in_place.begin,
    ),
    DeployStep.START: Transition(preparing.start, {DeployStep.AWAIT, DeployStep.TRY_OLD, DeployStep.END}),
    DeployStep.TRY_OLD: Transition(preparing.try_old, {DeployStep.PAUSE, DeployStep.END}),
    DeployStep.PAUSE: Transition(preparing.await_idle, {DeployStep.AWAIT, DeployStep.END}, in_place.start),
    DeployStep.AWAIT: Transition(trial.await_new, {DeployStep.TRY}, in_place.await_site),
    DeployStep.TRY: Transition(trial.try_new, {DeployStep.ARM}),
    DeployStep.ARM: Transition(trial.arm, {DeployStep.WARM, DeployStep.SWITCH}, in_place.arm),
    DeployStep.WARM: Transition(trial.warm, {DeployStep.SWITCH}),
    DeployStep.SWITCH: Transition(trial.await_switch, {DeployStep.WATCH, DeployStep.PASSED, DeployStep.RETIRE}),
    DeployStep.WATCH: Transition(trial.watch, {DeployStep.PASSED, DeployStep.RETIRE}),
    DeployStep.PASSED: Transition(trial.keep, {DeployStep.RETIRE}),
    DeployStep.RETIRE: Transition(trial.retire, {DeployStep.END}, in_place.keep),
    DeployStep.UNDO: Transition(undoing.undo, {DeployStep.DROP}),
    DeployStep.DROP: Transition(undoing.drop, {DeployStep.RESUME, DeployStep.END}, in_place.drop),
    DeployStep.RESUME: Transition(undoing.resume, {DeployStep.RETRY_OLD, DeployStep.END}, in_place.resume),
    DeployStep.RETRY_OLD: Transition(undoing.retry_old, {DeployStep.END}),
    DeployStep.END: Transition(ending.finish, {DeployStep.LOCK}),
}


def next_steps(deploy: Deploy) -> set[DeployStep]:
    """Return the steps at which `advance` may leave a deploy. The simulations hold it to that."""
    steps = {deploy.step, *TRANSITIONS[deploy.step].leads_to}
    if deploy.step.is_on_trial:  # it may fail
        steps |= {DeployStep.UNDO, DeployStep.DROP}
    if deploy.is_in_place:  # it may be approved
        steps.add(DeployStep.RETIRE)
    return steps


def advance(deploy: Deploy, facts: Facts) -> Decision:
    decision = _decide(deploy, facts)
    is_waiting = decision == Decision(deploy)
    if is_waiting and facts.now >= max(deploy.since, deploy.told_at) + TELL_EVERY_S:
        message = f"after {facts.now - deploy.since:.0f} s: {_awaited(deploy, facts)}"
        return Decision(replace(deploy, told_at=facts.now), (message,))
    return decision


def _decide(deploy: Deploy, facts: Facts) -> Decision:
    needs_lock = deploy.step not in (DeployStep.LOCK, DeployStep.END) and not deploy.is_in_place
    if needs_lock and facts.conflict and not facts.conflict.is_abandoned:
        message = f"failed: this run has lost its lock to {facts.conflict.switch.owner}, which clears up after it"
        return Decision(deploy, (message,), exit_code=FAILED)
    if deploy.is_in_place and facts.engines.is_approved and deploy.step is not DeployStep.END:
        return in_place.keep(deploy, facts)
    if deploy.step.is_on_trial and (reason := trial.why_failed(deploy, facts)):
        return undoing.fail(deploy, facts, reason)
    if deploy.step.is_on_trial and (verdict := trial.why_worse(deploy, facts)):
        return undoing.reject(deploy, facts, verdict)
    transition = TRANSITIONS[deploy.step]
    if deploy.is_in_place and transition.decide_in_place:
        return transition.decide_in_place(deploy, facts)
    return transition.decide(deploy, facts)


def _awaited(deploy: Deploy, facts: Facts) -> str:
    if facts.conflict:
        return f"waiting for the lock of {facts.conflict.switch.owner}"
    if facts.silence:
        return facts.silence
    if facts.problems and not may_be_starting(deploy, facts):
        return facts.problems[0]
    if deploy.step is DeployStep.WATCH:
        return deploy_words.watching(facts.verdict, deploy.options.watch_s)
    if deploy.step is DeployStep.TRY_OLD and facts.awaited_requests:
        return deploy_words.awaiting_writes(facts.awaited_requests, deploy.options.grace_period_s)
    awaited = {
        DeployStep.AWAIT: "the new containers",
        DeployStep.TRY: "the rehearsal",
        DeployStep.WARM: "the slow start",
    }
    awaited |= dict.fromkeys((DeployStep.TRY_OLD, DeployStep.RESUME, DeployStep.RETRY_OLD), "the old version")
    return f"waiting for {awaited.get(deploy.step, 'the balancers')}"
