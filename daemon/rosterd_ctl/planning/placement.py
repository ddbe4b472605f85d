"""On which hosts each service runs, and where its mounts lie there. Pure.

One rule stands above the Compose file: data stays where it is. What would move it is refused.
"""

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project import units
from rosterd_ctl.project.graphs import inverted
from rosterd_ctl.project.model import APP, Kind, Mount, Project, Service, Storage
from rosterd_ctl.project.ownership import ownership_of
from rosterd_ctl.remote.removals import RefusedUntilRemoval, Removal
from rosterd_ctl.remote.running import Container, HostState, project_folder
from rosterd_ctl.state.history import Layout


@dataclass(frozen=True, slots=True)
class Placement:
    hosts: Mapping[str, Sequence[HostState]]
    """By service."""
    layout: Layout


def place(project: Project, urls: Sequence[str], hosts: Sequence[HostState], before: Layout) -> Placement:
    """Decide where each service runs. Raises Refused.

    `urls` are the project's `x-rosterd.hosts`, `hosts` all that were reached, and `before` is from the history.
    """
    listed = _hosts_at(urls, hosts)
    data_at = {name: _data_hosts(project, service, hosts, before) for name, service in project.services.items()}
    first = _first_host(project, listed, data_at, before)
    placed: dict[str, Sequence[HostState]] = {}
    for name, service in project.services.items():
        if service.hosts:
            placed[name] = _hosts_at(service.hosts, hosts)
            _refuse_move(service, data_at[name], placed[name])
        elif data_at[name]:
            placed[name] = [_host_with_data(service, data_at[name], listed)]
        elif service.kind is Kind.SITE and not project.data_of(service):
            placed[name] = listed
        else:
            placed[name] = [first]
        if service.kind is Kind.MIGRATION and len(placed[name]) > 1:
            raise Refused(f"{name} is a migration, and runs once: name one host in its x-rosterd.hosts")
    for name, service in project.services.items():
        # Only a declared app follows its sites. A guessed one may be a service that has to run once.
        if service.declared_kind == APP and not service.hosts and not project.data_of(service):
            placed[name] = _hosts_running(units.sites_of(project, service), placed, hosts) or placed[name]
    _refuse_split_data(project, placed)
    return Placement(placed, _next_layout(project, placed, first, hosts, before))


def _hosts_running(
    services: Collection[str], placed: Mapping[str, Sequence[HostState]], hosts: Sequence[HostState]
) -> list[HostState]:
    """Return the hosts on which any of these services is placed."""
    return [host for host in hosts if any(host in placed[name] for name in services)]


def _next_layout(
    project: Project,
    placed: Mapping[str, Sequence[HostState]],
    first: HostState,
    hosts: Sequence[HostState],
    before: Layout,
) -> Layout:
    """Return what the history remembers of a placement. It forgets no data, also of a service that is gone."""
    data_hosts = dict(before.data_hosts)
    for name, service in project.services.items():
        if project.data_of(service):
            data_hosts[name] = tuple(host.name for host in placed[name])
    with_services = _hosts_running(project.services, placed, hosts)
    urls = {}
    paths = dict(before.paths)
    for host in hosts:
        if host.containers or host in with_services:
            urls[host.name] = host.url
            paths[host.name] = _paths(project, placed, host, before)
    return Layout(first.name, urls, data_hosts, paths)


def placement_on(
    project: Project, names: Mapping[str, Collection[str]], hosts: Sequence[HostState], layout: Layout
) -> Placement:
    """Return the placement of a release that has run before. `names` has the hosts of each service."""
    placed = {service: [host for host in hosts if host.name in names.get(service, ())] for service in project.services}
    paths = {host.name: _paths(project, placed, host, layout) for host in hosts}
    return Placement(placed, replace(layout, paths=paths))


# --- hosts -------------------------------------------------------------------------------------------------------


def _hosts_at(urls: Sequence[str], hosts: Sequence[HostState]) -> list[HostState]:
    by_url = {host.url: host for host in hosts}
    if missing := [url for url in urls if url not in by_url]:
        raise Refused(f"that release ran on {missing[0]}, which the Compose file no longer names: add that host")
    return [by_url[url] for url in urls]


