"""Says who can read the files that are private in the checkout."""

from collections.abc import Iterator, Sequence
from typing import Final

from rosterd_ctl.checks.finding import Finding, first_of
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import docker_on
from rosterd_ctl.planning.placement import shipped_path
from rosterd_ctl.project.model import CONTENT, Mount, Service, Storage
from rosterd_ctl.project.ownership import closed_by_root, opened_files, path_in_container, stays_readable
from rosterd_ctl.remote.hosts import Host, host_named
from rosterd_ctl.remote.running import ROOT
from rosterd_ctl.remote.storage import read_entry

_SHOWN_FILES: Final = 5


def findings(proposal: Proposal) -> Iterator[Finding]:
    """Yield what the plan alone shows. Pure."""
    for service in proposal.created:
        yield from _readable(service)
        seeded = {mount.target for mount in _closed_seeded(service)}
        closed = (path_in_container(*each) for each in sorted(closed_by_root(service)) if each[0] not in seeded)
        yield from _closed(service, list(closed))
        if released := proposal.released(service):
            yield from _opened(released, service)


def findings_on_hosts(proposal: Proposal, hosts: Sequence[Host]) -> Iterator[Finding]:
    """Yield the findings about files without `:ro`. A host keeps its copy of such a file, with the mode that it has."""
    for service, state in proposal.creations():
        host = host_named(hosts, state.name)
        closed = []
        for mount in _closed_seeded(service):
            path = shipped_path(proposal.project.name, mount)
            if _is_open(host, path):
                yield _left_open(service, mount, host, path)
            else:
                closed.append(mount.target)
        yield from _closed(service, closed)


def _closed_seeded(service: Service) -> list[Mount]:
    closed = closed_by_root(service)
    return [mount for mount in service.mounts if mount.storage is Storage.SEEDED and (mount.target, CONTENT) in closed]


def _is_open(host: Host, path: str) -> bool:
    with host.engine.mounted(host.image, ROOT) as window:
        entry = read_entry(host.engine, window, path)
    return entry is not None and bool(entry.mode & 0o004)


def _left_open(service: Service, mount: Mount, host: Host, path: str) -> Finding:
    """The app may read the file as another user, so only a person can close it."""
    container = ("run", "--rm", "--network=none", "--user=0", "--entrypoint=sh", f"--volume={path}:/file", host.image)
    command = docker_on(host.url, *container, "-c", "chown 0:0 /file && chmod go= /file")
    fact = f"every user in its container can read {mount.target} on {host.name}, which the checkout has as private"
    remedy = f"If its program reads that file as root, close it: {command}\nOtherwise run `chmod o+r` on {mount.source}"
    return Finding(Check.OPEN_COPY, service.name, fact, remedy)


def _readable(service: Service) -> Iterator[Finding]:
    if readable := [mount.target for mount in service.mounts if mount.digest and stays_readable(service, mount)]:
        fact = f"every user in its container can read {', '.join(readable)}"
        remedy = "to prevent that, mount it as a secret with a `mode`. If it is one already, change or add its `gid`"
        yield Finding(Check.READABLE_FILE, service.name, fact, remedy)


def _closed(service: Service, paths: Sequence[str]) -> Iterator[Finding]:
    if paths:
        fact = f"only root can read {first_of(paths, _SHOWN_FILES)}, which the checkout has as private"
        remedy = "if its program reads as another user, run `chmod o+rX` on what it needs, or give the service a `user`"
        yield Finding(Check.PRIVATE_FILE, service.name, fact, remedy)


def _opened(released: Service, service: Service) -> Iterator[Finding]:
    if opened := opened_files(released, service):
        fact = f"only root could read {first_of(opened, _SHOWN_FILES)}, and now every user in its container can"
        remedy = "to prevent that, deploy after `chmod o-rwx` on it, or `chmod 400` if your umask closes all files"
        yield Finding(Check.LOST_PROTECTION, service.name, fact, remedy)
