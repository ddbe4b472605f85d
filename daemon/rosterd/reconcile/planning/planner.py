"""The plan of a reconcile pass: nothing, runtime actions, or a reload with its reasons."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from rosterd.config.revision import is_of_revision
from rosterd.config.rollout import Rollout
from rosterd.model import (
    Action,
    Desired,
    LineChange,
    Nothing,
    Options,
    Plan,
    Reason,
    ReasonKind,
    Reload,
    Running,
    Runtime,
    ServerKey,
)
from rosterd.model.layered import changed_keys
from rosterd.proxy.config_text.host_map import host_changes
from rosterd.proxy.config_text.parser import frame_changes
from rosterd.proxy.runtime_api.actions import is_word
from rosterd.reconcile.health import Transitions
from rosterd.reconcile.planning.backend_changes import (
    BackendChanges,
    awaiting_traffic,
    backend_changes,
    leaving_services,
    with_backends,
    with_leaving,
)
from rosterd.reconcile.planning.diff import (
    NAMES_SHOWN,
    PlanningContext,
    compare,
    structure_reasons,
    without_drains_by_hand,
)
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.planning.running_config import RunningConfig, template_servers_of, text_of, text_on_disk
from rosterd.reconcile.state import Membership
from rosterd.settings import Settings

# What is to be done now: the one way from what should be and what is known to a plan.
#
# Pure. The daemon and `rosterd plan` call `next_plan` with the same kind of values, so that they cannot differ. Around
# `diff.compare`, which knows servers, it compares the texts. Rules:
#
# - The frame of the text and the options of its servers are compared with those of the text that HAProxy runs. Each
#   difference is a reason to reload, or is only said where `reload.on_text` is `warn` and no edit has made it.
# - A candidate on trial that needs a new worker has nothing done for it before: its plan is a reload without actions.
# - What no reload can bring about is no reason for one: a server that the text leaves out, and a difference that a
# reload
#   with the very same text has left. It is said in `Planned.left`.

CHECK_LATE_S = 0.005
"""How much later than `health_check_spread_s` a first check may begin before it counts as put off."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannerInput:
    """All that a plan is made from.

    `text` is what is known of the text that HAProxy runs, `seen` what is known besides, without the limits of the
    settings. `by_reload` says that only reloads are used for once, although the settings allow changes at run time.
    `on_trial` says that the text is a candidate's that a proven one can stand in for. `reload_anyway` is why HAProxy
    has to be reloaded whatever it runs, empty where nothing is. `left` are the differences that a reload with this very
    text has left.
    """

    desired: Desired
    settings: Settings
    running: Running | None
    text: RunningConfig
    seen: PlanningContext
    by_reload: bool = False
    on_trial: bool = False
    reload_anyway: str = ""
    left: frozenset[Reason] = field(default_factory=frozenset)


@dataclass(frozen=True, slots=True)
class Planned:
    """The plan; None while it is not known what HAProxy runs.

    `left` are differences that the plan does not remove; `futile` are those of them that a reload has not removed,
    which means that HAProxy does not run what is desired. `lines` are the differences of the texts. `meanwhile` is what
    is done by proven settings and template while a reload waits for its time.
    """

    plan: Plan | None
    left: tuple[Reason, ...] = ()
    futile: tuple[Reason, ...] = ()
    lines: tuple[LineChange, ...] = ()
    meanwhile: Plan = field(default_factory=Nothing)


