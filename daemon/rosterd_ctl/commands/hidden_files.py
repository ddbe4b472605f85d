"""Finds the files of a new image that a volume would hide.

Docker fills a volume from an image only while the volume is empty. Static files in a volume that is shared with nginx
therefore stay those of the first release.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from rosterd_ctl.commands.session import Session
from rosterd_ctl.planning.plan import Plan
from rosterd_ctl.project.model import Kind, Mount, Service, Storage
from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.image_files import file_digests
from rosterd_ctl.remote.running import Container, HostState


def hidden_file_warnings(session: Session, plan: Plan) -> list[str]:
    """Return a warning for each volume that lies over files which this deploy's images change."""
    warnings: dict[str, str] = {}
    compared: set[tuple[str, str]] = set()
    for service in plan.created:
        fingerprint = service.image.fingerprint
        if service.kind is Kind.DATA or fingerprint not in session.artifacts.built:
            continue
        for host, container, mount in _kept_volumes(service, plan):
            if mount.source in warnings or (fingerprint, mount.target) in compared:
                continue
            compared.add((fingerprint, mount.target))
            with ignore_failure("a release does not depend on this warning"):
                new = file_digests(session.local_engine, session.artifacts.built[fingerprint], mount.target)
                if new and (changed := _changed_files(new, _old_files(session, host, container, mount))):
                    warnings[mount.source] = _describe(service, mount, changed)
    return list(warnings.values())


def _kept_volumes(service: Service, plan: Plan) -> Iterator[tuple[HostState, Container, Mount]]:
    """Yield each named volume that a service takes over from a container with another image."""
    named = [mount for mount in service.mounts if mount.storage is Storage.VOLUME and mount.source]
    for host in plan.definitions.placement.hosts[service.name]:
        for container in host.present(service.name):
            if host.fingerprints.get(container.image_id) == service.image.fingerprint:
                continue
            volumes = {mount.source for mount in container.mounts.values()}
            yield from ((host, container, mount) for mount in named if mount.source in volumes)


def _old_files(session: Session, host: HostState, container: Container, mount: Mount) -> Mapping[str, str]:
    """Read the image of the old container, on this machine if it is still here."""
    engine: Engine = session.local_engine
    if engine.image(container.image_id) is None:
        engine = session.host_named(host.name).engine
    return file_digests(engine, container.image_id, mount.target)


def _changed_files(new: Mapping[str, str], old: Mapping[str, str]) -> list[str]:
    return [name for name, digest in new.items() if old.get(name) != digest]


def _describe(service: Service, mount: Mount, changed: list[str]) -> str:
    files = changed[0] if len(changed) == 1 else f"{changed[0]} and {len(changed) - 1} more"
    return (
        f"{service.name}: the volume {mount.source} hides changed files of the image in {mount.target} ({files}). "
        "Docker fills a volume only once, so the old ones stay. Let the container copy them there at its start"
    )
