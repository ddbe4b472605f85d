"""Docker's list of containers, as the registrar reads it. No I/O."""

from __future__ import annotations

import re
import signal
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

STARTING = "starting"
HEALTHY = "healthy"

LIST_NOW = "rosterd-list-now"
"""An exec of this name, created but never started, has a host list a container before Docker calls it healthy.

`rosterctl` runs the HEALTHCHECK itself, and asks once that has passed, or while the site's requests are held. A label
would apply to every later start too.
"""

_COMPOSE = "com.docker.compose."
_HEALTH = re.compile(r"\((?:health: )?(starting|healthy|unhealthy)\)$")
"""The list has the result of HEALTHCHECK only in its text, such as `Up 5 seconds (health: starting)`."""


@dataclass(frozen=True, slots=True)
class Container:
    """A container of the engine, running or not.

    `networks` has its IPv4 address on each. `address` and `mark` are empty unless it runs on the registrar's network;
    `mark` changes with each start, as the ids of its network `endpoints` do. `health` is empty without a HEALTHCHECK.
    """

    id: str
    name: str
    labels: Mapping[str, str]
    state: str = "running"
    health: str = ""
    networks: Mapping[str, str] = field(default_factory=dict)
    address: str = ""
    mark: str = ""
    endpoints: frozenset[str] = frozenset()
    image: str = ""
    created_at: int = 0
    network_mode: str = ""

    @property
    def has_network(self) -> bool:
        """After a power loss, the engine lists a container that has ended with its last address."""
        return self.state in {"running", "paused"}

    @property
    def is_fit(self) -> bool:
        """True unless its HEALTHCHECK has yet to pass, or fails. A paused container is listed without its health."""
        return self.state == "running" and self.health in {"", HEALTHY}

    @property
    def project(self) -> str:
        """Its Compose project, if Compose has created it. An image that Compose has built has such a label too."""
        return self.labels.get(f"{_COMPOSE}project", "") if f"{_COMPOSE}container-number" in self.labels else ""

    @property
    def service(self) -> str:
        """Its service in `project`."""
        return self.labels.get(f"{_COMPOSE}service", "")

    @property
    def is_one_off(self) -> bool:
        """True if `docker compose run` has created it, with the labels of its service."""
        return self.labels.get(f"{_COMPOSE}oneoff") == "True"

    @property
    def is_registrar(self) -> bool:
        """True if it is of the registrar's image, as the agents are too."""
        return self.labels.get("org.opencontainers.image.title") == "rosterd registrar"


def containers_in(listed: Iterable[Mapping[str, Any]], network: str, owner: str) -> list[Container]:
    """Read the reply of the engine."""
    return [_container(one, network, owner) for one in listed if one["Names"]]


def _container(one: Mapping[str, Any], network: str, owner: str) -> Container:
    endpoints = (one.get("NetworkSettings") or {}).get("Networks") or {}
    networks = {name: endpoint.get("IPAddress") or "" for name, endpoint in endpoints.items()}
    # After a power loss, the engine lists a container that has ended with its last address.
    address = networks.get(network, "") if one["State"] in {"running", "paused"} else ""
    health = _HEALTH.search(one["Status"])
    return Container(
        id=one["Id"],
        name=min(one["Names"], key=lambda name: name.count("/")).lstrip("/"),  # the others are those of links
        labels=one["Labels"] or {},
        state=one["State"],
        health=health[1] if health else "",
        networks=networks,
        address=address,
        mark=f"{owner}/{endpoints[network]['EndpointID'][:12]}" if address else "",
        endpoints=frozenset(endpoint.get("EndpointID") or "" for endpoint in endpoints.values()),
        image=one.get("Image") or "",
        created_at=one.get("Created") or 0,
        network_mode=(one.get("HostConfig") or {}).get("NetworkMode") or "",
    )


def exposed_ports(described: Mapping[str, Any]) -> tuple[int, ...]:
    """Return the TCP ports that the description of an image or a container exposes."""
    ports = (
        re.fullmatch(r"([0-9]+)(?:/tcp)?", one) for one in (described.get("Config") or {}).get("ExposedPorts") or ()
    )
    return tuple(sorted({int(port[1]) for port in ports if port}))


def is_stop_signal(number: str, configured: str | None) -> bool:
    """Return whether the signal of a `kill` event is the container's stop signal, and not, say, one for a reload."""
    name = (configured or "TERM").upper().removeprefix("SIG")
    return number == str(getattr(signal, f"SIG{name}", name))
