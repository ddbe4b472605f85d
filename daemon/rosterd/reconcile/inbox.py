"""What other parts report to the loop: the agent's replies, addresses, the operator's requests.

The inbox is the owner of `AgentState`. Each method stores the newest state and wakes the loop. Nothing is decided here.
"""

from __future__ import annotations

from collections.abc import Callable

import structlog

from rosterd.errors import SerfError
from rosterd.model import Address, Snapshot
from rosterd.reconcile.decider import Decider
from rosterd.reconcile.journal import Journal
from rosterd.reconcile.state import AgentState
from rosterd.reconcile.wakeup import Wakeup

log = structlog.get_logger(__name__)


class Inbox:
    """Takes reports. Also the `SerfListener` of the subscription."""

    def __init__(
        self,
        *,
        agent: AgentState,
        decider: Decider,
        journal: Journal,
        wakeup: Wakeup,
        clock: Callable[[], float],
    ) -> None:
        """Connect the parts; `clock` is monotonic seconds."""
        self._agent = agent
        self._decider = decider
        self._journal = journal
        self._wakeup = wakeup
        self._clock = clock
        self._rereads = False

    def snapshot_read(self, snapshot: Snapshot) -> None:
        """Take the agent's newest reply."""
        if self._agent.take(snapshot):
            self._wakeup.set("agent")

    def agent_reached(self) -> None:
        """Note that the agent answers."""
        now = self._clock()
        log.info("agent.reached", after_s=round(now - self._agent.reachability.since, 3))
        self._agent.reachability.answers(now)
        self._journal.metrics.agent_reached()
        self._wakeup.set("agent")

    def agent_joins(self) -> None:
        """Note that the agent joins other members."""
        self._agent.note_joining()

    def agent_lost(self, error: SerfError) -> None:
        """Note that the agent does not answer; its last reply stays in force."""
        now, reachability = self._clock(), self._agent.reachability
        if not reachability.fails(now, str(error)):
            return
        if reachability.may_still_start(now):
            log.info("agent.waiting", error=str(error))
        else:
            log.warning("agent.lost", error=str(error), effect="the last known members stay in force")

    def addresses_read(self, addresses: frozenset[Address]) -> None:
        """Take the addresses of this machine: a member at one of them may claim a port of the balancer's own."""
        self._agent.take_addresses(addresses)
        self._wakeup.set("machine")

    def reread(self) -> None:
        """Read settings and template again, also rejected ones: what they need may be there now."""
        self._rereads = True  # called from a signal: the turn does the rest
        self._wakeup.set("file")

    def override_guard(self) -> None:
        """Let held servers go by their own rules although the guard is engaged, until that is over."""
        self._decider.override_guard()
        self._wakeup.set("operator")

    def take_reread(self) -> bool:
        """Return whether the operator asked for the files to be read again, once for each request."""
        requested, self._rereads = self._rereads, False
        return requested
