"""Checks whether a site can have its snapshot, and whether an undo would restore its data. Pure."""

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.planning.snapshot_checks import bypass, hindrances
from rosterd_ctl.planning.unasked_snapshots import pulled_stores
from rosterd_ctl.project.model import EXTENSION, Kind, Project, Service


def findings(proposal: Proposal) -> Iterator[Finding]:
    for service in proposal.created:
        if service.takes_snapshot:
            yield from _limits_of_snapshot(proposal, service)
        elif _needs_key(proposal.project, service) and not any(_hindrances(proposal, service)):
            fact = "an undo leaves its data as the new version has changed it"
            remedy = "If all of its state lies in its own mounts, `x-rosterd: {snapshot: true}` takes that back too"
            yield Finding(Check.NO_DATA_UNDO, service.name, fact, remedy)


def _limits_of_snapshot(proposal: Proposal, site: Service) -> Iterator[Finding]:
    for fact, remedy in _hindrances(proposal, site):
        yield Finding(Check.BLOCKED_SNAPSHOT, site.name, fact, f"{remedy}, or remove {EXTENSION}.snapshot")
    if way := bypass(proposal.project, site):
        yield Finding(Check.NO_DATA_UNDO, site.name, f"an undo does not restore its snapshot by itself, since {way}")


def _hindrances(proposal: Proposal, site: Service) -> Iterator[tuple[str, str]]:
    for host in proposal.hosts_of(site):
        yield from hindrances(proposal.definitions, site, host)


def _needs_key(project: Project, service: Service) -> bool:
    return _has_all_data(project, service) and "snapshot" not in service.options and not pulled_stores(project, service)


def _has_all_data(project: Project, service: Service) -> bool:
    """Return whether a service is a site that runs once, and writes data while no database does."""
    if service.kind is not Kind.SITE or service.order == "start-first":
        return False
    if project.services_of_kind(Kind.DATA) or service.writes_only_configuration:
        return False
    return any(mount.holds_data for mount in service.mounts)
