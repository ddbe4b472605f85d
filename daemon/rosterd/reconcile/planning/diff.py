"""Compares desired with running servers, and finds the runtime actions between them."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from rosterd.model import (
    Action,
    AddServer,
    AdminState,
    AgentCheck,
    Backend,
    CutSessions,
    Desired,
    DisableAgent,
    EnableAgent,
    EnableChecks,
    IgnoreChecks,
    Nothing,
    Plan,
    Reason,
    ReasonKind,
    Reload,
    RemoveServer,
    Running,
    RunningServer,
    Runtime,
    Server,
    ServerKey,
    SetEndpoint,
    SetState,
    SetWeight,
    Wait,
)
from rosterd.proxy.config_text import add_server
from rosterd.reconcile.health import DirtySet

# The next step from the servers that HAProxy runs to those that are desired, by its runtime API.
#
# Pure. Rules:
#
# - A new server has its weight at once, and HAProxy sends it no request before its first health check has passed. One
#   with an agent check or `init-state` gets its weight after that, and so does one of which the addition was cut off.
# - A server is removed in steps: weight 0, maintenance, removal. The last two come when no request runs on it, or at
# the
#   drain deadline.
# - A server whose first check HAProxy has put off is removed and added again: that begins a check at once.
# - A server that is to be removed keeps the traffic while no other server would take it and another one is about to:
#   until the first checks have results. The minimum of servers is decided by `policy`.
# - While the agent of a server is on (`agent-check`), weight and state are the agent's. It is switched off before the
#   server is removed, since it would undo that, and on again with the server's weight.
# - The checks of a server that is to serve whatever they say are switched off, and on again afterwards.

FIRST_CHECK = "its first check"
REPLACEMENT = "another server to take its traffic"
EARLIER_ADDITIONS = "the additions before it"

MAX_SLICED_SHARE = 0.1
"""New servers up to this share of a backend are added over several steps. More come at once, by a reload: if they
replace the old servers, the first slice would otherwise get all the traffic."""

_HAVE_CHECK = frozenset({"check", "agent-check"})
"""Options of a server that gets no request at first."""

NAMES_SHOWN = 3
"""How many servers a reason names."""

BUSY_FACTOR = 4.0
MAX_BUSY_S = 5.0
"""A first check may be late by this many times HAProxy's last response, up to the maximum, before it is restarted."""


@dataclass(frozen=True, slots=True)
class PlanningContext:
    """What the plan may use, and what is known besides desired and running state.

    `departed` is the time since which a (service, server) that is not desired gets no new requests, `unchecked` the
    time since which the first check of one has been due without beginning, `refused` the worker's answer to an action
    that it rejected. A first check should begin within `check_s`; whether it has is judged by what HAProxy ran at
    `looked_at`, which may be a while ago. An HAProxy that takes `answer_s` for an answer is busy, and begins checks
    late too. Times are monotonic seconds. To `closed` services no server is added at run time: the options of servers
    that stay there change with it, and until the reload two servers could take traffic where the text has one. In
    `awaited` services the coming reload adds servers of the template's own. `unsettled` is any earlier comparison.
    """

    now: float = 0.0
    drain_s: float = 0.0
    departed: Mapping[ServerKey, float] = field(default_factory=dict)
    unchecked: Mapping[ServerKey, float] = field(default_factory=dict)
    refused: Mapping[Action, str] = field(default_factory=dict)
    check_s: float = math.inf
    closed: frozenset[str] = frozenset()
    awaited: frozenset[str] = frozenset()
    looked_at: float = math.inf
    answer_s: float = 0.0
    unsettled: DirtySet = field(default_factory=DirtySet)


def max_additions(servers: int) -> int:
    """Return how many servers one step adds to a backend of `servers`, in about 0.2 s.

    Every command searches HAProxy's list of servers: 700 fit in an empty backend, 350 beside 1,000, 63 beside 10,000.
    """
    return max(1, int(700 / (1 + servers / 1000)))


def state_in_haproxy(server: Server) -> AdminState:
    """Return the state that HAProxy shows: a drain by tag is weight 0, and no state of HAProxy."""
    if server.state is AdminState.DRAIN and not server.is_by_hand:
        return AdminState.READY
    return server.state


