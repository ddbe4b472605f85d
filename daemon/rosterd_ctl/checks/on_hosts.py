"""The smaller checks that have to ask the hosts or Docker's client."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from rosterd_ctl.checks import owners, stale_volumes
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning import snapshot_history
from rosterd_ctl.planning.snapshot_history import format_origin
from rosterd_ctl.project import client
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import AGENT, Host, host_named
from rosterd_ctl.remote.journals import WAL_REMEDY, wal_warnings
from rosterd_ctl.remote.snapshots import list_snapshots
from rosterd_ctl.transfer.artifacts import Artifacts
from rosterd_ctl.transfer.host_paths import closed_paths

RETENTION_IN_IMAGE: Final = "/opt/rosterd/daemon/rosterd_node/lock/retention.py"
"""It shows what a host's warden does, before the lock is taken."""


def findings(proposal: Proposal, artifacts: Artifacts) -> Iterator[Finding]:
    yield from _ending_wals(proposal, artifacts.hosts)
    if proposal.needs(Check.OLD_SNAPSHOT):
        yield from _evicted_snapshots(proposal, artifacts.hosts)
    yield from stale_volumes.findings(proposal.plan, artifacts)
    yield from _unwritable_paths(proposal, artifacts)
    yield from owners.findings(proposal, artifacts)
    yield from _withheld_proxy(proposal, artifacts.hosts[0])


def _ending_wals(proposal: Proposal, hosts: Sequence[Host]) -> Iterator[Finding]:
    """Yield each WAL that lies in a container which the release removes."""
    removed = {*proposal.created_names, *proposal.plan.removed}
    for state in proposal.hosts:
        for container in state.containers:
            if container.service in removed:
                for fact in wal_warnings(host_named(hosts, state.name), [container]):
                    yield Finding(Check.SQLITE_WAL, container.service, fact, WAL_REMEDY)


def _evicted_snapshots(proposal: Proposal, hosts: Sequence[Host]) -> Iterator[Finding]:
    """Yield the snapshots that a host of 0.6.0 would delete because of failed releases.

    Such a host keeps only the newest ones. Without a failure since the last kept release nothing is asked, so that
    scripts go on working there.
    """
    history = proposal.history
    for site, state in proposal.creations():
        if not site.takes_snapshot or not snapshot_history.has_failed_since_kept(site.name, history):
            continue
        host = host_named(hosts, state.name)
        if host.engine.read(AGENT, RETENTION_IN_IMAGE) is not None:
            continue
        copies = list_snapshots(host, proposal.project.name)
        for eviction in snapshot_history.evictions_by_count(site.name, copies, history):
            check = Check.LAST_SNAPSHOT if eviction.is_last_way_back else Check.OLD_SNAPSHOT
            fact = (
                f"rosterd on {host.name} deletes snapshot {eviction.copy.number}, with the data of "
                f"{format_origin(eviction.copy.release)}, even if this release fails"
            )
            yield Finding(check, site.name, fact, f"to keep it, run {rosterctl('setup')} first")


def _unwritable_paths(proposal: Proposal, artifacts: Artifacts) -> Iterator[Finding]:
    with ignore_failure("a release does not depend on this warning"):
        closed = closed_paths(proposal.definitions, proposal.created, artifacts.hosts, artifacts.user_of)
        for service, fact, remedy in closed:
            yield Finding(Check.UNWRITABLE_PATH, service, fact, remedy)


def _withheld_proxy(proposal: Proposal, host: Host) -> Iterator[Finding]:
    """Yield the new services to which plain Compose would give the proxy of Docker's client."""
    new = [service.name for service in proposal.created if not proposal.has_containers(service)]
    if new and client.has_proxy(host.engine.environ):
        fact = f"the proxy of Docker's client is not given to {', '.join(new)}"
        yield Finding(Check.CLIENT_PROXY, "", fact, "if needed, set it in `environment`")
