"""Finds the services on which nothing relies, such as a backup. Pure.

A release may stop or leave out such a service by itself, so every doubt counts against it.
"""

import re
from typing import Final

from rosterd_ctl.project.graphs import inverted
from rosterd_ctl.project.guesses import database_ports
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind, Project, Service, project_index

_HOST: Final = re.compile(r"(?:@|//|host[= ]|-h )([\w.-]+)|([\w.-]+):\d")
"""A bare word of a command is no host: `restic backup` does not name the service `backup`."""


def is_auxiliary(project: Project, name: str) -> bool:
    """Return whether a project has this service as data, and nothing relies on it. Any port may have a client."""
    service = project.services.get(name)
    if service is None or service.kind is not Kind.DATA:
        return False
    has_port = service.offered_ports or service.definition.get("ports") or service.definition.get("expose")
    return not has_port and stands_alone(project, service)


def stands_alone(project: Project, service: Service) -> bool:
    """Return whether a service has no route and no database's port, and no other service names it."""
    if has_route(service.labels) or database_ports(service):
        return False
    namers = _namers(project)
    return all(namer == service.name for name in _host_names(service) for namer in namers.get(name, ()))


def _host_names(service: Service) -> set[str]:
    definition = service.definition
    names = {service.name, definition.get("container_name", ""), definition.get("hostname", "")}
    for network in definition.get("networks", {}).values():
        names.update((network or {}).get("aliases", ()))
    return names - {""}


@project_index
def _namers(project: Project) -> dict[str, list[str]]:
    return inverted({name: _possible_hosts(service) for name, service in project.services.items()})


def _possible_hosts(service: Service) -> set[str]:
    """Return all words of a definition that may be the name of another service."""
    definition = service.definition
    values = list(service.environment.values())
    words = {*service.used_names, *service.attached_to}
    words.update(link.partition(":")[0] for link in definition.get("links", ()))
    words.update(item.strip() for value in values for item in value.split(","))
    for text in (*values, _line(definition.get("entrypoint", ())), _line(definition.get("command", ()))):
        words.update(found[1] or found[2] for found in _HOST.finditer(text))
    return words


def _line(command: str | list[str]) -> str:
    return command if isinstance(command, str) else " ".join(command)
