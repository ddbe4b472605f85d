"""Decides when HAProxy is polled next, and for which servers. Pure."""

from collections.abc import Sequence
from math import ceil

from rosterd.model import (
    Action,
    Running,
    ServerKey,
    Wait,
)
from rosterd.model.plan import QUEUE
from rosterd.proxy.runtime_api.worker import MAX_ASKED, PartialQuery
from rosterd.system.event_loop import next_time

ABSENT_POLL_S = 0.25
"""The longest interval while HAProxy does not respond."""

EFFECT_POLL_S = 0.003
"""Delay of the first poll after an action. Later ones back off, up to `MAX_EFFECT_POLL_S`."""
FIRST_CHECK_POLL_S = 0.01
"""The same if only first checks are awaited, after which HAProxy needs no further command."""
MAX_EFFECT_POLL_S = 0.25
EFFECT_POLL_GROWTH = 1.5

MIN_PAUSE_FACTOR = 2.0
"""The pause between two polls is at least this many times the duration of the last one of its kind."""

MAX_IDLE_SHARE = 0.01
MAX_FULL_POLL_S = 5.0
"""Routine full polls take at most this share of the time, but come at least this often."""

MAX_PUT_OFFS = 5
PUT_OFF_S = 0.025
"""How often in a row a routine poll of many servers gives way to a change, and for how long each time."""

MANY_SERVERS = 200
"""Below this number a full poll takes a millisecond, so partial ones are not worth it."""


class PollSchedule:
    """All servers are polled at the configured interval.

    While the effect of an action is awaited, polls come quickly and then back off. In a large cluster these cover only
    the servers concerned, and a routine poll gives way to changes.
    """

    def __init__(self, now: float, min_servers: int = MANY_SERVERS) -> None:
        self.due_at = now
        self._full_due_at = now
        self._min_servers = min_servers
        self._effect_s = EFFECT_POLL_S
        """The delay of the next poll for an awaited effect."""
        self._full_took_s = 0.0
        self._partial_took_s = 0.0
        self._put_offs_left = 0
        self._is_partial = False
        self._awaited: tuple[ServerKey, ...] = ()
        self.awaits_queue = False
        """Whether a step waits for a backend's queue, which only a full poll can read."""

    def servers(self, running: Running | None, now: float) -> PartialQuery | None:
        """Return the query for the awaited servers; None for a full poll."""
        return None if now >= self._full_due_at else self._partial_query(running)

    def may_give_way(self, running: Running | None, now: float) -> bool:
        """Return whether the poll that is due may be put off for a change."""
        is_routine = now >= self._full_due_at and self._put_offs_left > 0
        return is_routine and running is not None and not self._has_few_servers(running)

    def put_off(self, now: float) -> None:
        """Record that the poll has given way."""
        self._put_offs_left -= 1
        self.due_at = self._full_due_at = now + PUT_OFF_S

    def servers_after(
        self, running: Running | None, actions: Sequence[Action], waits: Sequence[Wait]
    ) -> PartialQuery | None:
        """Await `waits` from now on, and return the query that reads back `actions`; None for a full poll."""
        self._awaited = tuple((wait.service, wait.name) for wait in waits)
        self.awaits_queue = any(wait.what == QUEUE for wait in waits)
        query = self._partial_query(running, actions)
        self._is_partial = query is not None
        return query

    def record_poll(
        self, running: Running | None, some: PartialQuery | None, *, took_s: float, interval_s: float, now: float
    ) -> None:
        """Record a poll of all or `some` servers, and schedule the next routine one."""
        if some is None:
            self._full_took_s = took_s
            self._put_offs_left = MAX_PUT_OFFS
        else:
            self._partial_took_s = took_s
        if running is None:
            self._full_due_at = now + min(interval_s, ABSENT_POLL_S)
        elif some is None:
            affordable_s = min(ceil(took_s / MAX_IDLE_SHARE), MAX_FULL_POLL_S)
            self._full_due_at = next_time(now, max(interval_s, affordable_s))
        self.due_at = self._full_due_at

    def request(self, now: float) -> None:
        """Poll soon for an awaited effect; each call waits longer."""
        took_s = self._partial_took_s if self._is_partial else self._full_took_s
        delay_s = max(self._effect_s, _pause_s(took_s, MIN_PAUSE_FACTOR))
        self.due_at = min(self.due_at, now + delay_s)
        self._effect_s = min(MAX_EFFECT_POLL_S, self._effect_s * EFFECT_POLL_GROWTH)

    def request_for_checks(self, now: float) -> None:
        """Poll when the first checks that were just enabled should have finished."""
        self._effect_s = FIRST_CHECK_POLL_S
        self.request(now)

    def expect_effect(self) -> None:
        """Reset the back-off of `request`."""
        self._effect_s = EFFECT_POLL_S

    def request_now(self, now: float) -> None:
        """Poll all servers at once."""
        self._put_offs_left = 0
        self.due_at = self._full_due_at = now

    def request_within(self, seconds: float, now: float) -> None:
        """Poll all servers within this time, or later if a poll takes long."""
        self._put_offs_left = 0
        min_pause_s = _pause_s(self._full_took_s, MIN_PAUSE_FACTOR)
        self._request_full(now + max(seconds, min_pause_s))

    def request_in_quiet(self, seconds: float, running: Running | None, now: float) -> None:
        """Poll all servers within this time, as far as `MAX_IDLE_SHARE` allows.

        Few servers are exempt: if their poll takes long, the machine is busy, and the poll matters all the more.
        """
        is_cheap = running is None or self._has_few_servers(running)
        min_pause_s = 0.0 if is_cheap else _pause_s(self._full_took_s, 1 / MAX_IDLE_SHARE)
        self._request_full(now + max(seconds, min_pause_s))

    def _partial_query(self, running: Running | None, actions: Sequence[Action] = ()) -> PartialQuery | None:
        if running is None or self._has_few_servers(running) or len(actions) > MAX_ASKED or self.awaits_queue:
            return None
        return PartialQuery.of(running, self._awaited, actions)

    def _has_few_servers(self, running: Running) -> bool:
        return sum(map(len, running.backends.values())) < self._min_servers

    def _request_full(self, at: float) -> None:
        self.due_at = self._full_due_at = min(self.due_at, at)


def _pause_s(took_s: float, factor: float) -> float:
    """Return a pause in proportion to a poll's duration, bounded because HAProxy may have stalled during it."""
    return min(factor * took_s, MAX_FULL_POLL_S)
