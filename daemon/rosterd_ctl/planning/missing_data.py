"""Finds the volumes and folders that are recorded, but gone. Docker would create them empty. Pure."""

from collections.abc import Iterable, Iterator

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project.model import Mount
from rosterd_ctl.remote.running import HostState


def missing_data(mounts: Iterable[Mount], host: HostState) -> Iterator[tuple[str, str]]:
    """Yield the fact and the remedy for each mount that has lost its data."""
    for mount in mounts:
        if mount.source in host.missing:
            remedy = f"restore it there, or begin without it by {rosterctl('deploy', '--new-data')}"
            yield f"its data {mount.source} is gone from {host.name}", remedy


def require_data(mounts: Iterable[Mount], host: HostState) -> None:
    """Raise Refused if any of these mounts has lost its data."""
    for fact, remedy in missing_data(mounts, host):
        raise Refused(f"{fact}: {remedy}")