def next_plan(situation: PlannerInput) -> Planned:
    """The next step of HAProxy towards what is desired."""
    if situation.reload_anyway:
        return Planned(Reload((Reason(ReasonKind.STRUCTURE, situation.reload_anyway),)))
    running = situation.running
    if running is None:
        return Planned(None)
    backends = _backends(situation, running)
    found = _text_difference(situation, running, backends)
    desired, omitted = _without_omitted(with_leaving(situation.desired, backends.gone))
    is_only_said = situation.settings.reload.on_text == "warn" and not found.is_edit
    reasons = () if is_only_said else found.reasons
    closed = frozenset() if is_only_said or found.is_edit else found.services
    plan = with_backends(_plan(situation, desired, running, reasons, closed), backends, running, situation.text)
    # A reload that brings services or takes them away does so with their host names.
    if not (isinstance(plan, Reload) and (backends.reasons or backends.new or backends.gone)):
        plan = _with_hosts(plan, situation, running)
    futile: tuple[Reason, ...] = ()
    if isinstance(plan, Reload):
        futile = tuple(reason for reason in plan.reasons if reason in situation.left)
        plan = _without(replace(plan, lines=found.lines), futile)
    left = (*omitted, *(found.reasons if is_only_said else ()), *futile)
    return Planned(plan, left, futile, found.lines)


def is_trial_by_reload(situation: PlannerInput) -> bool:
    """True if the text is a candidate's that needs a new worker: nothing is done for it before that."""
    running = situation.running
    if running is None or not situation.on_trial:
        return False
    return bool(_text_difference(situation, running, _backends(situation, running)).reasons)


def differences_left(desired: Desired, running: Running) -> tuple[Reason, ...]:
    """What a worker that was made from the desired text should run, and does not."""
    shown, _ = _without_omitted(desired)
    plan = compare(without_drains_by_hand(shown), running, None)
    return plan.reasons if isinstance(plan, Reload) else ()


def _plan(
    situation: PlannerInput, desired: Desired, running: Running, reasons: tuple[Reason, ...], closed: frozenset[str]
) -> Plan:
    if situation.on_trial and reasons:
        return Reload(reasons)
    proxy = situation.settings.proxy
    if proxy.apply_mode == "reload":
        plan = compare(desired, running, None, reasons)
    elif situation.by_reload:
        # What no file can say would be a reason to reload without end.
        plan = compare(without_drains_by_hand(desired), running, None, reasons)
    else:
        check_s = proxy.health_check_spread_s + CHECK_LATE_S
        awaited = _awaited(desired, running) if reasons else frozenset()
        means = replace(situation.seen, drain_s=proxy.drain_timeout_s, check_s=check_s, closed=closed, awaited=awaited)
        plan = compare(desired, running, means, reasons)
    return Reload(plan.reasons) if situation.on_trial and isinstance(plan, Reload) else plan


def _backends(situation: PlannerInput, running: Running) -> BackendChanges:
    by_reload = situation.by_reload or situation.settings.proxy.apply_mode == "reload"
    refused = None if by_reload else situation.seen.refused
    return backend_changes(situation.desired, running, situation.text, refused)


def _with_hosts(plan: Plan, situation: PlannerInput, running: Running) -> Plan:
    """Return the plan with the changes of the map of host names, which a new worker reads from its file."""
    contents, known, proxy = situation.desired.contents, situation.text.contents, situation.settings.proxy
    if contents is None or (situation.on_trial and isinstance(plan, Reload)):
        return plan
    before = known.hosts if known else {}
    if before == contents.hosts:
        return plan
    path = str(proxy.hosts_file)  # only now, since it asks the file system
    changes = tuple(host_changes(before, contents.hosts, path))
    if isinstance(plan, Runtime) and (awaiting := awaiting_traffic(plan, running)):
        changes = tuple(each for each in changes if each.command == "del" or each.service not in awaiting)
    if not changes:
        return plan
    refused = situation.seen.refused
    obstacle = next((f"host {each.host}: HAProxy refused: {refused[each]}" for each in changes if each in refused), "")
    if known is None or obstacle or situation.by_reload or proxy.apply_mode == "reload" or not is_word(path):
        reason = Reason(ReasonKind.TEXT, obstacle or f"host names: {len(changes)} changed")
        if isinstance(plan, Reload):
            return replace(plan, reasons=(*plan.reasons, reason))
        return Reload((reason,), plan.actions, plan.waits) if isinstance(plan, Runtime) else Reload((reason,))
    return Runtime(changes, ()) if isinstance(plan, Nothing) else replace(plan, actions=(*plan.actions, *changes))


