"""What the local Serf agent has last reported. Pure."""

from rosterd.model import (
    Address,
    Snapshot,
)
from rosterd.model.member import MissingNode
from rosterd.reconcile.state.reachability import Reachability


class AgentState:
    """The agent's newest reply, whether it responds, and this machine's addresses. Written by `AgentListener`."""

    def __init__(self, now: float) -> None:
        self.reachability = Reachability(now)
        self.snapshot: Snapshot | None = None
        self.machine: frozenset[Address] = frozenset()
        """The addresses of this machine."""
        self.joins = False
        """Whether the agent was seen to join other members, so that its table may lack them for a while."""
        self.missing_nodes: tuple[MissingNode, ...] = ()
        """What the status shows of the machines that failed without leaving."""

    @property
    def health_score(self) -> int:
        """The local agent's health score, 0 (healthy) to 7; 0 before its first reply."""
        return self.snapshot.health_score if self.snapshot else 0

    def stale_at(self, limit_s: float) -> float | None:
        """Return when the member table becomes stale, or became so; None while the agent answers."""
        return self.reachability.since + limit_s if self.reachability.error else None
