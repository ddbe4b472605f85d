"""`rosterctl snapshots` and `rosterctl restore-snapshot`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from rosterd_ctl.apply import snapshot
from rosterd_ctl.commands.needs import Connects, Needs, Reads
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import confirm, ignore_interrupts, print_message, print_table
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning import snapshot_checks
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.running import PROJECT, Container
from rosterd_ctl.remote.snapshots import list_snapshots
from rosterd_node.lock import snapshots
from rosterd_node.lock.snapshots import Copy, Label
from rosterd_node.lock.swap import Swap

LIST_NEEDS: Final = Needs(
    reads=Reads.TARGETS, connects=Connects.ANY, on_replaces_all_hosts=True, accepts_empty_name=True
)
RESTORE_NEEDS: Final = Needs(
    reads=Reads.TARGETS, connects=Connects.ALL, on_replaces_all_hosts=True, accepts_empty_name=True
)
_REASONS: Final = {
    snapshots.BEFORE_RELEASE: "before a release",
    snapshots.OF_FAILED_RELEASE: "after a failed release",
    snapshots.BEFORE_RESTORE: "before a restore",
}


def show(session: Session) -> None:
    """Print the snapshots on all hosts. This takes no lock, so it also works during a release."""
    project = session.project

    def rows_of(host: Host) -> list[tuple[str, ...]]:
        now, rows = host.engine.now(), list[tuple[str, ...]]()
        for copy in list_snapshots(host, project):
            facts = _age(now - copy.taken_at), snapshots.megabytes(copy.size), _origin(copy.release)
            rows.append((str(copy.number), host.name, copy.site, *facts, _REASONS[copy.reason]))
        return rows

    table: list[tuple[str, ...]] = [("SNAPSHOT", "HOST", "SITE", "AGE", "SIZE", "DATA OF", "TAKEN")]
    for rows in in_parallel(rows_of, sorted(session.hosts, key=lambda host: host.name)):
        table += rows
    print_table(table)


def restore(session: Session, number: int, *, starts: bool) -> None:
    with session.locked() as locks:
        lock, copy = _find(locks, number)
        host = lock.host
        if missing := snapshot.missing_on(host, copy.sources):
            raise Refused(
                f"{min(missing)} is gone from {host.name}: {rosterctl('deploy', '--new-data')} creates it anew"
            )
        users = snapshot.users_of(host, copy)
        own = [container for container in users if container.labels.get(PROJECT) == session.project]
        label = Label(copy.site, snapshots.BEFORE_RESTORE, snapshot.last_release(own, copy.site))
        confirm(list(_consequences(lock, copy, label, users, starts=starts)), yes=session.options.yes)
        ignore_interrupts()
        if not starts:
            writers = snapshot_checks.writers(session.project, own, copy.sources)
            Swap.of(host.engine.api, (container.id for container in writers), ()).stop_old(host.engine.api)
        with snapshot.stopped(lock, copy.site, snapshot.users_of(host, copy)):
            aside = lock.restore_snapshot(copy, label)
        is_running = any(container.is_running for container in host.containers(session.project, copy.site))
    print_message(
        f"done: {copy.site} has the data of snapshot {number}, and the replaced data is snapshot {aside.number}"
    )
    if not is_running:
        print_message(f"{copy.site} is stopped: {rosterctl('rollback')} or {rosterctl('deploy')} starts it")


def _find(locks: Sequence[Lock], number: int) -> tuple[Lock, Copy]:
    found = [(lock, copy) for lock in locks for copy in lock.list_snapshots() if copy.number == number]
    if not found:
        raise Refused(f"there is no snapshot {number}: {rosterctl('snapshots')} lists them")
    if len(found) > 1:
        choices = " or ".join(f"--on {lock.host.url}" for lock, _ in found)
        raise Refused(f"several hosts have a snapshot {number}: give {choices}")
    return found[0]


def _consequences(lock: Lock, copy: Copy, aside: Label, users: Sequence[Container], *, starts: bool) -> Iterator[str]:
    time = datetime.fromtimestamp(copy.taken_at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    yield (
        f"snapshot {copy.number} of {copy.site} is {_age(lock.host.engine.now() - copy.taken_at)} old ({time}): "
        f"all later writes to {', '.join(copy.sources)} on {lock.host.name} are taken back, and set aside"
    )
    if running := [container.name for container in users if container.is_running]:
        yield f"this stops {', '.join(running)}"
    if running and starts and copy.release != aside.release:
        yield (
            f"{_origin(aside.release)} then starts on the data of {_origin(copy.release)}, and may migrate it: "
            "to prevent that, give --no-start, and roll back afterwards"
        )
    for oldest in snapshots.outdated(lock.list_snapshots(), aside, coming=1):
        yield f"snapshot {oldest.number}, which an earlier restore has set aside, is deleted"


def _origin(release: int | None) -> str:
    return f"release {release}" if release else "no known release"


def _age(seconds: float) -> str:
    for unit, length_s in (("days", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length_s:
            return f"{seconds / length_s:.0f} {unit}"
    return f"{seconds:.0f} s"
