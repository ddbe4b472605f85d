"""Finds the data services that must not run side by side, such as a database under its old and its new name. Pure.

A rival of a data service is a container of another data service of the project that has the same volume or folder
writable, and that is no companion: no release has given that volume or folder to both. Mount targets do not matter.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from rosterd_ctl.project.model import Kind, Mount, Storage
from rosterd_ctl.remote.running import Container
from rosterd_ctl.state.companions import Companions
from rosterd_ctl.state.history import History


@dataclass(frozen=True, slots=True)
class Rival:
    container: Container
    source: str
    """The volume or the path that both write."""


class Rivals:
    """Answers for the containers of one host. `presumed_data` count as data services if no release knows them."""

    def __init__(
        self, host: str, containers: Iterable[Container], history: History, presumed_data: Collection[str] = ()
    ) -> None:
        self._host = host
        self._history = history
        self._presumed_data = presumed_data
        self._companions: dict[str, Companions] = {}
        self._writers: dict[str, dict[str, list[Container]]] = {}
        for container in containers:
            for source in written_sources(container.mounts.values()):
                self._writers.setdefault(source, {}).setdefault(container.service, []).append(container)

    def of(
        self, service: str, mounts: Iterable[Mount], meant: Mapping[str, Collection[str]] | None = None
    ) -> list[Rival]:
        """Return the rivals of a data service with these mounts, running or not.

        `meant` has the services to which the next release gives each source. They become companions.
        """
        rivals: dict[str, Rival] = {}
        for source in written_sources(mounts):
            writers = self._writers.get(source, {})
            together = (meant or {}).get(source, ())
            for name in sorted(writers.keys() - {service}):
                if service in together and name in together:
                    continue
                data = [container for container in writers[name] if self.is_data(container)]
                if data and not self.are_companions(service, name, source):
                    rivals |= {container.id: Rival(container, source) for container in data}
        return list(rivals.values())

    def are_companions(self, one: str, other: str, source: str) -> bool:
        if source not in self._companions:
            self._companions[source] = Companions(self._host, source, self._writers.get(source, {}), self._history)
        return self._companions[source].include(one, other)

    def running_beside(self, container: Container) -> list[Rival]:
        """Return the running rivals of a container; none unless it is of a data service."""
        rivals = self.of(container.service, container.mounts.values())
        return [rival for rival in rivals if rival.container.is_running and self.is_data(container)]

    def is_data(self, container: Container) -> bool:
        history = self._history
        name = container.service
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
