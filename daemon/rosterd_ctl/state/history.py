"""A project's numbered releases, and where its data lies. Pure.

Each host of the project keeps a copy, which only root can read: the definitions have secrets.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final

from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.remote.running import Container, HostState

RESTORABLE: Final = 5
"""So many kept releases have their definitions, images and files. Restarts do not count."""


class Outcome(StrEnum):
    UNFINISHED = "unfinished"
    """It is running, or its run has died. The next run undoes it."""
    FINISHING = "finishing"
    """The same, but everything has passed. The next run keeps it."""
    KEPT = "kept"
    UNDONE = "undone"
    PARTIAL = "partial"
    """The verification has found a fault. If the release had passed, it keeps its `project`, and is what should run."""

    @property
    def is_open(self) -> bool:
        return self in (Outcome.UNFINISHED, Outcome.FINISHING)


@dataclass(frozen=True, slots=True)
class Release:
    """`project` is all that runs once it is kept, and `replaced` the sites and workers that get new containers."""

    number: int
    time: str
    person: str
    commit: str
    images: dict[str, str]
    outcome: Outcome = Outcome.UNFINISHED
    rollback_to: int | None = None
    project: Project | None = None
    replaced: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    hosts: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Where each service was started."""
    completed: tuple[str, ...] = ()
    """The services that did their work and ended, with exit code 0. They are not missed afterwards."""
    is_restart: bool = False
    """It has the definitions of the release that stood before it."""

    @property
    def services(self) -> Mapping[str, Service]:
        return self.project.services if self.project else {}

    @property
    def replaced_sites(self) -> list[str]:
        """Needs the definitions, which a release has at least until it ends."""
        return [name for name in self.replaced if self.services[name].kind is Kind.SITE]

    @property
    def is_live(self) -> bool:
        """True if it has passed and ended, whole or in part."""
        return self.outcome is Outcome.KEPT or (self.outcome is Outcome.PARTIAL and self.project is not None)

    def with_completed(self, containers: Iterable[Container]) -> Release:
        own = (container for container in containers if container.release == self.number)
        completed = {container.service for container in own if container.has_completed}
        return replace(self, completed=tuple(sorted(completed.union(self.completed))))


@dataclass(frozen=True, slots=True)
class Layout:
    """Where a project lives, by the hosts' names in the cluster. It outlasts the containers."""

    first_host: str = ""
    urls: dict[str, str] = field(default_factory=dict)
    data_hosts: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The hosts of each service with data."""
    paths: dict[str, dict[str, str]] = field(default_factory=dict)
    """For each host, the path of each relative source that may be written."""


@dataclass(frozen=True, slots=True)
class History:
    """`serial` rises with each change, since a host that was down has an older copy."""

    serial: int = 0
    layout: Layout = field(default_factory=Layout)
    releases: tuple[Release, ...] = ()

    @property
    def next_number(self) -> int:
        return len(self.releases) + 1

    @property
    def live_releases(self) -> list[Release]:
        return [release for release in self.releases if release.is_live]

    @property
    def current(self) -> Project | None:
        """What should be running."""
        return self.live_releases[-1].project if self.live_releases else None

    @property
    def services(self) -> Mapping[str, Service]:
        return self.current.services if self.current else {}

    @property
    def unfinished(self) -> Release | None:
        return self.releases[-1] if self.releases and self.releases[-1].outcome.is_open else None

    @property
    def is_partial(self) -> bool:
        return self.last_effective is not None and self.last_effective.outcome is Outcome.PARTIAL

    @property
    def last_effective(self) -> Release | None:
        """The last release that has left a change behind. A restart has no effect on where a rollback leads."""
        effective = (Outcome.KEPT, Outcome.PARTIAL)
        changes = (release for release in reversed(self.releases) if not release.is_restart)
        return next((release for release in changes if release.outcome in effective), None)

    def last_start_of(self, service: str) -> Release | None:
        return next((release for release in reversed(self.live_releases) if service in release.hosts), None)

    def same_version(self, service: str, number: int) -> list[Release]:
        """Return a live release, with those before and after it that have left a service's version as it was."""
        span: list[Release] = []
        for release in self.live_releases:
            if service in release.hosts and not release.is_restart:
                if release.number > number:
                    break
                span = []
            span.append(release)
        return span if any(release.number == number for release in span) else []

    def is_job(self, service: str) -> bool:
        release = self.last_start_of(service)
        return release is not None and service in release.completed

    def hosts_of(self, service: str) -> tuple[str, ...]:
        """Return where a service runs by the last live release."""
        release = self.last_start_of(service)
        if release is None:
            return ()
        if service in self.services and self.services[service].kind is Kind.DATA:
            # An undo takes no data service back, so a live release may have found it on a new host already.
            for undone in self.releases[release.number : self.live_releases[-1].number]:
                if service in undone.hosts and undone.hosts[service] == self.layout.data_hosts.get(service):
                    return undone.hosts[service]
        return release.hosts[service]

    def project_with(self, service: str, number: int | None = None) -> Project | None:
        """Return the definitions of a release, or if they are forgotten, the newest ones that have a service."""
        named = [release for release in self.releases if release.number == number]
        candidates = (*named, *reversed(self.live_releases))
        return next((release.project for release in candidates if service in release.services), None)

    def in_service(self, host: HostState, service: str) -> list[Container]:
        """Return the containers of a service that run, or whose work was done during their release."""
        done = {release.number for release in self.live_releases if service in release.completed}
        return [each for each in host.of(service) if each.is_running or (each.has_completed and each.release in done)]

    def begun(self, release: Release, layout: Layout) -> History:
        return replace(self, serial=self.serial + 1, layout=layout, releases=(*self.releases, release))

    def with_last(self, last: Release) -> History:
        """Replace the last release, and forget the definitions that nothing can return to."""
        changed = replace(self, releases=(*self.releases[:-1], last))
        versions = [release for release in changed.live_releases if not release.is_restart]
        kept = [release for release in versions if release.outcome is Outcome.KEPT]
        needed = [*kept[-RESTORABLE:], *versions[-RESTORABLE:], *changed.live_releases[-1:], changed.unfinished]
        # Only its definitions say that a partial release has passed, which matters while its containers run.
        needed += (release for release in map(changed.last_start_of, changed.services) if release not in kept)
        releases = tuple(each if each in needed else replace(each, project=None) for each in changed.releases)
        return replace(self, serial=self.serial + 1, releases=releases)


def newest(copies: Iterable[History]) -> History:
    """Two hosts that were down in turn may have the same serial. A release that has ended is not opened again."""
    return max(copies, key=lambda copy: (copy.serial, copy.unfinished is None))
