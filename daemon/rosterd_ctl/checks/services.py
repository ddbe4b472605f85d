"""Checks the services and hosts that come and go, and the containers that are in their way. Pure."""

from collections.abc import Iterator
from typing import Final

from rosterd_ctl.checks import renames
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import docker_on
from rosterd_ctl.project.model import Kind, Service
from rosterd_ctl.remote.removals import Removal
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.remote.serving import Serving
from rosterd_ctl.state.drift import describe_restored, describe_stopped, drift, misplaced_data
from rosterd_ctl.state.history import History

_RUN_BY_COMPOSE: Final = ("pre_start", "post_start", "pre_stop", "models", "provider", "use_api_socket")
"""These need Compose to start and stop the container, and a release has it only create one."""


def findings(proposal: Proposal) -> Iterator[Finding]:
    yield from _drift(proposal)
    yield from renames.findings(proposal)
    for service in proposal.created:
        yield from _unsupported_keys(service)
        yield from _missing_restart_policy(service, proposal.history)
    for service, host in proposal.creations():
        yield from _broken_attachments(proposal, service, host)
        yield from _taken_name(service, host)
    yield from _removals(proposal)
    yield from _unused_hosts(proposal)


def ended_drains(proposal: Proposal, serving: Serving) -> Iterator[Finding]:
    """Yield the drains that end, since a drain belongs to a container."""
    drained = {(server.service, server.host) for server in serving.servers if server.is_drained}
    for step in proposal.plan.all_steps:
        for host in step.replicas:
            if (step.service.name, host) in drained:
                fact = f"{step.service.name} is drained on {host}, and its new containers there get requests"
                remedy = "drain them afterwards, or take that host out of x-rosterd.hosts"
                yield Finding(Check.ENDED_DRAIN, "", fact, remedy)


def _drift(proposal: Proposal) -> Iterator[Finding]:
    """Yield how the hosts differ from the last release, unless the advice would be this very command."""
    request = proposal.request
    hosts = proposal.hosts
    history = proposal.history
    restarted = request.named if request.is_restart else ()
    departing = [name for name in history.services if proposal.has_left(name)]
    rolled_back = proposal.created if request.is_rollback else ()
    needless = {describe_restored(service.name, hosts, history) for service in rolled_back}
    needless.update(map(describe_stopped, proposal.created_names))
    removals = misplaced_data(hosts)
    for difference in drift(hosts, history, skipped={*restarted, *departing}):
        if difference not in needless:
            yield Finding(Check.DRIFT, "", difference, removals=removals.get(difference, ()))


def _unsupported_keys(service: Service) -> Iterator[Finding]:
    for key in _RUN_BY_COMPOSE:
        if service.definition.get(key):
            remedy = "do that in the image's entrypoint, or in a migration"
            yield Finding(Check.UNSUPPORTED_KEY, service.name, f"a release does not apply `{key}`", remedy)


def _missing_restart_policy(service: Service, history: History) -> Iterator[Finding]:
    runs_once = service.kind is Kind.MIGRATION or history.is_job(service.name)
    if not runs_once and not service.restart:
        fact = "without a restart policy, a crash or a reboot ends it"
        remedy = 'add `restart: unless-stopped`, or `restart: "no"` for a job that is meant to end'
        yield Finding(Check.NO_RESTART_POLICY, service.name, fact, remedy)


def _broken_attachments(proposal: Proposal, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the uses of another container, as by `network_mode` or `links`, that a release would break."""
    linked = {link.partition(":")[0] for link in service.definition.get("links", ())}
    project = proposal.project
    used = service.attached_to | linked
    for other in project.services_named([*used, *project.attachers_of(service)]):
        if other.name in used and host not in proposal.hosts_of(other):
            fact = f"it uses the container of {other.name}, on another host"
            yield Finding(Check.ATTACHED_CONTAINER, service.name, fact, "give both the same x-rosterd.hosts")
        if service.name in other.attached_to and host.running(other.name):
            stop = docker_on(host.url, "stop", *(container.name for container in host.running(other.name)))
            fact = f"{other.name} uses its container, and would lose it"
            yield Finding(Check.ATTACHED_CONTAINER, service.name, fact, f"stop {other.name} first, with {stop}")


def _taken_name(service: Service, host: HostState) -> Iterator[Finding]:
    name = service.definition.get("container_name", "")
    siblings = [holder for holder in host.holders_of(name, ()) if holder.service != service.name]
    for other in (*host.neighbours, *siblings):
        if name and other.name == name:
            removal = Removal(host, other)
            fact = f"another container on {host.name} is called {name}"
            remedy = f"change container_name, or run {removal.command}"
            yield Finding(Check.TAKEN_NAME, service.name, fact, remedy, removals=[removal])


def _removals(proposal: Proposal) -> Iterator[Finding]:
    """Yield what stops because a service or a host has left the file."""
    for service in proposal.created:
        for host in proposal.hosts:
            if host.running(service.name) and host not in proposal.hosts_of(service):
                fact = f"is stopped on {host.name}, which is no longer among its hosts"
                yield Finding(Check.REMOVED_HOST, service.name, fact)
    for name in proposal.plan.removed:
        yield Finding(Check.REMOVED_SERVICE, name, "is not part of this release, and is stopped; its volumes stay")
    for name in sorted(proposal.history.layout.urls.keys() - {host.name for host in proposal.hosts}):
        fact = f"{name} has left the file and does not respond: what is replaced is retired there"
        yield Finding(Check.LOST_HOST, "", fact, f"If it has a balancer, give --skip-balancer {name}")


def _unused_hosts(proposal: Proposal) -> Iterator[Finding]:
    """Yield each host of the file on which nothing would run, with the reason."""
    reasons = []
    for site in proposal.project.services_of_kind(Kind.SITE):
        if site.hosts:
            reasons.append(f"{site.name} has its own x-rosterd.hosts")
        elif data := proposal.project.data_of(site):
            remedy = " (if it only reads that, add :ro)" if site.writes_only_configuration else ""
            reasons.append(f"{site.name} stays with its data in {data[0].target}{remedy}")
    reason = ", and ".join(reasons) or "only a site runs on all hosts"
    used = {host.name for hosts in proposal.definitions.placement.hosts.values() for host in hosts}
    for host in proposal.hosts:
        if host.url in proposal.request.urls and host.name not in used:
            yield Finding(Check.UNUSED_HOST, "", f"no service runs on {host.name}, since {reason}")