class RuntimeStep:
    """The step while it is made: `actions`, what they wait for, and `reasons` for a reload beside them."""

    def __init__(self, desired: Desired, running: Running, means: PlanningContext, reasons: tuple[Reason, ...]) -> None:
        """Begin with the reasons to reload that are known already; `running` has no servers of the template's own."""
        self.actions: list[Action] = []
        self.waits: list[Wait] = []
        self.reasons = list(reasons)
        self._is_other_text = bool(reasons)
        self._desired = desired
        self._running = running
        self._means = means

    def take(self) -> None:
        """Compare all servers. Nothing is done with an HAProxy whose configuration is not from rosterd."""
        if not self._running.structure:
            # Not made by us: what its backends are is not known, and a name may be the same by chance.
            return
        unsettled = self._means.unsettled.after(self._desired, self._running)
        forced: dict[str, set[str]] = {}
        for service, name in self._desired.forced:
            forced.setdefault(service, set()).add(name)
        additions = []
        for backend in self._desired.backends:
            found = self._running.backends.get(backend.service, {})
            if not found and self._is_other_text:
                continue  # it may not even be there yet
            names = unsettled.names[backend.service].union(forced.get(backend.service, ()))
            if not names:
                continue
            wanted = backend.by_name
            additions.append((backend, found, [wanted[name] for name in sorted(names) if name not in found]))
            returning = (found[name] for name in forced.get(backend.service, ()) if name in found)
            is_awaited = backend.service in self._means.awaited or any(not each.up for each in returning)
            stay = _stay(backend, found, is_awaited=is_awaited)
            for name in sorted(stay.union(name for name in names if name in found)):
                if name in stay:
                    self.waits.append(Wait(backend.service, name, REPLACEMENT))
                elif name in wanted:
                    self._update(backend.service, wanted[name], found[name])
                else:
                    self._remove_step(backend.service, found[name])
        for addition in additions:  # last, because they are slow, and a drain is more urgent
            self._add_new(*addition)

    # --- servers to add or to update ----------------------------------------------------------------------------

    def _add_new(self, backend: Backend, found: Mapping[str, RunningServer], new: Sequence[Server]) -> None:
        if new and backend.service in self._means.closed:
            names = ", ".join(server.name for server in new[:NAMES_SHOWN])
            detail = f"{backend.service}: {names} with the other options that servers beside it get"
            self.reasons.append(Reason(ReasonKind.SERVER_ADDED, detail))
            return
        limit = max_additions(len(found))
        if len(new) > max(limit, MAX_SLICED_SHARE * len(backend.servers)):
            detail = f"{backend.service}: {len(new)} servers to add, a reload is faster"
            self.reasons.append(Reason(ReasonKind.SERVER_ADDED, detail))
            return
        for server in new[:limit]:
            self._add(backend.service, server)
        self.waits += (Wait(backend.service, server.name, EARLIER_ADDITIONS) for server in new[limit:])

    def _add(self, service: str, server: Server) -> None:
        addition = add_server.addition(self._desired.contents, service, server.name, self._running.version)
        if addition.obstacle:
            detail = f"{service}/{server.name} at {server.address} port {server.port}: {addition.obstacle}"
            self.reasons.append(Reason(ReasonKind.SERVER_ADDED, detail))
        elif self._act(AddServer(service, server, addition.options)):
            state = state_in_haproxy(server)
            if state is not AdminState.READY:
                self._act(SetState(service, server.name, state))
            if server.weight > 0 and not _HAVE_CHECK.isdisjoint(addition.options):
                self.waits.append(Wait(service, server.name, FIRST_CHECK))

    def _update(self, service: str, server: Server, found: RunningServer) -> None:
        name = server.name
        if server.id != found.id:
            detail = f"{service}/{name}: id {found.id} to {server.id}"
            self.reasons.append(Reason(ReasonKind.SERVER_CHANGED, detail))
        if server.endpoint != (found.address, found.port):
            self._act(SetEndpoint(service, name, server.address, server.port))
        weight = found.weight
        state = state_in_haproxy(server)
        if _is_of_another_line(server, found):
            detail = f"{service}/{name}: weight {found.initial_weight} to {server.weight}, on a line with agent-check"
            self.reasons.append(Reason(ReasonKind.SERVER_CHANGED, detail))
            if found.agent is AgentCheck.ON:  # it makes its own of every weight
                return
        is_out = not _takes_traffic(server) and (weight, found.state) != (server.weight, state)
        if found.agent is AgentCheck.ON and is_out:
            self._disable_agent(service, found)
            weight = 0
        is_added = found.check_off and not found.checked and found.state is AdminState.MAINT
        is_taken_out = state is AdminState.MAINT and server.weight == 0
        # The rest of an addition was cut off, or a tag asks for maintenance. With a weight, that would look manual.
        if (is_added or is_taken_out) and weight > 0:
            self._act(SetWeight(service, name, 0))
            weight = 0
        if found.state is not state:
            self._act(SetState(service, name, state))
        self._update_checks((service, name), found)
        if weight != server.weight or found.is_untried:
            self._update_weight(service, server, found, weight)

    def _update_checks(self, key: ServerKey, found: RunningServer) -> None:
        if key in self._desired.forced:
            if not (found.check_off and found.up):
                self._act(IgnoreChecks(*key))
        elif found.check_off:
            self._act(EnableChecks(*key))

    def _update_weight(self, service: str, server: Server, found: RunningServer, weight: int) -> None:
        name = server.name
        if (weight == 0 or found.is_untried) and _takes_traffic(server) and not found.checked:
            self.waits.append(Wait(service, name, FIRST_CHECK))
            if self._is_put_off((service, name)):
                self._take_out(service, name, weight)
                self._act(RemoveServer(service, name))
                return
            if not found.is_untried:
                return
        if weight == server.weight:
            return
        if found.agent is AgentCheck.OFF and _takes_traffic(server) and found.check_failure and not found.up:
            return  # the commands for its agent would end that it is down
        self._act(SetWeight(service, name, server.weight))
        if found.agent is AgentCheck.OFF and weight == 0 and not _is_of_another_line(server, found):
            self._act(EnableAgent(service, name))

    def _disable_agent(self, service: str, found: RunningServer) -> None:
        """Switch the agent of a server off, since it would undo what is set, and clear the state that it gave."""
        self._act(DisableAgent(service, found.name))
        self._act(SetWeight(service, found.name, 0))
        if found.out_by_agent is not AdminState.READY:
            self._act(SetState(service, found.name, AdminState.READY))

    def _is_put_off(self, key: ServerKey) -> bool:
        """Return whether the first check was due before checks were enabled: HAProxy then waits for a whole `inter`."""
        since = self._means.unchecked.get(key)
        late_s = self._means.check_s + min(BUSY_FACTOR * self._means.answer_s, MAX_BUSY_S)
        return since is not None and min(self._means.now, self._means.looked_at) >= since + late_s

    # --- servers to remove -----------------------------------------------------------------------------------------

    def _remove_step(self, service: str, server: RunningServer) -> None:
        """Take the next step of removing a server."""
        name = server.name
        sessions = self._running.sessions.get((service, name))
        is_late = self._means.now >= self._means.departed.get((service, name), self._means.now) + self._means.drain_s
        if server.agent is AgentCheck.ON:
            self._disable_agent(service, server)
            self.waits.append(Wait(service, name, "running requests"))
        elif server.weight > 0 and server.state is AdminState.READY:
            self._act(SetWeight(service, name, 0))
            self.waits.append(Wait(service, name, "running requests"))
        elif sessions is None:
            self.waits.append(Wait(service, name, "running requests"))
        elif sessions > 0 and not is_late:
            self.waits.append(Wait(service, name, f"{sessions} running requests"))
        else:
            if server.state is not AdminState.MAINT:
                self._take_out(service, name, server.weight)
            if sessions > 0:
                self._act(CutSessions(service, name, sessions))
            self._act(RemoveServer(service, name))

    def _take_out(self, service: str, name: str, weight: int) -> None:
        """Put a server with this weight into maintenance; with a weight, that would look as if done by hand."""
        if weight > 0:
            self._act(SetWeight(service, name, 0))
        self._act(SetState(service, name, AdminState.MAINT))

    def _act(self, action: Action) -> bool:
        """Add an action to the plan; returns False if this worker has refused it before: a reason to reload."""
        refusal = self._means.refused.get(action)
        if refusal is None:
            self.actions.append(action)
            return True
        detail = f"{action.service}/{action.name}: HAProxy refused: {refusal}"
        self.reasons.append(Reason(ReasonKind.COMMAND_REJECTED, detail))
        return False


