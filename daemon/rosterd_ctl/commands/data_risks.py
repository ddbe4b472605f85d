"""What a release puts at risk that only the hosts can show, for its question."""

from __future__ import annotations

from typing import Final

from rosterd_ctl.commands.change import Question
from rosterd_ctl.commands.session import Session
from rosterd_ctl.commands.snapshots import format_origin
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning import snapshot_history
from rosterd_ctl.planning.plan import Plan
from rosterd_ctl.remote.hosts import AGENT, Host
from rosterd_ctl.remote.journals import wal_warnings
from rosterd_ctl.remote.snapshots import list_snapshots

RETENTION_IN_IMAGE: Final = "/opt/rosterd/daemon/rosterd_node/lock/retention.py"
"""It shows what a host's warden does, before the lock is taken."""


def evicted_snapshots(session: Session, plan: Plan) -> Question:
    """Return the question about the snapshots that a host of 0.6.0 would delete because of failed releases.

    Such a host keeps only the newest ones. Without a failure since the last kept release nothing is asked, so that
    scripts go on working there.
    """
    history = session.seen.history
    changes, doubts = [], []
    for site in plan.created:
        if not site.takes_snapshot or not snapshot_history.has_failed_since_kept(site.name, history):
            continue
        hosts = [session.host_named(state.name) for state in plan.definitions.placement.hosts[site.name]]
        for host in filter(_keeps_only_newest, hosts):
            copies = list_snapshots(host, session.project)
            for eviction in snapshot_history.evictions_by_count(site.name, copies, history):
                text = (
                    f"{site.name}: rosterd on {host.name} deletes snapshot {eviction.copy.number}, with the data of "
                    f"{format_origin(eviction.copy.release)}, even if this release fails: "
                    f"to keep it, run {rosterctl('setup')} first"
                )
                if eviction.is_last_way_back:
                    changes.append(text)
                else:
                    doubts.append(text)
    return Question(changes, doubts)


def ending_wals(session: Session, plan: Plan) -> list[str]:
    """Return a warning for each WAL that lies in a container which the release removes."""
    removed = {*(service.name for service in plan.created), *plan.removed}
    warnings: list[str] = []
    for state in session.seen.states:
        containers = [container for container in state.containers if container.service in removed]
        warnings += wal_warnings(session.host_named(state.name), containers)
    return warnings


def _keeps_only_newest(host: Host) -> bool:
    return host.engine.read(AGENT, RETENTION_IN_IMAGE) is None
