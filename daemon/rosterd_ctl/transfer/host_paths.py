"""Gives a new absolute path to the user who writes it, and names the paths that their service cannot write.

Other users of the host can reach such a path. So it is never made writable for all, and never changed once it exists.
"""

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence

from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project.model import Service, Storage
from rosterd_ctl.project.ownership import User
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.remote.storage import Entry, give_source, read_source

UserOf = Callable[[Service], User]
_Writers = Mapping[str, User]
"""By service."""


def create_paths(definitions: Definitions, services: Sequence[Service], hosts: Sequence[Host], user_of: UserOf) -> None:
    """Create the missing absolute paths that these services write. Docker would create them for root."""
    required = {mount.source for each in services for mount in each.mounts if mount.target in each.required_mounts}
    for host, state, paths in _written_paths(definitions, services, hosts, user_of):
        for path in sorted(host.missing_among(paths.keys() - _recorded(state) - required)):
            folder = _new_folder(paths[path])
            give_source(host.engine, host.image, path, folder.owner, folder.mode)


def closed_paths(
    definitions: Definitions, services: Sequence[Service], hosts: Sequence[Host], user_of: UserOf
) -> Iterator[tuple[str, str, str]]:
    """Yield each service that is to write a folder of a host and cannot, with the fact and the remedy."""
    for host, state, paths in _written_paths(definitions, services, hosts, user_of):
        missing = host.missing_among(paths)
        for path, writers in paths.items():
            found = _new_folder(writers) if path in missing else read_source(host.engine, host.image, path)
            if found and found.is_folder:
                yield from _describe_closed(state, path, found, writers)


def _describe_closed(host: HostState, path: str, folder: Entry, writers: _Writers) -> Iterator[tuple[str, str, str]]:
    for service, (uid, gid) in writers.items():
        # It may write only the folders below, or nothing at all, so one warning is enough.
        is_in_use = path in host.data.get(service, {}).values() and not folder.is_empty_folder
        if is_in_use or not folder.is_closed_to(uid):
            continue
        remedy = f"run `sudo chown {uid}:{gid} {shlex.quote(path)}` there"
        if len(set(writers.values())) > 1:
            remedy = "give its writers one `user`, or a group that may write it"
        fact = f"its user {uid} cannot write {path} on {host.name}, which belongs to user {folder.owner[0]}"
        yield service, fact, f"{remedy}. If it only reads that folder, add :ro"


def _new_folder(writers: _Writers) -> Entry:
    """Return a folder for its first writer. The others may write it too if all have one group."""
    users = list(writers.values())
    is_for_group = len(set(users)) > 1 and len({gid for _, gid in users}) == 1
    return Entry(is_folder=True, is_empty_folder=True, owner=users[0], mode=0o775 if is_for_group else 0o755)


def _recorded(host: HostState) -> set[str]:
    """Return the sources that have data. One that is missing is lost, or about to be copied, and is not created."""
    return {source for sources in host.data.values() for source in sources.values()}


def _written_paths(
    definitions: Definitions, services: Sequence[Service], hosts: Sequence[Host], user_of: UserOf
) -> Iterator[tuple[Host, HostState, Mapping[str, _Writers]]]:
    """Yield each host with the absolute paths that a user other than root writes there."""
    states: dict[str, HostState] = {}
    paths: dict[str, dict[str, dict[str, User]]] = {}
    for service in services:
        written = [mount for mount in service.mounts if mount.storage is Storage.PATH and mount.holds_data]
        uid, gid = user_of(service) if written else (0, 0)
        for state in definitions.placement.hosts[service.name] if uid else ():
            states[state.name] = state
            for mount in written:
                paths.setdefault(state.name, {}).setdefault(mount.source, {})[service.name] = (uid, gid)
    yield from ((host, states[host.name], paths[host.name]) for host in hosts if host.name in paths)
