"""Keeps the sites of the projects closed that `policy.open_projects` lacks. Pure.

Their declarations count all the same, so their routes lead to 503 and not to another service.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace

from rosterd.members.hosts import place_of, project_of
from rosterd.members.table import Matching, Table
from rosterd.model import Member, Status
from rosterd.services.declared.removals import without_room_to_wait
from rosterd.services.spec import ServiceSettings
from rosterd.services.table import ServiceError, ServiceTable, Source


def without_closed_projects(
    table: ServiceTable, open_projects: Collection[str], members: Table, served: Mapping[str, Collection[str]]
) -> ServiceTable:
    """Return the table with their members barred. One that has gone counts while it has a server."""
    if "*" in open_projects:
        return table
    declared = Matching(service for service in table.services if service.source == "declared")
    barred: dict[tuple[str, str], list[str]] = {}
    for name, entry in members.entries.items():
        member = entry.subject
        if not isinstance(member, Member):
            continue
        project = project_of(place_of(member)) or member.role or ""
        if project in open_projects:
            continue
        for service in declared.services_of(member.tags):
            if entry.status is Status.ALIVE or name in served.get(service.name, ()):
                barred.setdefault((service.name, project), []).append(name)
    errors = tuple(_error(service, project, names) for (service, project), names in sorted(barred.items()))
    closed = {error.service for error in errors}

    def settled(service: ServiceSettings) -> ServiceSettings:
        return without_room_to_wait(service) if service.name in closed else service

    sources = (replace(source, services=tuple(map(settled, source.services))) for source in table.sources)
    return ServiceTable((*sources, Source(errors=errors)))


def _error(service: str, project: str, members: Collection[str]) -> ServiceError:
    reason = f"{project} is closed by policy.open_projects, since a lost balancer's settings may have protected it"
    remedy = f"run `rosterctl setup` in its folder, or `rosterctl setup --open {project}` in another project's"
    return ServiceError(service, tuple(sorted(members)), reason, remedy, bars=True)
