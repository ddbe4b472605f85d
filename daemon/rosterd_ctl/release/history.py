"""A project's numbered releases, and where its data lies. Pure.

Each host of the project keeps a copy, which only root can read: the definitions have secrets.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.model import Project
from rosterd_ctl.remote.running import Container, HostState

RESTORABLE: Final = 5
"""So many kept releases have their definitions, images and files."""


class Outcome(StrEnum):
    UNFINISHED = "unfinished"
    """It is running, or its run has died. The next run undoes it."""
    FINISHING = "finishing"
    """The same, but everything has passed. The next run keeps it."""
    KEPT = "kept"
    UNDONE = "undone"
    PARTIAL = "partial"
    """Some services run it and others do not, since a second failure came during its end."""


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
    def kept(self) -> list[Release]:
        return [each for each in self.releases if each.outcome is Outcome.KEPT]

    @property
    def current(self) -> Project | None:
        """What should be running."""
        return self.kept[-1].project if self.kept else None

    @property
    def unfinished(self) -> Release | None:
        is_open = self.releases and self.releases[-1].outcome in (Outcome.UNFINISHED, Outcome.FINISHING)
        return self.releases[-1] if is_open else None

    def in_service(self, host: HostState, service: str) -> list[Container]:
        """Return the containers of a service that run, or whose work was done during their release."""
        done = {each.number for each in self.kept if service in each.completed}
        return [each for each in host.of(service) if each.is_running or (each.has_completed and each.release in done)]

    def begun(self, release: Release, layout: Layout) -> History:
        return replace(self, serial=self.serial + 1, layout=layout, releases=(*self.releases, release))

    def with_outcome(self, outcome: Outcome, completed: tuple[str, ...] = ()) -> History:
        """Set the outcome of the last release, and forget the definitions that nothing can return to."""
        last = replace(self.releases[-1], outcome=outcome, completed=completed)
        changed = replace(self, releases=(*self.releases[:-1], last))
        needed = [*changed.kept[-RESTORABLE:], changed.unfinished]
        releases = tuple(each if each in needed else replace(each, project=None) for each in changed.releases)
        return replace(self, serial=self.serial + 1, releases=releases)

    def rollback_target(self, number: int | None) -> tuple[Release, Project]:
        """Return a release, or else the last kept one with other sites or workers than run now. Raises Refused."""
        restorable = {each.number: (each, each.project) for each in self.kept if each.project}
        if number is None:
            ran = [each.project for each in self.releases if each.outcome in (Outcome.KEPT, Outcome.PARTIAL)]
            running = ran[-1].version if ran and ran[-1] else None
            earlier = [each for each, (_, project) in restorable.items() if project.version != running]
            if not earlier:
                raise Refused("there is no earlier release to return to: check out the earlier source, and deploy it")
            number = earlier[-1]
        if number not in restorable:
            choice = ", ".join(map(str, restorable)) or "none"
            raise Refused(f"release {number} is not one of the last kept releases, which are: {choice}")
        return restorable[number]


def newest(copies: Iterable[History]) -> History:
    return max(copies, key=lambda each: each.serial)
