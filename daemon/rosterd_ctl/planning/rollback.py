"""To which release a rollback leads, and which migrations belong to that release. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.roles import project_to_restore
from rosterd_ctl.project.model import Kind, Project
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.drift import drift
from rosterd_ctl.state.history import History, Outcome, Release

PREVIOUS: Final = "previous"


class Case(Enum):
    """Why a rollback leads where it does. The first case that applies counts."""

    INTERRUPTED_ROLLBACK = auto()
    """The run of a rollback has died, and this one repeats it. It must not go one step further."""
    REQUESTED = auto()
    FAILED_UNDO = auto()
    """A failed release was undone only in part. The way back leads to the current release."""
    PARTIAL_ROLLBACK = auto()
    """The last rollback has succeeded only in part, and this one completes it."""
    PREVIOUS_VERSION = auto()
    """The usual case: the last release with other sites or workers. Without one, the last with other migrations."""


@dataclass(frozen=True, slots=True)
class Target:
    case: Case
    release: Release
    project: Project


def is_done_by_recovery(requested: int | None, recovered: Release | None) -> bool:
    """Return whether ending an unfinished deploy has already been the one step back that the user wants."""
    if requested is not None or recovered is None:
        return False
    was_deploy = not recovered.is_restart and not recovered.rollback_to
    return was_deploy and recovered.outcome is Outcome.UNDONE


def require_running_deploy(history: History, commit: str) -> None:
    """Raise Refused unless the deploy that a rollback is meant for runs. `deploy || rollback` would undo a good one.

    `commit` is that of a script's checkout, and otherwise empty.
    """
    running = history.live_releases[-1]
    last = next(release for release in reversed(history.releases) if not release.is_restart)
    if not (last.is_live or last.outcome.is_open or last.rollback_to):
        fact = f"release {last.number} {'is undone already' if last.outcome is Outcome.UNDONE else 'has failed'}"
    elif _differ(commit, running.commit):
        fact = f"this checkout has the commit {commit}, and {running.commit} runs"
    else:
        return
    command = rosterctl("rollback", PREVIOUS)
    raise Refused(f"{fact}, so nothing was changed. To leave release {running.number} all the same, run {command}")


def _differ(one: str, other: str) -> bool:
    """Git abbreviates by the size of a clone, and a test may have changed a file since the deploy."""
    shorter, longer = sorted((each.removesuffix("-dirty") for each in (one, other)), key=len)
    return not longer.startswith(shorter)


def rollback_target(
    history: History, requested: int | None, *, recovered: Release | None = None, hosts: Sequence[HostState] = ()
) -> Target:
    """Return the release to which a rollback leads. Raises Refused.

    `recovered` is the unfinished release that this run has ended, and `hosts` show what a failed undo has left.
    """
    if recovered and recovered.is_restart:  # ending it has taken no version back
        recovered = None
    case, number = _choose(history, requested, recovered, hosts)
    restorable = [release for release in history.live_releases if release.project]
    for release in restorable:
        if release.number == number and release.project:
            return Target(case, release, with_own_migrations(release.project, number, history))
    choice = ", ".join(str(release.number) for release in restorable) or "none"
    raise Refused(f"release {number} is not one of the last kept releases, which are: {choice}")


def _choose(
    history: History, requested: int | None, recovered: Release | None, hosts: Sequence[HostState]
) -> tuple[Case, int]:
    if recovered and recovered.rollback_to and requested in (None, recovered.rollback_to):
        return Case.INTERRUPTED_ROLLBACK, _same_target(history, recovered.number, recovered.rollback_to)
    if requested is not None:
        return Case.REQUESTED, requested
    if _has_failed_undo(history) and (recovered or _shows_failed_undo(history, hosts)):
        return Case.FAILED_UNDO, history.live_releases[-1].number
    last = history.last_effective
    if last and last.rollback_to and last.outcome is Outcome.PARTIAL:
        return Case.PARTIAL_ROLLBACK, _same_target(history, last.number, last.rollback_to)
    return Case.PREVIOUS_VERSION, _previous_version(history)


def _same_target(history: History, rollback: int, target: int) -> int:
    """Return an earlier rollback's target. If that is no longer kept, the rollback itself has the same definitions."""
    return target if history.releases[target - 1].project else rollback


