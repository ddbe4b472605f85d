"""Which of the files that a container has written outside its mounts count as data. Pure."""

import posixpath
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.project.model import Kind, Mount, Service
from rosterd_ctl.remote.container_files import Changes
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History

_DISPOSABLE: Final = re.compile(
    r"""
    ^/(dev|run|var/run|var/lock|var/lib/(apt|nginx|php))/
    | /sbin/docker-init$
    | /([^/]*[._-])?(te?mp|caches?|logs?)/
    | /(\.|flask_|php_?)?sessions?/
    | /(__pycache__|\.npm|\.next|storage/framework|templates_c|caddy/locks)/
    | /(sess_\w+|nohup\.out|caddy/(autosave\.json|last_clean\.json|instance\.uuid))$
    | \.(py[co]|te?mp|cache|pid|lock|sock|log([.-][\d-]+)?(\.gz)?)$
    | /(\.\w+_history|\.lesshst|\.viminfo|\.wget-hsts|celerybeat-schedule[^/]*)$
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""The usual names of temporary and compiled files, caches, sessions and logs, and the mount point of `init: true`."""
_SURELY_DISPOSABLE: Final = re.compile(r"/\.?(te?mp|caches?|logs?|sessions?)/")
"""Unlike `audit_logs`, such a name leaves no doubt."""
_DATABASE: Final = re.compile(r"\.(db|sqlite3?|db3|rdb|aof|mdb|duckdb|bolt)$|-(wal|journal)$", re.IGNORECASE)
_CODE: Final = re.compile(
    r"/(node_modules|vendor|(site|dist)-packages)/|\.([cm]?js|[jt]sx?|map|py|php|rb|s?css|html|md|[mp]o|svg|png|jpg)$"
)
_CONFIGURATION: Final = re.compile(
    r"""
    ^/etc/ | /(conf|config|conf\.d|static(files)?|assets|dist)/
    | /[^/]*(config|settings|manifest)[^/]*$ | /env\.json$
    | \.(conf|cfg|cnf|ini|env|properties|toml|ya?ml)$
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""With the folders into which a start collects or builds a site's files."""
_STORE: Final = re.compile(r"/_?(db|data|store|storage)\.\w+$", re.IGNORECASE)
_JOURNAL: Final = re.compile(r"-(wal|shm|journal)$")


def is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def is_disposable(folder: str) -> bool:
    return bool(_DISPOSABLE.search(f"{folder}/"))


def is_surely_disposable(folder: str) -> bool:
    return bool(_SURELY_DISPOSABLE.search(f"{folder}/"))


def is_named_as_database(path: str) -> bool:
    return bool(_DATABASE.search(path))


def is_named_as_generated(path: str) -> bool:
    """Return whether a file is named as configuration or code, which each start may write anew."""
    if is_named_as_database(path) or _STORE.search(path):
        return False
    return bool(_CONFIGURATION.search(path) or _CODE.search(path))


def is_code_of_image(path: str, added: Collection[str]) -> bool:
    """Return whether a changed path is the app's own code, as after a `chown -R`."""
    return path not in added and bool(_CODE.search(path))


def database_of(path: str) -> str:
    """Return the database of a path that is named as SQLite's journal, and any other path as it is."""
    return _JOURNAL.sub("", path)


def replaced_containers(proposal: Proposal) -> Iterator[tuple[HostState, Container]]:
    """Yield the containers that get a successor, except those of migrations and jobs."""
    for service in proposal.created:
        if service.kind is not Kind.MIGRATION and not proposal.history.is_job(service.name):
            for host in proposal.hosts:
                yield from ((host, container) for container in host.present(service.name))


def dropped_containers(proposal: Proposal) -> Iterator[tuple[HostState, Container]]:
    """Yield the containers that go without a successor: stopped replicas, and those of removed services."""
    for host in proposal.hosts:
        for service in proposal.created:
            present = host.present(service.name)
            yield from ((host, container) for container in host.of(service.name) if container not in present)
        for name in proposal.plan.removed:
            yield from ((host, container) for container in host.of(name))


def may_store_files(container: Container, history: History) -> bool:
    """Return whether a container has run, and belongs neither to a migration nor to a job."""
    project = history.project_with(container.service, container.release)
    is_migration = project is not None and project.services[container.service].kind is Kind.MIGRATION
    return container.status != "created" and not is_migration and not history.is_job(container.service)


def may_be_data(path: str, container: Container) -> bool:
    """Return whether a path is neither disposable nor a mount point.

    The journal of a mounted database is left out, since it has a question of its own.
    """
    return not _DISPOSABLE.search(path) and database_of(path) not in container.mounts


def mount_around(path: str, container: Container) -> Mount | None:
    """Return the innermost mount in which a path of a container lies."""
    targets = [target for target in container.mounts if is_within(path, target)]
    return container.mounts[max(targets, key=len)] if targets else None


def new_storage(service: Service, placed: Sequence[Mount], container: Container) -> Iterator[Mount]:
    """Yield those of a service's `placed` mounts that are writable, and lie where a container may have stored files.

    A new VOLUME of the image is not among them, since a script that deploys an unchanged file must not be refused.
    """
    for written, mount in zip(service.mounts, placed, strict=True):
        is_of_image = not written.source and mount.target in service.image.volumes
        if not mount.holds_data or is_of_image or mount.target in container.mounts:
            continue
        outer = mount_around(mount.target, container)
        if outer is None or (outer.holds_data and not _leads_to_same_files(outer, mount)):
            yield mount


def _leads_to_same_files(outer: Mount, inner: Mount) -> bool:
    before = posixpath.join(outer.source, posixpath.relpath(inner.target, outer.target))
    after = posixpath.join(inner.source, inner.options.get("subpath", ""))
    return posixpath.normpath(before) == posixpath.normpath(after)


@dataclass(frozen=True, slots=True)
class Group:
    """The changed paths of one folder, the most telling ones first."""

    folder: str
    paths: Sequence[str]
    is_whole: bool
    """The folder has nothing else, so that a finding can name it. Any other may have the app's code."""


def groups_of(changes: Changes, container: Container, spared: Collection[str]) -> list[Group]:
    """Return the possible data outside the `spared` paths, by the outermost whole folder, or else by its own."""
    mixed = {folder for path in (*spared, *container.mounts) for folder in _folders_above(path)}
    whole = changes.added - mixed
    paths: dict[str, list[str]] = {}
    for path in changes.leaves:
        is_spared = database_of(path) in spared or any(is_within(path, place) for place in spared)
        if may_be_data(path, container) and not is_spared:
            folders = [folder for folder in _folders_above(path) if folder in whole]
            paths.setdefault(folders[-1] if folders else posixpath.dirname(path), []).append(path)
    groups = [Group(folder, _telling_first(own, changes.added), folder in whole) for folder, own in paths.items()]
    # A `chown -R` at the start changes thousands of the image's files, so the folders with new ones come first.
    return sorted(groups, key=lambda group: (changes.added.isdisjoint(group.paths), group.folder.count("/")))


def _folders_above(path: str) -> Iterator[str]:
    while (parent := posixpath.dirname(path)) != path:
        yield parent
        path = parent


def samples_of(paths: Sequence[str]) -> set[str]:
    """Return the paths that stand for all: one of each folder and type, and each database."""
    by_type = {(posixpath.dirname(path), posixpath.splitext(path)[1]): path for path in paths}
    return {*by_type.values(), *filter(is_named_as_database, paths)}


def _telling_first(paths: Sequence[str], added: Collection[str]) -> list[str]:
    """Sort paths so that a few stand for many: one of each folder and type, the new ones first, from the top down."""
    unlike = samples_of(paths)
    return sorted(paths, key=lambda path: (path not in unlike, path not in added, path.count("/")))
