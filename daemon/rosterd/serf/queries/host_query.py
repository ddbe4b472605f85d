"""The Serf query by which a command learns which service an operator means: by its name, or by a host name.

The payload is what the operator typed. The response has the names of services, separated by commas.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from rosterd.serf.queries.maintenance_query import NAME

QUERY: Final = "rosterd-service-of"

MAX_SERVICES: Final = 10

_NONE: Final = b"-"
"""The response if no service matches: Serf treats an empty response as no response."""


def response_of(hosts: Mapping[str, Iterable[str]], payload: bytes) -> bytes:
    """Return the services that a query names; `hosts` has the host names of each service.

    The name of a service takes precedence over another service's host name.
    """
    wanted = payload.decode("ascii", "replace")
    if wanted in hosts:
        return payload
    wanted_host = wanted.lower().rstrip(".")
    services = sorted(service for service, names in hosts.items() if wanted_host in map(str.lower, names))
    return ",".join(services[:MAX_SERVICES]).encode() or _NONE


def services_in(response: bytes) -> list[str]:
    return [name for name in response.decode("ascii", "replace").split(",") if NAME.fullmatch(name)]
