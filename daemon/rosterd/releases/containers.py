"""Relates the containers of a Compose service to the members of the cluster. Pure."""

from collections.abc import Collection, Iterable, Mapping
from string import digits
from typing import Final

from rosterd.model import Member
from rosterd.values import as_clients_send
from rosterd_node.shared import declaration
from rosterd_node.shared.deploy_protocol import Container
from rosterd_node.shared.tags import CONTAINER, REGISTRAR

STARTING: Final = "starting"
UNHEALTHY: Final = "unhealthy"


def member_of(container: Container, members: Collection[Member]) -> Member | None:
    """Return its member. A registrar names that after the container, and an agent inside after the host name."""
    named = [each for each in members if each.node.partition("@")[0] in (container.name, container.hostname)]
    # One Compose project has the same names on every host, and Docker gives out the same addresses there.
    # A container may also have been renamed since it joined.
    by_id = [each for each in members if container.id == each.tags.get(CONTAINER)]
    by_mark = [each for each in named if container.id in each.tags.get(REGISTRAR, "")]
    by_address = [each for each in named if "@" not in each.node and str(each.address) in container.addresses]
    unmarked = [each for each in named if REGISTRAR not in each.tags]
    found = by_id or by_mark or by_address or unmarked
    return found[0] if len(found) == 1 else None


def has_crashed(container: Container) -> bool:
    """One that runs after a single restart may yet come up."""
    return not container.is_running or container.is_restarting or container.restarts > 1


def refs_of(containers: Iterable[Container]) -> tuple[str, ...]:
    return tuple(each.ref for each in containers)


def replicas_elsewhere(own: Collection[Member], members: Iterable[Member]) -> list[str]:
    """Return the nodes of other containers that have the Compose project, service and site of one of `own`."""
    services = {_compose_service(each) for each in own}
    others = (each for each in members if REGISTRAR in each.tags and each not in own)
    replicas = (each for each in others if _compose_service(each) in services)
    names = {name for each in own for name in names_in(each.tags)}
    return sorted(each.node for each in replicas if not names_in(each.tags) or names.intersection(names_in(each.tags)))


def names_in(tags: Mapping[str, str]) -> tuple[str, ...]:
    """Return names by which the site of these tags can be asked, whole ones first."""
    try:
        site = declaration.parse({"role": "site", "hosts": tags["hosts"]}, as_clients_send)
    except KeyError, declaration.DeclarationError:
        return ()
    names = site.hosts if site else ()
    return tuple(name.replace("*", "www") for name in sorted(names, key=lambda name: ("*" in name, name)))


def _compose_service(member: Member) -> str:
    """Return `shop-app-` for `shop-app-1@web2`."""
    return member.node.partition("@")[0].rstrip(digits)
