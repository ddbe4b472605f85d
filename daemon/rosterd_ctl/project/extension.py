"""The keys of `x-rosterd`, at the top of a Compose file and in a service. Pure.

A key is a field of one of the two classes, with the function that checks its value. Compose itself accepts anything
below `x-`, so a typing error would otherwise send a release to this machine.
"""

import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from difflib import get_close_matches
from typing import Any

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.model import APP, EXTENSION, Document, Kind

Parser = Callable[[str, object], object]
"""Takes a key's full name and its value, in which every scalar is text. Returns the typed value, or raises Refused."""


def _key(parse: Parser, default: Callable[[], object]) -> Any:  # noqa: ANN401  as `field` itself
    return field(default_factory=default, metadata={"parse": parse})


def _parse_hosts(name: str, value: object) -> tuple[str, ...]:
    if not isinstance(value, list) or not _are_distinct_words(value):
        raise Refused(f"{name} needs a list of different hosts, such as [ssh://web1, ssh://web2]")
    return tuple(value)


def _parse_addresses(name: str, value: object) -> dict[str, str]:
    if not isinstance(value, dict) or not _are_distinct_words(list(value.values())):
        raise Refused(f"{name} needs a different address for each host, such as `ssh://web1: 10.8.0.1`")
    return value


def _parse_services(name: str, value: object) -> tuple[str, ...]:
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise Refused(f"{name} needs a list of services, such as [db, redis], or [] for none")
    return tuple(dict.fromkeys(value))  # several Compose files may each list a service


def _parse_accepted(name: str, value: object) -> tuple[str, ...]:
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise Refused(f"{name} needs a list of ids and paths, such as [open-port, /app/static]")
    if patterns := [item for item in value if "*" in item]:
        raise Refused(f"{name} has {patterns[0]}, but knows no patterns: write a file, or a folder for all below it")
    return tuple(posixpath.normpath(f"/{item.lstrip('/')}") if item.startswith("/") else item for item in value)


def _parse_kind(name: str, value: object) -> str:
    return _parse_choice(name, value, (APP, *Kind))


def _parse_flag(name: str, value: object) -> bool:
    return _parse_choice(name, value, ("true", "false")) == "true"


def _parse_choice(name: str, value: object, choices: Sequence[str]) -> str:
    if value not in choices:
        raise Refused(f"{name} is {value!r}: write one of {', '.join(choices)}")
    return str(value)


def _are_distinct_words(values: list[object]) -> bool:
    for value in values:
        if not isinstance(value, str) or not re.fullmatch(r"[^\s,]+", value):
            return False
    return bool(values) and len(set(values)) == len(values)


@dataclass(frozen=True, slots=True)
class ProjectKeys:
    """`x-rosterd` at the top of the file."""

    hosts: tuple[str, ...] = _key(_parse_hosts, tuple)
    balancers: tuple[str, ...] = _key(_parse_hosts, tuple)
    addresses: Mapping[str, str] = _key(_parse_addresses, dict)
    """The address of a host in the cluster, by its URL."""
    data: tuple[str, ...] | None = _key(_parse_services, lambda: None)
    """The data services. Without the key, they are guessed."""


@dataclass(frozen=True, slots=True)
class ServiceKeys:
    """`x-rosterd` in a service. What a rollback needs of it also goes into `model.StoredOptions`."""

    hosts: tuple[str, ...] = _key(_parse_hosts, tuple)
    kind: str = _key(_parse_kind, str)
    snapshot: bool | None = _key(_parse_flag, lambda: None)
    accept: tuple[str, ...] = _key(_parse_accepted, tuple)
    """The ids of the findings that are meant, and the paths that may end with its container."""


def parse_project_keys(document: Document) -> ProjectKeys:
    """Return the keys at the top of a Compose file. Raises Refused."""
    return _parse(ProjectKeys, document, where="")


def parse_service_keys(name: str, service: Document) -> ServiceKeys:
    """Return the keys of one service. Raises Refused."""
    return _parse(ServiceKeys, service, where=f"{name}: ")


def _parse[Keys: (ProjectKeys, ServiceKeys)](model: type[Keys], section: Document, where: str) -> Keys:
    for key in section.keys() - {EXTENSION}:
        if get_close_matches(key.lower(), [EXTENSION, "x-rosterctl"], cutoff=0.85):
            raise Refused(f"{where}{key} is not known: write {EXTENSION}")
    written = section.get(EXTENSION, {})
    if not isinstance(written, dict):
        raise Refused(f"{where}{EXTENSION} needs keys, such as `hosts: [ssh://web1]`")

    parsers = {key.name: key.metadata["parse"] for key in fields(model)}
    values = {}
    for key, value in written.items():
        name = f"{where}{EXTENSION}.{key}"
        if key not in parsers:
            raise Refused(f"{name} is not known: use {', '.join(parsers)}")
        values[key] = parsers[key](name, value)
    return model(**values)
