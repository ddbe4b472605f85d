"""Overdue checks: a server that hangs loses its traffic within seconds, and busy servers never do so together.

The default check waits as long as a request may, because a timeout cannot tell a busy server from a hung one. Its peers
can: a check is *overdue* after `check.overdue_s` without a response, and a peer is *prompt* if it takes requests and
none of its checks has been slow in that time.

- An overdue server is set down while it has a prompt peer, and up again when it has none. Otherwise HAProxy brings it
  back, once its checks pass.
- No more servers are set down than are prompt, the longest overdue first: many overdue checks suggest overload. Members
  that gossip reports as failed do not count toward that limit.
- A server may accept a check and never respond to it, as some do while they start. So a server without traffic whose
  check is slow gets a second one from the daemon. If that passes, HAProxy's check is *lost*, and is no longer overdue.
"""

from collections.abc import Collection, Container, Iterator, Mapping
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final

from rosterd.model import AdminState, AgentCheck, RunningServer

SLOW_SHARE: Final = 0.2
"""A check is slow after this part of `check.overdue_s`."""

SECOND_CHECK_AFTER_S: Final = 1.8
"""The age of a check at the daemon's first own check. Each further one comes at twice the age."""

INTERVAL_SHARE: Final = 0.75
MIN_GAP_S: Final = 0.4
"""Two polls have seen the same check if they were less than the shortest pause between two checks apart."""


@dataclass(frozen=True, slots=True)
class OpenCheck:
    """A check of HAProxy that has no result yet. `since` identifies it."""

    since: float
    second_check_age_s: float = SECOND_CHECK_AFTER_S
    is_lost: bool = False


@dataclass(frozen=True, slots=True)
class Poll:
    """The servers of one service at `now`. `checking` are those whose check is running."""

    servers: Mapping[str, RunningServer]
    checking: Collection[str]
    failed: Container[str]
    """The members that gossip reports as failed."""
    no_peers: Container[str]
    """The servers of a template's own, such as one with a maintenance page."""
    overdue_s: float
    interval_s: float
    now: float

    @property
    def max_gap_s(self) -> float:
        return max(MIN_GAP_S, INTERVAL_SHARE * self.interval_s)


@dataclass(frozen=True, slots=True)
class Overdue:
    """What is known about the slow checks of one service."""

    open: Mapping[str, OpenCheck] = field(default_factory=dict)
    slow_at: Mapping[str, float] = field(default_factory=dict)
    """When a check of each server was last seen to be slow."""
    out: frozenset[str] = frozenset()
    """The servers that should be down because their check is overdue."""
    back: frozenset[str] = frozenset()
    """The servers that were in `out`, are still down, and should be up."""
    second_checks: tuple[str, ...] = ()
    """The servers that the daemon should check now."""
    at: float = -inf

    def __bool__(self) -> bool:
        return bool(self.open or self.slow_at or self.out or self.back)

    def with_lost(self, name: str, since: float) -> Overdue:
        """Note that a second check has passed; without effect if HAProxy's check has ended meanwhile."""
        check = self.open.get(name)
        if check is None or check.since != since:
            return self
        return replace(self, open={**self.open, name: replace(check, is_lost=True)})


def overdue_after(last: Overdue, poll: Poll) -> Overdue:
    now = poll.now
    servers = poll.servers
    known = last.open if now - last.at <= poll.max_gap_s else {}
    checks = {name: known.get(name) or OpenCheck(now) for name in poll.checking if _only_check_decides(servers[name])}
    ages = {name: now - check.since for name, check in checks.items() if not check.is_lost}
    slow_at = {name: at for name, at in last.slow_at.items() if now - at < poll.overdue_s}
    slow_at |= {name: now for name, age in ages.items() if age >= SLOW_SHARE * poll.overdue_s}

    # A server that is down by a failed check, or has never passed one, is HAProxy's alone to judge.
    held = {name for name in last.out if name in servers and _is_held(servers[name], is_checking=name in checks)}
    overdue = {name for name, age in ages.items() if age >= poll.overdue_s and _passed_last(servers[name])}
    suspects = overdue | {name for name in held if name not in checks or name in ages}
    out = frozenset(_taken_out(sorted(suspects, key=lambda name: (-ages.get(name, inf), name)), slow_at, poll))

    due = [name for name, age in ages.items() if age >= checks[name].second_check_age_s and not servers[name].up]
    checks |= {name: replace(checks[name], second_check_age_s=2 * ages[name]) for name in due}
    return Overdue(checks, slow_at, out, frozenset(held - out), tuple(due), now)


def _taken_out(suspects: list[str], slow: Container[str], poll: Poll) -> Iterator[str]:
    if not suspects:
        return
    peers = (each for name, each in poll.servers.items() if name not in slow and name not in poll.no_peers)
    if prompt := sum(each.serves and each.checked for each in peers):
        yield from (name for name in suspects if name in poll.failed)
        yield from [name for name in suspects if name not in poll.failed][:prompt]


def _only_check_decides(server: RunningServer) -> bool:
    return server.state is AdminState.READY and server.agent is AgentCheck.NONE and not server.check_off


def _passed_last(server: RunningServer) -> bool:
    """True if a server has traffic, or would have but for this rule, which an earlier daemon may have applied."""
    return server.up or (server.rising and server.checked)


def _is_held(server: RunningServer, *, is_checking: bool) -> bool:
    """True while a server that was set down has no newer result. A new worker starts its check anew."""
    return server.rising and (is_checking or not server.checked)
