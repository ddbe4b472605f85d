"""What `deploy --copy-data` copies for the services that change their host. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project.model import Mount, Project, Service, Storage
from rosterd_ctl.remote.running import HostState, project_folder
from rosterd_ctl.state.history import History, Layout
from rosterd_ctl.state.ledger import Data, Ledger


@dataclass(frozen=True, slots=True, order=True)
class Place:
    """A volume, or an absolute path, on one host."""

    host: str
    name: str

    @property
    def is_volume(self) -> bool:
        return not self.name.startswith("/")

    def __str__(self) -> str:
        return f"{self.name} on {self.host}"


@dataclass(frozen=True, slots=True, order=True)
class Copy:
    source: Place
    destination: Place
    is_read_only: bool = False
    """The service only reads it, so a destination that has content stays as it is."""


@dataclass(frozen=True, slots=True)
class Move:
    """A service that takes its data from one host to another."""

    service: str
    old_host: str
    new_host: str
    copies: Mapping[str, Copy]
    """By the target of the mount."""
    left_behind: Sequence[str]
    """Its volumes and paths for which the Compose file no longer has a mount."""
    uncopied: Mapping[str, str]
    """What becomes of each of its other mounts, by the target."""

    @property
    def destinations(self) -> dict[str, str]:
        """The places that it writes on the new host, by the target."""
        return {target: copy.destination.name for target, copy in self.copies.items() if not copy.is_read_only}


def ignoring_local_content(project: Project, before: Layout) -> Project:
    """Return the project without the checkout's content in the data folders that a host has.

    Such a folder is not empty on its new host, so local content is no sign of a mistake.
    """
    known = {source for paths in before.paths.values() for source in paths}
    services = {}
    for name, service in project.services.items():
        mounts = (replace(each, has_local_content=False) if each.source in known else each for each in service.mounts)
        services[name] = replace(service, mounts=tuple(mounts))
    return replace(project, services=services)


def as_after_down(hosts: Sequence[HostState], history: History) -> list[HostState]:
    """Return the hosts as `down` would leave them: without the project's containers, but with a record of its data."""
    emptied = []
    for host in hosts:
        data = {container.service: Data.of(container, host).sources for container in host.containers}
        emptied.append(replace(host, containers=(), data={**data, **host.data}, down_after=len(history.releases)))
    return emptied


def _changed_hosts(definitions: Definitions, service: Service, history: History) -> tuple[list[str], list[str]]:
    """Return the hosts that a service leaves, and those that it enters."""
    had = set(history.hosts_of(service.name))
    if definitions.project.data_of(service):
        had = set(history.layout.data_hosts.get(service.name, had))
    placed = {host.name for host in definitions.placement.hosts[service.name]}
    return sorted(had - placed), sorted(placed - had)


def plan_moves(definitions: Definitions, hosts: Sequence[HostState], history: History) -> list[Move]:
    """Return a move for each service with mounts that exchanges one host for one other. Raises Refused."""
    project = definitions.project
    by_name = {host.name: host for host in hosts}
    moves = []
    for name, service in project.services.items():
        left, entered = _changed_hosts(definitions, service, history)
        if not left or not entered or not service.mounts:
            continue
        if len(left) == len(entered) == 1 and left[0] in by_name:
            moves.append(_plan_move(definitions, service, by_name[left[0]], by_name[entered[0]], history.layout))
        elif project.data_of(service) or any(_is_copied(mount, project) for mount in service.mounts):
            raise Refused(_why_no_move(name, left, entered))
    for copy in copies_of(moves):
        _refuse_writers(copy.source, by_name[copy.source.host])
        _refuse_writers(copy.destination, by_name[copy.destination.host])
    return moves


def _why_no_move(service: str, left: Sequence[str], entered: Sequence[str]) -> str:
    if len(left) == len(entered) == 1:
        return f"{service} has its data on {left[0]}, which does not respond: --copy-data needs that host"
    return (
        f"{service} would move from {', '.join(left)} to {', '.join(entered)}, but --copy-data copies from one "
        "host to one other: change one host of its x-rosterd.hosts at a time"
    )


def _plan_move(definitions: Definitions, service: Service, old: HostState, new: HostState, before: Layout) -> Move:
    sources = sources_on(old, service, before)
    copies = {}
    uncopied = {}
    for mount, placed in zip(service.mounts, definitions.mounts(service, new), strict=True):
        source = sources.get(mount.target)
        if source and _is_copied(mount, definitions.project):
            destination = Place(new.name, placed.source or source)  # an anonymous volume keeps its name
            copies[mount.target] = Copy(Place(old.name, source), destination, is_read_only=not mount.is_writable)
        else:
            uncopied[mount.target] = _fate_without_copy(mount, definitions.project, old, new)
    copied = {copy.source.name for copy in copies.values()}
    if gone := sorted(copied & old.missing):
        raise Refused(f"{service.name}: its data {gone[0]} is gone from {old.name}: restore it, or omit --copy-data")
    only_read = {mount.source for mount in service.mounts if not mount.is_writable}
    left_behind = set(old.data.get(service.name, {}).values()) - copied - only_read
    return Move(service.name, old.name, new.name, copies, sorted(left_behind), uncopied)


def _is_copied(mount: Mount, project: Project) -> bool:
    """Return whether a mount's content moves with its service: all that is written, and the project's own storage."""
    if mount.holds_data or mount.storage is Storage.DATA:
        return True
    if mount.storage is not Storage.VOLUME or not mount.source:
        return False
    volume = project.volumes[mount.source]
    if volume.get("driver_opts"):  # it stands for a folder of the host, or for a share
        return project.device_of(mount).startswith(f"{project_folder(project.name)}/")
    return not volume.get("external")


