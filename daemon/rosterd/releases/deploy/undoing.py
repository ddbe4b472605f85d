"""The steps that return to the old version, from UNDO to RETRY_OLD."""

from collections.abc import Sequence
from dataclasses import replace

from rosterd.releases.containers import STARTING, UNHEALTHY, has_crashed, refs_of
from rosterd.releases.deploy.ending import end, leave
from rosterd.releases.deploy.health import (
    added_containers,
    awaits_only_healthcheck,
    start_limit_s,
    why_broken,
    why_not_up,
    with_startup,
)
from rosterd.releases.deploy.limits import PAGE_LOAD_S, PAUSE_S, REHEARSAL_S, SETTLE_S
from rosterd.releases.deploy.paths import is_rehearsing_old, paths_of
from rosterd.releases.deploy.phrases import lost_host, names_of
from rosterd.releases.deploy.state import (
    FAILED,
    LOOK,
    Decision,
    Deploy,
    DeployStep,
    Ending,
    Facts,
    Summary,
    command_for,
)
from rosterd.releases.startup import Startup
from rosterd.releases.switch import Phase
from rosterd_node.shared.deploy_protocol import Command, Container, Verb


def fail(deploy: Deploy, facts: Facts, *reasons: str) -> Decision:
    new = deploy.new or refs_of(added_containers(deploy, facts.engines))
    aftermath = replace(deploy.aftermath, new_failure=(*reasons, deploy.verdict)[0].partition("\n")[0])
    pause = deploy.pause and deploy.pause.begun(facts.now)
    failed = replace(deploy, new=new, exit_code=FAILED, aftermath=aftermath, pause=pause)
    if deploy.is_in_place:
        return Decision(failed.at(DeployStep.DROP, facts.now, Phase.UNDONE), reasons)
    furthest = max(deploy.switch.phase, *(each.phase for each in facts.standings.values()), Phase.STARTING)
    if furthest is Phase.STARTING or deploy.switch.holds_requests:
        return Decision(failed.at(DeployStep.DROP, facts.now, Phase.DROPPED), reasons)
    return Decision(failed.at(DeployStep.UNDO, facts.now, max(Phase.UNDONE, deploy.switch.phase)), reasons)


def reject(deploy: Deploy, facts: Facts, verdict: str) -> Decision:
    """Return to the old version at once. Whether the new one is to blame is found out meanwhile."""
    return fail(replace(deploy, verdict=verdict), facts)


def tell_verdict(deploy: Deploy, facts: Facts) -> Decision:
    if not facts.are_engines_fresh:
        return Decision(deploy, commands=(LOOK,))
    cause = _why_unreachable(deploy, facts)
    message = f"the new version was not judged, since {cause}" if cause else deploy.verdict
    return Decision(replace(deploy, verdict=""), tuple(message.splitlines()))


def _why_unreachable(deploy: Deploy, facts: Facts) -> str:
    if facts.engines.lost_hosts:
        return lost_host(deploy, facts.engines)
    steady = (each for each in facts.engines.among(deploy.new) if each.is_running and not each.restarts)
    cut_off = [each for each in steady if each.ref not in facts.identities]
    if cut_off and not facts.error:
        return f"the cluster has lost {names_of(deploy, cut_off)}, which still runs: check that host's network"
    return ""


def _is_old_gone(deploy: Deploy, facts: Facts) -> bool:
    """Return whether the old containers have all crashed or been removed, so that no wait brings them back."""
    if facts.engines.lost_hosts or facts.silence or facts.is_old_served:
        return False
    return all(container.is_restarting or not container.is_running for container in facts.engines.among(deploy.old))


def _awaits_old(deploy: Deploy, facts: Facts) -> bool:
    is_back = facts.is_settled and all(standing.old_up for standing in facts.standings.values())
    return not is_back and not _is_old_gone(deploy, facts)


def undo(deploy: Deploy, facts: Facts) -> Decision:
    if facts.now < deploy.since + (SETTLE_S if _awaits_old(deploy, facts) else PAGE_LOAD_S):
        return Decision(deploy)
    return Decision(deploy.at(DeployStep.DROP, facts.now, Phase.DROPPED))


