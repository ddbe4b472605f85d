"""The shapes of services."""

from __future__ import annotations

from typing import Annotated

from typing_extensions import TypedDict

from rosterd.api.schema.haproxy import VOLATILE
from rosterd.api.schema.servers import Leaving, Server, TemplateServer, Traffic
from rosterd.api.schema.shares import Ejected, Zone


class Routing(TypedDict):
    """Which clients reach a service, and which members serve it."""

    bind: str
    """Addresses that accept its clients, separated by commas."""
    hosts: list[str]
    """Host names that choose the service; empty for a TCP service, which has an address of its own."""
    is_default: bool
    """True if the service also gets the requests whose host names no service."""
    match: dict[str, str]
    """Tags that a member must have to serve."""
    port: int
    """Port of the servers whose members name none."""
    balance: str
    """Load-balancing algorithm."""


class ServerStates(TypedDict):
    """Number of the wanted servers of a service in each state, whichever of them the answer lists."""

    up: int
    """Servers that are up and take requests."""
    down: int
    """Servers whose health check fails."""
    unknown: int
    """Servers whose health HAProxy has not reported yet."""
    drain: int
    """Servers that get no new requests."""
    maint: int
    """Servers that get no requests and no health checks."""


class Service(Traffic):
    """A service of the settings."""

    name: str
    """Name of the service and of its backend."""
    routing: Routing | None
    """Which clients reach the service, and which members serve it; null while the service is only in an edit that
    HAProxy has not been proven to run yet."""
    serving: int | None
    """Number of servers that take new requests, the template's own included; null while HAProxy does not answer."""
    min_servers: int
    """Number of servers that should at least take requests: `services.min_servers`, and never less than 1."""
    check_interval_s: float | None
    """Interval between two health checks of a server that is up: `check.interval_s`, or more where there are so many
    servers that `proxy.max_checks_per_s` requires it. Null like `routing`."""
    check_interval_factor: int
    """Factor of `check.interval_s` and `check.down_interval_s` by which the checks stay within
    `proxy.max_checks_per_s`: 1, 2, 4 and so on."""
    states: ServerStates
    """Number of servers that are wanted, by state."""
    zone: Zone | None
    """The zone that the service prefers; null without `services.prefer`, or if the balancer's agent lacks that tag."""
    ejected: list[Ejected]
    """Servers that are out because of their errors (`services.error_limit`)."""
    checks_ignored: int
    """Number of servers that take traffic whatever their health checks say, because too few pass (`panic_ratio`)."""
    waiting: Annotated[int, VOLATILE]
    """Number of requests that wait for a server (`services.wait_for_server_s`)."""
    servers: list[Server]
    """Servers that are wanted, ordered by name; only those that the request selects."""
    leaving: list[Leaving]
    """Servers that are being removed."""
    template_servers: list[TemplateServer]
    """Servers of the template's own, as HAProxy runs them; empty while HAProxy does not answer."""
