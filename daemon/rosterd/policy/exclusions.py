"""Why a member that matches a service is not served: one type, and the table of its kinds.

A new rule needs an `ExclusionKind` here and a step in `rules.py` that returns exclusions of that kind. The log, the
status, the page, the metrics, `rosterd explain`, the dry run and the recordings then show it without further code.
A new kind also needs a line in docs/guide/troubleshooting.md.

An exclusion is not subject to `min_servers`: it takes out even the last server of a service.
"""

import math
from dataclasses import KW_ONLY, dataclass
from enum import Enum
from typing import Final


class Category(Enum):
    """How exclusions are published. The value names the list in `/v1/status`; each has its log events and a gauge.

    `BARRED` is the general one, with a free-text reason. The other three have released fields of their own.
    """

    BARRED = "barred"
    DAMPED = "damped"
    DISPLACED = "displaced"
    FULL = "full"


GAUGES: Final = {
    Category.DAMPED: ("servers_damped", "Servers that wait because their members join, leave or change too often."),
    Category.BARRED: (
        "servers_barred",
        "Servers that may not serve because of their address, port, name, tags or `track`.",
    ),
    Category.DISPLACED: ("servers_displaced", "Servers whose address and port another server has."),
    Category.FULL: ("servers_left_out", "Members that do not serve because their service has `max_servers` servers."),
}
"""Name and help text of each category's gauge."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExclusionKind:
    """A rule that excludes members. `stage`, `setting` and `remedy` are what `rosterd explain` shows for it."""

    stage: str
    remedy: str
    setting: str = ""
    category: Category = Category.BARRED


OUTSIDE_NETWORKS: Final = ExclusionKind(
    stage="address", setting="policy.networks", remedy="if the node is yours, add its network to policy.networks"
)
LOCAL_PORT: Final = ExclusionKind(
    stage="address", setting="policy.own_ports", remedy="if the application is yours, add its port to policy.own_ports"
)
OWN_LISTENER: Final = ExclusionKind(stage="address", remedy="set the node's `port` tag to the port of its application")
NAME_IN_TEMPLATE: Final = ExclusionKind(stage="address", remedy="")  # the reason includes the remedy
TRACKS_ABSENT: Final = ExclusionKind(
    stage="address", remedy="make the node serve in the tracked service, or remove `track`"
)
DECLARATION_REFUSED: Final = ExclusionKind(stage="declaration", setting="declared.hosts", remedy="")
FLAPPING: Final = ExclusionKind(
    category=Category.DAMPED,
    stage="damping",
    setting="policy.flap_limit",
    remedy="find out why its agent keeps joining and leaving, or why its tags keep changing",
)
ENDPOINT_CONFLICT: Final = ExclusionKind(
    category=Category.DISPLACED, stage="endpoint", remedy="give one of the two another port with the `port` tag"
)
SERVICE_FULL: Final = ExclusionKind(
    category=Category.FULL, stage="room", setting="services.max_servers", remedy="raise services.max_servers"
)


@dataclass(frozen=True, slots=True)
class Exclusion:
    """A member that a rule keeps out of a service. A flapping member may keep its previous server line meanwhile."""

    kind: ExclusionKind
    service: str
    name: str
    reason: str
    """Recordings store the reasons of `BARRED`, and a replay reports a changed wording as a difference."""
    _: KW_ONLY
    by: str = ""
    """The server that has the address and port."""
    until: float = math.inf
    """When the exclusion expires, in monotonic seconds."""
    max_servers: int = 0

    @classmethod
    def flapping(cls, service: str, name: str, until: float) -> Exclusion:
        return cls(FLAPPING, service, name, "damped for flapping", until=until)

    @classmethod
    def conflict(cls, service: str, name: str, by: str) -> Exclusion:
        return cls(ENDPOINT_CONFLICT, service, name, f"{by} has the same address and port", by=by)

    @classmethod
    def service_full(cls, service: str, name: str, max_servers: int) -> Exclusion:
        reason = f"the service is full (max_servers = {max_servers})"
        return cls(SERVICE_FULL, service, name, reason, max_servers=max_servers)
