"""Which services a release has had side by side on one volume or folder, such as a database and its backup. Pure."""

from collections.abc import Iterator, Sequence

from rosterd_ctl.project.model import Service, Storage
from rosterd_ctl.remote.running import Container
from rosterd_ctl.state.history import History, Release


class Companions:
    """Answers for one volume or path of one host. `writers` are the containers that have it writable, by service."""

    def __init__(self, host: str, source: str, writers: dict[str, list[Container]], history: History) -> None:
        self._host = host
        self._source = source
        self._writers = writers
        self._history = history
        self._numbers: dict[str, set[int]] = {}

    def include(self, one: str, other: str) -> bool:
        """Return whether a release has given it to both services, writable."""
        for service in (one, other):
            if service not in self._numbers:
                self._numbers[service] = set(self._releases_of(service))
        return not self._numbers[one].isdisjoint(self._numbers[other])

    def _releases_of(self, service: str) -> Iterator[int]:
        """Yield the number of each release in which a service could write it."""
        was_here = True  # no release has started a service that was taken over from plain Compose
        last_live: Service | None = None
        for release in self._history.releases:
            is_here = self._host in release.hosts[service] if service in release.hosts else was_here
            if release.is_live:
                last_live = release.services.get(service)
                was_here = is_here
            if definition := release.services.get(service):
                is_mounted = is_here and self._is_mounted_by(definition)
                has_it = is_mounted or self._is_shown_by_container(definition, release)
            else:
                has_it = not release.project and self._was_written(service, release, last_live)
            if has_it:
                yield release.number

    def _is_mounted_by(self, definition: Service) -> bool:
        paths = self._history.layout.paths.get(self._host, {})
        for mount in definition.mounts:
            source = paths.get(mount.source) if mount.storage in (Storage.DATA, Storage.SEEDED) else mount.source
            if mount.holds_data and source == self._source:
                return True
        return False

    def _is_shown_by_container(self, definition: Service, release: Release) -> bool:
        """Return whether a container shows what the definition cannot, as for `volumes_from` or an anonymous volume."""
        containers = self._writers.get(definition.name, [])
        has_unnamed = "volumes_from" in definition.definition or any(not mount.source for mount in definition.mounts)
        return _predates(containers, release) or (has_unnamed and _is_of_plain_compose(containers))

    def _was_written(self, service: str, release: Release, last_live: Service | None) -> bool:
        """Return whether a service wrote it in a release whose definitions are gone, as those of an undone one are.

        Such a release counts, since a data service that it has added goes on running. But a later container proves
        nothing: the name may have had another volume then.
        """
        containers = self._writers.get(service, [])
        if service not in release.images or not containers:
            return False
        if _predates(containers, release):
            return True
        if last_live:
            return self._is_mounted_by(last_live) or self._is_shown_by_container(last_live, release)
        return not release.is_live and _is_of_plain_compose(containers)


def _predates(containers: Sequence[Container], release: Release) -> bool:
    """Return whether this release or an earlier one has created any of the containers."""
    return any(container.release is not None and container.release <= release.number for container in containers)


def _is_of_plain_compose(containers: Sequence[Container]) -> bool:
    return any(container.release is None for container in containers)
