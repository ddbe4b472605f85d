"""Decides where a path of this machine lies on the hosts: one below `${HOME}`, or a volume's relative device. Pure.

It counts as a relative source, unless the project has it at an absolute path already.
"""

import posixpath
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final

from rosterd_ctl.project.model import LocalPath, Storage
from rosterd_ctl.remote.running import ROOT, HostState
from rosterd_ctl.state.history import History

_RELATIVE: Final = "relative"
"""In the place of a path of the host."""


def fixed_places(
    paths: Collection[LocalPath], hosts: Sequence[HostState], history: History, is_on_hosts: Callable[[str], bool]
) -> dict[LocalPath, str]:
    """Return the absolute path of each one that does not count as relative."""
    known: dict[LocalPath, str] = {}
    for path in paths:
        tail = "".join(f"/{part}" for part in path.relative.split("/") if part not in ("~", ".", ".."))
        find = _earlier_devices if path.volume else _earlier_sources
        for earlier in find(path, hosts, history):
            if earlier == _RELATIVE or earlier.startswith(f"{ROOT}/"):
                known.setdefault(path, _RELATIVE)
            elif earlier.rstrip("/").endswith(tail):
                known.setdefault(path, earlier)
    for path in sorted(paths, key=lambda path: path.relative):
        if path not in known:
            known[path] = _beside(path, known) or (path.absolute if is_on_hosts(path.absolute) else _RELATIVE)
    return {path: place for path, place in known.items() if place.startswith("/")}


def _beside(path: LocalPath, known: dict[LocalPath, str]) -> str:
    """Return the place that follows from a known path above or below this one; empty if there is none.

    Mounts that share files on this machine have to share them on the host.
    """
    for other, place in known.items():
        if f"{path.relative}/".startswith(f"{other.relative}/"):
            return place + path.relative.removeprefix(other.relative)
        if other.relative.startswith(f"{path.relative}/"):
            return place.removesuffix(other.relative.removeprefix(path.relative))
    return ""


def _earlier_devices(path: LocalPath, hosts: Sequence[HostState], history: History) -> Iterator[str]:
    """Yield the places that a volume's device has had."""
    options = [host.volumes[path.volume]["Options"] for host in hosts if path.volume in host.volumes]
    if history.current:
        options.append(history.current.volumes.get(path.volume, {}).get("driver_opts"))
    return (driver["device"] for driver in options if driver and driver.get("device", "").startswith("/"))


def _earlier_sources(path: LocalPath, hosts: Sequence[HostState], history: History) -> Iterator[str]:
    """Yield the places that a mount has had, the most reliable one first."""
    if released := history.project_with(path.service):
        for mount in released.services[path.service].mounts:
            if mount.target == path.target and mount.storage is not Storage.VOLUME:
                yield mount.source if mount.storage is Storage.PATH else _RELATIVE
    for container in (container for host in hosts for container in host.present(path.service)):
        if (mounted := container.mounts.get(path.target)) and mounted.storage is Storage.PATH:
            yield posixpath.normpath(mounted.source)
    # A renamed service, or a new target, must find the data too.
    for service in history.services.values():
        for mount in service.mounts:
            if mount.source == path.relative:
                yield _RELATIVE
            elif service.options.get("home", {}).get(mount.target) == path.relative:
                yield mount.source