def _data_hosts(project: Project, service: Service, hosts: Sequence[HostState], before: Layout) -> set[str]:
    """Return the hosts that have a service's data: by its containers, or by the history, or by its volumes."""
    mounts = project.data_of(service)
    targets = {mount.target for mount in mounts}
    in_use = {host.name for host in hosts if any(targets & each.mounts.keys() for each in host.of(service.name))}
    # Whoever has removed the containers and names a host is moving the data. The plan asks about that.
    if in_use or not mounts or service.hosts:
        return in_use
    if service.name in before.data_hosts:
        return set(before.data_hosts[service.name])
    volumes = {mount.source for mount in mounts if mount.storage is Storage.VOLUME}
    folders = {mount.source for mount in mounts if mount.storage is Storage.DATA}
    with_volume = {host.name for host in hosts if volumes & host.volumes.keys()}
    with_folder = {name for name, paths in before.paths.items() if folders & paths.keys()}
    return with_volume | with_folder


def _first_host(
    project: Project, listed: Sequence[HostState], data_at: Mapping[str, set[str]], before: Layout
) -> HostState:
    """Return the host of everything that runs once. It stays the same if `hosts` is reordered."""
    unplaced = [each for each in project.services.values() if not each.hosts]

    def claim(host: HostState) -> tuple[bool, ...]:
        has_data = any(host.name in data_at[each.name] for each in unplaced)
        has_worker = any(host.of(each.name) for each in unplaced if each.kind is Kind.WORKER)
        return host.name == before.first_host, has_data, has_worker

    return max(listed, key=claim)


def _host_with_data(service: Service, names: set[str], listed: Sequence[HostState]) -> HostState:
    """Return the one host that has a service's data. Raises Refused if there are several, or if it is not listed."""
    if len(names) > 1:
        raise RefusedUntilRemoval(
            f"{service.name} has data on {' and '.join(sorted(names))}, which may differ: remove its containers "
            "where they do not belong, and name its host in its own x-rosterd.hosts",
            *(Removal(host, container) for host in listed for container in host.of(service.name)),
        )
    _refuse_move(service, names, listed)
    return next(host for host in listed if host.name in names)


def _refuse_move(service: Service, names: set[str], allowed: Sequence[HostState]) -> None:
    """Raise Refused if a host with the data, among `names`, is not among the allowed ones."""
    if left := sorted(names - {host.name for host in allowed}):
        raise Refused(
            f"{service.name} has its data on {left[0]}, and would lose it: keep that host in x-rosterd.hosts. To move "
            f"the service, name the new host in its own x-rosterd.hosts, and run {rosterctl('down', '--keep-names')} "
            f"and {rosterctl('deploy', '--copy-data')}, as in docs/guide/data.md. "
            f"If {left[0]} is lost, wait for it, or name the new host there and load the data from a backup"
        )


def _refuse_split_data(project: Project, placed: Mapping[str, Sequence[HostState]]) -> None:
    """Raise Refused if two services share data and would run apart, unless the file places both."""
    stores = {}
    for name, service in project.services.items():
        stores[name] = {mount.source for mount in project.data_of(service) if mount.source}
    split = {}
    for store, users in inverted(stores).items():
        is_split = any(placed[user] != placed[users[0]] for user in users)
        if is_split:
            split[store] = users

    for name, one in project.services.items():
        for other in project.services_named(user for store in stores[name] for user in split.get(store, ())):
            is_chosen = one.hosts and other.hosts
            if not is_chosen and placed[name] != placed[other.name]:
                raise Refused(
                    f"{name} and {other.name} share {min(stores[name] & stores[other.name])}, but would run on "
                    "different hosts: give both the same x-rosterd.hosts"
                )


# --- sources -----------------------------------------------------------------------------------------------------


def shipped_path(project: str, mount: Mount) -> str:
    """Return where a source that travels lies on a host.

    Each content has a folder of its own, so that the old version keeps its files.
    """
    return f"{project_folder(project)}/{mount.storage}/{mount.digest}/content"


def owned_path(project: str, service: Service, mount: Mount) -> str:
    """Return where a service finds a source that travels.

    Other services and older versions read the shipped files too, so another owner needs another copy.
    """
    owned = ownership_of(service, mount)
    if owned and mount.storage is Storage.SHIPPED:
        return f"{shipped_path(project, mount)}-{owned.digest}"
    return shipped_path(project, mount)


def device_path(project: str, volume: str, folder: Mount, hosts: Sequence[HostState], layout: Layout) -> str:
    """Return the path of a volume's device, which is the same on all hosts. Raises Refused."""
    if folder.storage is Storage.PATH:
        return folder.source
    if any(volume in host.volumes for host in hosts):
        folder = replace(folder, has_local_content=False)
    known = {source: path for paths in layout.paths.values() for source, path in paths.items()}
    return known.get(folder.source) or _new_path(project, folder, known, hosts[0])


