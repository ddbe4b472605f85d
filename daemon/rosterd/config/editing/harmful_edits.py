"""Valid settings that would take traffic from the present members, probably by accident. Pure.

Such an edit is rejected. Each error says how to write the same thing on purpose, so that no member can hold one up.
"""

import re
from collections.abc import Collection, Iterable, Sequence

from rosterd.config.revision import ConfigRevision
from rosterd.escaping import first_few
from rosterd.members.table import Table
from rosterd.model import Member
from rosterd.policy.candidates import Ports, moved_servers
from rosterd.services.declared.blocks import ANY_HOST, Block, DeclaredService, mismatch
from rosterd.services.keys import listed
from rosterd.services.routes import DEFAULT, Route, Router, enclosing_hosts
from rosterd.settings import ServiceSettings, Settings
from rosterd_node.hosts.listing import TARGET
from rosterd_node.shared.sites import tags_in
from rosterd_node.shared.tags import PORT_SOURCE

MAX_NAMES = 5

_Sites = Sequence[tuple[DeclaredService, Sequence[Member]]]
"""The declared services that have members, each with these."""


def harm_of(applied: ConfigRevision, edited: ConfigRevision, table: Table) -> str:
    """Return an error, or an empty text."""
    if applied.settings.declared or edited.settings.declared:
        roles = {member.role for member in table.members()}
        if lost := _lost_default(applied.settings, edited.settings, roles) or _lost_set(applied, edited, table):
            return lost
    return harm_to_services(applied.ports, edited, table)


def harm_to_services(applied: Ports, edited: ConfigRevision, table: Table) -> str:
    """Return the errors that follow from the present services alone, which a command can read from the status."""
    sites = _served_sites(applied, table)
    if sites and (harm := _lost_sites(sites, edited.settings) or _taken_sites(sites, applied, edited.settings)):
        return harm
    if harm := _emptied_sites(sites, edited.settings):
        return harm
    return _mixed_up_ports(sites, applied, edited.settings) or moved_servers(applied, edited.ports, table.members())


def _served_sites(applied: Ports, table: Table) -> _Sites:
    declared = {each.name: each for each in applied.matching.services if isinstance(each, DeclaredService)}
    members: dict[str, list[Member]] = {}
    for member in table.members() if declared else ():
        for service in applied.matching.services_of(member.tags):
            members.setdefault(service.name, []).append(member)
    return [(site, members[name]) for name, site in declared.items() if name in members]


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


def _lost_set(applied: ConfigRevision, edited: ConfigRevision, table: Table) -> str:
    """A set that stays can be changed at will, so this keeps no rule from changing."""
    if not (removed := applied.rulebook.sets.keys() - edited.rulebook.sets.keys()):
        return ""
    for site, members in _served_sites(applied.ports, table):
        asked = {name for each in members for name in listed(tags_in(each.tags, site.declared_as).get("rules", ""))}
        if lost := sorted(asked & removed):
            return (
                f"rules: without [rules.{lost[0]}], {site.name} would respond with 503, since its members name that "
                "set: keep it until their tag rules has changed"
            )
    return ""


def _lost_sites(sites: _Sites, new: Settings) -> str:
    """A list of blocks replaces the one before, which may be in another file."""
    named = {"" if host == ANY_HOST else host.lower() for each in (*new.declared, *new.services) for host in each.hosts}
    named.update(host.lower() for each in new.services for host in each.redirect_from)
    routes = (route for site, _ in sites if _taker_of(site, new) is None for route in site.routes)
    lost = [f"{host}{path}" for host, path in routes if named.isdisjoint(enclosing_hosts(host))]
    if not lost:
        return ""
    shown = first_few(lost, MAX_NAMES)
    return (
        f"declared: no block would match {shown}, which members serve: add a block that allows them, such as "
        'hosts = ["*"]; to close them on purpose, give that block max_services = 0'
    )


def _emptied_sites(sites: _Sites, new: Settings) -> str:
    """Return an error if a block's `match` admits no member of a site, as when it is written before the tags."""
    if not any(block.match for block in new.declared):
        return ""
    for site, members in sites:
        block = _block_of(site.routes[0], new)
        if block is None or block.max_services == 0 or _is_taken_over(site, new):
            continue
        if not any(block.admits(member.tags) for member in members):
            return (
                f"declared.match: {site.name} would lose all its members, such as {members[0].node}, since its block "
                f"{mismatch(block.match, members[0].tags)}: set the tags first; to close the site on purpose, give "
                "its name a [[declared]] block with max_services = 0"
            )
    return ""


def _taker_of(site: DeclaredService, new: Settings) -> ServiceSettings | None:
    """Return the configured service after which the members of a site can no longer declare it."""
    names = {site.name, site.declared_as, site.match["role"]}
    return next((each for each in new.services if not names.isdisjoint((each.name, each.match.get("role")))), None)


