"""Panic mode: when too few servers of a service pass their health checks, the checks are ignored. Pure.

Rules:

- A service is in panic mode while less than `panic_ratio` of its servers pass. Only servers count that should get
  traffic, whose members are alive, and that have passed a check once.
- Its servers then take traffic whatever their checks say, apart from those that accept no connection.
- Their checks are switched off for that, so at intervals some checks are tried, for long enough that HAProxy makes one.
  A server may go down for it, once in a trial: it is one of ten that fail, or of fewer, and never the last one that
  takes traffic.
- The check of a server that is alone is tried once the daemon's own request, like that of the check, succeeds.

The number of servers that pass follows each change, so that one among thousands costs one look.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rosterd.model import AdminState, Entry, Member, RunningServer, Server, ServerKey, Status
from rosterd.model.layered import changed_keys, with_changes

TRIED_FOR_S: Final = 1.5
"""Minimum time for which a check is tried: HAProxy's state is read within it."""

TRIED_INTERVALS: Final = 1.25
"""The same in check intervals, which `spread-checks` lengthens by up to a fifth."""

TRIED_EVERY: Final = 2
"""Each trial begins after this many times its length."""

TRIED_SHARE: Final = 0.1


@dataclass(frozen=True, slots=True)
class Checks:
    """What the checks of one service say: its wanted servers, its members, and what HAProxy runs.

    `interval_s` is the time between two checks of a server. `own_passing` has the servers that are alone and answer the
    daemon's own check.
    """

    service: str = ""
    servers: Mapping[str, Server] = field(default_factory=dict)
    entries: Mapping[str, Entry] = field(default_factory=dict)
    running: Mapping[str, RunningServer] = field(default_factory=dict)
    answered: Container[ServerKey] = ()
    interval_s: float = 0.0
    own_passing: Container[ServerKey] = ()

    def changed_since(self, before: Checks) -> frozenset[str]:
        """Return the servers of which anything differs."""
        return (
            changed_keys(before.servers, self.servers)
            | changed_keys(before.entries, self.entries)
            | changed_keys(before.running, self.running)
        )

    def passes(self, name: str, results: Mapping[str, bool]) -> bool | None:
        """Return whether a server passes its check; None if it does not count.

        A new worker does not know it for a moment: the last one of the `results` holds until then.
        """
        server, entry, seen = self.servers.get(name), self.entries.get(name), self.running.get(name)
        if server is None or entry is None or seen is None or not isinstance(entry.subject, Member):
            return None
        if entry.status is not Status.ALIVE or server.weight == 0 or server.state is not AdminState.READY:
            return None
        if (self.service, name) not in self.answered:
            return None
        if not seen.checked:
            return results.get(name, True)
        return seen.up and not seen.check_off and not seen.check_failure

    def is_unreachable(self, name: str, before: Container[str]) -> bool:
        """Return whether a server that fails accepts no connection; as `before` until a new worker has checked it."""
        seen = self.running[name]
        return seen.check_failure.is_unreachable if seen.checked else name in before


@dataclass(frozen=True, slots=True)
class PanicMode:
    """How many servers of a service pass, and which fail; the `unreachable` ones of these accept no connection.

    Of the others, the `forced` ones take traffic all the same, and the `tried` ones are checked for a moment.
    """

    checks: Checks = Checks()
    results: Mapping[str, bool] = field(default_factory=dict)
    passing: int = 0
    failing: frozenset[str] = frozenset()
    unreachable: frozenset[str] = frozenset()
    forced: frozenset[str] = frozenset()
    tried: frozenset[str] = frozenset()
    failed: frozenset[str] = frozenset()
    """The servers that have gone down in the present trial."""

    @property
    def is_on(self) -> bool:
        """Whether any check is ignored, or would be if it were not tried."""
        return bool(self.forced or self.tried)

    @property
    def returning(self) -> list[str]:
        """The servers that are down, and take traffic again as soon as their checks are off."""
        return [name for name in self.forced if not self.checks.running[name].up]

    def next_trial_s(self, now: float) -> float | None:
        """Return in how many seconds a trial begins or ends; None if no check is ignored."""
        tried_for_s = _tried_for_s(self.checks)
        into_trial_s = now % (TRIED_EVERY * tried_for_s)
        change_s = tried_for_s if into_trial_s < tried_for_s else TRIED_EVERY * tried_for_s
        return change_s - into_trial_s if self.is_on else None


def panic_mode_of(checks: Checks, panic_ratio: float, last: PanicMode, now: float) -> PanicMode:
    """Return which servers of a service take traffic whatever their checks say; `last` is any earlier result for it."""
    results, passing, failing, unreachable = last.results, last.passing, last.failing, last.unreachable
    if names := checks.changed_since(last.checks):
        found = {name: checks.passes(name, results) for name in names}
        new = {name: result for name, result in found.items() if result is not None}
        passing += sum(new.values()) - sum(results.get(name, False) for name in names)
        new_failing = {name for name, result in new.items() if not result}
        failing = (failing - names) | new_failing
        unreachable = (unreachable - names) | {name for name in new_failing if checks.is_unreachable(name, unreachable)}
        results = with_changes(results, new, names - new.keys())
    is_panic = passing < panic_ratio * (passing + len(failing))
    reachable = sorted(failing - unreachable) if is_panic else []
    chosen = _chosen(checks, passing, reachable, now) if reachable else frozenset()
    failed = frozenset(name for name in chosen if name in last.failed or not checks.running[name].up)
    forced = frozenset(reachable) - (chosen - failed)
    return PanicMode(checks, results, passing, failing, unreachable, forced, chosen - failed, failed)


def lone_server_of(panic_mode: PanicMode) -> str:
    """Return the only server that can take traffic, if it fails its check; empty if there is none or another."""
    reachable = panic_mode.failing - panic_mode.unreachable
    return next(iter(reachable)) if not panic_mode.passing and len(reachable) == 1 else ""


def _tried_for_s(checks: Checks) -> float:
    return max(TRIED_FOR_S, TRIED_INTERVALS * checks.interval_s)


def _chosen(checks: Checks, passing: int, reachable: Sequence[str], now: float) -> frozenset[str]:
    """Return the servers whose checks are tried now; none between two trials."""
    tried_for_s = _tried_for_s(checks)
    trials, into_trial_s = divmod(now, TRIED_EVERY * tried_for_s)
    if into_trial_s >= tried_for_s:
        return frozenset()
    must_stay = passing == 0 and not any((checks.service, name) in checks.own_passing for name in reachable)
    number = min(max(1, int(TRIED_SHARE * len(reachable))), len(reachable) - must_stay)
    start = int(trials) * number % len(reachable)
    return frozenset([*reachable, *reachable][start : start + number])
