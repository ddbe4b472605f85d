"""The containers of a Compose service, as `rosterd-deploy` reports them. Pure.

A report is one word for each container, so that it survives `ssh` and any other command in the variable ROSTERD:

    HOST,ID,NAME,HOSTNAME,RUNNING,RESTARTS,HEALTH,ADDRESS+ADDRESS+,TRY,FALLBACK

HOST numbers the engines from 0. The last two are the labels `rosterd.try` and `rosterd.fallback`, percent-encoded. A
host whose engine does not respond has the word `HOST,lost`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from string import digits
from typing import Final
from urllib.parse import unquote_plus

from rosterd.model import Member
from rosterd.values import as_clients_send
from rosterd_node import declaration
from rosterd_node.tags import CONTAINER, REGISTRAR

STARTING: Final = "starting"
UNHEALTHY: Final = "unhealthy"


@dataclass(frozen=True, slots=True)
class Container:
    host: int
    id: str
    name: str
    hostname: str = ""
    is_running: bool = True
    restarts: int = 0
    health: str = ""
    """The result of Docker's HEALTHCHECK; empty without one."""
    addresses: tuple[str, ...] = ()
    try_label: str = ""
    fallback_label: str = ""

    @property
    def ref(self) -> str:
        """Names it to the script."""
        return f"{self.host}:{self.id}"

    def member_among(self, members: Collection[Member]) -> Member | None:
        """Return its member. A registrar names that after the container, and an agent inside after the host name."""
        named = [each for each in members if each.node.partition("@")[0] in (self.name, self.hostname)]
        # One Compose project has the same names on every host, and Docker gives out the same addresses there.
        # A container may also have been renamed since it joined.
        by_id = [each for each in members if self.id == each.tags.get(CONTAINER)]
        by_mark = [each for each in named if self.id in each.tags.get(REGISTRAR, "")]
        by_address = [each for each in named if "@" not in each.node and str(each.address) in self.addresses]
        unmarked = [each for each in named if REGISTRAR not in each.tags]
        found = by_id or by_mark or by_address or unmarked
        return found[0] if len(found) == 1 else None


@dataclass(frozen=True, slots=True)
class Engines:
    """What the script has seen. `has_failed` is about its last command."""

    containers: tuple[Container, ...] = ()
    lost_hosts: frozenset[int] = frozenset()
    has_failed: bool = False
    is_interrupted: bool = False
    is_approved: bool = False
    """The whole project has passed, so that its sites may keep their new version."""

    @property
    def running(self) -> list[Container]:
        return [each for each in self.containers if each.is_running]

    def among(self, refs: Sequence[str]) -> list[Container]:
        return [each for each in self.containers if each.ref in refs]


def engines_in(
    words: Iterable[str], *, has_failed: bool = False, is_interrupted: bool = False, is_approved: bool = False
) -> Engines:
    """Raises ValueError. Fields that a later script appends are ignored."""
    containers, lost = [], set()
    # Docker's client 29 prints these two words as the address of a stopped container.
    for word in " ".join(words).replace("invalid IP", "").split():
        match word.split(","):
            case [host, "lost"]:
                lost.add(int(host))
            case [host, full_id, name, hostname, running, restarts, health, addresses, try_label, fallback_label, *_]:
                container = Container(
                    host=int(host),
                    id=full_id[:12],
                    name=name.removeprefix("/"),
                    hostname=hostname,
                    is_running=running == "true",
                    restarts=int(restarts),
                    health=health,
                    addresses=tuple(filter(None, addresses.split("+"))),
                    try_label=unquote_plus(try_label).strip(),
                    fallback_label=unquote_plus(fallback_label).strip(),
                )
                containers.append(container)
            case _:
                raise ValueError(f"{word!r:.100} describes no container")
    return Engines(tuple(containers), frozenset(lost), has_failed, is_interrupted, is_approved)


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
    except (KeyError, declaration.DeclarationError):
        return ()
    names = site.hosts if site else ()
    return tuple(name.replace("*", "www") for name in sorted(names, key=lambda name: ("*" in name, name)))


def _compose_service(member: Member) -> str:
    """Return `shop-app-` for `shop-app-1@web2`."""
    return member.node.partition("@")[0].rstrip(digits)
