"""What a daemon that has just started waits for, and for how long."""

import structlog

from rosterd.config.rollout import EditRollout
from rosterd.reconcile.config_on_disk import ConfigOnDisk
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.decisions import Decisions
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.system.sd_notify import Notifier

log = structlog.get_logger(__name__)

BEGIN_WITHIN_S = 5.0
"""How long a starting daemon waits for HAProxy, the agent or a first server before it goes on without them."""

LOG_WITHIN_S = 0.2
"""How long the agent's log, which tells whether it is joining a cluster, may lag behind its first reply."""


class Startup:
    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        agent: AgentState,
        haproxy: HAProxyState,
        decisions: Decisions,
        rollout: EditRollout,
        disk: ConfigOnDisk,
        notifier: Notifier,
        now: float,
    ) -> None:
        self.began_at = now
        self.is_complete = False
        """Whether HAProxy has converged once on the agent's members."""
        self.first_file_at: float | None = None
        """When the first file is written even without servers; None unless it is being held back."""
        self._agent = agent
        self._haproxy = haproxy
        self._decisions = decisions
        self._rollout = rollout
        self._disk = disk
        self._notifier = notifier
        self._decide_at: float | None = None
        self._has_logged_wait = False

    @property
    def is_first_state(self) -> bool:
        """Whether the members are known and HAProxy has yet to get them. That reload is never debounced."""
        return not self.is_complete and self._agent.snapshot is not None

    def may_decide(self, now: float) -> bool:
        """Return whether enough is known. The first decision waits for both sides, or it would remove servers."""
        if self._decisions.decision is not None:
            return True
        has_members = self._agent.snapshot is not None
        has_haproxy = self._haproxy.running is not None
        if has_members and (has_haproxy or self._decisions.has_inherited or not self._disk.exists):
            return True
        if not has_members and not has_haproxy and self._disk.exists:
            return False  # nothing is known that could improve on the file
        if self._decide_at is None:
            self._decide_at = now + BEGIN_WITHIN_S
        return now >= self._decide_at

    def may_write_empty_file(self, now: float) -> bool:
        """Return whether HAProxy may start without servers. A new agent lists only itself until it has joined."""
        if self._disk.exists:
            return False
        snapshot = self._agent.snapshot
        if snapshot is not None and snapshot.expects_no_server:
            self.first_file_at = None
            return True
        expects_members = self._expects_members()
        until = self.began_at + BEGIN_WITHIN_S
        if not expects_members:
            until = min(until, self._agent.reachability.since + LOG_WITHIN_S)
        if now >= until:
            self.first_file_at = None
            return True
        self.first_file_at = until
        if expects_members:
            self._log_wait_once(until - now)
        return False

    def complete(self, now: float) -> bool:
        """End the start, now that HAProxy has converged, if both sides are known. Return whether it has just ended."""
        if not self.is_first_state or self._haproxy.running is None:
            return False
        self.is_complete = True
        self._notifier.ready()
        log.info("daemon.ready", servers=self._decisions.server_count, after_s=round(now - self.began_at, 3))
        return True

    def _expects_members(self) -> bool:
        snapshot = self._agent.snapshot
        seeds = self._rollout.last_good_or_candidate.settings.serf.seeds
        return snapshot is not None and bool(self._agent.joins or seeds or len(snapshot.records) > 1)

    def _log_wait_once(self, max_s: float) -> None:
        if not self._has_logged_wait:
            self._has_logged_wait = True
            log.info(
                "config_file.postponed",
                max_s=round(max_s, 3),
                effect="HAProxy starts with the first server: without one it would answer each request with 503",
            )
