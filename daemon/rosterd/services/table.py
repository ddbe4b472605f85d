"""The service table: the services of all sources, which is all that later stages know of where they come from. Pure.

The settings are the first source, since the default route and the tag `port` go to the first service that fits. A
mistake in the settings rejects the edit as a whole. Any later source reports an error for one service instead, so that
one bad tag holds up no other site.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from rosterd.model import ServerKey
from rosterd.services.routes import Fences
from rosterd.services.spec import ServiceSettings


@dataclass(frozen=True, slots=True)
class Refusal:
    reason: str
    remedy: str
    missing_sets: tuple[str, ...] = ()
    """The rule sets that a member names, and the settings lack."""
    setting: str = "declared.hosts"


@dataclass(frozen=True, slots=True)
class ServiceError:
    """Why a service does not get what `members` declare. If `bars`, they have no server in it, unless `spared`."""

    service: str
    members: tuple[str, ...]
    reason: str
    remedy: str
    bars: bool = False
    spared: frozenset[str] = frozenset()
    missing_sets: tuple[str, ...] = ()
    setting: str = "declared.hosts"

    @property
    def is_not_admitted(self) -> bool:
        return self.setting == "declared.match"

    @property
    def text(self) -> str:
        return f"{self.reason}: {self.remedy}" if self.remedy else self.reason


@dataclass(frozen=True, slots=True)
class Source:
    """What one source contributes. It has avoided the names and routes of the sources before it."""

    services: tuple[ServiceSettings, ...] = ()
    errors: tuple[ServiceError, ...] = ()
    fences: Fences = field(default_factory=dict)


@dataclass(frozen=True)
class ServiceTable:
    sources: tuple[Source, ...] = ()

    @classmethod
    def of(cls, configured: tuple[ServiceSettings, ...], *others: Source) -> ServiceTable:
        return cls((Source(configured), *others))

    @cached_property
    def services(self) -> tuple[ServiceSettings, ...]:
        return tuple(service for source in self.sources for service in source.services)

    @cached_property
    def by_name(self) -> Mapping[str, ServiceSettings]:
        return {service.name: service for service in self.services}

    @cached_property
    def fences(self) -> Fences:
        return {route: owner for source in self.sources for route, owner in source.fences.items()}

    @cached_property
    def errors(self) -> tuple[ServiceError, ...]:
        return tuple(error for source in self.sources for error in source.errors)

    @cached_property
    def barred(self) -> frozenset[ServerKey]:
        """The members that have no server in a service, because what they declare is refused."""
        barring = (error for error in self.errors if error.bars)
        return frozenset((each.service, name) for each in barring for name in each.members if name not in each.spared)


def withholding(table: ServiceTable, canaries: Collection[str]) -> ServiceTable:
    """Return the table with these canaries at 0 %, which is all that later stages know of a rollback."""
    if not canaries:
        return table
    configured, *others = table.sources
    zero = {"canary_percent": 0.0}
    services = tuple(each.model_copy(update=zero) if each.name in canaries else each for each in configured.services)
    return ServiceTable((replace(configured, services=services), *others))
