"""Receives what the Serf agent reports. It is pushed to the loop, and not polled."""

from collections.abc import Callable

import structlog

from rosterd.config.rollout import EditRollout
from rosterd.errors import SerfError
from rosterd.model import (
    Address,
    Snapshot,
)
from rosterd.model.member import MissingNode
from rosterd.reconcile.journal.decision_events import log_staleness
from rosterd.reconcile.state.agent import AgentState
from rosterd.telemetry.metrics import Metrics
from rosterd.telemetry.trace import Word

log = structlog.get_logger(__name__)


class AgentListener:
    """Stores what the Serf agent and the kernel report, and wakes the loop. The only writer of `AgentState`."""

    def __init__(
        self, agent: AgentState, metrics: Metrics, wake: Callable[[Word], object], clock: Callable[[], float]
    ) -> None:
        self._agent = agent
        self._metrics = metrics
        self._wake = wake
        self._clock = clock

    def snapshot_read(self, snapshot: Snapshot) -> None:
        if snapshot != self._agent.snapshot:
            self._agent.snapshot = snapshot
            self._wake("agent")

    def agent_reached(self) -> None:
        now = self._clock()
        log.info("agent.reached", after_s=round(now - self._agent.reachability.since, 3))
        self._agent.reachability.record_response(now)
        self._metrics.agent_reached()
        self._wake("agent")

    def agent_joins(self) -> None:
        self._agent.joins = True

    def agent_lost(self, error: SerfError) -> None:
        now = self._clock()
        reachability = self._agent.reachability
        if not reachability.record_failure(now, str(error)):
            return
        if reachability.may_still_start(now):
            log.info("agent.waiting", error=str(error))
        else:
            log.warning("agent.lost", error=str(error), effect="the last known members keep serving")

    def addresses_read(self, addresses: frozenset[Address]) -> None:
        """Store this machine's addresses: a member at one of them may claim a port that the balancer listens on."""
        # All members are decided again after a change. Each container adds a link-local address, which no server has.
        usable = frozenset(each for each in addresses if not each.is_link_local)
        if usable != self._agent.machine:
            self._agent.machine = usable
            self._wake("machine")

    def missing_found(self, nodes: tuple[MissingNode, ...]) -> None:
        self._agent.missing_nodes = nodes
        self._wake("agent")


class Staleness:
    """Logs when the agent has been silent for so long that the member table counts as stale, and when that ends."""

    def __init__(self, agent: AgentState, rollout: EditRollout) -> None:
        self._agent = agent
        self._rollout = rollout
        self._is_stale = False

    @property
    def due_at(self) -> float | None:
        return self._agent.stale_at(self._rollout.last_good_or_candidate.settings.policy.stale_after_s)

    def log_change(self, now: float) -> None:
        is_stale = self.due_at is not None and now >= self.due_at
        if is_stale != self._is_stale:
            self._is_stale = is_stale
            log_staleness(self._agent.reachability, now)
