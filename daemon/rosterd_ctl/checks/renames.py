"""Checks that a service takes no route and no data from one that may be its earlier name. Pure."""

from collections.abc import Collection, Iterator, Mapping

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check, Command
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.routes import routes_in
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.planning.departures import takeovers
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Kind, Service
from rosterd_ctl.remote.removals import Removal
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.rivals import Rival, Rivals


def findings(proposal: Proposal) -> Iterator[Finding]:
    if proposal.request.is_rollback and (renamed_data := list(_renamed_data(proposal))):
        yield from renamed_data  # the remedy of any other collision would only lead to this refusal
        return
    yield from _left_out(proposal)
    departing = _departing(proposal)
    stopped = {(departure.service, departure.successor) for departure in proposal.plan.departures}
    for service in proposal.created:
        if not proposal.has_containers(service):
            for host, container in departing:
                is_stopped = (container.service, service.name) in stopped
                yield from _collisions(proposal, service, host, container, is_stopped=is_stopped)
    yield from _running_rivals(proposal, {container.service for _, container in departing})


def _departing(proposal: Proposal) -> list[tuple[HostState, Container]]:
    """Return the containers whose services have left the file."""
    left_out = {takeover.service for takeover in proposal.plan.left_out}
    placed = ((host, each) for host in proposal.hosts for each in host.containers if each.service not in left_out)
    return [(host, each) for host, each in placed if proposal.has_left(each.service)]


def _collisions(
    proposal: Proposal, service: Service, there: HostState, old: Container, *, is_stopped: bool
) -> Iterator[Finding]:
    """Yield the route and the data that a new service would take from a container. The release may stop that first."""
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
            elif old.is_running and not shared_routes and not is_stopped:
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
    of_known = {host.name: Rivals(host.name, host.containers, proposal.history) for host in proposal.hosts}
    # No release knows a container of plain Compose. If it has left the file, it may be a stopped service's other name.
    presumed = departing if proposal.command is Command.DEPLOY else ()
    of_stopped = {host.name: Rivals(host.name, host.containers, proposal.history, presumed) for host in proposal.hosts}
    meant = {host.name: proposal.definitions.writers_on(host) for host in proposal.hosts}
    for step in proposal.plan.all_steps:
        if step.service.kind is Kind.DATA:
            for host in proposal.hosts_of(step.service):
                rivals = of_known if host.running(step.service.name) else of_stopped
                yield from _rivals_of_step(proposal, step, host, rivals[host.name], meant[host.name])


def _rivals_of_step(
    proposal: Proposal, step: Step, host: HostState, rivals: Rivals, meant: Mapping[str, Collection[str]]
) -> Iterator[Finding]:
    """Yield the rivals of one step on one host. `meant` has the services to which the file gives each source."""
    service = step.service
    stopped = {departure.service for departure in step.departures}
    for rival in rivals.of(service.name, proposal.started_mounts(step, host), meant):
        other = rival.container
        takes_route = routes_in(service.labels) & routes_in(other.labels)
        has_other_remedy = takes_route and proposal.has_left(other.service) and not proposal.has_containers(service)
        if other.service in proposal.project.services and other.service not in meant.get(rival.source, ()):
            yield _outdated_writer(service, rival)
        elif other.is_running and other.service not in stopped and not has_other_remedy:
            yield _second_writer(proposal, service, host, other, rival.source)


def _outdated_writer(service: Service, rival: Rival) -> Finding:
    """Return the finding for a rival whose change of volume waits. A stop is no remedy, since a deploy starts it."""
    other = rival.container
    fact = f"it would write {rival.source} beside {other.name}, which has that data until its container is replaced"
    return Finding(Check.RENAMED_SERVICE, service.name, fact, f"first run {rosterctl('deploy', other.service)}")


def _renamed_data(proposal: Proposal) -> Iterator[Finding]:
    """Yield the data services of a rollback's target whose data one of today's has taken over."""
    remedy = (
        "a rollback cannot take back the rename of a data service: check out the source of that release, "
        f"and run {rosterctl('deploy')}, which says what to stop"
    )
    for takeover in takeovers(proposal.definitions, proposal.history):
        fact = f"it would write {takeover.source} beside {takeover.rival}"
        yield Finding(Check.RENAMED_SERVICE, takeover.service, fact, remedy)


def _left_out(proposal: Proposal) -> Iterator[Finding]:
    for takeover in proposal.plan.left_out:
        fact = f"this rollback leaves it out, since {takeover.rival} stays, and writes {takeover.source}"
        remedy = f"To return to it, check out the source of that release, and run {rosterctl('deploy')}"
        yield Finding(Check.LEFT_OUT_SERVICE, takeover.service, fact, remedy)
