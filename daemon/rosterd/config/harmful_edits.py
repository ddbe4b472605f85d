"""Valid settings that would take traffic from the present members, probably by accident. Pure.

Such an edit is rejected. Each error says how to write the same thing on purpose, so that no member can hold one up.
"""

from __future__ import annotations

from collections.abc import Collection

from rosterd.config.revision import ConfigRevision
from rosterd.members.table import Table
from rosterd.policy.candidates import moved_servers
from rosterd.services.blocks import ANY_HOST, DeclaredService
from rosterd.services.routes import enclosing_hosts
from rosterd.settings import Settings

MAX_NAMES = 5


def harm_of(applied: ConfigRevision, edited: ConfigRevision, table: Table) -> str:
    """Return an error, or an empty text."""
    if applied.settings.declared or edited.settings.declared:
        roles = {member.role for member in table.members()}
        if lost := _lost_default(applied.settings, edited.settings, roles) or _lost_sites(
            applied, edited.settings, roles
        ):
            return lost
    return moved_servers(applied.ports, edited.ports, table.members())


def _lost_default(old: Settings, new: Settings, roles: Collection[str | None]) -> str:
    """A first block removes the default service, which nobody has written."""
    if "services" in old.model_fields_set | new.model_fields_set or new.services:
        return ""
    if not any(service.match["role"] in roles for service in old.services):
        return ""
    return (
        "declared: with a block there is no default service, but members serve in nodes: add a section [[services]] "
        'with name = "nodes" to keep it, or write services = [] at the top of the file'
    )


def _lost_sites(applied: ConfigRevision, new: Settings, roles: Collection[str | None]) -> str:
    """A list of blocks replaces the one before, which may be in another file."""
    named = {"" if host == ANY_HOST else host.lower() for each in (*new.declared, *new.services) for host in each.hosts}
    named.update(host.lower() for each in new.services for host in each.redirect_from)
    taken = {role for each in new.services for role in (each.name, each.match.get("role"))}
    sites = (each for each in applied.services if isinstance(each, DeclaredService) and each.name in roles)
    routes = (route for each in sites if each.name not in taken for route in each.routes)
    lost = [f"{host}{path}" for host, path in routes if named.isdisjoint(enclosing_hosts(host))]
    if not lost:
        return ""
    shown = ", ".join(lost[:MAX_NAMES]) + (f" and {len(lost) - MAX_NAMES} more" if lost[MAX_NAMES:] else "")
    return (
        f"declared: no block would match {shown}, which members serve: add a block that allows them, such as "
        'hosts = ["*"]; to close them on purpose, give that block max_services = 0'
    )
