"""The control loop: observe, decide, plan, apply. `Reconciler.reconcile` is one pass, and the place to start reading.

The loop is level-triggered. A wake-up carries no data: each pass works from the agent's newest member list and from
what HAProxy reports. A plan is one step, and HAProxy is read back after it, so a lost event, a failed command or a
restart of either side needs no special handling: the next pass finds the difference.
"""

from dataclasses import dataclass

from rosterd.reconcile.apply.stage import ApplyStage
from rosterd.reconcile.decide.stage import DecideStage
from rosterd.reconcile.journal.journal import Journal
from rosterd.reconcile.observe.stage import ObserveStage
from rosterd.reconcile.plan.stage import PlanStage
from rosterd.reconcile.wakeup import Wakeup


@dataclass(frozen=True, kw_only=True)
class Reconciler:
    """Keeps one HAProxy in step with the cluster. `runner.py` calls it again and again."""

    wakeup: Wakeup
    journal: Journal
    observe: ObserveStage
    decide: DecideStage
    plan: PlanStage
    apply: ApplyStage

    async def reconcile(self) -> None:
        """Make one pass."""
        self.wakeup.clear()
        self.journal.begin_pass()

        now = await self.observe.run()

        goal = await self.decide.run(now)
        if goal is None:  # too little is known yet, or the template fails
            self.apply.cancel_reload()
            return

        planned = await self.plan.run(goal, now)
        await self.apply.run(planned, goal)
