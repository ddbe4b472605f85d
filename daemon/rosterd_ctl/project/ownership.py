"""Who owns the files that travel, and who may read them. Pure.

A private file keeps its mode, and belongs to the user of its service. If that is root, a program that switches to
another user cannot read it, as with plain Compose.
"""

import hashlib
import json
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from typing import Final

from rosterd_ctl.project.model import CONTENT, Mount, Project, Service, Storage

User = tuple[int, int]

_READ_BY_ALL: Final = 0o444


@dataclass(frozen=True, slots=True)
class Ownership:
    """Of those entries of a mount's archive that `modes` names. A release stores these fields."""

    uid: int
    gid: int
    modes: dict[str, int]

    @property
    def digest(self) -> str:
        return hashlib.sha256(json.dumps(asdict(self), sort_keys=True).encode()).hexdigest()[:12]


def ownership_of(service: Service, mount: Mount) -> Ownership | None:
    """Return the stored owner and modes of a mount; None if it keeps those of its archive."""
    stored = service.options.get("owners", {}).get(mount.target)
    return Ownership(**stored) if stored else None


def stays_readable(service: Service, mount: Mount) -> bool:
    """Return whether all users of the container can read what is meant to be private."""
    modes = [mount.access["mode"]] if "mode" in mount.access else mount.modes.values()
    is_private = any(not mode & 0o004 for mode in modes)
    owned = ownership_of(service, mount)
    return is_private and (owned is None or any(mode & 0o004 for mode in owned.modes.values()))


def closed_by_root(service: Service) -> set[tuple[str, str]]:
    """Return the target and the entry of each file that only root may read, because of its mode in a checkout."""
    closed: set[tuple[str, str]] = set()
    for mount in service.mounts:
        owned = ownership_of(service, mount)
        if owned and not owned.uid and mount.target not in service.options.get("access", {}):
            closed.update((mount.target, name) for name in owned.modes)
    return closed


def opened_files(released: Service, service: Service) -> list[str]:
    """Return the paths that only root could read in one version of a service, and that all can read in the next."""
    mounts = {mount.target: mount for mount in service.mounts}
    digests = {mount.target: mount.digest for mount in released.mounts}
    opened = []
    for target, name in sorted(closed_by_root(released)):
        mount = mounts.get(target)
        if mount is None or mount.access:
            continue
        is_still_there = name in mount.modes or mount.digest == digests[target]  # a rollback has no `modes`
        owned = ownership_of(service, mount)
        if is_still_there and (owned is None or name not in owned.modes):
            opened.append(path_in_container(target, name))
    return opened


def path_in_container(target: str, entry: str) -> str:
    return target + entry.removeprefix(CONTENT)


def with_owners(
    project: Project, user_of: Callable[[str], User], has_been_open: Callable[[Service, Mount], bool]
) -> Project:
    """Return the project with the owners of its files decided.

    `user_of` has to look into a service's image, so it is asked only where the answer matters.
    """
    services = {}
    for name, service in project.services.items():
        owners = {}
        for mount in service.mounts:
            if mount.storage is Storage.SEEDED:
                owned = _seeded_file_owner(project, mount, user_of)
            elif mount.access and CONTENT in mount.modes:
                owned = _declared_owner(mount, user_of(name), has_been_open=has_been_open(service, mount))
            else:
                owned = _private_file_owner(service, mount, user_of)
            if owned:
                owners[mount.target] = asdict(owned)
        services[name] = service.with_options({"owners": owners}) if owners else service
    return replace(project, services=services)


def _private_file_owner(service: Service, mount: Mount, user_of: Callable[[str], User]) -> Ownership | None:
    """Return the owner of the files and folders that are private in the checkout."""
    private = _private_files(mount)
    return Ownership(*user_of(service.name), private) if private else None


def _seeded_file_owner(project: Project, mount: Mount, user_of: Callable[[str], User]) -> Ownership | None:
    """Return the owner of a file that a service may write. All services share one copy of it."""
    readers = set[User]()
    writers = set[User]()
    for name, service in project.services.items():
        for use in (use for use in service.mounts if use.store == mount.store):
            readers.update(map(user_of, (name, *_borrowers(project, service))))
            if use.is_writable and user_of(name)[0]:
                writers.add(user_of(name))
    mode = mount.modes[CONTENT] & 0o755 | 0o600
    other_users = {user for user in readers if user[0]}
    if not writers:
        is_private = not mode & 0o004 and len(other_users) <= 1
        return Ownership(*min(other_users, default=(0, 0)), {CONTENT: mode}) if is_private else None
    if len({uid for uid, _ in writers}) > 1:
        mode |= 0o666
    elif len(other_users) > 1:
        mode |= _READ_BY_ALL
    return Ownership(*min(writers), {CONTENT: mode})


def _declared_owner(mount: Mount, user: User, *, has_been_open: bool) -> Ownership:
    """Return the owner of a secret or a config with `uid`, `gid` or `mode`, so that the service can read it."""
    own_uid, own_gid = user
    uid = mount.access.get("uid", own_uid)
    gid = mount.access.get("gid", own_gid)
    mode = mount.access.get("mode", mount.modes[CONTENT] & 0o755 | _READ_BY_ALL)
    if not own_uid:
        return Ownership(uid, gid, {CONTENT: mode | _READ_BY_ALL if has_been_open else mode})
    can_read_anyway = mode & (0o040 if gid == own_gid else 0o004)
    return Ownership(uid if can_read_anyway else own_uid, gid, {CONTENT: mode | 0o400})


def _private_files(mount: Mount) -> dict[str, int]:
    return {name: mode | 0o400 for name, mode in mount.modes.items() if not mode & 0o004}


def _borrowers(project: Project, service: Service) -> list[str]:
    return [name for name, other in project.services.items() if service.name in other.attached_to]
