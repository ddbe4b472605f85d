"""What rosterctl has seen on the hosts, and needs once it is gone: containers, and the places of data. Pure.

These types are the format of `ledger.json`, beside the history. A field may be added with a default, and never renamed.
The ledger may be missing or behind, since 0.5.0 does not write it.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from pydantic import TypeAdapter

from rosterd_ctl.project.model import External, Kind, Storage
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History
from rosterd_ctl.state.history_format import parsed

VERSION: Final = 1
START_S: Final = 60.0
"""The longest that a container counts as starting, if no balancer tells when it first serves."""


@dataclass(frozen=True, slots=True)
class Replica:
    """A container, by its short id."""

    id: str
    host: str
    service: str
    release: int | None = None
    restart_policy: dict[str, Any] = field(default_factory=dict)

    @classmethod
    def of(cls, host: str, container: Container) -> Replica:
        return cls(container.short_id, host, container.service, container.release, container.restart_policy)


@dataclass(frozen=True, slots=True)
class Attempt:
    """Where a release began, and what it was to start."""

    release: int = 0
    before: tuple[Replica, ...] = ()
    """The containers that ran."""
    replicas: dict[str, dict[str, int]] = field(default_factory=dict)
    """The number of new containers, by service and host."""
    excused: tuple[str, ...] = ()
    """The services that were down already."""
    failures: tuple[str, ...] = ()
    """Why it has failed, if it runs all the same."""
    origins: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The earlier hosts of each service with data that has moved since the last kept release."""
    late_copies: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The places into which the files of an old container were copied, by service. That container has the originals."""
    successors: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """For each departing service that it stops early, the new services beside which that one must not run again."""


@dataclass(frozen=True, slots=True)
class Data:
    """The volume or path at each writable target of a service, and the fingerprint of the image that ran on them."""

    sources: dict[str, str]
    image: str = ""
    image_date: str = ""

    @classmethod
    def of(cls, container: Container, host: HostState) -> Data:
        mounts = (mount for mount in container.mounts.values() if mount.holds_data)
        sources = {mount.target: mount.source for mount in mounts if mount.source not in host.untouched}
        image = host.fingerprints.get(container.image_id, "")
        return cls(sources, image, host.image_dates.get(image, ""))


@dataclass(frozen=True, slots=True)
class Restore:
    """A site's data that `restore-snapshot` has replaced. Until a writer starts, no container shows whose it is."""

    host: str
    site: str
    writers: tuple[str, ...]
    """The services that may write to it."""
    release: int | None
    """The release that had last run on the restored data."""
    restored_at: float
    """By the host's own clock."""

    def is_untouched(self, containers: Iterable[Container]) -> bool:
        """Return whether none of the host's containers has started on the data since."""
        writers = (container for container in containers if container.service in self.writers)
        return all(container.started_at < self.restored_at for container in writers)


