"""The loop's log events and metrics.

A trace spans from a wake-up until HAProxy has converged, and every event in between carries its id. Many changes of one
kind become one event, or a mass failure would push everything else out of the event buffer.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice

import structlog

from rosterd.model import (
    Action,
    AddBackend,
    AddProbe,
    AddServer,
    AdminState,
    Change,
    CutSessions,
    EnableAgent,
    EnableChecks,
    HostChange,
    IgnoreChecks,
    LineChange,
    Plan,
    Reload,
    RemoveBackend,
    RemoveProbe,
    RemoveServer,
    Runtime,
    ServerKey,
    SetEndpoint,
    SetState,
    SetWeight,
    Transition,
    Wait,
)
from rosterd.model.plan import Planned, acts
from rosterd.proxy.config_text.without_values import line_keyword, warnings_without_values
from rosterd.proxy.installer import Applied
from rosterd.proxy.runtime_api.actions import shown_lines_of
from rosterd.reconcile.journal.decision_events import log_manual_states
from rosterd.reconcile.state.health import Health, ServerHealthChange, ServiceHealthChange
from rosterd.services.route_map import change_in_words
from rosterd.telemetry.events import MAX_LISTED, MAX_SINGLE_SERVERS
from rosterd.telemetry.metrics import Metrics
from rosterd.telemetry.trace import Trace, Word

log = structlog.get_logger(__name__)


def in_words(action: Action) -> str:
    """Return the server and what becomes of it, such as `nodes/web-1 weight 100`."""
    if isinstance(action, HostChange):
        return change_in_words(action)
    if isinstance(action, AddBackend | RemoveBackend):
        return f"service {action.service} {'added' if isinstance(action, AddBackend) else 'removed'}"
    effect = _probe_effect(action) if isinstance(action, AddProbe | RemoveProbe) else _effect(action)
    return f"{action.service}/{action.name} {effect}"


def _probe_effect(action: AddProbe | RemoveProbe) -> str:
    if isinstance(action, AddProbe):
        return "probed for its first check"
    return "passed its probe" if action.marks_up else "no longer probed"


def _effect(action: Action) -> str:
    match action:
        case AddServer():
            effect = f"added at {action.server.address} port {action.server.port}"
        case RemoveServer():
            effect = "removed"
        case SetWeight():
            effect = f"weight {action.weight}"
        case SetEndpoint():
            effect = f"moved to {action.address} port {action.port}"
        case SetState():
            effect = "back in service" if action.state is AdminState.READY else f"in {action.state.value}"
        case CutSessions():
            effect = f"{action.sessions} sessions cut"
        case EnableChecks() | IgnoreChecks():
            effect = "checked" if isinstance(action, EnableChecks) else "serves whatever its check says"
        case _:
            effect = "agent check on" if isinstance(action, EnableAgent) else "agent check off"
    return effect


_EVENTS = {
    Transition.JOINED: "member.joined",
    Transition.RETURNED: "member.returned",
    Transition.LEAVING: "member.leaving",
    Transition.LEFT: "member.left",
    Transition.FAILED: "member.failed",
    Transition.UNSEEN: "member.unseen",
    Transition.UPDATED: "member.updated",
    Transition.REAPED: "member.reaped",
    Transition.QUARANTINED: "member.quarantined",
}

_WARNED_OF = frozenset({Transition.FAILED, Transition.UNSEEN, Transition.QUARANTINED})


def log_member_changes(changes: Iterable[Change]) -> None:
    groups: dict[Transition, list[Change]] = {}
    for change in changes:
        groups.setdefault(change.transition, []).append(change)
    for transition, alike in groups.items():
        names = [change.name for change in alike[:MAX_LISTED]]
        if len(alike) <= MAX_LISTED:
            _log_each(transition, alike)
        elif transition in _WARNED_OF:
            log.warning("members.unhealthy", change=transition.value, members_total=len(alike), names=names)
        else:
            log.info("members.changed", change=transition.value, members_total=len(alike), names=names)


def _log_each(transition: Transition, changes: Iterable[Change]) -> None:
    write = log.warning if transition in _WARNED_OF else log.info
    for change in changes:
        write(_EVENTS[transition], member=change.name, node=change.node, detail=change.detail)


def log_health(changes: Iterable[ServiceHealthChange]) -> None:
    """Log what has changed; a service comes after its servers, since its state follows from theirs."""
    for change in changes:
        _log_down(change, [server for server in change.servers if not server.is_up])
        _log_up(change, [server for server in change.servers if server.is_up])
        if change.went is not None:
            _log_service(change, change.went)


def _log_down(change: ServiceHealthChange, servers: Sequence[ServerHealthChange]) -> None:
    if len(servers) > MAX_SINGLE_SERVERS:
        log.warning(
            "servers.down",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            servers_total=len(servers),
            names=_names(servers),
            reasons=sorted({server.reason for server in servers}),
        )
        return
    for server in servers:
        log.warning(
            "server.down",
            service=change.service,
            server=server.server,
            reason=server.reason,
            up=change.up,
            wanted=change.wanted,
            up_for_s=_rounded(server.lasted_s),
        )


def _log_up(change: ServiceHealthChange, servers: Sequence[ServerHealthChange]) -> None:
    if len(servers) > MAX_SINGLE_SERVERS:
        log.info(
            "servers.up",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            servers_total=len(servers),
            names=_names(servers),
        )
        return
    for server in servers:
        log.info(
            "server.up",
            service=change.service,
            server=server.server,
            up=change.up,
            wanted=change.wanted,
            down_for_s=_rounded(server.lasted_s),
        )


def _log_service(change: ServiceHealthChange, went: Health) -> None:
    if went.is_up:
        log.info(
            "service.up",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            down_for_s=_rounded(change.lasted_s),
        )
    else:
        log.error(
            "service.down",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            up_for_s=_rounded(change.lasted_s),
            effect="no server takes requests: HTTP clients get 503, after the wait that the settings allow",
        )


def _names(servers: Sequence[ServerHealthChange]) -> list[str]:
    return [server.server for server in servers[:MAX_LISTED]]


def _rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 3)


def log_not_applied(before: Planned, after: Planned) -> None:
    """Log the differences that no plan removes, once each, and their end."""
    is_the_same = after.left == before.left and (after.lines == before.lines or not after.left)
    if after.plan is None or is_the_same:
        return
    if survivors := [reason.detail for reason in after.left if reason.has_survived]:
        effect = "the next reload for these reasons backs off; other changes are applied as usual"
        log.warning("reload.futile", reasons=survivors[:MAX_LISTED], effect=effect)
    if others := [reason.detail for reason in after.left if not reason.has_survived]:
        log.warning(
            "text.not_applied",
            reasons=others[:MAX_LISTED],
            lines_added=added_lines(after.lines),
            lines_removed=removed_lines(after.lines),
            effect="HAProxy runs without it until the next reload, edit or change of servers",
        )
    if not after.left:
        log.info("text.applied", reasons=[reason.detail for reason in before.left[:MAX_LISTED]])


def log_drift(plan: Plan) -> None:
    """Log what has changed in HAProxy without the daemon; the plan corrects it."""
    actions = plan.actions if isinstance(plan, Reload | Runtime) else ()
    reasons = plan.reasons if isinstance(plan, Reload) else ()
    log.warning(
        "proxy.drifted",
        commands=[line for action in actions[:MAX_LISTED] for line in shown_lines_of(action)],
        reasons=[reason.detail for reason in reasons[:MAX_LISTED]],
        effect="rosterd restores what is wanted",
    )


def shown_reasons(plan: Reload | None) -> list[str]:
    return [reason.detail for reason in plan.reasons[:MAX_LISTED]] if plan else []


def added_lines(lines: Sequence[LineChange]) -> list[str]:
    return [_with_section(line) for line in lines if line.is_added][:MAX_LISTED]


def removed_lines(lines: Sequence[LineChange]) -> list[str]:
    return [_with_section(line) for line in lines if not line.is_added][:MAX_LISTED]


def _with_section(line: LineChange) -> str:
    if line.section == line.line:  # a heading is its own section
        return line_keyword(line.line)
    section, _, _ = line.section.partition(" from ")  # cut off the name of the `defaults` section that it uses
    return f"{section}: {line_keyword(line.line)}"


class Journal:
    """Owns the current trace, and logs and counts what the stages report."""

    def __init__(self, traces: Iterator[Trace], metrics: Metrics, clock: Callable[[], float]) -> None:
        self.metrics = metrics
        self._traces = traces
        self._trace = next(traces)
        self._clock = clock

    # --- the trace ------------------------------------------------------------------------------------------------

    def wake(self, word: Word) -> None:
        """Add a trigger to the current trace."""
        self._trace.add_word(word, self._clock())
        self.metrics.woken(word)

    def begin_pass(self) -> None:
        """Tag the events of this pass with the current trace, if that has begun."""
        structlog.contextvars.clear_contextvars()
        if self._trace.has_begun:
            structlog.contextvars.bind_contextvars(trace=self._trace.id)

    def begin(self, word: Word) -> None:
        """Begin a trace for something that the pass found by itself, unless one has begun."""
        self._trace.add_word(word, self._clock())
        structlog.contextvars.bind_contextvars(trace=self._trace.id)

    def end_trace(self) -> None:
        if self._trace.has_begun:
            self._trace = next(self._traces)

    def detach_trace(self) -> Trace:
        """Set the current trace aside for a reload; wake-ups during it belong to the next one."""
        trace = self._trace
        self._trace = next(self._traces)
        return trace

    def resume_trace(self, trace: Trace) -> None:
        """Continue a trace whose reload has failed or was postponed, with the wake-ups since."""
        trace.absorb(self._trace)
        self._trace = trace

    # --- what happens ---------------------------------------------------------------------------------------------

    def members_changed(self, changes: tuple[Change, ...]) -> None:
        if changes:
            self.begin("poll")  # the wake-up may have come in the middle of the pass, which had no trace until then
        self._trace.add_changes(changes)
        self.metrics.changed(changes)
        log_member_changes(changes)

    def manual_states_changed(
        self, before: Mapping[ServerKey, AdminState], after: Mapping[ServerKey, AdminState]
    ) -> None:
        if before.keys() != after.keys():
            self.begin("poll")
        log_manual_states(before, after)

    def health_changed(self, changes: Sequence[ServiceHealthChange]) -> None:
        if changes:
            self.begin("poll")
        log_health(changes)

    def planned(self, plan: Plan | None) -> None:
        if acts(plan):
            self.begin("poll")
        self._trace.note_plan(self._clock())
        self.metrics.planned(plan)

    def servers_changed(self, done: Sequence[Action], waits: Sequence[Wait], pid: int) -> None:
        now = self._clock()
        seconds = self._trace.seconds_to_applied(now)
        self.metrics.acted(done, seconds)
        changes = filter(None, map(in_words, done))
        log.info(
            "servers.changed",
            changes=list(islice(changes, MAX_LISTED)) or ["routing updated"],
            actions_total=len(done),
            wake_to_applied_s=round(seconds, 4),
            wake_to_plan_s=round(self._trace.seconds_to_plan(now), 4),
            woken_by=list(self._trace.woken_by),
            members=list(self._trace.members),
            waits=[f"{wait.service}/{wait.name}: {wait.what}" for wait in waits[:MAX_LISTED]],
            pid=pid,
            commands=[line for action in done[:MAX_LISTED] for line in shown_lines_of(action)],
        )

    def checks_switched(self, done: Sequence[Action]) -> None:
        """Log health checks that are switched on and off in panic mode, which goes on for as long as that lasts."""
        self.metrics.acted(done, self._trace.seconds_to_applied(self._clock()))
        log.debug(
            "checks.switched", changes=[in_words(action) for action in done[:MAX_LISTED]], actions_total=len(done)
        )

    def reloaded(self, trace: Trace, plan: Reload, applied: Applied) -> None:
        now = self._clock()
        seconds = trace.seconds_to_applied(now)
        self.metrics.reloaded(plan.reasons, seconds)
        log.info(
            "proxy.reloaded",
            woken_by=list(trace.woken_by),
            members=list(trace.members),
            reasons=[reason.detail for reason in plan.reasons[:MAX_LISTED]],
            reasons_total=len(plan.reasons),
            lines_added=added_lines(plan.lines),
            lines_removed=removed_lines(plan.lines),
            lines_total=len(plan.lines),
            pid=applied.proof.worker_pid,
            old_workers=applied.proof.old_workers,
            warnings=warnings_without_values(applied.warnings),
            kept_down=applied.kept_down,
            check_s=round(applied.check_s, 4),
            install_s=round(applied.install_s, 4),
            reload_s=round(applied.reload_s, 4),
            wake_to_plan_s=round(trace.seconds_to_plan(now), 4),
            wake_to_applied_s=round(seconds, 4),
        )