def _awaited(desired: Desired, running: Running) -> frozenset[str]:
    """The services in which the text has a server of the template's own that HAProxy does not run."""
    own = desired.contents.template_servers if desired.contents else {}
    return frozenset(service for service, name in own if name not in running.backends.get(service, {}))


def _without(plan: Reload, futile: tuple[Reason, ...]) -> Plan:
    reasons = tuple(reason for reason in plan.reasons if reason not in futile)
    if reasons:
        return replace(plan, reasons=reasons)
    return Runtime(plan.actions, plan.waits) if plan.actions or plan.waits else Nothing()


def _without_omitted(desired: Desired) -> tuple[Desired, list[Reason]]:
    """The desired state without the servers that its text has no line for, and those as reasons."""
    omitted = desired.omitted
    if not omitted:
        return desired, []
    keys = frozenset(omitted)
    backends = tuple(
        replace(each, servers=tuple(server for server in each.servers if (each.service, server.name) not in keys))
        for each in desired.backends
    )
    details = (f"{service}/{name}: the text has no server line for it" for service, name in omitted)
    return replace(desired, backends=backends), [Reason(ReasonKind.TEXT, detail) for detail in details]


# --- the texts --------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Difference:
    """What differs beside the servers. In `services` options of servers do; `is_edit` says that an edit made it."""

    reasons: tuple[Reason, ...] = ()
    lines: tuple[LineChange, ...] = ()
    services: frozenset[str] = frozenset()
    is_edit: bool = False


def _text_difference(situation: PlannerInput, running: Running, backends: BackendChanges) -> _Difference:
    desired, known = situation.desired, situation.text
    contents = desired.contents
    if contents is None or not running.structure:
        return _Difference(structure_reasons(desired, running), is_edit=True)
    changed = tuple(_changed_options(contents.options, running, known))
    services = frozenset(change.service for change in changed)
    lines = tuple(line for change in changed for line in change.lines)
    if desired.structure == running.structure:
        reasons = (*backends.reasons, *(change.reason for change in changed))
        if backends.reasons and known.contents is not None:
            lines = (*frame_changes(known.contents, contents), *lines)
        return _Difference(reasons, lines, services, is_edit=bool(backends.reasons) or situation.on_trial)
    if known.contents is not None:
        lines = (*frame_changes(known.contents, contents), *lines)
    detail = _in_figures(lines, known, f"{running.structure} to {desired.structure}")
    if is_of_revision(desired.structure, running.structure):
        reason = Reason(ReasonKind.TEXT, f"text that depends on the servers: {detail}")
        return _Difference((reason, *(change.reason for change in changed)), lines, services)
    reason = Reason(ReasonKind.STRUCTURE, f"template or settings: {detail}")
    return _Difference((reason,), lines, services, is_edit=True)


def _in_figures(lines: tuple[LineChange, ...], known: RunningConfig, digests: str) -> str:
    if known.contents is None:
        return f"{digests}; the text that HAProxy runs is not known"
    if not lines:
        return f"{digests}; no line that is there now differs"
    added = sum(1 for line in lines if line.is_added)
    return f"{_number(added)} added, {_number(len(lines) - added)} removed"


def _number(lines: int) -> str:
    return f"{lines} line{'' if lines == 1 else 's'}"