def _paths(
    project: Project, placed: Mapping[str, Sequence[HostState]], host: HostState, before: Layout
) -> dict[str, str]:
    """Return where each relative source that may be written lies on a host."""
    services = [each for name, each in project.services.items() if host in placed[name]]
    relative = [mount for each in services for mount in each.mounts if mount.storage in (Storage.DATA, Storage.SEEDED)]
    paths = {source: path for source, path in before.paths.get(host.name, {}).items() if path not in host.untouched}
    for container, mount, path in _paths_in_use(project.name, services, host):
        if paths.setdefault(mount.source, path) != path:
            removal = Removal(host, container)
            raise RefusedUntilRemoval(
                f"{mount.source} is {paths[mount.source]} on {host.name}, but {container.name} uses {path}. To return "
                f"to the first, run {removal.forced_command}, and then {rosterctl('deploy')}. "
                "To keep the second, write it into the Compose file as an absolute path",
                removal,
            )
    for mount in sorted(relative, key=lambda each: each.source):
        if mount.source not in paths:
            try:
                paths[mount.source] = _new_path(project.name, mount, paths, host)
            except Refused as refusal:
                users = [service.name for service in services if mount in service.mounts]
                raise Refused(f"{', '.join(users)}: {refusal}") from None
    return paths


def _paths_in_use(project: str, services: Sequence[Service], host: HostState) -> Iterator[tuple[Container, Mount, str]]:
    """Yield each container that has a relative source, with the mount and the host's path."""
    for service in services:
        for container in host.present(service.name):
            for mount in service.mounts:
                present = container.mounts.get(mount.target)
                if mount.storage not in (Storage.DATA, Storage.SEEDED) or not present:
                    continue
                is_shipped = present.source.startswith(f"{project_folder(project)}/{Storage.SHIPPED}/")
                if present.storage is Storage.PATH and not is_shipped and present.source not in host.untouched:
                    yield container, mount, present.source


def _new_path(project: str, mount: Mount, known: Mapping[str, str], host: HostState) -> str:
    """Return the path for a relative source that a host has not had yet. Raises Refused."""
    if mount.storage is Storage.SEEDED:
        return shipped_path(project, mount)
    parts = [part for part in mount.source.split("/") if part != "."]
    for depth in reversed(range(len(parts))):
        parent = "/".join(parts[:depth]) or "."
        if parent in known:
            return posixpath.join(known[parent], *parts[depth:])
    if mount.has_local_content:
        raise Refused(
            f"{mount.source} has content here, but would be a new, empty folder on {host.name}. If it is only read, "
            "add :ro to its mounts. If it is code that also writes there, COPY it into the image, and mount volumes at "
            "the folders that it writes. If it is data, copy it to that host and mount it by its absolute path. "
            "To begin with an empty one, move it away for this deploy"
        )
    inside = "/".join("_parent" if part == ".." else part for part in parts)
    return f"{project_folder(project)}/{Storage.DATA}/{inside}"


def mounts_on(project: str, service: Service, host: HostState, layout: Layout) -> list[Mount]:
    """Return a service's mounts as volumes and absolute paths. A new container inherits anonymous volumes."""
    present = host.present(service.name)
    mounts = []
    for mount in service.mounts:
        if mount.storage in (Storage.DATA, Storage.SEEDED):
            mounts.append(replace(mount, storage=Storage.PATH, source=layout.paths[host.name][mount.source]))
        elif mount.storage is Storage.SHIPPED:
            mounts.append(replace(mount, storage=Storage.PATH, source=shipped_path(project, mount)))
        elif not mount.source and present and mount.target in present[0].mounts:
            inherited = present[0].mounts[mount.target]
            mounts.append(replace(mount, storage=inherited.storage, source=inherited.source))
        elif not mount.source and (recorded := host.data.get(service.name, {}).get(mount.target)):
            storage = Storage.PATH if recorded.startswith("/") else Storage.VOLUME
            mounts.append(replace(mount, storage=storage, source=recorded))
        elif not mount.source and (tried := host.tried_volumes.get(service.name, {}).get(mount.target)) in host.volumes:
            mounts.append(replace(mount, source=str(tried)))
        else:
            mounts.append(mount)
    return mounts
