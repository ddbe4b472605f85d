"""Which of the files that a container has written outside its mounts count as data. Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Sequence
from typing import Final

from rosterd_ctl.project.model import Mount, Service, Storage
from rosterd_ctl.remote.running import Container

SAMPLES: Final = 8

_DISPOSABLE: Final = re.compile(
    r"""
    ^/(dev|run|var/run|var/lock|var/lib/apt)/
    | /([^/]*[._-])?(te?mp|caches?|logs?)/
    | /(__pycache__|\.npm|\.next|php/sessions|storage/framework)/
    | \.(pyc|te?mp|cache|pid|lock|sock|log([.-][\d-]+)?(\.gz)?)$
    | /(\.\w+_history|\.lesshst|\.viminfo|\.wget-hsts|celerybeat-schedule[^/]*)$
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""Temporary files, caches and logs, by their usual names."""
_JOURNAL: Final = re.compile(r"-(wal|shm|journal)$")


def is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def possible_data(paths: Iterable[str], container: Container) -> list[str]:
    """Return the changed paths that are neither disposable nor a mount point.

    The journal of a mounted database is left out, since it has a warning of its own.
    """
    lasting = (path for path in paths if not _DISPOSABLE.search(path))
    return [path for path in lasting if _JOURNAL.sub("", path) not in container.mounts]


def new_storage(service: Service, container: Container) -> list[Mount]:
    """Return the storage that the Compose file mounts where a container has had its own files.

    A new VOLUME of the image is not among it, since a script that deploys an unchanged file must not be refused.
    """
    mounts = []
    for mount in service.mounts:
        is_storage = mount.holds_data and mount.storage is not Storage.SEEDED
        is_of_image = not mount.source and mount.target in service.image.volumes
        was_mounted = any(is_within(mount.target, target) for target in container.mounts)
        if is_storage and not is_of_image and not was_mounted:
            mounts.append(mount)
    return mounts


def by_folder(paths: Iterable[str], added: Collection[str]) -> dict[str, list[str]]:
    """Group paths by the outermost folder that the container has added, or else by their own folder."""
    groups: dict[str, list[str]] = {}
    for path in paths:
        folder = posixpath.dirname(path)
        while folder != "/" and posixpath.dirname(folder) in added:
            folder = posixpath.dirname(folder)
        groups.setdefault(path if folder == "/" else folder, []).append(path)
    return groups


def samples(paths: Sequence[str]) -> list[str]:
    """Return a few paths that stand for many: one of each folder and type, from the top down, and then any others."""
    unlike = {(posixpath.dirname(path), posixpath.splitext(path)[1]): path for path in paths}
    from_top = sorted(unlike.values(), key=lambda path: path.count("/"))
    return list(dict.fromkeys([*from_top, *paths]))[:SAMPLES]