@dataclass(frozen=True, slots=True)
class _OptionsChange:
    """Servers of one service that have the same options and should have the same others; `old` is None if unknown."""

    service: str
    names: tuple[str, ...]
    old: Options | None
    new: Options

    @property
    def reason(self) -> Reason:
        old = "unknown ones" if self.old is None else f"'{' '.join(self.old)}'"
        return Reason(ReasonKind.TEXT, f"{self.service}/{self._names}: options {old} to '{' '.join(self.new)}'")

    @property
    def lines(self) -> Iterator[LineChange]:
        if self.old is not None:
            yield self._line(self.old, is_added=False)
        yield self._line(self.new, is_added=True)

    @property
    def _names(self) -> str:
        shown = ", ".join(self.names[:NAMES_SHOWN])
        more = len(self.names) - NAMES_SHOWN
        return f"{shown} and {more} more" if more > 0 else shown

    def _line(self, options: Options, *, is_added: bool) -> LineChange:
        return LineChange(is_added, f"servers of {self.service}", f"server {self._names} … {' '.join(options)}".strip())


def _changed_options(
    wanted: Mapping[ServerKey, Options], running: Running, known: RunningConfig
) -> Iterator[_OptionsChange]:
    """The servers that are there and should have other options, together where all is the same."""
    groups: dict[tuple[str, Options | None, Options], list[str]] = {}
    for key in sorted(changed_keys(known.options, wanted)):
        service, name = key
        old, new = known.options.get(key), wanted.get(key)
        if new is not None and old != new and name in running.backends.get(service, {}):
            groups.setdefault((service, old, new), []).append(name)
    mixed = _mixed(wanted) if any(old is None for _, old, _ in groups) else frozenset()
    for (service, old, new), names in groups.items():
        if old is not None or service in mixed:
            yield _OptionsChange(service, tuple(sorted(names)), old, new)


def _mixed(wanted: Mapping[ServerKey, Options]) -> frozenset[str]:
    """The services whose servers do not all have the same options."""
    found: dict[str, set[Options]] = {}
    for (service, _), options in wanted.items():
        found.setdefault(service, set()).add(options)
    return frozenset(service for service, different in found.items() if len(different) > 1)


# The planner: it gathers from turn to turn what a plan is made from, for `next_plan`.
#
# Pure. It remembers what a plan needs of the past: which servers are being added or removed since when, the text that
# HAProxy was made from, the differences that a reload has left. All else comes as a value.

