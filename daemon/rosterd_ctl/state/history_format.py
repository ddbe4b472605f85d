"""The format of `history.json`, at version 1. Pure.

Its types are apart from those that rosterctl works with, so that no change to those can alter a user's file. Add no
field here: 0.5.0 drops what it does not know when it writes the file. New facts go into the ledger.
"""

import json
from dataclasses import dataclass
from typing import Any, Final, Literal

from pydantic import TypeAdapter

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.model import Image, Kind, Mount, Project, Service, Storage
from rosterd_ctl.state.history import History, Layout, Outcome, Release

VERSION: Final = 1
_RESTART: Final = 0
"""In `rollback_to`, it marks a restart. 0.5.0 keeps that value, and takes it for no rollback."""


@dataclass(frozen=True, slots=True)
class _Mount:
    storage: Literal["volume", "path", "data", "shipped", "seeded"]
    source: str
    target: str
    is_writable: bool
    options: dict[str, Any]
    digest: str
    is_secret: bool
    has_local_content: bool

    @classmethod
    def of(cls, mount: Mount) -> _Mount:
        return cls(
            storage=mount.storage.value,
            source=mount.source,
            target=mount.target,
            is_writable=mount.is_writable,
            options=mount.options,
            digest=mount.digest,
            is_secret=mount.is_secret,
            has_local_content=mount.has_local_content,
        )

    def read(self) -> Mount:
        return Mount(
            storage=Storage(self.storage),
            source=self.source,
            target=self.target,
            is_writable=self.is_writable,
            options=self.options,
            digest=self.digest,
            is_secret=self.is_secret,
            has_local_content=self.has_local_content,
        )


@dataclass(frozen=True, slots=True)
class _Image:
    name: str
    fingerprint: str
    ports: tuple[int, ...]
    volumes: tuple[str, ...]
    labels: dict[str, str]
    is_built: bool

    @classmethod
    def of(cls, image: Image) -> _Image:
        return cls(image.name, image.fingerprint, image.ports, image.volumes, image.labels, image.is_built)

    def read(self) -> Image:
        return Image(self.name, self.fingerprint, self.ports, self.volumes, self.labels, self.is_built)


@dataclass(frozen=True, slots=True)
class _Service:
    name: str
    definition: dict[str, Any]
    image: _Image
    mounts: tuple[_Mount, ...]
    hosts: tuple[str, ...]
    kind: Literal["data", "migration", "site", "worker"]

    @classmethod
    def of(cls, service: Service) -> _Service:
        mounts = tuple(map(_Mount.of, service.mounts))
        return cls(
            service.name, service.definition, _Image.of(service.image), mounts, service.hosts, service.kind.value
        )

    def read(self) -> Service:
        mounts = tuple(mount.read() for mount in self.mounts)
        return Service(self.name, self.definition, self.image.read(), mounts, self.hosts, Kind(self.kind))


@dataclass(frozen=True, slots=True)
class _Project:
    name: str
    services: dict[str, _Service]
    volumes: dict[str, Any]
    networks: dict[str, Any]

    @classmethod
    def of(cls, project: Project) -> _Project:
        services = {name: _Service.of(service) for name, service in project.services.items()}
        return cls(project.name, services, project.volumes, project.networks)

    def read(self) -> Project:
        services = {name: service.read() for name, service in self.services.items()}
        return Project(self.name, services, self.volumes, self.networks)


@dataclass(frozen=True, slots=True)
class _Release:
    number: int
    time: str
    person: str
    commit: str
    images: dict[str, str]
    outcome: Literal["unfinished", "finishing", "kept", "undone", "partial"]
    rollback_to: int | None
    project: _Project | None
    replaced: tuple[str, ...]
    removed: tuple[str, ...]
    hosts: dict[str, tuple[str, ...]]
    completed: tuple[str, ...]

    @classmethod
    def of(cls, release: Release) -> _Release:
        return cls(
            number=release.number,
            time=release.time,
            person=release.person,
            commit=release.commit,
            images=release.images,
            outcome=release.outcome.value,
            rollback_to=_RESTART if release.is_restart else release.rollback_to,
            project=_Project.of(release.project) if release.project else None,
            replaced=release.replaced,
            removed=release.removed,
            hosts=release.hosts,
            completed=release.completed,
        )

    def read(self) -> Release:
        return Release(
            number=self.number,
            time=self.time,
            person=self.person,
            commit=self.commit,
            images=self.images,
            outcome=Outcome(self.outcome),
            rollback_to=self.rollback_to or None,
            is_restart=self.rollback_to == _RESTART,
            project=self.project.read() if self.project else None,
            replaced=self.replaced,
            removed=self.removed,
            hosts=self.hosts,
            completed=self.completed,
        )


@dataclass(frozen=True, slots=True)
class _Layout:
    first_host: str
    urls: dict[str, str]
    data_hosts: dict[str, tuple[str, ...]]
    paths: dict[str, dict[str, str]]

    @classmethod
    def of(cls, layout: Layout) -> _Layout:
        return cls(layout.first_host, layout.urls, layout.data_hosts, layout.paths)

    def read(self) -> Layout:
        return Layout(self.first_host, self.urls, self.data_hosts, self.paths)


@dataclass(frozen=True, slots=True)
class _History:
    version: int
    serial: int
    layout: _Layout
    releases: tuple[_Release, ...]


_FORMAT: Final = TypeAdapter(_History)


def text_of(history: History) -> str:
    stored = _History(VERSION, history.serial, _Layout.of(history.layout), tuple(map(_Release.of, history.releases)))
    return _FORMAT.dump_json(stored, indent=1).decode()


def parse_history(content: bytes, where: str) -> History:
    """Read `history.json`. Raises Refused."""
    stored = parsed(_FORMAT, VERSION, content, where)
    return History(stored.serial, stored.layout.read(), tuple(release.read() for release in stored.releases))


def parsed[T](form: TypeAdapter[T], version: int, content: bytes, where: str) -> T:
    """Read a file of a project's folder. Raises Refused, whose message never quotes the content."""
    try:
        fields = json.loads(content)
        if fields["version"] > version:
            raise Refused(f"{where} was written by a newer rosterctl: upgrade yours")
        return form.validate_python(fields)
    except ValueError, LookupError, TypeError:
        raise Refused(f"{where} is damaged: copy it from another host of the project, or move it away") from None
