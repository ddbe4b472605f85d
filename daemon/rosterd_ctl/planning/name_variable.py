"""Decides what `${COMPOSE_PROJECT_NAME}` means if -p gives another name than the shell or `.env`. Pure.

It means the name after -p. But Compose 2.26 takes the other one, and so does each version within `.env`. A project
that was released in that way keeps its definitions, and whichever Compose deploys it, its data stays where it is.
"""

import posixpath
from collections.abc import Collection, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass

from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.history import History

Setting = tuple[str, str]
"""A value of a Compose file, with its nearest key."""


@dataclass(frozen=True, slots=True)
class Reading:
    """A Compose file with its variables filled in: resolved, and with its paths as they were written."""

    config: Document
    written: Document

    @property
    def settings(self) -> set[Setting]:
        return {*_settings_in(self.config), *_settings_in(self.written)}


def was_released_as(unaided: Reading, named: Reading, hosts: Sequence[HostState], history: History) -> bool:
    """Return whether the hosts have a value that only Compose's own reading has."""
    recorded = _recorded_places(named.config["services"], hosts, history)
    for service in history.services.values():
        recorded.update(_settings_in(service.container_definition))
        recorded.add(("image", service.image.name))
    for host in hosts:
        for container in host.containers:
            recorded.update(container.environment.items(), container.labels.items())
    return not recorded.isdisjoint(unaided.settings - named.settings)


def with_recorded_places(
    reading: Reading, alternatives: Sequence[Reading], hosts: Sequence[HostState], history: History
) -> Reading:
    """Return a reading with those volumes, paths and networks of the alternatives that the project has in its place."""
    recorded = _recorded_places(reading.config["services"], hosts, history)
    result = deepcopy(reading)
    for alternative in alternatives:
        other_places = dict(_places(alternative))
        for position, (resolved, written) in _places(result):
            if position not in other_places or _location(written) in recorded:
                continue
            other_resolved, other_written = other_places[position]
            if _location(other_written) in recorded:
                resolved.update(other_resolved)
                written.update(other_written)
    return result


def _places(reading: Reading) -> Iterator[tuple[tuple[str, ...], tuple[Document, Document]]]:
    """Yield each volume, network and bind mount by its position in the file, as it is resolved and as it is written."""
    for section in ("volumes", "networks"):
        for key, resolved in reading.config.get(section, {}).items():
            yield (section, key), (resolved, reading.written[section][key])
    for name, service in reading.config["services"].items():
        mounts = zip(service.get("volumes", ()), reading.written["services"][name].get("volumes", ()), strict=True)
        for resolved, written in mounts:
            if resolved["type"] == "bind":
                yield ("services", name, resolved["target"]), (resolved, written)


def _location(place: Document) -> Setting:
    return ("source", posixpath.normpath(place["source"])) if "source" in place else ("name", place["name"])


def _recorded_places(services: Collection[str], hosts: Sequence[HostState], history: History) -> set[Setting]:
    """Return the volumes, paths and networks that the project's containers have, or had before a `down`."""
    sources = {mount.source for service in history.services.values() for mount in service.mounts}
    networks = {network["name"] for network in history.current.networks.values()} if history.current else set()
    for host in hosts:
        for name in services:
            sources.update(host.data.get(name, {}).values())
        for container in host.containers:
            sources.update(mount.source for mount in container.mounts.values())
            networks.update(container.networks)
    return {("source", source) for source in sources} | {("name", name) for name in sources | networks}


def _settings_in(value: object, key: str = "") -> Iterator[Setting]:
    if isinstance(value, dict):
        for inner_key, inner in value.items():
            yield from _settings_in(inner, inner_key)
    elif isinstance(value, list):
        for item in value:
            yield from _settings_in(item, key)
    elif isinstance(value, str) and key in ("source", "file"):
        yield "source", posixpath.normpath(value)
    elif isinstance(value, str):
        yield key, value
