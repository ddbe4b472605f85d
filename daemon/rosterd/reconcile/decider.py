"""The decide stage: feeds the pure `policy`, renders its result, and remembers what the next decision builds on.

Only decisions by the last good revision are remembered, so that a rejected candidate leaves no trace. A daemon that
starts beside a running HAProxy inherits its servers, so that none is removed before the agent's first reply.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, partial
from itertools import chain

import structlog

from rosterd.config.incremental_renderer import IncrementalRenderer
from rosterd.config.revision import ConfigRevision, template_servers_in
from rosterd.config.rollout import EditRollout
from rosterd.errors import TemplateError
from rosterd.members.table import Table
from rosterd.model import Address, AdminState, Backend, Change, Desired, Running, ServerKey, members_of
from rosterd.model.fingerprint import Generation, of_desired
from rosterd.model.layered import with_changes
from rosterd.policy import (
    NO_DECISION,
    Decision,
    Held,
    PolicyInput,
    ServersByBackend,
    TemplateServers,
    end_of,
    inherited_lines,
)
from rosterd.policy.away import away_lines, with_away
from rosterd.policy.check_interval import Pacer
from rosterd.policy.guard_memory import GuardMemory
from rosterd.policy.inputs import EndpointHistory, StaticEndpoints, is_kept_out, serving_static, with_nodes
from rosterd.proxy.config_text.node_comments import nodes_in
from rosterd.proxy.config_text.parser import factors_in
from rosterd.reconcile.decision_events import log_away, log_check_intervals, log_decision, log_stray_states
from rosterd.reconcile.inert_lines import inert_lines
from rosterd.reconcile.manual_notes import lasting_states
from rosterd.reconcile.planning.outcome import Goal, Outcome, next_decision
from rosterd.reconcile.state import AgentState, HAProxyState, Membership
from rosterd.services.route_map import MAINTENANCE
from rosterd.services.steering import NO_STEERING
from rosterd.system.event_loop import LongSteps

log = structlog.get_logger(__name__)


FAILS_FOR_S = 5.0
"""How long a render failure is cached."""


@dataclass(frozen=True, slots=True)
class _Failure:
    revision: ConfigRevision
    backends: tuple[Backend, ...]
    error: TemplateError
    at: float

    def is_of(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> bool:
        return (self.revision, self.backends) == (revision, backends)


@dataclass(frozen=True)
class _ServedNames:
    """The names of the members that have a server, in any service."""

    lines: ServersByBackend

    def __contains__(self, name: object) -> bool:
        return any(name in servers for servers in self.lines.values()) or name in self._members

    @cached_property
    def _members(self) -> frozenset[str]:
        """This visits all servers, which a served member without a range does not need."""
        return members_of(chain.from_iterable(self.lines.values()))


class Decider:
    def __init__(  # noqa: PLR0913  keyword-only dependencies
        self,
        *,
        agent: AgentState,
        membership: Membership,
        haproxy: HAProxyState,
        rollout: EditRollout,
        renderer: IncrementalRenderer,
        guard: GuardMemory,
        steps: LongSteps,
        clock: Callable[[], float],
    ) -> None:
        self.decision: Decision | None = None
        """The newest decision by the last good revision."""
        self.outcome: Outcome | None = None
        """The newest outcome, which may be a candidate's."""
        self.generation: Generation | None = None
        """Identifies the desired state, and says since when it is desired."""
        self.served: ServersByBackend = {}
        """The server lines of the last decision; at start those that HAProxy runs."""
        self.has_inherited = False
        self.in_maintenance = frozenset[str]()
        """An input, which `daemon/maintenance` owns."""
        self.steering = NO_STEERING
        """An input, which the loop gets from the deploys and watches."""
        self.unreachable = frozenset[ServerKey]()
        """An input, which `connect_checks` owns."""
        self._agent = agent
        self._membership = membership
        self._haproxy = haproxy
        self._rollout = rollout
        self._renderer = renderer
        self._guard = guard
        self._steps = steps
        self._clock = clock
        self._failure: _Failure | None = None
        self._last_good_outcome: Outcome | None = None
        """The newest outcome by the last good revision, which is the fallback while a candidate is on trial."""
        self._guard_overridden = False
        self._desired_before: Desired | None = None
        self._history = EndpointHistory()
        self._served_in_history: ServersByBackend = self.served
        """The value of `served` when `_history` was last updated."""
        self._override_is_decided = False
        self._last_backends: tuple[Backend, ...] = ()
        """The backends of the last good outcome, for the factors of their check intervals."""
        self._pacer = Pacer()
        membership.take_template_servers(self._template_server_keys())

    @property
    def overrides(self) -> Mapping[ServerKey, AdminState]:
        """The manual overrides on the servers of services; other backends belong to the template.

        They include the notes of members that are away. In reload mode an override ends with a worker that does not
        show it, since a file cannot express a drain.
        """
        manual = self._haproxy.manual
        at_run_time = self._rollout.last_good_or_candidate.settings.proxy.apply_mode == "runtime"
        states = {**manual.notes.pending, **(manual.all if at_run_time else manual.shown)}
        services = self._services if states else ()
        return {key: state for key, state in states.items() if key[0] in services}

    @property
    def closed_services(self) -> frozenset[str]:
        """Those of `in_maintenance` that the configuration closes. A custom template may have no rule for that."""
        outcome = self._last_good_outcome
        if outcome is None or outcome.desired.contents is None:
            return self.in_maintenance
        entries = outcome.desired.contents.hosts
        return frozenset(name for name in self.in_maintenance if name + MAINTENANCE in entries)

    @property
    def check_interval_factors(self) -> Mapping[str, int]:
        """The factors of the services whose check intervals are longer than configured."""
        backends = self._last_backends
        return {each.service: each.check_interval_factor for each in backends if each.check_interval_factor > 1}

    @property
    def _services(self) -> frozenset[str]:
        revisions = self._rollout.newest, self._rollout.last_good_or_candidate
        return frozenset(service.name for each in revisions for service in each.services)

    @property
    def server_count(self) -> int:
        return sum(map(len, self.served.values()))

    @property
    def own_address(self) -> Address | None:
        """The address of the local agent's member."""
        snapshot = self._agent.snapshot
        return self._membership.address_of(snapshot.agent) if snapshot else None

    def override_guard(self) -> None:
        """Let holds expire although the isolation guard is engaged, until it disengages."""
        self._guard_overridden = True

    async def inherit(self, running: Running, now: float) -> None:
        """Start from the servers that HAProxy already runs; once."""
        if self.has_inherited:
            return
        self.has_inherited = True
        if servers := await self._steps.run(partial(self._inherit, running, now)):
            log.info("servers.adopted", servers=servers, pid=running.pid)

    def _inherit(self, running: Running, now: float) -> int:
        """Return the number of members that the inherited servers belong to."""
        services = {
            service.name: service
            for revision in (self._rollout.newest, self._rollout.last_good_or_candidate)
            for service in revision.services
        }
        found = inherited_lines(running, services.values(), self._all_template_servers())
        for service, name in self._haproxy.manual.away.kept:
            found.get(service, {}).pop(name, None)
        both = {name: {**lines, **self.served.get(name, {})} for name, lines in found.items()}
        merged = {**self.served, **both}
        if merged != self.served:  # a new object, even an equal one, would rule out an incremental decision
            self.served = merged
        names = _names(found)
        self._membership.inherit(names, now)
        return len(names)

    def inherit_from_file(self, text: str | None) -> None:
        """Start with the check intervals and the nodes of the file, so that a restart causes no reload."""
        self._last_backends = factors_in(text or "")
        self.served = with_nodes(self.served, nodes_in(text or ""))

    async def take_members(self, now: float) -> tuple[Change, ...]:
        """Update the member table from the agent's newest reply; returns the changes."""
        revision, served = self._rollout.last_good_or_candidate, _ServedNames(self.served)
        self._membership.take_own_weights(revision.own_weights)
        snapshot, settings, services = self._agent.snapshot, revision.settings, revision.table.services
        self._steps.note(self._membership.number_of_news(snapshot, services))
        return await self._steps.run(
            partial(self._membership.advance, snapshot, now, settings.policy, served=served, services=services)
        )

    def review_away(self, now: float) -> None:
        """Update the absences of members with a manual state, and serve the lines that an operator has enabled."""
        away, revision = self._haproxy.manual.away, self._rollout.last_good_or_candidate
        for (service, name), line in away.begin_holds(self.served, self._membership.table, now).items():
            self.served = {**self.served, service: {**self.served.get(service, {}), name: line}}
            if self._membership.table.entry_of(name) is None:
                self._membership.inherit((name,), now)
        states = lasting_states(self.overrides, revision.settings) if revision.settings.policy.stable_addresses else {}
        away.review(states, self.served, self._membership.table, revision.ports, now)

    async def decide(self, revision: ConfigRevision, now: float) -> Outcome:
        """Return the desired state by `revision`. Raises `TemplateError`."""
        last = self.outcome
        if last is not None and last.revision != revision:
            self._steps.note(len(last.table.entries))
        revision, view = await self._steps.run(partial(self._inputs, revision, now))
        table = self._membership.table
        if last is not None:
            is_same = await self._steps.run(partial(last.is_up_to_date, table, revision, view, now))
            if is_same:
                return last
        outcome = await self._outcome(table, revision, view, now, last)
        if self._rollout.is_on_trial(revision) and (omitted := outcome.desired.omitted):
            service, name = omitted[0]
            raise TemplateError(
                f"{revision.template.label}: the text has no line for {service}/{name}: a section `backend {service}` "
                f"or `listen {service}` with a line `server {{{{ server.name }}}} …` for each server"
            )
        self.outcome = outcome
        await self._steps.run(partial(self._note_outcome, outcome, last, now))
        return outcome

    def _inputs(self, revision: ConfigRevision, now: float) -> tuple[ConfigRevision, PolicyInput]:
        """Return the revision bound to the current balancers, and the policy's input besides the members."""
        agent, members, haproxy = self._agent, self._membership, self._haproxy
        revision = (
            revision.beside(members.balancers, self.own_address).closing(self.in_maintenance).steered(self.steering)
        )
        self._note_history(now)
        down = with_changes(haproxy.down, dict.fromkeys(self.unreachable))
        self._guard.see_checks(down, now, self._is_missing)
        limits = self._rollout.last_good_or_candidate.settings.policy
        self._override_is_decided = self._guard_overridden
        return revision, PolicyInput(
            served=self.served,
            answering=haproxy.answering,
            unreachable=self.unreachable,
            health_score=agent.health_score,
            agent_answers=not agent.reachability.error,
            overrides=self.overrides,
            long_out=self._kept_out_since(now - limits.max_hold_s),
            away=haproxy.manual.away.lines(now),
            enabled=haproxy.manual.away.enabled,
            damped_until=members.damped_until(limits, now),
            strictly_damped_until=members.strictly_damped_until(limits, now),
            own=revision.listens_at(self._own_addresses),
            template_servers=revision.template_servers,
            serving_static=self._serving_static(),
            tracked_services=revision.tracked_services,
            guard_overridden=self._override_is_decided,  # a copy: an operator may override meanwhile
            forgotten=self._guard.forgotten,
            written_off=self._guard.written_off,
            down_since=self._guard.down_since,
            history=self._history.uses,
            answered=haproxy.answered,
            refused=revision.table.barred,
        )

    def _kept_out_since(self, before: float) -> frozenset[ServerKey]:
        """Return the servers that have been held since `before`, and are out of the traffic without a manual state."""
        if self.decision is None:
            return frozenset()
        lines = self.decision.lines
        running = self._haproxy.running.backends if self._haproxy.running else {}
        return frozenset(
            (hold.service, hold.name)
            for hold in self.decision.held
            if hold.since <= before
            if is_kept_out(lines[hold.service][hold.name], running.get(hold.service, {}).get(hold.name))
        )

    def _is_missing(self, key: ServerKey) -> bool:
        """Return whether HAProxy runs without a server of the last good decision."""
        (service, name), running = key, self._haproxy.running
        is_served = name in self.served.get(service, ())
        return is_served and running is not None and name not in running.backends.get(service, ())

    def _serving_static(self) -> StaticEndpoints:
        running, good = self._haproxy.running, self._last_good_outcome
        if running is None or good is None or good.desired.contents is None:
            return {}
        return serving_static(running, good.desired.contents.checked_static)

    async def _outcome(
        self, table: Table, revision: ConfigRevision, view: PolicyInput, now: float, last: Outcome | None
    ) -> Outcome:
        held = len(last.decision.held) if last else 0  # their holds may all end at the same time
        if last is not None and (last.view.own, last.view.refused) != (view.own, view.refused):
            self._steps.note(len(table.entries))  # all members are decided again
        decide = partial(next_decision, table, revision, view, now, last)
        decision, desired = await self._steps.run(decide, held)
        away = away_lines(decision, table, revision.ports, view)
        if away and (desired is None or last is None or away != last.away):
            inert = await inert_lines(away, decision.backends, revision.facts, partial(self._desired, revision))
            away = away_lines(decision, table, revision.ports, replace(view, away=inert))  # one may track another
        if desired is None or last is None or away != last.away:
            desired = await self._desired(revision, with_away(decision.backends, away))
        return Outcome(table, revision, view, decision, desired, away)

    def _note_outcome(self, outcome: Outcome, last: Outcome | None, now: float) -> None:
        """Update the static servers and the generation."""
        desired, revision = outcome.desired, outcome.revision
        in_text = desired.contents.template_servers if desired.contents else ()
        self._membership.take_template_servers(self._template_server_keys().union(in_text))
        if last is None or desired is not last.desired:
            self.generation = of_desired(desired, now, self.generation, self._desired_before, revision.own_weights)
            self._desired_before = desired

    def _note_history(self, now: float) -> None:
        if self.served is not self._served_in_history:
            max_hold_s = self._rollout.last_good_or_candidate.settings.policy.max_hold_s
            self._history = self._history.after(self._served_in_history, self.served, max_hold_s, now)
            self._served_in_history = self.served

    async def goal(self, outcome: Outcome, now: float) -> Goal:
        if self._rollout.is_on_trial(outcome.revision):
            return Goal(outcome, is_on_trial=True, fallback=await self._fallback(outcome, now))
        return Goal(outcome)

    async def _fallback(self, outcome: Outcome, now: float) -> Outcome | None:
        """Return the desired state by the last good revision; None if its template fails with these members."""
        good = self._rollout.last_good_or_candidate.beside(self._membership.balancers, self.own_address)
        good, last = good.closing(self.in_maintenance).steered(self.steering), self._last_good_outcome
        own = good.listens_at(self._own_addresses)
        own_servers, tracked = good.template_servers, good.tracked_services
        view = replace(
            outcome.view, own=own, template_servers=own_servers, tracked_services=tracked, refused=good.table.barred
        )
        if last is not None and last.is_up_to_date(outcome.table, good, view, now):
            return last
        try:
            self._last_good_outcome = await self._outcome(outcome.table, good, view, now, last)
        except TemplateError:
            self._last_good_outcome = None
        return self._last_good_outcome

    async def _desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        """Render; a recent failure is raised again at once, since an endless template takes long to fail."""
        limit = revision.settings.proxy.max_checks_per_s
        backends = revision.steering.applied_to(backends)
        backends = self._pacer.paced(backends, revision.services, limit, revision.unpaced, self._last_backends)
        last = self._failure
        if last is not None and last.is_of(revision, backends) and self._clock() < last.at + FAILS_FOR_S:
            raise type(last.error)(str(last.error))
        try:
            desired = await self._renderer.desired(revision, backends)
        except TemplateError as error:
            self._failure = _Failure(revision, backends, error, self._clock())
            raise
        self._failure = None
        return desired

    @property
    def _own_addresses(self) -> frozenset[Address]:
        """The kernel's addresses, and the agent's, which may be behind NAT."""
        machine, own = self._agent.machine, self.own_address
        return machine if own is None else machine | {own}

    def _all_template_servers(self) -> TemplateServers:
        return template_servers_in(self._rollout.newest, self._rollout.last_good_or_candidate)

    def _template_server_keys(self) -> frozenset[ServerKey]:
        return self._rollout.newest.template_server_keys | self._rollout.last_good_or_candidate.template_server_keys

    def _kept_for_s(self, hold: Held, *, guarded: bool) -> float | None:
        answers = self._haproxy.answering.get((hold.service, hold.name), True)
        end = end_of(hold, self._rollout.last_good_or_candidate.settings.policy, answers=answers, guarded=guarded)
        return None if end is None else max(0.0, round(end - self._clock(), 3))

    def commit(self, outcome: Outcome) -> None:
        decision, self._last_good_outcome = outcome.decision, outcome
        if decision is self.decision:
            return
        log_decision(self.decision, decision, partial(self._kept_for_s, guarded=bool(decision.guard)))
        log_stray_states(self.decision, decision, outcome.table)
        if self._override_is_decided:  # a guard override that arrived during rendering is kept for the next decision
            self._guard_overridden = decision.guard_overridden != ""
        if self.has_inherited:  # until then, the servers that the guard keeps are unknown
            self._guard.follow(self.decision or NO_DECISION, decision, outcome.table)
        away = self._haproxy.manual.away
        log_away(away.kept, outcome.away)
        away.follow(self.served, decision.lines, outcome.away, self._clock())
        self.decision = decision
        self.served = decision.lines
        services, max_checks_per_s = outcome.revision.services, outcome.revision.settings.proxy.max_checks_per_s
        log_check_intervals(self._last_backends, outcome.desired.backends, services, max_checks_per_s)
        self._last_backends = outcome.desired.backends


def _names(lines: ServersByBackend) -> frozenset[str]:
    return frozenset(name for servers in lines.values() for name in servers)
