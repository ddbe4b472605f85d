"""The default health check, and what replaces it for an application that responds to it with 401. Pure."""

from collections.abc import Collection
from dataclasses import replace

from rosterd.model.memo import once_for_each
from rosterd.services.spec import ServiceSettings
from rosterd.services.table import ServiceTable


def has_default_check(service: ServiceSettings) -> bool:
    """True if the check sends a request that the operator has not chosen."""
    check = service.check
    is_chosen = check.path or check.status or check.overdue_s or check.method != "GET"
    return service.mode == "http" and check.type == "request" and not is_chosen


def only_connecting(table: ServiceTable, names: Collection[str]) -> ServiceTable:
    """Return the table in which these services have a connect check in place of the default one."""
    if not names:
        return table
    sources = []
    for source in table.sources:
        services = tuple(_connecting(each) if each.name in names else each for each in source.services)
        sources.append(replace(source, services=services))
    return ServiceTable(tuple(sources))


def _connecting(service: ServiceSettings) -> ServiceSettings:
    return _with_connect_check(service) if has_default_check(service) else service


@once_for_each
def _with_connect_check(service: ServiceSettings) -> ServiceSettings:
    return service.model_copy(update={"check": service.check.model_copy(update={"type": "connect"})})
