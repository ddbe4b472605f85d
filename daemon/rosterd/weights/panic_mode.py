"""Panic mode: when too few servers of a service pass their health checks, the checks are ignored.

- A service is in panic mode while less than `panic_ratio` of its servers pass. Servers count if they should get traffic
  and have passed a check once. What gossip says does not matter: an agent restarts while its application serves.
- The failing servers then take traffic, apart from those that accept no connection.
- HAProxy cannot ignore a check, so it is switched off, and some checks are tried at intervals. A server may go down for
  that, once in a trial: it is one of ten that fail, or of fewer, and never the last one that takes traffic.
- The check of a server that is alone is tried once the daemon's own request, like that of the check, succeeds.
"""

from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from rosterd.model import Address, AdminState, Entry, RunningServer, Server, ServerKey, Status, member_of
from rosterd.model.layered import with_changes

TRIED_FOR_S: Final = 1.5
"""Minimum time for which a check is tried: HAProxy's state is read within it."""

TRIED_INTERVALS: Final = 1.25
"""The same in check intervals, which `spread-checks` lengthens by up to a fifth."""

TRIED_EVERY: Final = 2
"""Each trial begins after this many times its length."""

TRIED_SHARE: Final = 0.1

RESTART_S: Final = 300.0
"""A server that appears at the endpoint of one that left within this time is the same node with a restarted agent."""

Departures: TypeAlias = Mapping[tuple[Address, int], float]


@dataclass(frozen=True, slots=True)
class Checks:
    """What is known about the health of one service."""

    service: str = ""
    servers: Mapping[str, Server] = field(default_factory=dict)
    entries: Mapping[str, Entry] = field(default_factory=dict)
    running: Mapping[str, RunningServer] = field(default_factory=dict)
    answered: Container[ServerKey] = ()
    """The servers that have ever passed a check."""
    interval_s: float = 0.0
    """The time between two checks of a server."""
    own_passing: Container[ServerKey] = ()
    """The servers that are alone, and pass the daemon's own check."""

    @property
    def tried_for_s(self) -> float:
        return max(TRIED_FOR_S, TRIED_INTERVALS * self.interval_s)


@dataclass(frozen=True, slots=True)
class PanicMode:
    """Which servers of a service pass, and what becomes of the others."""

    checks: Checks = Checks()
    results: Mapping[str, bool] = field(default_factory=dict)
    """Whether each server that counts passes."""
    passing: int = 0
    failing: frozenset[str] = frozenset()
    unreachable: frozenset[str] = frozenset()
    """Failing servers that accept no connection."""
    forced: frozenset[str] = frozenset()
    """Failing servers whose checks are switched off."""
    tried: frozenset[str] = frozenset()
    """Failing servers whose checks are on for a moment."""
    failed: frozenset[str] = frozenset()
    """Servers that have gone down in the present trial."""
    departures: Departures = field(default_factory=dict)
    """When the endpoints of servers that had passed a check were given up."""

    @property
    def ignored(self) -> frozenset[str]:
        """The servers that take traffic although their checks fail."""
        return self.forced | self.tried

    @property
    def is_on(self) -> bool:
        return bool(self.forced or self.tried)

    @property
    def lone_server(self) -> str:
        """The only server that can take traffic, if it fails its check; otherwise empty."""
        reachable = self.failing - self.unreachable
        return next(iter(reachable)) if not self.passing and len(reachable) == 1 else ""

    def next_trial_s(self, now: float) -> float | None:
        """Return in how many seconds a trial begins or ends; None outside panic mode."""
        tried_for_s = self.checks.tried_for_s
        into_trial_s = now % (TRIED_EVERY * tried_for_s)
        change_s = tried_for_s if into_trial_s < tried_for_s else TRIED_EVERY * tried_for_s
        return change_s - into_trial_s if self.is_on else None


def panic_mode_after(
    last: PanicMode, changed: frozenset[str], checks: Checks, panic_ratio: float, now: float
) -> PanicMode:
    """Return the state after a change of the `changed` servers."""
    results = last.results
    passing = last.passing
    failing = last.failing
    unreachable = last.unreachable
    departures = last.departures
    if changed:
        departures = _departures(last, changed, checks, now)
        found = {name: _passes(name, checks, last, departures, now) for name in changed}
        new = {name: result for name, result in found.items() if result is not None}
        passing += sum(new.values()) - sum(results.get(name, False) for name in changed)
        new_failing = {name for name, result in new.items() if not result}
        failing = (failing - changed) | new_failing
        unreachable = (unreachable - changed) | {name for name in new_failing if _is_unreachable(name, checks, last)}
        results = with_changes(results, new, changed - new.keys())
    reachable = sorted(failing - unreachable) if passing < panic_ratio * (passing + len(failing)) else []
    chosen = _chosen(checks, passing, reachable, now) if reachable else frozenset()
    failed = frozenset(name for name in chosen if name in last.failed or not checks.running[name].up)
    forced = frozenset(reachable) - (chosen - failed)
    return PanicMode(checks, results, passing, failing, unreachable, forced, chosen - failed, failed, departures)


def _departures(last: PanicMode, changed: Collection[str], checks: Checks, now: float) -> Departures:
    before = last.checks.servers
    gone = (name for name in changed if name in before and name not in checks.servers)
    new = {before[name].endpoint: now for name in gone if (checks.service, name) in checks.answered}
    if not new:
        return last.departures
    return {endpoint: at for endpoint, at in last.departures.items() if now < at + RESTART_S} | new


def _passes(name: str, checks: Checks, last: PanicMode, departures: Departures, now: float) -> bool | None:
    """Return whether a server passes its check; None if it does not count."""
    server = checks.servers.get(name)
    seen = checks.running.get(name)
    entry = checks.entries.get(member_of(name))
    if server is None or seen is None or server.weight == 0 or server.state is not AdminState.READY:
        return None
    is_restarted = server.endpoint in departures and now < departures[server.endpoint] + RESTART_S
    if seen.is_untried or not (is_restarted or (checks.service, name) in checks.answered):
        return None
    if seen.may_return and name not in last.results:
        return None  # back from maintenance: it has not failed, and must not be forced up
    if not seen.checked:  # a new worker has no result for a moment
        return last.results.get(name, True)
    if seen.check_failure.is_unreachable and (entry is None or entry.status is not Status.ALIVE):
        return None  # gossip and check agree that the node is gone
    return seen.up and not seen.check_off and not seen.check_failure


def _is_unreachable(name: str, checks: Checks, last: PanicMode) -> bool:
    seen = checks.running[name]
    return seen.check_failure.is_unreachable if seen.checked else name in last.unreachable


def _chosen(checks: Checks, passing: int, reachable: Sequence[str], now: float) -> frozenset[str]:
    """Return the servers whose checks are tried now; none between two trials."""
    trials, into_trial_s = divmod(now, TRIED_EVERY * checks.tried_for_s)
    if into_trial_s >= checks.tried_for_s:
        return frozenset()
    must_stay = passing == 0 and not any((checks.service, name) in checks.own_passing for name in reachable)
    number = min(max(1, int(TRIED_SHARE * len(reachable))), len(reachable) - must_stay)
    start = int(trials) * number % len(reachable)
    return frozenset([*reachable, *reachable][start : start + number])
