"""Feeds the pure `policy`, renders its result, and records what the next decision builds on.

Only decisions by the last good revision are recorded, so that a rejected edit leaves no trace. A daemon that starts
beside a running HAProxy inherits its servers, so that none is removed before the agent's first reply.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

import structlog

from rosterd.config.revision import ConfigRevision, template_servers_in
from rosterd.config.rollout import EditRollout
from rosterd.errors import TemplateError
from rosterd.members.table import Table
from rosterd.model import Address, Desired, Running, Server, ServerKey
from rosterd.model.fingerprint import of_desired
from rosterd.policy import (
    Held,
    PolicyInput,
    end_of,
    inherited_lines,
)
from rosterd.policy.away import away_lines, with_away
from rosterd.policy.inputs import EndpointHistory, StaticEndpoints, serving_static, with_nodes
from rosterd.proxy.config_text.node_comments import nodes_in
from rosterd.proxy.config_text.parser import factors_in
from rosterd.reconcile.checks.connect_checks import ConnectChecks
from rosterd.reconcile.decide.guard import Guard
from rosterd.reconcile.decide.inert_lines import inert_lines
from rosterd.reconcile.decide.rendering import Rendering
from rosterd.reconcile.journal.decision_events import log_check_intervals, log_decision, log_stray_states
from rosterd.reconcile.manual.states import ManualStates
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.decisions import Decisions, dropped_members
from rosterd.reconcile.state.drain_deadline import DrainDeadline
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.outcome import Goal, Outcome, next_decision
from rosterd.services.route_map import MAINTENANCE
from rosterd.services.steering import NO_STEERING, Steering
from rosterd.system.event_loop import LongSteps

log = structlog.get_logger(__name__)


class Decider:
    """The only writer of `Decisions`."""

    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        decisions: Decisions,
        agent: AgentState,
        membership: Membership,
        haproxy: HAProxyState,
        rollout: EditRollout,
        manual: ManualStates,
        guard: Guard,
        connect_checks: ConnectChecks,
        rendering: Rendering,
        steps: LongSteps,
        clock: Callable[[], float],
    ) -> None:
        self.in_maintenance = frozenset[str]()
        """The services that `rosterd maint --service` has closed."""
        self.steering = NO_STEERING
        """What deploys and watches have last asked for."""
        self._decisions = decisions
        self._agent = agent
        self._membership = membership
        self._haproxy = haproxy
        self._rollout = rollout
        self._manual = manual
        self._guard = guard
        self._connect_checks = connect_checks
        self._rendering = rendering
        self._steps = steps
        self._clock = clock
        self._desired_before: Desired | None = None
        """The desired state behind the generation, so that the next one is computed from the differences."""
        self._history = EndpointHistory()
        self._served_in_history = decisions.served
        """The served lines with which `_history` was last updated."""
        membership.set_template_servers(self._template_server_keys())

    def close_services(self, names: frozenset[str]) -> None:
        self.in_maintenance = names

    def steer(self, steering: Steering) -> None:
        self.steering = steering

    @property
    def closed_services(self) -> frozenset[str]:
        """Those of `in_maintenance` that the configuration closes. A custom template may have no rule for that."""
        outcome = self._decisions.last_good_outcome
        if outcome is None or outcome.desired.contents is None:
            return self.in_maintenance
        entries = outcome.desired.contents.hosts
        return frozenset(name for name in self.in_maintenance if name + MAINTENANCE in entries)

    # --- servers that no decision has added ------------------------------------------------------------------------

    async def inherit(self, running: Running, now: float) -> None:
        """Start from the servers that HAProxy already runs. Only the first call does anything."""
        if self._decisions.has_inherited:
            return
        self._decisions.has_inherited = True
        if servers := await self._steps.run(partial(self._inherit, running, now)):
            log.info("servers.adopted", servers=servers, pid=running.pid)

    def _inherit(self, running: Running, now: float) -> int:
        """Add HAProxy's servers to the served ones, and return the number of their names."""
        revisions = self._rollout.newest, self._rollout.last_good_or_candidate
        services = {service.name: service for revision in revisions for service in revision.services}
        found = inherited_lines(running, services.values(), template_servers_in(*revisions))
        for service, name in self._manual.away:
            found.get(service, {}).pop(name, None)
        served = self._decisions.served
        merged = {**served, **{service: {**lines, **served.get(service, {})} for service, lines in found.items()}}
        if merged != served:  # a new object, even an equal one, would rule out an incremental decision
            self._decisions.served = merged
        names = frozenset(name for lines in found.values() for name in lines)
        self._membership.inherit(names, now)
        return len(names)

    def inherit_from_file(self, text: str) -> None:
        """Start with the check intervals and the nodes of the file, so that a restart causes no reload."""
        self._decisions.paced_backends = factors_in(text)
        self._decisions.served = with_nodes(self._decisions.served, nodes_in(text))

    def serve_again(self, lines: Mapping[ServerKey, Server], now: float) -> None:
        """Add away lines that an operator has enabled, so that the next decision holds them."""
        for (service, name), line in lines.items():
            served = self._decisions.served
            self._decisions.served = {**served, service: {**served.get(service, {}), name: line}}
            if self._membership.table.entry_of(name) is None:  # the agent has restarted, or has reaped the member
                self._membership.inherit((name,), now)

    # --- deciding --------------------------------------------------------------------------------------------------

    async def decide(self, revision: ConfigRevision, now: float) -> Outcome:
        """Return the desired state by `revision`. Raises `TemplateError`."""
        last = self._decisions.outcome
        if last is not None and last.revision != revision:
            self._steps.note(len(last.table.entries))  # all members are decided again
        revision, view = await self._steps.run(partial(self._inputs, revision, now))
        table = self._membership.table
        if last is not None and await self._steps.run(partial(last.is_up_to_date, table, revision, view, now)):
            return last
        outcome = await self._outcome(table, revision, view, now, last)
        if self._rollout.is_on_trial(revision):
            _require_all_lines(outcome)
        self._decisions.outcome = outcome
        await self._steps.run(partial(self._record_outcome, outcome, last, now))
        return outcome

    async def goal(self, outcome: Outcome, now: float) -> Goal:
        """Return the outcome as a goal; that of an edit on trial has a fallback."""
        if self._rollout.is_on_trial(outcome.revision):
            return Goal(outcome, is_on_trial=True, fallback=await self._fallback(outcome, now))
        return Goal(outcome)

    def commit(self, outcome: Outcome) -> None:
        """Log a proven outcome, and make the next decision build on it."""
        decisions = self._decisions
        decision = outcome.decision
        decisions.last_good_outcome = outcome
        if decision is decisions.decision:
            return
        log_decision(decisions.decision, decision, partial(self._kept_for_s, guarded=bool(decision.guard)))
        log_stray_states(decisions.decision, decision, outcome.table)
        self._guard.on_new_decision(outcome)
        self._manual.on_new_decision(outcome, self._clock())
        self._record_dropped_members(outcome)
        decisions.decision = decision
        decisions.served = decision.lines
        revision = outcome.revision
        max_checks_per_s = revision.settings.proxy.max_checks_per_s
        log_check_intervals(decisions.paced_backends, outcome.desired.backends, revision.services, max_checks_per_s)
        decisions.paced_backends = outcome.desired.backends

    def _record_dropped_members(self, outcome: Outcome) -> None:
        decisions = self._decisions
        if dropped := dropped_members(decisions.served, outcome.decision.lines):
            now = self._clock()
            deadline = DrainDeadline.of(outcome.revision)
            recent = {name: at for name, at in decisions.dropped_at.items() if not deadline.has_passed(at, now)}
            decisions.dropped_at = recent | dict.fromkeys(dropped, now)

    def _inputs(self, revision: ConfigRevision, now: float) -> tuple[ConfigRevision, PolicyInput]:
        """Return the revision as it applies now, and the policy's input besides the members."""
        revision = self._as_of_now(revision)
        limits = self._rollout.last_good_or_candidate.settings.policy
        self._update_history(limits.max_hold_s, now)
        view = PolicyInput(
            served=self._decisions.served,
            answering=self._haproxy.answering,
            unreachable=self._connect_checks.unreachable,
            health_score=self._agent.health_score,
            agent_answers=not self._agent.reachability.error,
            manual_states=self._manual.current,
            zeroed=self._haproxy.drained_by_weight,
            away=self._manual.lines_that_may_stay(now),
            enabled=self._manual.enabled,
            damped_until=self._membership.damped_until(limits, now),
            strictly_damped_until=self._membership.strictly_damped_until(limits, now),
            serving_static=self._serving_static(),
            history=self._history.uses,
            answered=self._haproxy.answered,
        )
        return revision, self._guard.with_facts(self._by_revision(view, revision), limits.max_hold_s, now)

    def _as_of_now(self, revision: ConfigRevision) -> ConfigRevision:
        """Return the revision with the present balancers, closed services and deploys."""
        revision = revision.beside(self._membership.known_balancers.for_template())
        return revision.closing(self.in_maintenance).steered(self.steering)

    def _by_revision(self, view: PolicyInput, revision: ConfigRevision) -> PolicyInput:
        """Return the policy's input with the parts that depend on settings and template."""
        return replace(
            view,
            own=revision.listens_at(self._own_addresses()),
            template_servers=revision.template_servers,
            tracked_services=revision.tracked_services,
            filled_in_order=revision.filled_in_order,
            refused=revision.table.barred,
        )

    async def _outcome(
        self, table: Table, revision: ConfigRevision, view: PolicyInput, now: float, last: Outcome | None
    ) -> Outcome:
        """Decide, and render unless the `last` configuration still fits."""
        held = len(last.decision.held) if last else 0  # their holds may all end at the same time
        if last is not None and (last.view.own, last.view.refused) != (view.own, view.refused):
            self._steps.note(len(table.entries))  # all members are decided again
        decision, desired = await self._steps.run(partial(next_decision, table, revision, view, now, last), held)
        render = partial(self._rendering.desired, revision)
        away = away_lines(decision, table, revision.ports, view)
        if away and (desired is None or last is None or away != last.away):
            inert = await inert_lines(away, decision.backends, revision.facts, render)
            # Once more, since an inert line may track one that is not.
            away = away_lines(decision, table, revision.ports, replace(view, away=inert))
        if desired is None or last is None or away != last.away:
            desired = await render(with_away(decision.backends, away))
        return Outcome(table, revision, view, decision, desired, away)

    async def _fallback(self, outcome: Outcome, now: float) -> Outcome | None:
        """Return the desired state by the last good revision; None if its template fails with these members."""
        good = self._as_of_now(self._rollout.last_good_or_candidate)
        view = self._by_revision(outcome.view, good)
        last = self._decisions.last_good_outcome
        if last is not None and last.is_up_to_date(outcome.table, good, view, now):
            return last
        try:
            self._decisions.last_good_outcome = await self._outcome(outcome.table, good, view, now, last)
        except TemplateError:
            self._decisions.last_good_outcome = None
        return self._decisions.last_good_outcome

    def _record_outcome(self, outcome: Outcome, last: Outcome | None, now: float) -> None:
        """Update the static servers and the generation."""
        desired = outcome.desired
        in_text = desired.contents.template_servers if desired.contents else ()
        self._membership.set_template_servers(self._template_server_keys().union(in_text))
        if last is None or desired is not last.desired:
            before = self._decisions.generation
            own_weights = outcome.revision.own_weights
            self._decisions.generation = of_desired(desired, now, before, self._desired_before, own_weights)
            self._desired_before = desired

    def _update_history(self, max_hold_s: float, now: float) -> None:
        served = self._decisions.served
        if served is not self._served_in_history:
            outcome = self._decisions.last_good_outcome
            view = outcome.view if outcome else None
            self._history = self._history.after(self._served_in_history, served, max_hold_s, now, view)
            self._served_in_history = served

    def _serving_static(self) -> StaticEndpoints:
        running = self._haproxy.running
        good = self._decisions.last_good_outcome
        if running is None or good is None or good.desired.contents is None:
            return {}
        return serving_static(running, good.desired.contents.checked_static)

    def _own_addresses(self) -> frozenset[Address]:
        """Return the kernel's addresses, and the agent's, which may be behind NAT."""
        of_agent = self._membership.own_address(self._agent.snapshot)
        return self._agent.machine if of_agent is None else self._agent.machine | {of_agent}

    def _template_server_keys(self) -> frozenset[ServerKey]:
        return self._rollout.newest.template_server_keys | self._rollout.last_good_or_candidate.template_server_keys

    def _kept_for_s(self, hold: Held, *, guarded: bool) -> float | None:
        answers = self._haproxy.answering.get((hold.service, hold.name), True)
        end = end_of(hold, self._rollout.last_good_or_candidate.settings.policy, answers=answers, guarded=guarded)
        return None if end is None else max(0.0, round(end - self._clock(), 3))


def _require_all_lines(outcome: Outcome) -> None:
    """Raise `TemplateError` if the template writes no line for a desired server."""
    if omitted := outcome.desired.omitted:
        service, name = omitted[0]
        raise TemplateError(
            f"{outcome.revision.template.label}: the text has no line for {service}/{name}: a section "
            f"`backend {service}` or `listen {service}` with a line `server {{{{ server.name }}}} …` for each server"
        )
