"""The desired state from turn to turn: the newest decision, and what is remembered of earlier ones.

Between the pure `policy` and the loop. The decider is the owner of `Membership`, the served lines, the last outcome and
an operator's override of the guard. Rules:

- The last outcome is used again while nothing that it depends on has changed.
- Only decisions by proven settings are remembered. A candidate may be refused, and then nothing may be lost for it.
- A daemon that starts beside a running HAProxy inherits its servers, so that none is removed before the agent's first
  reply.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial

import structlog

from rosterd.config.renderer import IncrementalRenderer
from rosterd.config.revision import ConfigRevision, template_servers_in
from rosterd.config.rollout import Rollout
from rosterd.errors import TemplateError
from rosterd.members.table import Table
from rosterd.model import Address, AdminState, Backend, Change, Desired, Running, ServerKey
from rosterd.model.fingerprint import Generation, of_desired
from rosterd.policy import Decision, Held, PolicyInput, ServersByBackend, TemplateServers, end_of, inherited_lines
from rosterd.policy.check_interval import paced
from rosterd.policy.inputs import EndpointHistory
from rosterd.proxy.config_text.parser import factors_in
from rosterd.reconcile.decision_events import log_check_intervals, log_decision, log_stray_states
from rosterd.reconcile.planning.outcome import Outcome, next_decision
from rosterd.reconcile.state import AgentState, HAProxyState, Membership
from rosterd.system.event_loop import LongSteps

log = structlog.get_logger(__name__)


FAILS_FOR_S = 5.0
"""How long servers that a template could not be rendered with are not tried again."""


@dataclass(frozen=True, slots=True)
class _Failure:
    """A template that could not be rendered with these servers."""

    blueprint: ConfigRevision
    backends: tuple[Backend, ...]
    error: TemplateError
    at: float

    def is_of(self, blueprint: ConfigRevision, backends: tuple[Backend, ...]) -> bool:
        return (self.blueprint, self.backends) == (blueprint, backends)


@dataclass(frozen=True, slots=True)
class _ServedNames:
    """The names of all servers that are served, in any service."""

    lines: ServersByBackend

    def __contains__(self, name: object) -> bool:
        return any(name in servers for servers in self.lines.values())


class Decider:
    """Decides which members serve, and renders the configuration."""

    def __init__(  # noqa: PLR0913  each is a part of the loop, or a way to it
        self,
        *,
        agent: AgentState,
        membership: Membership,
        haproxy: HAProxyState,
        rollout: Rollout,
        renderer: IncrementalRenderer,
        steps: LongSteps,
        clock: Callable[[], float],
    ) -> None:
        """Connect the parts; nothing is decided yet."""
        self.decision: Decision | None = None
        """The newest decision by proven settings; None before the first."""
        self.outcome: Outcome | None = None
        """What was decided and rendered last, be it proven or a candidate's; None before the first."""
        self.generation: Generation | None = None
        """What should be, and since when; None before the first outcome."""
        self.served: ServersByBackend = {}
        """The server lines of the last decision; at start those that HAProxy runs."""
        self.has_inherited = False
        self._agent = agent
        self._membership = membership
        self._haproxy = haproxy
        self._rollout = rollout
        self._renderer = renderer
        self._steps = steps
        self._clock = clock
        self._failure: _Failure | None = None
        self._stand_in: Outcome | None = None
        """An outcome whose predicted text differs from the one that the template makes."""
        self._guard_overridden = False
        self._desired_before: Desired | None = None
        self._history = EndpointHistory()
        self._noted: ServersByBackend = self.served
        self._override_is_decided = False
        self._paced: tuple[Backend, ...] = ()
        """The services with the factors of their check intervals, by proven settings."""
        membership.take_template_servers(self._template_server_keys())

    @property
    def overrides(self) -> Mapping[ServerKey, AdminState]:
        """The manual states of the services' servers; other backends, and what their lines say, are the template's.

        With reloads alone a new worker cannot be put into a drain, which ends with the worker.
        """
        at_run_time = self._rollout.last_good_or_candidate.settings.proxy.apply_mode == "runtime"
        states = self._haproxy.manual.all if at_run_time else self._haproxy.manual.shown
        return {key: state for key, state in states.items() if key[0] in self._services} if states else states

    @property
    def check_interval_factors(self) -> Mapping[str, int]:
        """The factors of the check intervals, of the services whose intervals are longer than in the settings."""
        return {each.service: each.check_interval_factor for each in self._paced if each.check_interval_factor > 1}

    @property
    def _services(self) -> frozenset[str]:
        blueprints = self._rollout.newest, self._rollout.last_good_or_candidate
        return frozenset(service.name for each in blueprints for service in each.settings.services)

    @property
    def server_count(self) -> int:
        return sum(map(len, self.served.values()))

    @property
    def own_address(self) -> Address | None:
        """The address of the local agent's own member; None while that is not known."""
        snapshot = self._agent.snapshot
        return self._membership.address_of(snapshot.agent) if snapshot else None

    def override_guard(self) -> None:
        """Let held servers go by their own rules although the guard is engaged, until that is over."""
        self._guard_overridden = True

    async def inherit(self, running: Running, now: float) -> None:
        """Start from the servers that HAProxy already runs; once."""
        if self.has_inherited:
            return
        self.has_inherited = True
        if servers := await self._steps.run(partial(self._inherit, running, now)):
            log.info("servers.adopted", servers=servers, pid=running.pid)

    def _inherit(self, running: Running, now: float) -> int:
        """Take the servers, and return how many members they belong to."""
        services = {
            service.name: service
            for blueprint in (self._rollout.newest, self._rollout.last_good_or_candidate)
            for service in blueprint.settings.services
        }
        found = inherited_lines(running, services.values(), self._all_template_servers())
        both = {name: {**lines, **self.served.get(name, {})} for name, lines in found.items()}
        merged = {**self.served, **both}
        if merged != self.served:  # the next decision follows from the last one while its lines are the same object
            self.served = merged
        names = _names(found)
        self._membership.inherit(names, now)
        return len(names)

    def inherit_check_intervals(self, text: str | None) -> None:
        """Start with the check intervals that HAProxy has by its configuration on disk, if there is one."""
        self._paced = factors_in(text or "")

    async def take_members(self, now: float) -> tuple[Change, ...]:
        """Update the member table from the agent's newest reply; returns the changes."""
        settings, served = self._rollout.last_good_or_candidate.settings, _ServedNames(self.served)
        self._membership.take_own_weights(self._rollout.last_good_or_candidate.own_weights)
        snapshot, services = self._agent.snapshot, settings.services
        self._steps.note(self._membership.number_of_news(snapshot, services))
        return await self._steps.run(
            partial(self._membership.advance, snapshot, now, settings.policy, served=served, services=services)
        )

    async def decide(self, blueprint: ConfigRevision, now: float) -> Outcome:
        """Return the desired state by `blueprint`; TemplateError when its template fails with these servers."""
        last = self.outcome
        if last is not None and last.blueprint != blueprint:
            self._steps.note(len(last.table.entries))
        blueprint, view = await self._steps.run(partial(self._inputs, blueprint, now))
        table = self._membership.table
        if last is not None:
            is_same = await self._steps.run(partial(last.is_up_to_date, table, blueprint, view, now))
            if is_same:
                return last
        outcome = await self._outcome(table, blueprint, view, now, last)
        if self._rollout.is_on_trial(blueprint) and (omitted := outcome.desired.omitted):
            service, name = omitted[0]
            raise TemplateError(
                f"{blueprint.template.label}: the text has no line for {service}/{name}: a section `backend {service}` "
                f"or `listen {service}` with a line `server {{{{ server.name }}}} …` for each server"
            )
        self.outcome = outcome
        await self._steps.run(partial(self._note_outcome, outcome, last, now))
        return outcome

    def _inputs(self, blueprint: ConfigRevision, now: float) -> tuple[ConfigRevision, PolicyInput]:
        """Return the blueprint beside the balancers of now, and what a decision depends on besides the members."""
        agent, members, haproxy = self._agent, self._membership, self._haproxy
        blueprint = blueprint.beside(members.table, self.own_address)
        self._note_history(now)
        limits = self._rollout.last_good_or_candidate.settings.policy
        self._override_is_decided = self._guard_overridden
        return blueprint, PolicyInput(
            served=self.served,
            answering=haproxy.answering,
            health_score=agent.health_score,
            agent_answers=not agent.reachability.error,
            by_hand=self.overrides,
            damped_until=members.damped_until(limits, now),
            strictly_damped_until=members.strictly_damped_until(limits, now),
            own=blueprint.listens_at(self._own_addresses),
            template_servers=blueprint.template_servers,
            tracked_services=blueprint.tracked_services,
            guard_overridden=self._override_is_decided,  # another may come while this runs in a thread
            history=self._history.uses,
            answered=haproxy.answered,
        )

    async def _outcome(
        self, table: Table, blueprint: ConfigRevision, view: PolicyInput, now: float, last: Outcome | None
    ) -> Outcome:
        """Decide and render; TemplateError when the template cannot be rendered with these servers."""
        held = len(last.decision.held) if last else 0  # their holds may all end at the same time
        decide = partial(next_decision, table, blueprint, view, now, last)
        decision, desired = await self._steps.run(decide, held)
        return Outcome(table, blueprint, view, decision, desired or await self._desired(blueprint, decision.backends))

    def _note_outcome(self, outcome: Outcome, last: Outcome | None, now: float) -> None:
        """Note what the text says of the template's own servers, and since when the desired state is as it is."""
        desired, blueprint = outcome.desired, outcome.blueprint
        in_text = desired.contents.template_servers if desired.contents else ()
        self._membership.take_template_servers(self._template_server_keys().union(in_text))
        if last is None or desired is not last.desired:
            self.generation = of_desired(desired, now, self.generation, self._desired_before, blueprint.own_weights)
            self._desired_before = desired

    def _note_history(self, now: float) -> None:
        """Note which members serve where, once for each set of lines."""
        if self.served is not self._noted:
            max_hold_s = self._rollout.last_good_or_candidate.settings.policy.max_hold_s
            self._history = self._history.after(self._noted, self.served, max_hold_s, now)
            self._noted = self.served

    async def proven(self, outcome: Outcome, now: float) -> Outcome | None:
        """Return the desired state by proven settings and template; None when these servers cannot be rendered so."""
        if not self._rollout.is_on_trial(outcome.blueprint):
            return outcome
        good = self._rollout.last_good_or_candidate.beside(outcome.table, self.own_address)
        last = self._stand_in
        own = good.listens_at(self._own_addresses)
        own_servers, tracked = good.template_servers, good.tracked_services
        view = replace(outcome.view, own=own, template_servers=own_servers, tracked_services=tracked)
        if last is not None and last.is_up_to_date(outcome.table, good, view, now):
            return last
        try:
            self._stand_in = await self._outcome(outcome.table, good, view, now, last)
        except TemplateError:
            self._stand_in = None
        return self._stand_in

    async def _desired(self, blueprint: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        """Render; a recent failure is raised again at once, since an endless template takes long to fail."""
        backends = paced(backends, blueprint.settings, blueprint.tracked_services, self._paced)
        last = self._failure
        if last is not None and last.is_of(blueprint, backends) and self._clock() < last.at + FAILS_FOR_S:
            raise type(last.error)(str(last.error))
        try:
            desired = await self._renderer.desired(blueprint, backends)
        except TemplateError as error:
            self._failure = _Failure(blueprint, backends, error, self._clock())
            raise
        self._failure = None
        return desired

    @property
    def _own_addresses(self) -> frozenset[Address]:
        """The addresses of this machine: the kernel's, and the agent's, which may be behind address translation."""
        machine, own = self._agent.machine, self.own_address
        return machine if own is None else machine | {own}

    def _all_template_servers(self) -> TemplateServers:
        """Return the template's own servers, by the candidate or by what is in force."""
        return template_servers_in(self._rollout.newest, self._rollout.last_good_or_candidate)

    def _template_server_keys(self) -> set[ServerKey]:
        blueprints = self._rollout.newest, self._rollout.last_good_or_candidate
        found = (servers for each in blueprints for servers in each.template_servers.items() if servers[1])
        return {(service, name) for service, names in found for name in names}

    def _kept_for_s(self, hold: Held) -> float | None:
        answers = self._haproxy.answering.get((hold.service, hold.name), True)
        end = end_of(hold, self._rollout.last_good_or_candidate.settings.policy, answers=answers)
        return None if end is None else max(0.0, round(end - self._clock(), 3))

    def commit(self, outcome: Outcome) -> None:
        """Remember what was decided by proven settings."""
        decision = outcome.decision
        if decision is self.decision:
            return
        log_decision(self.decision, decision, self._kept_for_s if not decision.guard else lambda _: None)
        log_stray_states(self.decision, decision, outcome.table)
        if self._override_is_decided:  # one that has come since, while the text was rendered, counts the next time
            self._guard_overridden = decision.guard_overridden != ""
        self.decision = decision
        self.served = decision.lines
        log_check_intervals(self._paced, outcome.desired.backends, outcome.blueprint.settings)
        self._paced = outcome.desired.backends


def _names(lines: ServersByBackend) -> frozenset[str]:
    return frozenset(name for servers in lines.values() for name in servers)
