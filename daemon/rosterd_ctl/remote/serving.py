"""What the balancers make of a project's containers, as values. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

SHORT_ID: Final = 12
"""The balancers know a container by so many characters of its id."""


@dataclass(frozen=True, slots=True)
class Server:
    """A container that a balancer knows, also if its host is down. `service` is its name in the Compose file."""

    id: str
    host: str
    service: str
    served_by: frozenset[str] = frozenset()
    """The balancers on which it passes its health check, and may get requests."""
    ignored_by: frozenset[str] = frozenset()
    """The balancers whose settings have no service for it."""
    is_closed: bool = False
    """A person has drained it, or has put it or its site into maintenance."""
    is_drained: bool = False
    """It is closed by a state of its own or of its host, which a new container would not have."""
    problem: str = ""
    """Why a balancer does not serve it."""
    is_retired: bool = False
    """It never gets a request again, so no release can use it. It may have been removed since."""
    urls: tuple[str, ...] = ()
    """Where clients reach its sites."""


@dataclass(frozen=True, slots=True)
class Stranger:
    """A container of another project that a balancer knows."""

    project: str
    host: str
    tags: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Serving:
    """`balancers` are those that have answered, and `silent` has the reason for each of the others."""

    servers: tuple[Server, ...] = ()
    balancers: frozenset[str] = frozenset()
    silent: Mapping[str, str] = field(default_factory=dict)
    alive_hosts: frozenset[str] = frozenset()
    ignored_labels: tuple[str, ...] = ()
    """A sentence for each label of a site that this rosterctl knows, and that has no effect on a balancer."""
    strangers: tuple[Stranger, ...] = ()

    def urls_of(self, service: str) -> list[str]:
        servers = (server for server in self.servers if server.service == service)
        return list(dict.fromkeys(url for server in servers for url in server.urls))

    def closed_reason(self, service: str) -> str:
        """Return the drain or maintenance of a service that has no ready server; empty for any other service."""
        servers = [server for server in self.servers if server.service == service]
        if any(server.served_by for server in servers):
            return ""
        return next((server.problem for server in servers if server.is_closed), "")

    def server(self, container_id: str) -> Server | None:
        return next((server for server in self.servers if server.id == container_id[:SHORT_ID]), None)