def _has_failed_undo(history: History) -> bool:
    last = history.last_effective
    if last is None or not history.live_releases:
        return False
    return not last.is_live and not last.rollback_to


def _shows_failed_undo(history: History, hosts: Sequence[HostState]) -> bool:
    """Return whether the hosts still differ from the current release. Somebody may have mended them since."""
    if not hosts:
        return False
    failed = {release.number: release.replaced for release in history.releases if not release.is_live}
    for host in hosts:
        for container in host.containers:
            if container.is_running and container.service in failed.get(container.release or 0, ()):
                return True
    return any(drift(hosts, history))


def _previous_version(history: History) -> int:
    running = history.current.version if history.current else None
    for release in reversed(history.live_releases):
        if release.project and project_to_restore(release.project, history).version != running:
            return release.number
    for release in reversed(history.live_releases):
        if release.project and history.current and changed_migrations(history.current, release.project):
            return release.number
    refusal = "there is no earlier release to return to: check out the earlier source, and deploy it"
    if data := _changed_data(history):
        refusal += (
            f". A rollback gives no older image to what has run as data, as {', '.join(data)} has. "
            f"If that is safe, name it: {rosterctl('deploy', *data)}"
        )
    raise Refused(refusal)


def _changed_data(history: History) -> list[str]:
    """Return the services that an earlier release had as data in another version."""
    changed = set()
    for release in history.live_releases:
        for name, earlier in release.services.items():
            current = history.services.get(name)
            if earlier.kind is Kind.DATA and current and current.version != earlier.version:
                changed.add(name)
    return sorted(changed)


# --- migrations --------------------------------------------------------------------------------------------------


def changed_migrations(before: Project, after: Project) -> list[str]:
    """Return the migrations that differ between two projects, or that only one of them has."""
    changed = []
    for name in _migrations_in(before, after):
        old = before.services.get(name)
        new = after.services.get(name)
        if old is None or new is None or old.version != new.version:
            changed.append(name)
    return changed


def with_own_migrations(project: Project, number: int, history: History) -> Project:
    """Return the stored project of a live release, with the migrations that belong to its sites and workers.

    Up to 0.6.0, a rollback stored the migrations of the release that it left. They give way to those of its target.
    """
    rollback, run_since = _rollback_behind(number, history)
    if rollback is None or rollback.rollback_to is None:
        return project
    target = history.releases[rollback.rollback_to - 1]
    if target.project:
        returned = with_own_migrations(target.project, target.number, history)
        return project.with_services_of(returned, set(changed_migrations(project, returned)) - run_since)

    # The target's definitions are forgotten, but the history still names the images that it has run.
    services = dict(project.services)
    for migration in project.services_of_kind(Kind.MIGRATION):
        has_run_in_target = migration.name in target.hosts
        has_other_image = target.images.get(migration.name) not in (None, str(migration.image))
        if has_run_in_target and has_other_image and migration.name not in run_since:
            del services[migration.name]
    return replace(project, services=services)


def _rollback_behind(number: int, history: History) -> tuple[Release | None, set[str]]:
    """Return the rollback whose sites and workers a release has, if any, and the services that have started since."""
    started: set[str] = set()
    for release in reversed(history.releases[:number]):
        if not release.is_live:
            continue
        if release.rollback_to:
            return release, started
        if not release.is_restart and (release.replaced or release.removed):
            break
        started.update(release.hosts)
    return None, started


def _migrations_in(*projects: Project) -> list[str]:
    """Return the services that are a migration in each of these projects that has them."""
    services = [service for project in projects for service in project.services.values()]
    other_kinds = {service.name for service in services if service.kind is not Kind.MIGRATION}
    return sorted({service.name for service in services} - other_kinds)
