"""What `deploy --copy-data` copies for the services that change their host. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project.model import Mount, Project, Service, Storage
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.history import Layout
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

    @property
    def destinations(self) -> dict[str, str]:
        return {target: copy.destination.name for target, copy in self.copies.items()}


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


def plan_moves(definitions: Definitions, hosts: Sequence[HostState], before: Layout) -> list[Move]:
    """Return a move for each service that exchanges one host with its data for one other. Raises Refused."""
    by_name, moves = {host.name: host for host in hosts}, []
    for name, service in definitions.project.services.items():
        had = set(before.data_hosts.get(name, ()))
        placed = {host.name for host in definitions.placement.hosts[name]}
        left, entered = sorted(had - placed), sorted(placed - had)
        if not left or not entered or not definitions.project.data_of(service):
            continue
        if len(left) > 1 or len(entered) > 1:
            raise Refused(
                f"{name} would move from {', '.join(left)} to {', '.join(entered)}, but --copy-data copies from one "
                "host to one other: change one host of its x-rosterd.hosts at a time"
            )
        if left[0] not in by_name:
            raise Refused(f"{name} has its data on {left[0]}, which does not respond: --copy-data needs that host")
        moves.append(_plan_move(definitions, service, by_name[left[0]], by_name[entered[0]], before))
    for copy in copies_of(moves):
        _refuse_writers(copy.source, by_name[copy.source.host])
        _refuse_writers(copy.destination, by_name[copy.destination.host])
    return moves


def _plan_move(definitions: Definitions, service: Service, old: HostState, new: HostState, before: Layout) -> Move:
    recorded, copies = old.data.get(service.name, {}), {}
    for mount, placed in zip(service.mounts, definitions.mounts(service, new), strict=True):
        source = recorded.get(mount.target) or _unrecorded_source(mount, old, before)
        if source and mount.holds_data:
            destination = placed.source or source  # an anonymous volume keeps its name
            copies[mount.target] = Copy(Place(old.name, source), Place(new.name, destination))
    copied = {copy.source.name for copy in copies.values()}
    if gone := sorted(copied & old.missing):
        raise Refused(f"{service.name}: its data {gone[0]} is gone from {old.name}: restore it, or omit --copy-data")
    return Move(service.name, old.name, new.name, copies, sorted(set(recorded.values()) - copied))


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
    return sorted({copy for move in moves for copy in move.copies.values()})


def describe_moves(moves: Sequence[Move]) -> Iterator[str]:
    """Yield the lines for the plan."""
    for copy in copies_of(moves):
        yield f"copy {copy.source} to {copy.destination}"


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