def _taken_sites(sites: _Sites, applied: Ports, new: Settings) -> str:
    """A configured service for a site's role ends the site, unless the settings serve its routes from then on."""
    taken = [(site, members, taker) for site, members in sites if (taker := _taker_of(site, new))]
    if not taken:
        return ""
    # That the first service stands in for a missing default is no intention to serve a site.
    router = Router(new.services, new.proxy.unrouted)
    ports = Ports(new.services)
    by_name = {each.name: each for each in new.services}
    for site, members, taker in taken:
        for route in site.routes:
            found, name = next(iter(router.matching(*route)), (DEFAULT, None))
            heir = by_name.get(name or "")
            serving = [each for each in members if heir and heir.matches(each.tags)]
            if heir is None or (not serving and found == DEFAULT):
                if not _is_given_up(route, new):
                    return _would_end(site, route, taker)
            elif moved := _moved(site, heir, serving, applied, ports):
                return moved
    return ""


def _mixed_up_ports(sites: _Sites, applied: Ports, new: Settings) -> str:
    """A configured service takes the tag `port` of each member that it matches, by whichever tag."""
    staying = [(site, members) for site, members in sites if not _is_taken_over(site, new)]
    if not staying:
        return ""
    ports = Ports((*new.services, *(site for site, _ in staying)))
    for site, members in staying:
        for member in members:
            before = {(each.name, each.port) for each in applied.matching.services_of(member.tags)}
            for service in ports.matching.services_of(member.tags):
                if (service.name, service.port) in before:
                    continue
                was = applied.port_of(member, site)
                now = ports.port_of(member, site)
                if was != now:
                    return (
                        f"services: {service.name} would move {site.name}/{member.node} from port {was} to {now}: "
                        f"{_labels_for(service)}; or give the member the tags port.{site.name}={was} and "
                        f"port.{service.name}={service.port}"
                    )
                if reached := _other_port(member, service, ports):
                    return (
                        f"services: {service.name} would reach {member.node} at port {reached}, which is that of "
                        f"{site.name}: {_labels_for(service)}; or add rosterd.port.{service.name}={service.port}"
                    )
    return ""


def _is_taken_over(site: DeclaredService, new: Settings) -> bool:
    hosts = {host.lower() for each in new.services for host in each.hosts}
    return _taker_of(site, new) is not None or all(route.host in hosts for route in site.routes)


def _other_port(member: Member, service: ServiceSettings, ports: Ports) -> str:
    """Return the application's port if the tag `port` would replace the one that the service names."""
    if "port" not in service.model_fields_set or f"port.{service.name}" in member.tags:
        return ""
    reached = str(ports.port_of(member, service))
    if member.is_listed:
        reached = member.tags.get(TARGET, "").rpartition(":")[2]
    return "" if reached == str(service.port) else reached


def _is_given_up(route: Route, new: Settings) -> bool:
    if any(route.host in each.redirect_from for each in new.services):
        return True
    block = _block_of(route, new)
    return block is not None and block.max_services == 0


def _block_of(route: Route, new: Settings) -> Block | None:
    blocks = {"" if host == ANY_HOST else host: block for block in new.declared for host in block.hosts}
    return next((blocks[each] for each in enclosing_hosts(route.host) if each in blocks), None)


def _would_end(site: DeclaredService, route: Route, taker: ServiceSettings) -> str:
    role = site.match["role"]
    return (
        f"services: {taker.name} would end {route.host}{route.path}, since members cannot declare a site with the role "
        f"{role} while the settings have it: {_labels_for(taker)}. Or write the site under [[services]] too; to close "
        "it on purpose, give its name a [[declared]] block with max_services = 0"
    )


def _labels_for(service: ServiceSettings) -> str:
    """Return the labels that do what this service was probably meant to."""
    site = "admin" if service.name == service.match.get("role") else re.sub(r"^[^A-Za-z]+|\.", "", service.name)
    values = {"hosts": ",".join(service.hosts), "paths": ",".join(service.paths), "port": service.port}
    labels = " and ".join(f"rosterd.{site or 'admin'}.{key}={value}" for key, value in values.items() if value)
    if not service.hosts and not service.paths:
        labels = f"rosterd.{site or 'admin'}.hosts=NAME and {labels}"
    return f"for a second site, remove that service and add the labels {labels}"


def _moved(site: DeclaredService, heir: ServiceSettings, members: Iterable[Member], old: Ports, new: Ports) -> str:
    """A port that the service names is meant. Without one, the site must keep its port."""
    if "port" in heir.model_fields_set:
        return ""
    for member in members:
        was = old.port_of(member, site)
        now = new.port_of(member, heir)
        if was != now:
            other = new.owner_of_plain(member, heir)
            alternative = f"; or, {_labels_for(other)}" if other else ""
            return (
                f"services: this edit would move {site.name}/{member.node} from port {was} to {now}: write "
                f"port = {was} in the service {heir.name}{alternative}"
            )
        if PORT_SOURCE in member.tags and not member.is_listed and was != heir.port:
            return (
                f"services: {member.node} has port {was} from its image only while it has the label rosterd.hosts or "
                f"rosterd.paths, and would then move to {heir.port}: write port = {was} in the service {heir.name}"
            )
    return ""
