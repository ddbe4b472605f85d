"""What runs of a failed release if its undo has left a site down, as after a migration at the start. Pure."""

from collections.abc import Collection

from rosterd_ctl.planning.plan import Plan, Step
from rosterd_ctl.planning.protections import lost_protections
from rosterd_ctl.project.model import Kind
from rosterd_ctl.state.history import History


def drops_protection(plan: Plan, history: History) -> bool:
    """Return whether a release opens a site to more clients. If it has failed, the site is better down than open."""
    for service in plan.created:
        earlier_labels = []
        for host in plan.definitions.placement.hosts[service.name]:
            earlier_labels += [container.labels for container in host.present(service.name)]
        if released := history.services.get(service.name):
            earlier_labels.append(released.labels)
        for labels in earlier_labels:
            if any(lost_protections(labels, service.labels)):
                return True
    return False


def roll_forward_services(plan: Plan, sites: Collection[str]) -> tuple[str, ...]:
    """Return these sites, their apps and the workers. A worker with another site's image stays with that site."""
    site_steps = [step for step in plan.steps if step.service.kind is Kind.SITE]
    forward_steps = [step for step in site_steps if step.service.name in sites]
    staying_images = _images(site_steps) - _images(forward_steps)
    services = []
    for step in plan.steps:
        is_free_worker = step.service.kind is Kind.WORKER and step.service.image.fingerprint not in staying_images
        if step in forward_steps or is_free_worker:
            services += [part.service.name for part in step.parts]
    return tuple(services)


def _images(steps: Collection[Step]) -> set[str]:
    fingerprints: set[str] = set()
    for step in steps:
        fingerprints.update(part.service.image.fingerprint for part in step.parts)
    return fingerprints