@dataclass(frozen=True, slots=True)
class Ledger:
    version: int = VERSION
    serial: int = 0
    attempt: Attempt = field(default_factory=Attempt)
    urls: dict[str, str] = field(default_factory=dict)
    """Also of the hosts that have left the Compose file."""
    replicas: tuple[Replica, ...] = ()
    retired: tuple[Replica, ...] = ()
    """These have lost a verdict, and could not be removed."""
    data: dict[str, dict[str, Data]] = field(default_factory=dict)
    """By host and service."""
    tried_volumes: dict[str, dict[str, dict[str, str]]] = field(default_factory=dict)
    """The anonymous volumes of the last new containers, by host, service and target. An undo leaves no other trace."""
    down_after: int | None = None
    """The last release before the latest `rosterctl down`."""
    anonymous_volumes: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Those of the containers that `down` has removed, by host."""
    external: External = field(default_factory=External)
    """All that a Compose file or a release has ever called external. The history forgets definitions."""
    restores: tuple[Restore, ...] = ()
    seen_notes: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """A digest of each note that a plan has printed, by service."""
    served_at: dict[str, float] = field(default_factory=dict)
    """When each container has first served, by its short id, and by its host's clock."""

    @property
    def last_release(self) -> int:
        """The last release that it knows. A later one was made by 0.5.0, and may have moved data."""
        return max(self.attempt.release, self.down_after or 0)

    def with_hosts(self, hosts: Sequence[HostState]) -> Ledger:
        """Record what these hosts have. What is known of the others stays."""
        urls = {host.name: host.url for host in hosts}
        replicas = [replica for replica in self.replicas if replica.host not in urls]
        data = dict(self.data)
        restores = [restore for restore in self.restores if restore.host not in urls]
        for host in hosts:
            restores += self.untouched_restores(host.name, host.containers)
            replicas += (Replica.of(host.name, container) for container in host.containers)
            data[host.name] = _with_data_in_use(self.data.get(host.name, {}), host)
        return replace(self, urls=self.urls | urls, replicas=tuple(replicas), data=data, restores=tuple(restores))

    def with_served(self, moments: Mapping[str, float]) -> Ledger:
        """Record when containers have first served, unless that is known. Those that are gone are forgotten."""
        known = {replica.id for replica in (*self.replicas, *self.retired)}
        served_at = {**moments, **self.served_at}
        return replace(self, served_at={short_id: at for short_id, at in served_at.items() if short_id in known})

    def with_starts_ended(self, release: int, hosts: Iterable[HostState]) -> Ledger:
        """Record that the containers of a release serve, now that it ends."""
        moments = {}
        for host in hosts:
            for container in host.containers:
                if container.release == release and container.is_running:
                    moments[container.short_id] = min(host.now, container.started_at + START_S)
        return self.with_served(moments)

    def with_restore(self, restore: Restore) -> Ledger:
        others = [other for other in self.restores if (other.host, other.site) != (restore.host, restore.site)]
        return replace(self, restores=(*others, restore))

    def untouched_restores(self, host: str, containers: Sequence[Container]) -> list[Restore]:
        """Return the restores on a host whose data none of its containers has started on."""
        return [restore for restore in self.restores if restore.host == host and restore.is_untouched(containers)]

    def with_replicas(self, replicas: Iterable[Replica]) -> Ledger:
        known = {replica.id for replica in (*self.replicas, *self.retired)}
        return replace(self, replicas=(*self.replicas, *(replica for replica in replicas if replica.id not in known)))

    def with_tried_volumes(self, host: str, container: Container, targets: Collection[str]) -> Ledger:
        """Record what a container that is about to start has at these targets."""
        sources = {target: mount.source for target, mount in container.mounts.items() if target in targets}
        if not sources:
            return self
        on_host = self.tried_volumes.get(host, {}) | {container.service: sources}
        return replace(self, tried_volumes=self.tried_volumes | {host: on_host})

    def with_external(self, external: External) -> Ledger:
        return replace(self, external=self.external | external)

    def with_external_in(self, *histories: History) -> Ledger:
        """Add what any release of these histories calls external."""
        external = External()
        for history in histories:
            for release in history.releases:
                if release.project:
                    external |= release.project.external
        return self.with_external(external)

    def with_failures(self, failures: Iterable[str]) -> Ledger:
        """Record why the last release has failed, although it is the one to run."""
        return replace(self, attempt=replace(self.attempt, failures=tuple(failures)))

    def with_late_copy(self, service: str, place: str) -> Ledger:
        places = (*self.attempt.late_copies.get(service, ()), place)
        return replace(self, attempt=replace(self.attempt, late_copies=self.attempt.late_copies | {service: places}))

    def with_retired(self, losers: Iterable[Replica]) -> Ledger:
        retired = {replica.id: replica for replica in (*self.retired, *losers)}
        replicas = tuple(replica for replica in self.replicas if replica.id not in retired)
        return replace(self, replicas=replicas, retired=tuple(retired.values()))

    def without_retired_on(self, hosts: Collection[str]) -> Ledger:
        return replace(self, retired=tuple(replica for replica in self.retired if replica.host not in hosts))


def _with_data_in_use(recorded: dict[str, Data], host: HostState) -> dict[str, Data]:
    data = dict(recorded)
    for container in host.containers:
        # Plain Compose may have started it on another folder, which must not become the right one.
        is_foreign = container.release is None and container.service in recorded
        if container.is_running and not is_foreign:
            data[container.service] = Data.of(container, host)
    return data


def merged(copies: Sequence[Ledger], history: History) -> Ledger:
    """Return the newest copy, with what any host knows to be retired or external, and what the history knows better."""
    ledger = max(copies, key=lambda copy: (copy.last_release, copy.serial))
    for copy in copies:
        ledger = replace(ledger.with_retired(copy.retired).with_external(copy.external), urls=copy.urls | ledger.urls)
    outdated = {
        name for release in history.live_releases if release.number > ledger.last_release for name in release.hosts
    }
    data = _data_in(history)
    for host, recorded in ledger.data.items():
        data.setdefault(host, {}).update({name: recorded[name] for name in recorded.keys() - outdated})
    return replace(ledger, data=data, urls=ledger.urls | history.layout.urls)


def _data_in(history: History) -> dict[str, dict[str, Data]]:
    """Return where the history says that data lies. It names all but the anonymous volumes."""
    data: dict[str, dict[str, Data]] = {}
    for service in history.services.values():
        if service.kind is Kind.MIGRATION:
            continue
        for host in history.hosts_of(service.name):
            paths = history.layout.paths.get(host, {})
            sources = {}
            for mount in (mount for mount in service.mounts if mount.holds_data and mount.source):
                if mount.storage in (Storage.VOLUME, Storage.PATH):
                    sources[mount.target] = mount.source
                elif mount.storage is Storage.DATA and mount.source in paths:
                    sources[mount.target] = paths[mount.source]
            data.setdefault(host, {})[service.name] = Data(sources)
    return data


_FORMAT: Final = TypeAdapter(Ledger)


def text_of(ledger: Ledger) -> str:
    return _FORMAT.dump_json(ledger, indent=1).decode()


def parse_ledger(content: bytes, where: str) -> Ledger:
    """Read `ledger.json`. Raises Refused."""
    return parsed(_FORMAT, VERSION, content, where)
