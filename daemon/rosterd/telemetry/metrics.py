"""Prometheus counters and histograms, and the measurement of event loop lag. Gauges are in admin/metrics.py.

The registry is the daemon's own, not the library's global one. Counters start at zero. Every label has a bounded set
of values: never a member's or server's name. Names follow https://prometheus.io/docs/practices/naming/.
"""

import asyncio
import collections
import selectors
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import product

import structlog
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, disable_created_metrics

from rosterd.model import (
    Action,
    AddBackend,
    AddProbe,
    AddServer,
    Change,
    CutSessions,
    DisableAgent,
    EnableAgent,
    EnableChecks,
    HostChange,
    IgnoreChecks,
    Nothing,
    Plan,
    Reason,
    ReasonKind,
    Reload,
    RemoveBackend,
    RemoveProbe,
    RemoveServer,
    Runtime,
    SetEndpoint,
    SetState,
    SetWeight,
    Transition,
)
from rosterd.telemetry.events import RateLimit
from rosterd.telemetry.trace import WORDS, Word

log = structlog.get_logger(__name__)


BUCKETS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Bounds that cover a runtime change on an idle machine as well as a debounced reload."""

LAG_BUCKETS_S = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)

RESULTS = ("done", "failed")

# Each of these would be one more gauge beside a counter, with the time at which the daemon started.
disable_created_metrics()  # type: ignore[no-untyped-call]  # the library declares no types for it


class Metrics:
    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self._changes = self._counter(
            "rosterd_member_changes",
            "Changes of members, by kind.",
            transition=[each.value for each in Transition],
        )
        self._wakeups = self._counter(
            "rosterd_reconcile_triggers", "Triggers of a reconciliation, by what caused them.", trigger=WORDS
        )
        self._plans = self._counter(
            "rosterd_plans",
            "Plans, by kind of their next step; unknown if HAProxy does not respond.",
            kind=tuple(_KINDS.values()),
        )
        self._actions = self._counter(
            "rosterd_runtime_actions",
            "Actions on HAProxy's runtime socket. HAProxy rejected those that failed, and is reloaded instead.",
            action=tuple(_ACTIONS.values()),
            result=RESULTS,
        )
        self._cut = self._counter(
            "rosterd_sessions_cut",
            "Sessions that were closed at the end of proxy.drain_timeout_s, or of the hard_stop_after_s of a service.",
        )
        self._retries = Counter(
            "rosterd_retries",
            "Retries of requests and connections, by service; read from HAProxy every ten seconds.",
            ("service",),
            registry=self.registry,
        )
        self._waiting = Gauge(
            "rosterd_requests_waiting",
            "Requests that wait for a server (services.wait_for_server_s); read from HAProxy every ten seconds.",
            ("service",),
            registry=self.registry,
        )
        self.reload_postponed = Gauge(
            "rosterd_reload_postponed", "1 while a reload waits for old workers to exit.", registry=self.registry
        )
        self._reloads = self._counter("rosterd_reloads", "Reloads of HAProxy.", result=RESULTS)
        self._reasons = self._counter(
            "rosterd_reload_reasons",
            "Reasons of reloads, by kind; each kind counts once per reload.",
            reason=[kind.value for kind in ReasonKind],
            result=RESULTS,
        )
        self._connections = self._counter(
            "rosterd_agent_connections", "Connections to the Serf agent that were established."
        )
        self._bugs = self._counter("rosterd_reconcile_errors", "Reconciliations that raised an unexpected error.")
        self._lines_dropped = self._counter(
            "rosterd_log_lines_dropped", "Log lines that were dropped because the reader of the log did not read."
        )
        self._events_omitted = self._counter(
            "rosterd_log_events_omitted",
            "Log events that were omitted because there were too many of one member, of one kind, or of new members.",
        )
        self._applied = Histogram(
            "rosterd_change_apply_duration_seconds",
            "Time from the trigger until HAProxy was seen to run the change, by runtime commands or by a reload.",
            ("by",),
            buckets=BUCKETS_S,
            registry=self.registry,
        )
        for way in ("runtime", "reload"):
            self._applied.labels(way)
        self._lag = Histogram(
            "rosterd_loop_lag_seconds",
            "Delays of the event loop of at least 5 ms. They delay changes and admin responses as long.",
            buckets=LAG_BUCKETS_S,
            registry=self.registry,
        )

    def woken(self, word: Word) -> None:
        """Count a trigger of a reconciliation."""
        self._wakeups.labels(word).inc()

    def changed(self, changes: Iterable[Change]) -> None:
        for transition, number in collections.Counter(change.transition for change in changes).items():
            self._changes.labels(transition.value).inc(number)

    def planned(self, plan: Plan | None) -> None:
        """Count a plan; None if there is none because HAProxy is unreachable."""
        self._plans.labels(_KINDS[type(plan)]).inc()

    def acted(self, done: Sequence[Action], seconds: float) -> None:
        """Count accepted runtime actions; `seconds` is the time since the trigger."""
        for action in done:
            self._actions.labels(_ACTIONS[type(action)], "done").inc()
        self._applied.labels("runtime").observe(seconds)

    def refused(self, action: Action) -> None:
        """Count a runtime action that HAProxy rejected."""
        self._actions.labels(_ACTIONS[type(action)], "failed").inc()

    def cut(self, sessions: int) -> None:
        """Count sessions that were closed at their deadline."""
        self._cut.inc(sessions)

    def traffic_read(self, retries: Mapping[str, int], waiting: Mapping[str, int]) -> None:
        """Count the retries of each service since the last reading, and note the requests that wait."""
        for service, number in retries.items():
            self._retries.labels(service).inc(number)
        self._waiting.clear()
        for service, number in waiting.items():
            self._waiting.labels(service).set(number)

    def reloaded(self, reasons: Iterable[Reason], seconds: float) -> None:
        """Count a successful reload; `seconds` is the time since the trigger."""
        self._reload(reasons, "done")
        self._applied.labels("reload").observe(seconds)

    def reload_failed(self, reasons: Iterable[Reason]) -> None:
        """Count a reload that failed, or had no effect."""
        self._reload(reasons, "failed")

    def agent_reached(self) -> None:
        """Count an established connection to the agent."""
        self._connections.inc()

    def pass_failed(self) -> None:
        """Count a reconciliation that raised an unexpected error."""
        self._bugs.inc()

    def log_lines_dropped(self, number: int) -> None:
        self._lines_dropped.inc(number)

    def log_events_omitted(self, number: int) -> None:
        self._events_omitted.inc(number)

    def lagged(self, seconds: float) -> None:
        self._lag.observe(seconds)

    def _counter(self, name: str, text: str, **labels: Sequence[str]) -> Counter:
        """Return a counter; each label is given with all of its values, whose combinations start at zero."""
        counter = Counter(name, text, tuple(labels), registry=self.registry)
        if labels:
            for values in product(*labels.values()):
                counter.labels(*values)
        return counter

    def _reload(self, reasons: Iterable[Reason], result: str) -> None:
        self._reloads.labels(result).inc()
        for kind in {reason.kind for reason in reasons}:
            self._reasons.labels(kind.value, result).inc()


_ACTIONS: dict[type[Action], str] = {
    AddBackend: "add_backend",
    AddProbe: "add_probe",
    AddServer: "add_server",
    EnableChecks: "enable_checks",
    IgnoreChecks: "ignore_checks",
    HostChange: "change_host",
    EnableAgent: "enable_agent",
    DisableAgent: "disable_agent",
    SetWeight: "set_weight",
    SetEndpoint: "set_endpoint",
    SetState: "set_state",
    CutSessions: "cut_sessions",
    RemoveBackend: "remove_backend",
    RemoveProbe: "remove_probe",
    RemoveServer: "remove_server",
}

_KINDS: dict[type, str] = {Nothing: "nothing", Runtime: "runtime", Reload: "reload", type(None): "unknown"}


MIN_COUNTED_S = 0.005
"""Shortest delay that is counted; nearly all iterations are shorter, and cost only a comparison."""

MIN_LOGGED_S = 0.25
"""Shortest delay that is logged whatever its cause."""

MIN_LOGGED_CPU_S = 0.025
"""A delay with this much CPU time is logged: no callback should take so long."""

LOGGED_EVERY_S = 60.0
"""Shortest time between two log lines on delays."""

CPU_READ_EVERY_S = 0.01
"""Shortest time between two readings of the CPU time, which cost more than all else here."""


class LagSelector(selectors.DefaultSelector):
    """An event loop's selector that passes each long delay, and its CPU time, to `note`.

    A delay lasts from when the loop could have continued until it waits again, so no timer is needed. Its CPU
    time tells slow callbacks from a busy machine. `clock` is monotonic seconds, `cpu_clock` this thread's CPU
    time.
    """

    def __init__(self, clock: Callable[[], float], cpu_clock: Callable[[], float]) -> None:
        super().__init__()
        self.note: Callable[[float, float], object] | None = None
        self._clock = clock
        self._cpu_clock = cpu_clock
        self._due_at = self._cpu_read_at = clock()
        self._cpu_s = cpu_clock()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        asked_at = self._clock()
        if asked_at - self._due_at >= MIN_COUNTED_S and self.note is not None:
            self.note(asked_at - self._due_at, self._cpu_clock() - self._cpu_s)
        events = super().select(timeout)
        now = self._clock()
        self._due_at = now if timeout is None else min(now, asked_at + max(0.0, timeout))
        if now >= self._cpu_read_at + CPU_READ_EVERY_S:
            self._cpu_read_at = now
            self._cpu_s = self._cpu_clock()
        return events


class LagReport:
    """Counts delays of the running event loop, and logs the long ones; `clock` returns monotonic seconds."""

    def __init__(self, count: Callable[[float], object], clock: Callable[[], float]) -> None:
        self._count = count
        self._clock = clock
        self._lines = RateLimit(1, LOGGED_EVERY_S)
        self._loop = asyncio.get_running_loop()

    def note(self, lag_s: float, cpu_s: float) -> None:
        """Count a delay; log a long one in the loop's next round, since the selector is about to wait."""
        self._count(lag_s)
        cpu_s = min(lag_s, cpu_s)  # the processor was last looked at before the delay
        if lag_s >= MIN_LOGGED_S or cpu_s >= MIN_LOGGED_CPU_S:
            self._loop.call_soon_threadsafe(self._log, lag_s, cpu_s)

    def _log(self, lag_s: float, cpu_s: float) -> None:
        suppressed = self._lines.admit(self._clock())
        if suppressed is not None:
            log.warning(
                "loop.lagged",
                lag_s=round(lag_s, 3),
                cpu_s=round(cpu_s, 3),
                suppressed=suppressed,
                effect="changes and admin responses were late by this long; traffic was not",
            )