def _stay(backend: Backend, found: Mapping[str, RunningServer], *, is_awaited: bool) -> frozenset[str]:
    """Return the servers that stay for a while although they are to be removed.

    They take traffic now, without them no server would, and another one is about to: after its first check, in panic
    mode, or because a reload adds a server of the template's own.
    """
    if any(
        _takes_traffic(server) and server.name in found and _serves(found[server.name]) for server in backend.servers
    ):
        return frozenset()
    serving = frozenset(name for name, server in found.items() if _serves(server))
    wanted = {server.name for server in backend.servers if _takes_traffic(server)}
    is_about_to = any(name not in found or not _is_in(found[name]) or found[name].is_untried for name in wanted)
    return serving if is_about_to or is_awaited else frozenset()


def _takes_traffic(server: Server) -> bool:
    return server.weight > 0 and server.state is AdminState.READY


def _is_of_another_line(server: Server, found: RunningServer) -> bool:
    """True if the agent of a server would name a percentage of another weight than the one that is desired."""
    return found.agent is not AgentCheck.NONE and server.weight not in (0, found.initial_weight)


def _is_in(found: RunningServer) -> bool:
    """Return whether HAProxy sends requests to the server when it is up."""
    return found.weight > 0 and found.state is AdminState.READY


def _serves(found: RunningServer) -> bool:
    return _is_in(found) and found.up


