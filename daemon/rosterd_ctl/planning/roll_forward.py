"""What runs of a failed release if its undo has left a site down, as after a migration at the start. Pure."""

from __future__ import annotations

from collections.abc import Collection

from rosterd_ctl.planning.plan import Plan, Step
from rosterd_ctl.planning.questions import lost_protections
from rosterd_ctl.project.model import Kind
from rosterd_ctl.state.history import History


def drops_protection(plan: Plan, history: History) -> bool:
    """Such a release runs only if it has passed: a site is better down than open."""
    for service in plan.created:
        hosts = plan.definitions.placement.hosts[service.name]
        before = [container.labels for host in hosts for container in host.present(service.name)]
        if released := history.services.get(service.name):
            before.append(released.labels)
        if any(loss for labels in before for loss in lost_protections(labels, service.labels)):
            return True
    return False


def roll_forward_steps(plan: Plan, sites: Collection[str]) -> list[Step]:
    """Return the steps of these sites and of the workers. A worker of another site's image stays with that site."""
    of_sites = [step for step in plan.steps if step.service.kind is Kind.SITE]
    going = [step for step in of_sites if step.service.name in sites]
    staying = _images_of(of_sites) - _images_of(going)
    workers = (step for step in plan.steps if step.service.kind is Kind.WORKER)
    going += (step for step in workers if step.service.image.fingerprint not in staying)
    return [step for step in plan.steps if step in going]


def _images_of(steps: Collection[Step]) -> set[str]:
    return {part.service.image.fingerprint for step in steps for part in (*step.apps, step)}