def _fate_without_copy(mount: Mount, project: Project, old: HostState, new: HostState) -> str:
    if mount.storage in (Storage.SHIPPED, Storage.SEEDED):
        return "send it from this checkout"
    if _is_copied(mount, project) or not mount.source:
        return f"nothing to copy, since it has no data on {old.name}"
    return f"use {mount.source} as {new.name} has it"


def sources_on(host: HostState, service: Service, layout: Layout) -> dict[str, str]:
    """Return the volume or the path in which a host has the data of each of a service's targets."""
    unrecorded = {mount.target: _unrecorded_source(mount, host, layout) for mount in service.mounts}
    tried = {target: name for target, name in host.tried_volumes.get(service.name, {}).items() if name in host.volumes}
    known = {target: source for target, source in unrecorded.items() if source}
    return {**tried, **known, **host.data.get(service.name, {})}


def _unrecorded_source(mount: Mount, host: HostState, before: Layout) -> str:
    """Return where a host has the data of a mount that the ledger lacks, as it does a migration's; empty if nowhere."""
    if mount.storage is Storage.VOLUME and mount.source in host.volumes:
        return mount.source
    if mount.storage is Storage.DATA:
        return before.paths.get(host.name, {}).get(mount.source, "")
    return ""


def _refuse_writers(place: Place, host: HostState) -> None:
    """Raise Refused if a running container may write to a place. A mount of a folder above it does not count."""
    for container in (*host.containers, *host.neighbours):
        written = (mount.source for mount in container.mounts.values() if mount.holds_data)
        if container.is_running and any(f"{source}/".startswith(f"{place.name}/") for source in written):
            remedy = f"run {rosterctl('down', '--keep-names')}" if container in host.containers else "stop it"
            raise Refused(f"{container.name} may write to {place} during the copy: {remedy} first")


def copies_of(moves: Sequence[Move]) -> list[Copy]:
    """Return each copy once, although services may share it. A folder comes before what lies in it."""
    copies = {copy for move in moves for copy in move.copies.values()}
    also_written = {replace(copy, is_read_only=True) for copy in copies if not copy.is_read_only}
    return sorted(copies - also_written)


def describe_moves(moves: Sequence[Move]) -> Iterator[str]:
    """Yield the lines for the plan, with the fate of every mount."""
    copies = copies_of(moves)
    for move in moves:
        yield f"{move.service} moves from {move.old_host} to {move.new_host}:"
        for target, copy in move.copies.items():
            condition = ", unless that has content" if copy.is_read_only and copy in copies else ""
            yield f"  {target}: copy {copy.source} to {copy.destination}{condition}"
        for target, fate in move.uncopied.items():
            yield f"  {target}: {fate}"


def _read_only_mounts(
    definitions: Definitions, services: Sequence[Service], history: History
) -> Iterator[tuple[Service, Mount, HostState]]:
    """Yield each mount that a moving service reads and no service writes, with the new host."""
    for service in services:
        left, entered = _changed_hosts(definitions, service, history)
        written = definitions.project.data_of(service)
        mounts = [mount for mount in service.mounts if not mount.is_writable and mount not in written]
        for host in definitions.placement.hosts[service.name]:
            if left and host.name in entered:
                yield from ((service, mount, host) for mount in mounts)


def needed_paths(
    definitions: Definitions, services: Sequence[Service], history: History, moves: Sequence[Move]
) -> Iterator[tuple[str, Place]]:
    """Yield each moving service with an absolute path that it reads, and that no copy brings to its new host."""
    brought = [copy.destination for copy in copies_of(moves)]
    for service, mount, host in _read_only_mounts(definitions, services, history):
        is_brought = any(place.host == host.name and mount.source.startswith(f"{place.name}/") for place in brought)
        if mount.storage is Storage.PATH and not is_brought:
            yield service.name, Place(host.name, mount.source)


def read_only_copies(
    definitions: Definitions, services: Sequence[Service], hosts: Sequence[HostState], history: History
) -> Iterator[tuple[str, Copy]]:
    """Yield each moving service with a volume that it only reads, and that `--copy-data` would bring along."""
    for service, mount, new in _read_only_mounts(definitions, services, history):
        left, _ = _changed_hosts(definitions, service, history)
        having = [host.name for host in hosts if host.name in left and mount.source in host.volumes]
        if having and _is_copied(mount, definitions.project):
            yield service.name, Copy(Place(having[0], mount.source), Place(new.name, mount.source), is_read_only=True)


def hosts_after(moves: Sequence[Move], hosts: Sequence[HostState], project: Project) -> list[HostState]:
    """Return the hosts as a plan has to see them: with the copied data in its place."""
    by_name = {host.name: host for host in hosts}
    for move in moves:
        host = by_name[move.new_host]
        places = [copy.destination for copy in move.copies.values()]
        anonymous = {place.name for place in places if place.is_volume} - project.volumes.keys()
        by_name[host.name] = replace(
            host,
            data={**host.data, move.service: move.destinations},
            volumes={name: {"Name": name} for name in anonymous} | dict(host.volumes),
            missing=host.missing - {place.name for place in places},
        )
    return list(by_name.values())


def ledger_after(moves: Sequence[Move], ledger: Ledger) -> Ledger:
    """Return the ledger with the copied data, so that a later deploy finds it even if this one fails."""
    data = dict(ledger.data)
    for move in moves:
        original = ledger.data.get(move.old_host, {}).get(move.service, Data({}))
        data[move.new_host] = data.get(move.new_host, {}) | {move.service: replace(original, sources=move.destinations)}
    return replace(ledger, data=data)
