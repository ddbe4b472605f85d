"""`rosterctl snapshots`."""

from typing import Final

from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_table
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.snapshot_history import format_origin
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.snapshots import list_snapshots
from rosterd_node.lock import snapshots

_REASONS: Final = {
    snapshots.BEFORE_RELEASE: "before a release",
    snapshots.OF_FAILED_RELEASE: "after a failed release",
    snapshots.BEFORE_RESTORE: "before a restore",
}


def show(session: Session) -> None:
    """Print the snapshots on all hosts. This takes no lock, so it also works during a release."""
    project = session.project

    def rows_of(host: Host) -> list[tuple[str, ...]]:
        copies = list_snapshots(host, project)
        now = host.engine.now()
        rows: list[tuple[str, ...]] = []
        for copy in copies:
            facts = format_age(now - copy.taken_at), snapshots.megabytes(copy.size), format_origin(copy.release)
            rows.append((str(copy.number), host.name, copy.site, *facts, _REASONS[copy.reason]))
        return rows

    table: list[tuple[str, ...]] = [("SNAPSHOT", "HOST", "SITE", "AGE", "SIZE", "DATA OF", "TAKEN")]
    for rows in in_parallel(rows_of, sorted(session.hosts, key=lambda host: host.name)):
        table += rows
    if len(table) == 1:
        session.survey()
        session.warn_if_unknown()
    print_table(table)


def format_age(seconds: float) -> str:
    for unit, length_s in (("days", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length_s:
            return f"{seconds / length_s:.0f} {unit}"
    return f"{seconds:.0f} s"
