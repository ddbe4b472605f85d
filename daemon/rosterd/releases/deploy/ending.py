"""The step END, and the ways into it."""

from dataclasses import replace

from rosterd.releases import deploy_words
from rosterd.releases.deploy.limits import END_S
from rosterd.releases.deploy.phrases import lost_host, names_of
from rosterd.releases.deploy.state import (
    DONE,
    FAILED,
    LOOK,
    REFUSED,
    Decision,
    Deploy,
    DeployStep,
    Ending,
    Facts,
    Summary,
    begin,
)
from rosterd.releases.pause import Pause
from rosterd.releases.switch import Phase


def end(deploy: Deploy, facts: Facts, exit_code: int, *messages: str) -> Decision:
    """End the deploy on the balancers too."""
    return Decision(replace(deploy, exit_code=exit_code).at(DeployStep.END, facts.now, Phase.OVER), messages)


def leave(deploy: Deploy, facts: Facts, exit_code: int, cause: str) -> Decision:
    """Give up the lock, and have the balancers keep the version that goes out of the traffic."""
    left = replace(deploy, switch=replace(deploy.switch, holder=""), exit_code=exit_code).at(DeployStep.END, facts.now)
    return Decision(left, (cause, "the next deploy clears up"))


def finish(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.pause:
        return _tell_cost(deploy, facts, deploy.pause)
    if deploy.switch.phase is not Phase.OVER and deploy.switch.holder:
        return _after_removal(deploy, facts)
    if facts.silent and facts.now < deploy.since + END_S:
        return Decision(deploy)
    if not deploy.is_recovery or facts.engines.is_interrupted:
        return Decision(deploy, exit_code=FAILED if deploy.is_recovery else deploy.exit_code)
    return _after_recovery(deploy, facts)


def _after_recovery(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.switch.phase is not Phase.OVER:
        return Decision(deploy, ("this run's own deploy was not tried",), exit_code=REFUSED)
    outcome = "kept" if deploy.exit_code == DONE else "dropped"
    if deploy.options.only_recovers:
        return Decision(deploy, (f"the version of the earlier deploy is {outcome}",), exit_code=DONE)
    message = f"the version of the earlier deploy is {outcome}: beginning this one"
    return Decision(begin(deploy.options, facts.now), (message,), (LOOK,))


def _tell_cost(deploy: Deploy, facts: Facts, pause: Pause) -> Decision:
    """The held requests are counted once they have their responses."""
    standings = facts.standings.values()
    waiting = sum(standing.waiting for standing in standings)
    if waiting and facts.is_old_served and facts.now < deploy.since + END_S:
        return Decision(deploy)
    held = [standing.held for standing in standings] + [None] * len(facts.silent)
    lines = deploy_words.paused(pause.ended(facts.now).lasted_s, held, waiting, facts.verdict)
    return Decision(replace(deploy, pause=None), tuple(lines))


def _after_removal(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.is_in_place:
        return end(deploy, facts, deploy.exit_code)
    engines = facts.engines
    is_kept = deploy.exit_code == DONE
    left = [each for each in engines.among(deploy.old if is_kept else deploy.new) if each.is_running]
    are_all_removed = not engines.lost_hosts and not left
    summary = None if deploy.is_recovery else replace(summary_of(deploy, facts), are_all_removed=are_all_removed)
    if not are_all_removed:
        cause = lost_host(deploy, engines) if engines.lost_hosts else f"{names_of(deploy, left)} is not removed"
        return leave(deploy, facts, deploy.exit_code, f"warning: {cause}").with_summary(summary)
    return end(deploy, facts, deploy.exit_code).with_summary(summary)


def summary_of(deploy: Deploy, facts: Facts) -> Summary:
    if deploy.exit_code == DONE:
        return Summary(Ending.KEPT, names_of(deploy, facts.engines.among(deploy.new)))
    if facts.standings and not facts.is_old_served:
        return Summary(Ending.DROPPED)
    old = [container for container in facts.engines.among(deploy.old) if container.is_running]
    return Summary(Ending.DROPPED, names_of(deploy, old))
