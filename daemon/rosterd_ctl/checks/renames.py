"""Checks that a service takes no route and no data from one that may be its earlier name. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check, Command
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.routes import routes_in
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Kind, Service
from rosterd_ctl.remote.removals import Removal
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.rivals import Rivals, companions, written_sources


def findings(proposal: Proposal) -> Iterator[Finding]:
    if proposal.request.is_rollback and (renamed_data := list(_renamed_data(proposal))):
        yield from renamed_data  # the remedy of any other collision would only lead to this refusal
        return
    departing = _departing(proposal)
    for service in proposal.created:
        if not proposal.has_containers(service):
            for host, container in departing:
                yield from _collisions(proposal, service, host, container)
    yield from _running_rivals(proposal, {container.service for _, container in departing})


def _departing(proposal: Proposal) -> list[tuple[HostState, Container]]:
    """Return the containers whose services have left the file."""
    return [(host, each) for host in proposal.hosts for each in host.containers if proposal.has_left(each.service)]


def _collisions(proposal: Proposal, service: Service, there: HostState, old: Container) -> Iterator[Finding]:
    """Yield the route and the data that a new service would take from a container."""
    shared_routes = routes_in(service.labels) & routes_in(old.labels)
    if shared_routes:
        fact = f"{min(shared_routes)} belongs to {old.service}"
        yield Finding(Check.RENAMED_SERVICE, service.name, fact, _way_to_rename_site(proposal, old))
    for host in proposal.hosts_of(service):
        for mount in proposal.definitions.mounts(service, host):
            before = old.mounts.get(mount.target)
            if not mount.holds_data or not before or not before.holds_data:
                continue
            if (there.name, before.source) != (host.name, mount.source):
                fact = _describe_left_data(proposal, service, Removal(there, old), mount.target)
                yield _data_left_behind(proposal, service, Removal(there, old), fact, is_site=bool(shared_routes))
            elif old.is_running and not shared_routes:
                yield _second_writer(proposal, service, host, old, mount.source)


def _way_to_rename_site(proposal: Proposal, old: Container) -> str:
    """Return the remedy for a renamed site. Unlike `docker rm`, `down` looks for stored files."""
    way = (
        f"run {rosterctl('down')}, and repeat this command. The project is offline in between. "
        "`down` deletes the files that are in no volume, but lists them and asks first"
    )
    return way if proposal.request.is_rollback else f"keep the name {old.service}, or {way}"


def _describe_left_data(proposal: Proposal, service: Service, old: Removal, target: str) -> str:
    """Return which data the service would not find at `target`, and where it mounts that data instead."""
    source = old.container.mounts[target].source
    fact = f"at {target} it would not get the data of {old.container.service}, {source} on {old.host.name}"
    on_same_host = (host for host in proposal.hosts_of(service) if host.name == old.host.name)
    mounts = (mount for host in on_same_host for mount in proposal.definitions.mounts(service, host))
    if other_targets := [mount.target for mount in mounts if mount.source == source]:
        return f"{fact}, which it mounts at {other_targets[0]}"
    return fact


def _data_left_behind(proposal: Proposal, service: Service, old: Removal, fact: str, *, is_site: bool) -> Finding:
    if is_site:
        return Finding(Check.RENAMED_SERVICE, service.name, fact, _way_to_rename_site(proposal, old.container))
    if proposal.request.is_rollback:
        remedy = f"to do without that data, run {old.command}, and repeat this command"
    else:
        remedy = f"keep the name {old.container.service} for this deploy, or run {old.command}"
    return Finding(Check.RENAMED_SERVICE, service.name, fact, remedy, removals=[old])


def _second_writer(proposal: Proposal, service: Service, host: HostState, other: Container, source: str) -> Finding:
    remedy = f"first run {docker_on(host.url, 'stop', other.name)}"
    if other.service in proposal.request.inactive:
        remedy += f". If both are meant to run, give the --profile of {other.service} too"
    return Finding(Check.RENAMED_SERVICE, service.name, f"it would write {source} beside {other.name}", remedy)


def _running_rivals(proposal: Proposal, departing: set[str]) -> Iterator[Finding]:
    """Yield the rivals beside which a data service would start, also if it keeps its container."""
    of_known = {host.name: Rivals(host.containers, proposal.history) for host in proposal.hosts}
    # No release knows a container of plain Compose. If it has left the file, it may be a stopped service's other name.
    presumed = departing if proposal.command is Command.DEPLOY else ()
    of_stopped = {host.name: Rivals(host.containers, proposal.history, presumed) for host in proposal.hosts}
    for step in proposal.plan.all_steps:
        if step.service.kind is Kind.DATA:
            for host in proposal.hosts_of(step.service):
                rivals = of_known if host.running(step.service.name) else of_stopped
                yield from _rivals_of_step(proposal, step, host, rivals[host.name])


def _rivals_of_step(proposal: Proposal, step: Step, host: HostState, rivals: Rivals) -> Iterator[Finding]:
    service = step.service
    for rival in rivals.of(service.name, proposal.started_mounts(step, host), beside=proposal.project.services):
        takes_route = routes_in(service.labels) & routes_in(rival.container.labels)
        has_other_remedy = takes_route and proposal.has_left(rival.container.service)
        if rival.container.is_running and (proposal.has_containers(service) or not has_other_remedy):
            yield _second_writer(proposal, service, host, rival.container, rival.source)


def _renamed_data(proposal: Proposal) -> Iterator[Finding]:
    """Yield the data services of a rollback's target whose data one of today's has taken over.

    A rollback keeps today's data services, so it would run both.
    """
    history = proposal.history
    writers: dict[tuple[str, str], set[str]] = {}
    for service in proposal.project.services_of_kind(Kind.DATA):
        for host in proposal.hosts_of(service):
            for source in written_sources(proposal.definitions.mounts(service, host)):
                writers.setdefault((host.name, source), set()).add(service.name)
    remedy = (
        "a rollback cannot take back the rename of a data service: check out the source of that release, "
        f"and run {rosterctl('deploy')}, which says what to stop"
    )
    for (_, source), names in writers.items():
        for earlier in sorted(names - history.services.keys()):
            for later in sorted(names - {earlier} - companions(earlier, history)):
                yield Finding(Check.RENAMED_SERVICE, earlier, f"it would write {source} beside {later}", remedy)
