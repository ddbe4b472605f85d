"""Which networks, volumes and files of a host are a project's alone, and may be deleted. Pure."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Final

from rosterd_ctl.project.model import Document, Project, Storage
from rosterd_ctl.remote.running import PROJECT, Container, HostState, lock_name, project_folder
from rosterd_ctl.state.history import History
from rosterd_ctl.state.ledger import Ledger

_ANONYMOUS: Final = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Inventory:
    """What one host has."""

    state: HostState
    containers: Sequence[Container] = ()
    """All of the project, with the retired ones and those of `run`."""
    paths: Sequence[str] = ()
    """The entries of the project's folder."""
    images: Sequence[str] = ()
    network_users: Mapping[str, str] = field(default_factory=dict)
    """For each network, a container of another project that is attached to it."""
    others: Mapping[str, tuple[History, Ledger]] = field(default_factory=dict)
    """The records of the other projects."""


class ResourceType(StrEnum):
    NETWORK = "network"
    VOLUME = "volume"
    IMAGE = "image"
    PATH = "path"


@dataclass(frozen=True, slots=True)
class Resource:
    host: str
    type: ResourceType
    name: str
    keep_reason: str = ""


def networks_of(project: str, inventory: Inventory, history: History, ledger: Ledger) -> Iterator[Resource]:
    """Yield the networks that the project has created on a host."""
    if not history.releases:
        return
    users = dict(inventory.network_users)
    for other, (other_history, other_ledger) in inventory.others.items():
        names = [*(network["name"] for network in _networks_in(other_history)), *other_ledger.external.networks]
        users.update(dict.fromkeys(names, f"the project {other}"))
    external = ledger.with_external_in(history).external.networks
    for name, network in sorted(inventory.state.networks.items()):
        if _creator_of(network) == project and name not in external:
            keep_reason = f"{users[name]} uses it" if name in users else ""
            yield Resource(inventory.state.name, ResourceType.NETWORK, name, keep_reason)


def data_of(project: str, inventory: Inventory, history: History, ledger: Ledger) -> Iterator[Resource]:
    """Yield what `--volumes` deletes, and the data that it leaves."""
    host = inventory.state
    folder = project_folder(project)
    users = dict(_foreign_uses(project, inventory))
    anonymous = anonymous_volumes(inventory, history, ledger)
    recorded = {source for data in ledger.data.get(host.name, {}).values() for source in data.sources.values()}
    external = ledger.with_external_in(history).external.volumes
    kept_devices = {}
    for name, volume in sorted(host.volumes.items()):
        keep_reason = "it is external" if name in external else ""
        keep_reason = keep_reason or _foreign_reason(project, volume, history, is_anonymous=name in anonymous)
        keep_reason = keep_reason or _in_use_reason(name, users) or _in_use_reason(volume["Mountpoint"], users)
        if name in anonymous | recorded or _creator_of(volume) == project:
            yield Resource(host.name, ResourceType.VOLUME, name, keep_reason)
        if keep_reason and (device := (volume["Options"] or {}).get("device")):
            kept_devices[device] = f"the volume {name}"
    for image in inventory.images:
        yield Resource(host.name, ResourceType.IMAGE, image)
    users |= kept_devices
    for path in inventory.paths:
        keep_reason = f"{users[folder]} uses it" if folder in users else _in_use_reason(path, users)
        yield Resource(host.name, ResourceType.PATH, path, keep_reason)
    for path in sorted(recorded):
        if path.startswith("/") and not path.startswith(f"{folder}/"):
            yield Resource(host.name, ResourceType.PATH, path, "it is outside the project's folder")


def anonymous_volumes(inventory: Inventory, history: History, ledger: Ledger) -> set[str]:
    """Return the project's anonymous volumes on a host. Docker does not label these with their project."""
    host = inventory.state
    uses = [(name, set(data.sources.values())) for name, data in ledger.data.get(host.name, {}).items()]
    uses += [(name, set(sources.values())) for name, sources in host.tried_volumes.items()]
    for container in inventory.containers:
        mounted = {mount.source for mount in container.mounts.values()}
        uses.append((container.service, mounted))
    found = set(ledger.anonymous_volumes.get(host.name, ()))
    borrowed = set[str]()
    for service, sources in uses:
        found |= sources
        if _borrows_from_stranger(service, history):
            borrowed |= sources
    return {name for name in found - borrowed if _ANONYMOUS.fullmatch(name) and name in host.volumes}


def _borrows_from_stranger(service: str, history: History) -> bool:
    project = history.project_with(service)
    lenders = project.services[service].definition.get("volumes_from", ()) if project else ()
    return any(lender.startswith("container:") for lender in lenders)


def _foreign_reason(project: str, volume: Document, history: History, *, is_anonymous: bool) -> str:
    """Return why a volume may not be this project's alone; empty if it is."""
    if volume["Driver"] != "local":
        return f"other hosts may use it, through the driver {volume['Driver']}"
    if is_anonymous:
        return ""
    if _creator_of(volume) != project:
        return "this project has not created it"
    # The label outlasts a history in which the volume was external.
    is_declared = any(volume["Name"] in version.volumes for version in _versions_in(history))
    if not is_declared and not _is_younger(volume, history):
        return "no release has created it"
    return ""


def _is_younger(volume: Document, history: History) -> bool:
    if not history.releases:
        return False
    return datetime.fromisoformat(volume["CreatedAt"]) >= datetime.fromisoformat(history.releases[0].time)


def _in_use_reason(place: str, users: Mapping[str, str]) -> str:
    """Return who else uses a volume or a path; empty if nobody does.

    A mount of a folder above it does not count, since a monitoring agent has the whole disk.
    """
    for source, user in users.items():
        if f"{source}/".startswith(f"{place}/"):
            return f"{user} uses it"
    return ""


def _foreign_uses(project: str, inventory: Inventory) -> Iterator[tuple[str, str]]:
    """Yield each volume and path that something else needs, with its user."""
    host = inventory.state
    for container in host.neighbours:
        if container.name != lock_name(project):
            yield from ((mount.source, container.name) for mount in container.mounts.values())
    for other, (history, ledger) in inventory.others.items():
        sources = [*history.layout.paths.get(host.name, {}).values(), *ledger.external.volumes]
        for data in ledger.data.get(host.name, {}).values():
            sources += data.sources.values()
        for release in history.releases:
            for service in release.services.values():
                sources += (mount.source for mount in service.mounts if mount.storage in (Storage.VOLUME, Storage.PATH))
        yield from ((source, f"the project {other}") for source in sources)


def _creator_of(described: Document) -> str | None:
    return (described["Labels"] or {}).get(PROJECT)


def _versions_in(history: History) -> list[Project]:
    return [release.project for release in history.releases if release.project]


def _networks_in(history: History) -> list[Document]:
    return [network for version in _versions_in(history) for network in version.networks.values()]
