"""Which logs and lines the user has asked for. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project.model import Kind
from rosterd_ctl.state.history import History, Release

OWN_CONTAINERS: Final = ("rosterd-balancer", "rosterd-agent", "rosterd-registrar")


@dataclass(frozen=True, slots=True)
class Life:
    """A container's first and last release. `first` is 0 for plain Compose, and `last` None while it exists."""

    service: str
    first: int
    last: int | None = None

    def includes(self, release: int) -> bool:
        return self.first <= release and (self.last is None or release <= self.last)


@dataclass(frozen=True, slots=True)
class Choice:
    """`since` and `until` are stamps. `tail` is None for all lines."""

    services: Sequence[str] = ()
    tail: int | None = None
    since: str = ""
    until: str = ""
    release: int | None = None

    @property
    def looks_back(self) -> bool:
        """True if removed containers count too."""
        return bool(self.since or self.until or self.release)

    def has_service(self, service: str) -> bool:
        return not self.services or service in self.services

    def has_time(self, stamp: str) -> bool:
        return self.since <= stamp and (not self.until or stamp <= self.until)

    def has_life(self, life: Life, history: History) -> bool:
        return self.release is None or _has_run(life, history.releases[self.release - 1], history)

    def require_release(self, history: History) -> None:
        if self.release and self.release > len(history.releases):
            raise Refused(f"there is no release {self.release}: {rosterctl('history')} lists the releases")

    def gaps(self, lives: Sequence[Life], history: History, host: str) -> Iterator[tuple[str, list[int]]]:
        """Yield each service with the releases whose log is asked for, but is not among the `lives` of a host."""
        chosen = {release.number for release in self._releases(history)}
        missing: dict[str, list[int]] = {}
        for release, services in _sites_and_workers_on(host, history):
            if release.number in chosen:
                present = {life.service for life in lives if life.includes(release.number)}
                for service in filter(self.has_service, services - present):
                    missing.setdefault(service, []).append(release.number)
        yield from sorted(missing.items())

    def _releases(self, history: History) -> Iterator[Release]:
        """Yield the chosen releases. An undone one is left out, since it may not have started all its services."""
        for release, successor in zip_longest(history.live_releases, history.live_releases[1:]):
            is_earlier = successor and successor.time < self.since
            is_later = self.until and release.time > self.until
            if self.release in (None, release.number) and not is_earlier and not is_later:
                yield release


def _sites_and_workers_on(host: str, history: History) -> Iterator[tuple[Release, set[str]]]:
    """Yield each live release with the sites and workers that a host had in it, also from earlier releases."""
    services: set[str] = set()
    for release in history.live_releases:
        started = {name for name in release.replaced if host in release.hosts.get(name, ())}
        services = services.difference(release.replaced, release.removed) | started
        if release.project:
            services &= release.services.keys()
        yield release, services


def _has_run(life: Life, release: Release, history: History) -> bool:
    if life.first == release.number:
        return True
    project = history.project_with(life.service, life.first)
    is_earlier_migration = project is not None and project.services[life.service].kind is Kind.MIGRATION
    is_old_version = not release.is_live and life.service in release.hosts
    return life.includes(release.number) and not is_earlier_migration and not is_old_version
