"""The shapes of members."""

from __future__ import annotations

from typing import Annotated, Literal

from typing_extensions import TypedDict

from rosterd.api.schema.haproxy import VOLATILE


class Page(TypedDict):
    """Which part of the rows an answer has."""

    total: int
    """Number of rows that the request selects, on this page and all others."""
    next: str | None
    """Value of the parameter `after` for the next page; null on the last one."""


class Member(TypedDict):
    """A row of the member table."""

    name: str
    """Serf name of the member, with unprintable characters escaped."""
    node: str
    """Name for people: the tag `node`, or else the Serf name."""
    address: str | None
    """Address of the member; null if it is not known, because the member is quarantined or was inherited from
    HAProxy."""
    role: str | None
    """The tag `role`; null if there is none."""
    status: Literal["alive", "leaving", "left", "failed", "unseen"]
    """Status in Serf; `unseen` for a member that Serf no longer lists although its server serves."""
    status_age_s: Annotated[float, VOLATILE]
    """Seconds in this status."""
    departures: Annotated[float, VOLATILE]
    """Points for flap damping: 1 for each departure, 0.05 for another change of weight or state; they halve every
    `policy.flap_half_life_s`."""
    quarantined: str
    """Why the member does not parse; empty if it does."""
    tags: dict[str, str]
    """All tags; empty for a member that does not parse."""


class Members(TypedDict):
    """The member table."""

    members: list[Member]
    """Members, ordered by name; only those that the request selects."""
    page: Page
    """Which part of the members is listed."""
    format: int
    """Version of this document as a file for `rosterd render --members`; a file without the field has version 1."""
