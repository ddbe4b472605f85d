"""Finds the data services that must not run side by side, such as a database under its old and its new name. Pure.

A rival of a data service is a container of another data service of the project that has the same volume or folder
writable, and that no release has had beside it. Names and mount targets do not matter.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from rosterd_ctl.project.model import Kind, Mount, Storage
from rosterd_ctl.remote.running import Container
from rosterd_ctl.state.history import History


@dataclass(frozen=True, slots=True)
class Rival:
    container: Container
    source: str
    """The volume or the path that both write."""


class Rivals:
    """Answers for the containers of one host. `presumed_data` count as data services if no release knows them."""

    def __init__(self, containers: Iterable[Container], history: History, presumed_data: Collection[str] = ()) -> None:
        self._history, self._presumed_data = history, presumed_data
        self._writers: dict[str, dict[str, list[Container]]] = {}
        for container in containers:
            for source in written_sources(container.mounts.values()):
                self._writers.setdefault(source, {}).setdefault(container.service, []).append(container)

    def of(self, service: str, mounts: Iterable[Mount], beside: Collection[str] = ()) -> list[Rival]:
        """Return the rivals of a data service with these mounts, running or not. `beside` is what it is to run with."""
        rivals: dict[str, Rival] = {}
        for source in written_sources(mounts):
            writers = self._writers.get(source, {})
            if others := writers.keys() - {service}:
                for name in sorted(others.difference(beside, companions(service, self._history))):
                    rivals |= {each.id: Rival(each, source) for each in writers[name] if self._is_data(each)}
        return list(rivals.values())

    def running_beside(self, container: Container) -> list[Rival]:
        """Return the running rivals of a container; none unless it is of a data service."""
        rivals = self.of(container.service, container.mounts.values())
        return [rival for rival in rivals if rival.container.is_running and self._is_data(container)]

    def _is_data(self, container: Container) -> bool:
        history, name = self._history, container.service
        if origin := history.project_with(name, container.release):
            return Kind.DATA in (origin.services[name].kind, history.services.get(name, origin.services[name]).kind)
        for release in history.releases:
            if release.number == container.release:  # it was undone, and only its list of sites and workers is left
                return name not in release.replaced
        return name in self._presumed_data


def written_sources(mounts: Iterable[Mount]) -> Iterator[str]:
    """Yield the volumes and paths with data. Unrelated services share a path such as /etc/localtime, without `:ro`."""
    for mount in mounts:
        is_configuration = mount.storage is not Storage.VOLUME and mount.is_named_as_configuration
        if mount.holds_data and mount.source and not is_configuration:
            yield mount.source


def companions(service: str, history: History) -> set[str]:
    """Return the services that any release has had together with this one.

    A release that was undone counts too, since a data service that it has added, such as a backup, goes on running.
    """
    names: set[str] = set()
    for release in history.releases:
        if service in release.services or service in release.images:
            names.update(release.services, release.images)
    return names
