"""Finds the SQLite journals that lie in a host's containers. `rosterd_node.lock.journals` says why they matter."""

from collections.abc import Iterable, Iterator
from typing import Final

from rosterd_ctl.project.model import Storage
from rosterd_ctl.remote.container_files import read_status
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container
from rosterd_node.lock import journals

WAL_REMEDY: Final = "give the database a folder of its own, as in docs/guide/data.md#sqlite-with-a-wal"


def wal_warnings(host: Host, containers: Iterable[Container]) -> Iterator[str]:
    """Yield a warning for each WAL that these containers have outside their mounts."""
    for container in containers:
        for mount in container.mounts.values():
            is_host_data = mount.storage is Storage.PATH and mount.holds_data
            is_alone = is_host_data and journals.is_mounted_alone(mount.target, container.mounts)
            if is_alone and _has_file(host, container, mount.target + journals.WAL):
                yield (
                    f"{mount.target} is mounted alone, so its WAL ends with the container {container.name} on "
                    f"{host.name}, and the latest writes may be lost"
                )


def open_journal(host: Host, container: Container, database: str) -> str:
    """Return the journal without which a copy of a database would lack writes, or be damaged; empty if it has none."""
    for path in (database + journals.WAL, f"{database}-journal"):
        status = read_status(host.engine, container.id, path)
        if status and status.size:
            return path
    return ""


def _has_file(host: Host, container: Container, path: str) -> bool:
    with ignore_failure("some engines read no file of a container that has their socket"):
        return host.changed_at(container.id, path) is not None
    return False
