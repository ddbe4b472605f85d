"""The shapes of what does not serve, and why."""

from __future__ import annotations

from typing import Annotated

from typing_extensions import TypedDict

from rosterd.api.schema.haproxy import VOLATILE


class Displaced(TypedDict):
    """A server that does not serve, because another server has its address and port."""

    service: str
    """Name of the service."""
    server: str
    """Name of the server."""
    by: str
    """Name of the server that has the address and port."""


class Barred(TypedDict):
    """A server that may not serve because of its address, port or name, or because it tracks an absent server."""

    service: str
    """Name of the service."""
    server: str
    """Name of the server."""
    reason: str
    """Why the server may not serve."""


class Full(TypedDict):
    """A service that more members match than it may have servers."""

    service: str
    """Name of the service."""
    max_servers: int
    """Maximum number of servers, from the settings."""
    left_out: int
    """Number of members that match the service and do not serve because of the maximum."""
    names: list[str]
    """Serf names of these members, at most 20."""


class Damped(TypedDict):
    """A server that waits to serve, or keeps its old line, because its member joins, leaves or changes too often."""

    service: str
    """Name of the service."""
    server: str
    """Name of the server."""
    for_s: Annotated[float, VOLATILE]
    """Seconds that it still waits if its member does not change again."""


class Quarantined(TypedDict):
    """A member that does not parse."""

    name: str
    """Name of the member, with unprintable characters escaped."""
    address: str | None
    """Address of the member; null if it does not parse."""
    reason: str
    """The field that does not parse, and why."""


class StrayState(TypedDict):
    """A member that is drained or in maintenance in a service that this balancer does not have, as after a rename."""

    name: str
    """Serf name of the member."""
    node: str
    """Name for people: the tag `node`, or else the Serf name."""
    tags: list[str]
    """The tags that have no effect, such as `state.shop=drain`."""


class UnmatchedMember(TypedDict):
    """A member that is alive and serves nowhere, because no service matches its tags."""

    name: str
    """Serf name of the member."""
    node: str
    """Name for people: the tag `node`, or else the Serf name."""
    address: str
    """Address of the member."""
    tags: dict[str, str]
    """Its values of the tags that `services.match` names."""


class Unmatched(TypedDict):
    """Members that no service matches, without the balancers."""

    total: int
    """Number of these members."""
    members: list[UnmatchedMember]
    """The first 20 of them, ordered by name."""
