"""Gives the isolation guard its facts, and stores them. `policy/hold.py` has its rules."""

from collections.abc import Container
from dataclasses import replace

from rosterd.model import ServerKey
from rosterd.model.layered import with_changes
from rosterd.policy import NO_DECISION, PolicyInput
from rosterd.policy.guard_memory import GuardMemory
from rosterd.policy.inputs import is_kept_out
from rosterd.reconcile.decide.guard_file import GuardFile
from rosterd.reconcile.state.decisions import Decisions
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.outcome import Goal, Outcome


class Guard:
    def __init__(self, file: GuardFile, haproxy: HAProxyState, membership: Membership, decisions: Decisions) -> None:
        self._file = file
        self._memory = GuardMemory(file.read())
        self._haproxy = haproxy
        self._membership = membership
        self._decisions = decisions
        self._is_overridden = False
        self._is_override_decided = False
        """Whether the last decision knew of the override. One may arrive while that decision is rendered."""

    # --- an operator's commands ------------------------------------------------------------------------------------

    def override(self) -> None:
        """Let holds expire although the guard is engaged, until it disengages."""
        self._is_overridden = True

    def forget_machine(self, name: str, enabled: Container[ServerKey]) -> bool:
        """End the holds of a machine that is failed, unseen or `enabled`. Return whether it had any."""
        return self._memory.forget(name, self._decisions.served, self._membership.table, enabled)

    def forget_dead_servers(self, service: str) -> None:
        """End the holds of a service if each of its servers is down and its member is away."""
        self._memory.forget_dead(service, self._decisions.served.get(service, {}), self._membership.table)

    # --- around a decision -----------------------------------------------------------------------------------------

    def with_facts(self, view: PolicyInput, max_hold_s: float, now: float) -> PolicyInput:
        """Record which servers are down now, and return the policy's input with what the guard knows."""
        down = with_changes(self._haproxy.down, dict.fromkeys(view.unreachable))
        self._memory.record_checks(down, now, self._is_missing)
        self._is_override_decided = self._is_overridden
        return replace(
            view,
            guard_overridden=self._is_override_decided,
            long_out=self._kept_out_since(now - max_hold_s),
            forgotten=self._memory.forgotten,
            written_off=self._memory.written_off,
            down_since=self._memory.down_since,
        )

    def on_new_decision(self, outcome: Outcome) -> None:
        """Record a decision that is about to replace the last one."""
        if self._is_override_decided:
            self._is_overridden = outcome.decision.guard_overridden != ""
        if self._decisions.has_inherited:  # until then, the servers that the guard keeps are unknown
            self._memory.record_decision(self._decisions.decision or NO_DECISION, outcome.decision, outcome.table)

    async def store(self, goal: Goal) -> None:
        """Store the machines that are written off, so that a restart does not end the guard."""
        machines = self._memory.written_off
        before = self._decisions.decision
        if goal.is_on_trial and before is not None:  # an edit of the holds removes servers before it is proven
            machines |= self._memory.written_off_after(before, goal.outcome.decision, goal.outcome.table)
        await self._file.save(machines)

    def _kept_out_since(self, before: float) -> frozenset[ServerKey]:
        """Return the servers that have been held since `before`, and are out of the traffic without a manual state."""
        if self._decisions.decision is None:
            return frozenset()
        lines = self._decisions.decision.lines
        running = self._haproxy.running.backends if self._haproxy.running else {}
        return frozenset(
            (hold.service, hold.name)
            for hold in self._decisions.decision.held
            if hold.since <= before
            if is_kept_out(lines[hold.service][hold.name], running.get(hold.service, {}).get(hold.name))
        )

    def _is_missing(self, key: ServerKey) -> bool:
        """Return whether HAProxy runs without a server of the last good decision."""
        service, name = key
        running = self._haproxy.running
        is_served = name in self._decisions.served.get(service, ())
        return is_served and running is not None and name not in running.backends.get(service, ())
