"""What balancers report to each other."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class BalancerState:
    """The state of one balancer. Source: the `Report` of its daemon, or its answer to a Serf query.

    `haproxy` is HAProxy's version, empty while it does not answer. `members` is the number of members that are alive.
    `servers_digest` is equal on balancers that serve the same servers, and `digests` has one for each service; both
    are empty while they are not known. `serving_for_s` is the time since the last change. `is_cut` is true if the
    answer had no room for the digests of the last services, in the order of their names.
    """

    version: str
    haproxy: str
    is_ready: bool
    members: int
    servers_digest: str
    digests: Mapping[str, str]
    serving_for_s: float
    is_cut: bool = False

    def covers(self, service: str) -> bool:
        """Return whether it is known what the balancer serves in this service, be it nothing."""
        return not self.is_cut or service <= max(self.digests, default="")


@dataclass(frozen=True, slots=True)
class ServerUse:
    """The verdicts of one balancer on one node. `serf/server_use_query.py` has the meaning of each field."""

    serves: bool
    sessions: int
    not_idle: str = ""
    unhealthy: str = ""
    not_back: str = ""
    checked_s: float = 0.0
    services: int = 0
    slow_start_s: float = 0.0
