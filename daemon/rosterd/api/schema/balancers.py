"""The shapes of balancers."""

from __future__ import annotations

from typing import Annotated

from typing_extensions import TypedDict

from rosterd.api.schema.haproxy import VOLATILE


class Balancer(TypedDict):
    """One balancer of the cluster, as it describes itself."""

    name: str
    """Serf name of its agent."""
    address: str
    """Address of its agent."""
    is_self: bool
    """True for the balancer that answers this request."""
    answers: bool
    """True if its daemon has answered; if not, the fields below are null."""
    ready: bool | None
    """True if it is ready to take requests, see /readyz."""
    version: str | None
    """Version of rosterd."""
    haproxy: str | None
    """Version of HAProxy; null while that does not answer."""
    members: int | None
    """Number of members that are alive, as it sees them."""
    servers_digest: str | None
    """Digest of the servers that its HAProxy runs: equal on balancers that serve the same ones."""
    serving_for_s: Annotated[float | None, VOLATILE]
    """Seconds since these servers last changed."""


class Difference(TypedDict):
    """A difference between balancers."""

    balancers: list[str]
    """Serf names of the balancers that differ from the largest group of equal ones, or of one that does not answer."""
    text: str
    """The difference in words."""
    for_s: Annotated[float | None, VOLATILE]
    """Seconds for which they have served different servers; null for a balancer whose servers are not known."""


class Balancers(TypedDict):
    """All balancers of the cluster: members with the tag role=balancer that are alive or have failed."""

    agree: bool
    """True if all of them answer and serve the same servers."""
    differences: list[Difference]
    """How they differ; empty if they agree."""
    balancers: list[Balancer]
    """The balancers, ordered by name."""