MAX_DIFFERENCES_SHOWN = 3
"""Maximum number of differences left by a reload that an error names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerState:
    """HAProxy's worker at the time of a plan.

    `running` is None while it is not known what it runs. `refused` has its answers to the actions that it rejected.
    `by_reload` says that the runtime API has failed too often to be used. `silence` is why only a new worker will
    answer, `certificate` why only a new one will have a certificate; both are empty where none is needed for that.
    `looked_at` is when HAProxy was asked for `running`, `answer_s` how long the answer took.
    """

    running: Running | None
    refused: Mapping[Action, str] = field(default_factory=dict)
    by_reload: bool = False
    silence: str = ""
    certificate: str = ""
    looked_at: float = math.inf
    answer_s: float = 0.0


class Planner:
    """Makes plans for one HAProxy, each from the values of a turn and from what was done before."""

    def __init__(self, rollout: Rollout, membership: Membership) -> None:
        """Start without a plan."""
        self.planned = Planned(None)
        """The newest plan."""
        self._rollout = rollout
        self._membership = membership
        self.transitions = Transitions()
        self._converged: Desired | None = None
        self._text = RunningConfig()
        self._left: tuple[str, frozenset[Reason]] = ("", frozenset())

    def knows_config_of(self, running: Running) -> bool:
        """True if the text that this worker was made from was looked for."""
        return running.pid == self._text.pid

    def learn_config(self, desired: Desired, running: Running, *, on_disk: str | None, good: str | None) -> None:
        """Find the text of a worker that was not made by a reload of this process.

        A daemon that has just started finds a file that may be newer than what HAProxy runs, and the last good one.
        HAProxy that was started anew meanwhile has read the file.
        """
        texts: Iterable[str | None] = (good, on_disk) if self._text.pid == 0 else (on_disk, good)
        own = template_servers_of(desired, running, self._rollout.newest, self._rollout.last_good_or_candidate)
        self._text = text_on_disk(texts, running, own)
        if on_disk == desired.text:  # it lacks only what is set at run time, such as the weights of zones
            self._converged = None

    def plan(self, outcome: Outcome, proven: Outcome | None, worker: WorkerState, now: float) -> Planned:
        """Return the plan.

        `proven` is the desired state by proven settings and template: `outcome` itself, unless that is a candidate's.
        """
        on_trial = proven is not outcome and not self._rollout.goes_back
        if not (on_trial and is_trial_by_reload(self._situation(outcome, worker, now, on_trial=True))):
            self._note_transitions(outcome, worker.running, now)
        planned = next_plan(self._situation(outcome, worker, now, on_trial=on_trial))
        self.transitions.note_plan(planned.plan)
        if isinstance(planned.plan, Reload) and proven is not None:
            meanwhile = planned.plan if proven is outcome else self._meanwhile(proven, worker, now)
            planned = replace(planned, meanwhile=meanwhile)
        self.planned = planned
        return planned

    def is_drift(self, planned: Planned, desired: Desired) -> bool:
        """Return whether HAProxy has changed although the desired state has not: the daemon has not done that."""
        if isinstance(planned.plan, Nothing):
            self._converged, self._text = desired, self._text.as_in(desired)
            return False
        if planned.plan is None:
            return False
        converged, self._converged = self._converged, None
        return converged == desired

    def expect_new_worker(self) -> None:
        """Note that HAProxy is about to be reloaded: for a moment a new worker differs, and that is no drift."""
        self._converged = None

    def note_actions(self, done: tuple[Action, ...], desired: Desired) -> None:
        """Note what was done to servers: added ones have the options of the desired text."""
        self._text = self._text.after(done, desired)

    def note_reload(self, desired: Desired, pid: int, running: Running | None) -> str:
        """Note that the worker `pid` was made from the desired text.

        Returns what HAProxy does not run although it was reloaded for it, in words; empty when it does.
        """
        self._text = text_of(desired, pid)
        if running is None:
            return "it does not answer on its runtime socket"
        left = differences_left(desired, running)
        self._left = desired.text, frozenset(left)
        details = "; ".join(reason.detail for reason in left[:MAX_DIFFERENCES_SHOWN])
        return f"it still differs: {details}" if left else ""

    def _meanwhile(self, proven: Outcome, worker: WorkerState, now: float) -> Plan:
        """Return the plan by the last known good blueprint while a candidate waits for its reload."""
        if worker.running is None:
            return Nothing()
        self._note_transitions(proven, worker.running, now)
        plan = next_plan(self._situation(proven, worker, now, on_trial=False)).plan or Nothing()
        self.transitions.note_plan(plan)
        return plan

    def _situation(self, outcome: Outcome, worker: WorkerState, now: float, *, on_trial: bool) -> PlannerInput:
        transitions, (text, left) = self.transitions, self._left
        goes_back = "back to the last good settings and template" if self._rollout.goes_back else ""
        return PlannerInput(
            desired=outcome.desired,
            running=worker.running,
            settings=outcome.blueprint.settings,
            text=self._text,
            seen=PlanningContext(
                now,
                departed=transitions.departed,
                unchecked=transitions.unchecked,
                refused=worker.refused,
                looked_at=worker.looked_at,
                answer_s=worker.answer_s,
                unsettled=transitions.unsettled,
            ),
            by_reload=worker.by_reload,
            on_trial=on_trial,
            reload_anyway=goes_back or worker.silence or worker.certificate,
            left=left if left and text == outcome.text else frozenset(),
        )

    def _note_transitions(self, outcome: Outcome, running: Running | None, now: float) -> None:
        if outcome.blueprint.settings.proxy.apply_mode == "reload":
            self.transitions.forget()
        elif running is not None:
            leaving = with_leaving(outcome.desired, leaving_services(outcome.desired, running, self._text))
            self.transitions.note(leaving, running.without(self._membership.template_servers), now)
