"""The shapes of servers."""

from __future__ import annotations

from typing import Annotated, Literal

from typing_extensions import TypedDict

from rosterd.api.schema.haproxy import VOLATILE


class Traffic(TypedDict):
    """Figures that HAProxy counts, read for this request; null where they are not known."""

    sessions: Annotated[int | None, VOLATILE]
    """Requests in progress."""
    queue: Annotated[int | None, VOLATILE]
    """Requests that wait for a connection."""
    rate_per_s: Annotated[int | None, VOLATILE]
    """New requests in the last second."""
    errors: Annotated[int | None, VOLATILE]
    """Failed connections and responses since the last reload, including requests that succeeded on another server. With
    `proxy.keep_counters`, since HAProxy started."""


class Server(Traffic):
    """A server that is wanted."""

    name: str
    """Name of the server: the member's Serf name."""
    id: int
    """HAProxy's id of the server; it is the same after a restart."""
    address: str
    """Address that the server listens on."""
    port: int
    """Port that the server listens on."""
    weight: int
    """Weight from 0 to 256; 0 for a server that its tag takes out."""
    running_weight: int | None
    """Weight in HAProxy. It differs from `weight` with `prefer`, `slow_start_s` and `error_limit`, and may be 0 for a
    server that is ejected or in another zone. Null while HAProxy does not have the server."""
    weight_reason: Literal["", "ejected", "other_zone", "panic_mode", "slow_start", "spillover"]
    """Why the server does not simply get its share by `weight`: the first of these that applies. Empty if none does."""
    state: Literal["ready", "drain", "maint"]
    """State that the member's tag or an operator has set."""
    up: bool | None
    """True if the health check passes, as HAProxy sees it; null while that is not known, as before the first one."""
    kept: str
    """Why the server is kept although its member is not alive, or its tag drains it; empty if neither holds."""
    kept_for_s: Annotated[float | None, VOLATILE]
    """Seconds until a kept server is removed if nothing changes; null if no time ends that, but another server that
    answers, or the end of the isolation guard."""
    manual_state: Literal["drain", "maint"] | None
    """State that an operator has set on HAProxy itself; null for none."""
    out_by_agent: Literal["drain", "maint"] | None
    """State that the server's own agent (`agent-check`) has set; null for none."""
    out_by_tracked: Literal["drain", "maint"] | None
    """State of the server that this one tracks (`track`); null for none."""
    check: Annotated[str | None, VOLATILE]
    """Result of the last health check, such as L7OK; empty if there is no check."""
    down_reason: str
    """Why the server is down, in words; empty if it is not down."""
    health_age_s: Annotated[int | None, VOLATILE]
    """Seconds since the server came up or went down; a reload does not reset it."""


class Leaving(TypedDict):
    """A server that is being removed."""

    name: str
    """Name of the server."""
    leaving_for_s: Annotated[float, VOLATILE]
    """Seconds since the server ceased to receive new requests."""
    sessions: Annotated[int | None, VOLATILE]
    """Requests that the server still has; null until they are counted."""


class TemplateServer(Traffic):
    """A server of the template's own in a service's section: HAProxy checks its health, rosterd never removes it."""

    name: str
    """Name of the server."""
    address: str | None
    """Address that the server listens on; null for a unix socket, or a name that does not resolve."""
    port: int
    """Port that the server listens on."""
    weight: int
    """Weight from 0 to 256."""
    state: Literal["ready", "drain", "maint"]
    """State in HAProxy."""
    up: bool
    """True if the health check passes, as HAProxy sees it."""
    check: Annotated[str | None, VOLATILE]
    """Result of the last health check, such as L7OK; empty if there is no check."""
