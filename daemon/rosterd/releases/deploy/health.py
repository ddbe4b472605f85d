"""Whether the containers of a version are starting, up or broken."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rosterd.releases.containers import STARTING, UNHEALTHY
from rosterd.releases.deploy.phrases import names_of
from rosterd.releases.deploy.state import Deploy, DeployStep, Facts
from rosterd_node.shared import advice
from rosterd_node.shared.deploy_protocol import Container, Engines

_NOT_READY: Final = frozenset({502, 503})
_REGISTRAR_SAYS: Final = f"its host's `{advice.REGISTRAR_LOG}` says why (with sidecars, the registrar's log)"


def added_containers(deploy: Deploy, engines: Engines) -> list[Container]:
    """Return the containers that this run has started. Those of an earlier run are known from its switch."""
    return [] if deploy.is_recovery else [each for each in engines.containers if each.ref not in deploy.old]


def start_limit_s(deploy: Deploy, containers: Sequence[Container]) -> float:
    return deploy.startup.limit_s(containers, deploy.options.wait_s, deploy.options.start_s)


def with_startup(deploy: Deploy, facts: Facts, containers: Sequence[Container]) -> Deploy:
    startup = deploy.startup.after(facts.now - deploy.since, containers, facts.check_statuses)
    if facts.findings is not None:
        startup = replace(startup, last_finding=next(iter(facts.findings), ""))
    return replace(deploy, startup=startup)


def awaits_only_healthcheck(facts: Facts, containers: Sequence[Container]) -> bool:
    have_joined = all(container.ref in facts.identities for container in containers)
    is_starting = any(container.health == STARTING for container in containers)
    return is_starting and have_joined and not facts.problems and not facts.silence


def may_be_starting(deploy: Deploy, facts: Facts) -> bool:
    """Return whether the new containers fail their checks as any app does that is not up yet, and for no longer."""
    if deploy.step is not DeployStep.AWAIT or not facts.check_statuses <= _NOT_READY:
        return False
    return facts.now < deploy.since + start_limit_s(deploy, facts.engines.among(deploy.new)) / 2


def why_not_up(deploy: Deploy, facts: Facts, containers: Sequence[Container]) -> list[str]:
    """Return what is missing, with the containers' own problems first: a slow balancer must not hide those."""
    own = list(facts.findings or ())
    others = [*filter(None, [facts.silence]), *(problem for problem in facts.problems if problem not in own)]
    if others and facts.findings is None and deploy.startup.last_finding:
        own.append(f"{deploy.startup.last_finding}, when a balancer last responded")
    if starting := [container for container in containers if container.health == STARTING]:
        own.append(f"{names_of(deploy, starting)} has not passed its HEALTHCHECK yet")
    elif strangers := [container for container in containers if container.ref not in facts.identities]:
        others.append(f"{names_of(deploy, strangers)} has not joined the cluster: {_REGISTRAR_SAYS}")
    return [*own, *others]


def why_broken(deploy: Deploy, engines: Engines) -> str:
    if deploy.is_in_place:
        return _why_broken_in_place(deploy, engines)
    reachable = [ref for ref in deploy.new if int(ref.partition(":")[0]) not in engines.lost_hosts]
    new = engines.among(reachable)
    if len(new) < len(reachable) or any(each.restarts or not each.is_running for each in new):
        return "a new container has ended"
    if any(each.health == UNHEALTHY for each in new):
        return "Docker's HEALTHCHECK calls a new container unhealthy"
    return ""


def _why_broken_in_place(deploy: Deploy, engines: Engines) -> str:
    """Only what has happened since the gap counts. The containers may well have crashed before, or in it."""
    if deploy.step not in (DeployStep.WATCH, DeployStep.PASSED):
        return ""
    if any(container.is_running and container.health != UNHEALTHY for container in engines.among(deploy.new)):
        return ""
    return "its containers have ended, or fail their HEALTHCHECK"
