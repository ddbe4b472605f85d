"""Finds the files of a new image that a volume would hide.

Docker fills a volume from an image only while the volume is empty. Static files in a volume that is shared with nginx
therefore stay those of the first release.
"""

from collections.abc import Iterator, Mapping

from rosterd_ctl.checks.finding import Finding, first_of
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.planning.plan import Plan
from rosterd_ctl.project.model import Image, Kind, Mount, Service, Storage
from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.hosts import host_named
from rosterd_ctl.remote.image_files import file_digests
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.transfer.artifacts import Artifacts


def findings(plan: Plan, artifacts: Artifacts) -> list[Finding]:
    """Return a warning for each volume that lies over files which this deploy's images change."""
    warnings: dict[str, Finding] = {}
    compared: dict[tuple[str, str, str], list[str]] = {}
    copied = {copy.destination.name for copy in plan.late_copies}
    for service in plan.created:
        new_image = artifacts.built.get(service.image.fingerprint)
        if service.kind is Kind.DATA or new_image is None:
            continue
        for host, old_image, mount, volume in _kept_volumes(service, plan, copied):
            if volume in warnings:
                continue
            with ignore_failure("a release does not depend on this warning"):
                key = (old_image, new_image, mount.target)
                if key not in compared:
                    new = file_digests(artifacts.local(), new_image, mount.target)
                    compared[key] = _changed_files(new, _old_files(artifacts, host, old_image, mount)) if new else []
                if compared[key]:
                    warnings[volume] = _describe(service, mount, compared[key])
    return list(warnings.values())


def _kept_volumes(service: Service, plan: Plan, copied: set[str]) -> Iterator[tuple[HostState, str, Mount, str]]:
    """Yield each volume that a service takes over from another image: its host, that image, its mount and its name."""
    for host in plan.definitions.placement.hosts[service.name]:
        for old_image, sources in _predecessors(plan.definitions.project.name, service, host):
            for mount, placed in zip(service.mounts, plan.definitions.mounts(service, host), strict=True):
                if placed.storage is Storage.VOLUME and placed.source in sources | copied:
                    yield host, old_image, mount, placed.source


def _predecessors(project: str, service: Service, host: HostState) -> Iterator[tuple[str, set[str]]]:
    """Yield each other image that a service has run, with its sources. After `down`, only the ledger knows them."""
    present = host.present(service.name)
    for container in present:
        if host.fingerprints.get(container.image_id) != service.image.fingerprint:
            yield container.image_id, {mount.source for mount in container.mounts.values()}
    recorded = host.data_images.get(service.name)
    if not present and recorded and recorded != service.image.fingerprint:
        yield Image("", recorded).release_tag(project), set(host.data.get(service.name, {}).values())


def _old_files(artifacts: Artifacts, host: HostState, image: str, mount: Mount) -> Mapping[str, str]:
    """Read the old image, on this machine if it is still here."""
    engine: Engine = artifacts.local()
    if engine.image(image) is None:
        engine = host_named(artifacts.hosts, host.name).engine
    return file_digests(engine, image, mount.target)


def _changed_files(new: Mapping[str, str], old: Mapping[str, str]) -> list[str]:
    return [name for name, digest in new.items() if old.get(name) != digest]


def _describe(service: Service, mount: Mount, changed: list[str]) -> Finding:
    volume = f"the volume {mount.source}" if mount.source else "an anonymous volume"
    remedy = "Docker fills a volume only once, so the old ones stay. Let the container copy them there at its start"
    if not mount.source:
        origin = "the image's VOLUME" if mount.target in service.image.volumes else "it from `volumes`"
        remedy += f". If the volume has no data, remove {origin} instead"
    fact = f"{volume} hides changed files of the image in {mount.target} ({first_of(changed, 1)})"
    return Finding(Check.HIDDEN_FILES, service.name, fact, remedy)