def drop(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.verdict:
        return tell_verdict(deploy, facts)
    if deploy.switch.holds_requests:
        return _swap_back(deploy, facts)
    is_needed = any(each.new_up and not each.old_up for each in facts.standings.values())
    is_late = facts.now >= deploy.since + deploy.options.wait_s
    is_draining = bool(facts.problems) or not facts.is_settled
    if is_draining and not is_late and not is_needed and not _is_old_gone(deploy, facts):
        return Decision(deploy)
    if is_needed:
        return end(deploy, facts, FAILED).with_summary(Summary(Ending.NO_WAY_BACK))
    # The HAProxy of a silent balancer goes on as it was last told. It cannot have switched to unknown members.
    may_be_in_use = facts.silence and (deploy.switch.new or not facts.standings)
    if may_be_in_use:
        return leave(deploy, facts, FAILED, f"failed, and the new containers stay, since {facts.silence}")
    new = facts.engines.among(deploy.new)
    logs = command_for(Verb.LOGS, () if deploy.is_recovery or facts.engines.is_interrupted else new)
    return Decision(deploy.at(DeployStep.END, facts.now), commands=(*logs, *command_for(Verb.REMOVE, new)) or (LOOK,))


def _swap_back(deploy: Deploy, facts: Facts) -> Decision:
    """Requests are held again, while the client removes the new containers and starts the old ones."""
    is_idle = facts.is_settled and not facts.problems
    if not is_idle and facts.now < deploy.since + PAUSE_S:
        return Decision(deploy)
    logs = command_for(Verb.LOGS, () if facts.engines.is_interrupted else facts.engines.among(deploy.new))
    standings = facts.standings.values()
    is_up = any(standing.new_up for standing in standings) and not why_broken(deploy, facts.engines)
    aftermath = replace(deploy.aftermath, new_serves=deploy.aftermath.new_serves and is_up)
    resuming = replace(deploy, aftermath=aftermath, startup=Startup(has_begun=False))
    return Decision(resuming.at(DeployStep.RESUME, facts.now), commands=(*logs, Command(Verb.RESTORE)))


def resume(deploy: Deploy, facts: Facts) -> Decision:
    if not deploy.startup.has_begun:
        expects_old = deploy.expects_old and not facts.engines.has_failed
        return Decision(replace(deploy, startup=Startup(), since=facts.now, expects_old=expects_old))
    old = facts.engines.among(deploy.old)
    alive = [container for container in old if not has_crashed(container) and container.health != UNHEALTHY]
    if not alive:
        cause = "has ended after its start" if any(map(has_crashed, old)) else "fails its HEALTHCHECK"
        return end_undo(deploy, facts, f"{names_of(deploy, old)} {cause}" if old else "")
    if deploy.switch.holds_requests and all(container.health != STARTING for container in alive):
        return Decision(replace(deploy, switch=replace(deploy.switch, holds_requests=False)))
    if awaits_only_healthcheck(facts, alive) and not facts.are_engines_fresh:
        return Decision(deploy, commands=(LOOK,), may_probe=True)
    if not deploy.switch.holds_requests and not _awaits_old(deploy, facts):
        served = replace(deploy, pause=deploy.pause and deploy.pause.ended(facts.now), paths=paths_of(deploy, old[0]))
        return Decision(served.at(DeployStep.RETRY_OLD, facts.now))
    return wait_for_old(with_startup(deploy, facts, alive), facts, alive)


def wait_for_old(deploy: Deploy, facts: Facts, alive: Sequence[Container]) -> Decision:
    if deploy.startup.is_broken or facts.now >= deploy.since + start_limit_s(deploy, alive):
        return end_undo(deploy, facts, "" if facts.is_old_served else "; ".join(why_not_up(deploy, facts, alive)))
    return Decision(deploy)


def retry_old(deploy: Deploy, facts: Facts) -> Decision:
    if deploy.expects_old and is_rehearsing_old(deploy, facts) and facts.now < deploy.since + REHEARSAL_S:
        return Decision(deploy)
    is_down = bool(facts.standings) and not facts.is_old_served
    # In place, the site's checks may notice the workers' restart only now, and need time to pass again.
    may_recover = deploy.is_in_place and (facts.may_be_early or is_down)
    if may_recover and facts.now < deploy.since + deploy.options.wait_s:
        return Decision(deploy)
    if is_down:
        return end_undo(deploy, facts, "it has stopped passing its health check")
    return end_undo(deploy, facts, next((tried.text for tried in facts.tried.values() if tried.is_worse), ""))


def end_undo(deploy: Deploy, facts: Facts, old_failure: str) -> Decision:
    """The old version is blamed only if everything else is in order."""
    ended = replace(deploy, switch=replace(deploy.switch, holds_requests=False)).at(DeployStep.END, facts.now)
    if not old_failure or not deploy.expects_old or facts.silence or facts.engines.lost_hosts:
        return Decision(ended)
    ended = replace(ended, aftermath=replace(deploy.aftermath, old_failure=old_failure))
    logs = command_for(Verb.LOGS, facts.engines.among(deploy.old))
    return Decision(ended, (f"the old version no longer serves: {old_failure}",), logs)