# Desired against running: what must be done, as a value.
#
# Pure. `compare` returns `Nothing`, `Runtime(actions, waits)` or `Reload(reasons, actions)`. Acting is elsewhere, so
# that
# `rosterd plan` can print the plan. `runtime_step` has the rules for servers; these are for all differences:
#
# - Only differences count. Health is no difference: a server that HAProxy sees down is as desired as one that is up.
# - A plan is one step. What it waits for (a first check, the end of running requests) is read again, and the next plan
#   continues from what HAProxy shows then; the progress of a server is not remembered.
# - A difference of structure, and a change that this HAProxy does not take at run time, are reasons to reload. The
# other
#   changes do not wait for the reload.


def compare(
    desired: Desired, running: Running, means: PlanningContext | None, text: tuple[Reason, ...] | None = None
) -> Plan:
    """Return the next step from what HAProxy runs to what is desired; without means, by reloads alone.

    `text` are the reasons to reload that the text gives beside its servers; without them two digests are compared.
    The template's own servers are no difference: they are part of the text.
    """
    found = structure_reasons(desired, running) if text is None else text
    own = desired.contents.template_servers if desired.contents else {}
    running = running.without(own)
    if means is None:
        reasons = (*found, *_all_reasons(desired, running))
        return Reload(reasons) if reasons else Nothing()
    step = RuntimeStep(desired, running, means, found)
    step.take()
    if step.reasons:
        return Reload(tuple(step.reasons), tuple(step.actions), tuple(step.waits))
    if step.actions or step.waits:
        return Runtime(tuple(step.actions), tuple(step.waits))
    return Nothing()


def is_settled(plan: Plan) -> bool:
    """Return whether HAProxy runs what is desired, apart from servers that still drain."""
    if isinstance(plan, Runtime):
        return not plan.actions and all(
            wait.what not in (FIRST_CHECK, REPLACEMENT, EARLIER_ADDITIONS) for wait in plan.waits
        )
    return isinstance(plan, Nothing)


def acts(plan: Plan | None) -> bool:
    """Return whether the plan has an action or a reload."""
    return isinstance(plan, Reload) or (isinstance(plan, Runtime) and bool(plan.actions))


def without_drains_by_hand(desired: Desired) -> Desired:
    """Return what a new worker runs at first: no file has a drain state, so a manual drain is weight 0 there."""
    backends = tuple(replace(backend, servers=tuple(map(_as_in_file, backend.servers))) for backend in desired.backends)
    return replace(desired, backends=backends)


def _as_in_file(server: Server) -> Server:
    return replace(server, weight=0) if server.state is AdminState.DRAIN else server


def _all_reasons(desired: Desired, running: Running) -> Iterator[Reason]:
    for backend in desired.backends:
        # HAProxy leaves a backend without servers out of `show servers state`.
        yield from _server_reasons(backend, running.backends.get(backend.service, {}))


def structure_reasons(desired: Desired, running: Running) -> tuple[Reason, ...]:
    """Return the reason to reload for another template or other settings; empty when HAProxy runs these."""
    if desired.structure == running.structure:
        return ()
    was = running.structure or "unknown"
    return (Reason(ReasonKind.STRUCTURE, f"template or settings: {was} to {desired.structure}"),)


def _server_reasons(backend: Backend, running: Mapping[str, RunningServer]) -> Iterator[Reason]:
    wanted = {server.name for server in backend.servers}
    for server in backend.servers:
        found = running.get(server.name)
        label = f"{backend.service}/{server.name}"
        if found is None:
            yield Reason(ReasonKind.SERVER_ADDED, f"{label} at {server.address} port {server.port}")
        elif changed := _changed(server, found):
            yield Reason(ReasonKind.SERVER_CHANGED, f"{label}: {', '.join(changed)}")
    for name in sorted(running.keys() - wanted):
        yield Reason(ReasonKind.SERVER_REMOVED, f"{backend.service}/{name}")


def _changed(server: Server, running: RunningServer) -> list[str]:
    pairs: tuple[tuple[str, object, object], ...] = (
        ("id", running.id, server.id),
        ("address", running.address, server.address),
        ("port", running.port, server.port),
        ("weight", running.weight, server.weight),
        ("state", running.state.value, state_in_haproxy(server).value),
    )
    return [f"{label} {old} to {new}" for label, old, new in pairs if old != new]
