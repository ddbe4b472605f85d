"""Declared services whose containers were stopped on purpose. Pure.

That all members have left proves nothing: so does a container that crashes, and a machine that never returns from a
reboot. Only a Docker host that is alive knows that none of its containers is meant to run.
"""

from dataclasses import replace

from rosterd.members.hosts import REMOVED, place_of
from rosterd.members.table import Table
from rosterd.model import Member
from rosterd.model.memo import once_for_each
from rosterd.services.declared.claims import Claims
from rosterd.services.spec import ServiceSettings
from rosterd.services.table import ServiceTable


def removed_services(members: Table, claims: Claims, mark: str = REMOVED) -> dict[str, float]:
    """Return the services all of whose known members have this mark, each with the time at which it became vacant."""
    vacant = {name: claim.vacant_since for name, claim in claims.items() if claim.vacant_since is not None}
    if not vacant:
        return {}
    by_role: dict[str | None, list[Member]] = {}
    for entry in members.entries.values():
        if isinstance(entry.subject, Member):
            by_role.setdefault(entry.subject.role, []).append(entry.subject)
    places: dict[str, set[str]] = {}
    for name, claim in claims.items():
        places.setdefault(claim.part_of or name, set()).update(claim.places)

    def is_removed(name: str) -> bool:
        claim = claims[name]
        role = claim.part_of or name
        of_other_parts = places[role] - claim.places
        own = [each for each in by_role.get(claim.site_of or role, ()) if place_of(each) not in of_other_parts]
        return bool(own) and all(each.is_listed and mark in each.tags for each in own)

    return {name: since for name, since in vacant.items() if is_removed(name)}


def without_futile_waits(table: ServiceTable, members: Table, claims: Claims, now: float) -> ServiceTable:
    """Return the table in which no request waits for a service that was removed more than its wait ago."""
    removed = removed_services(members, claims)
    if not removed:
        return table

    def settled(service: ServiceSettings) -> ServiceSettings:
        if service.name in removed and 0 < service.wait_for_server_s <= now - removed[service.name]:
            return without_room_to_wait(service)
        return service

    return ServiceTable(tuple(replace(each, services=tuple(map(settled, each.services))) for each in table.sources))


@once_for_each
def without_room_to_wait(service: ServiceSettings) -> ServiceSettings:
    """Unlike the time, this limit is only in the map, and so changes without a reload."""
    return service.model_copy(update={"max_waiting": 0})
