"""Puts a source that travels on a host, with the owner and the modes that its service needs."""

import io
import posixpath
import tarfile
from typing import Final

from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.placement import owned_path, shipped_path
from rosterd_ctl.project.model import CONTENT, Mount, Service, Storage
from rosterd_ctl.project.ownership import Ownership, ownership_of
from rosterd_ctl.project.sources import SEEDED_AT, name_in_modes
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import ROOT

_OPEN: Final = Ownership(0, 0, {CONTENT: 0o644})


def ship(host: Host, project: str, service: Service, mount: Mount, archive: bytes) -> None:
    """Send one archive to a host."""
    owned = ownership_of(service, mount)
    path = owned_path(project, service, mount)
    if owned is None:
        host.ship(path, archive)
        if mount.storage is Storage.SEEDED and _is_unwritten_and_closed(host, path, _OPEN):
            _hand_over(host, path, _OPEN)
        return
    host.ship(path, _with_ownership(archive, posixpath.basename(path), owned))
    if mount.storage is Storage.SHIPPED:
        host.ship(shipped_path(project, mount), archive)  # a rollback looks for it there
    elif _is_unwritten_and_closed(host, path, owned):
        _hand_over(host, path, owned)


def _with_ownership(archive: bytes, name: str, owned: Ownership) -> bytes:
    """Return an archive whose top entry has this name, and whose files have their owner and modes."""
    changed = io.BytesIO()
    with tarfile.open(fileobj=io.BytesIO(archive)) as source, tarfile.open(fileobj=changed, mode="w") as tar:
        for entry in source:
            content = source.extractfile(entry) if entry.isfile() else None
            if name_in_modes(entry) in owned.modes:
                entry.uid = owned.uid
                entry.gid = owned.gid
                entry.mode = owned.modes[name_in_modes(entry)]
            entry.name = name + entry.name.removeprefix(CONTENT)
            entry.pax_headers = {}  # they would override a long name or a large uid
            tar.addfile(entry, content)
    return changed.getvalue()


def _is_unwritten_and_closed(host: Host, path: str, owned: Ownership) -> bool:
    """Return whether an earlier release has left a seeded file that this one could not use."""
    with host.engine.mounted(host.image, ROOT) as window:
        archive = host.changed_at(window, path) == SEEDED_AT and host.engine.archive(window, path)
    if not archive:
        return False
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return any(owned.uid not in (0, entry.uid) or owned.modes[CONTENT] & ~entry.mode for entry in tar)


def _hand_over(host: Host, path: str, owned: Ownership) -> None:
    """Give a seeded file its new owner.

    The old version has this very file mounted, so it is changed in place, and stays readable.
    """
    api = host.engine.api
    script = f"chown {owned.uid}:{owned.gid} /file && chmod {owned.modes[CONTENT] | 0o444:o} /file"
    config = api.create_host_config(binds=[f"{path}:/file"], network_mode="none", security_opt=["label=disable"])
    container = api.create_container(host.image, entrypoint=["sh", "-c", script], user="0", host_config=config)["Id"]
    try:
        api.start(container)
        if api.wait(container)["StatusCode"]:
            raise CtlError(f"cannot change the owner of {path} on {host.name}: run `chown {owned.uid}` on it there")
    finally:
        api.remove_container(container, v=True, force=True)
