"""When HAProxy is read next, and which of its servers. Pure: every method takes `now` (monotonic seconds).

- Without a reason, all servers are read at the interval of the settings, and for a small share of the time at most.
- While the effect of an action is awaited, HAProxy is read often, and less often the longer that takes. Among many
  servers only those are read that the loop has changed or waits for.
- A HAProxy that does not answer is looked for often.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil

from rosterd.model import Action, Running, ServerKey, Wait
from rosterd.proxy.runtime_api.replies import MAX_ASKED
from rosterd.proxy.runtime_api.some_servers import SomeServers
from rosterd.system.ticks import next_time

LOOK_AGAIN_S = 0.25
"""Time between two attempts to reach an absent HAProxy."""

QUICK_LOOK_S = 0.003
CHECK_LOOK_S = 0.01
SLOWEST_QUICK_LOOK_S = 0.25
QUICK_LOOKS_GROW = 1.5
LOOK_SHARE = 2.0
"""The first look after an action comes after `QUICK_LOOK_S`, and after `CHECK_LOOK_S` if only first checks are awaited:
HAProxy then needs no further command. Each next look comes later by this factor, up to the slowest; between two looks
lies at least `LOOK_SHARE` times what the last one took."""

MAX_SHARE_OF_ALL = 0.02
SLOWEST_LOOK_AT_ALL_S = 5.0
"""Without a reason to look, all servers are read for at most this share of the time, but at least this often."""

MIN_SERVERS = 200
"""Below this number, all servers are read each time: that takes a thousandth of a second."""


class NextLook:
    """The next look at one HAProxy. The observer notes each look; the parts that need a result request one."""

    def __init__(self, now: float, min_servers: int = MIN_SERVERS) -> None:
        """Make the first look due now. From `min_servers` on, single servers may be read."""
        self.due_at = now
        """When the next look is due."""
        self._all_due_at = now
        self._min_servers = min_servers
        self._quick_s = QUICK_LOOK_S
        self._took_s = 0.0
        self._awaited: tuple[ServerKey, ...] = ()

    # --- which servers ---------------------------------------------------------------------------------------------

    def servers(self, running: Running | None, now: float) -> SomeServers | None:
        """Return the question for the servers that the loop waits for; None if all servers are to be read."""
        return None if now >= self._all_due_at else self._some_servers(running)

    def servers_after(
        self, running: Running | None, actions: Sequence[Action], waits: Sequence[Wait]
    ) -> SomeServers | None:
        """Return the question for the servers that these actions change, and that the loop waits for from now on.

        Returns None if all servers are to be read.
        """
        self._awaited = tuple((wait.service, wait.name) for wait in waits)
        return self._some_servers(running, actions)

    def _some_servers(self, running: Running | None, actions: Sequence[Action] = ()) -> SomeServers | None:
        if running is None or self._has_few_servers(running) or len(actions) > MAX_ASKED:
            return None
        return SomeServers.of(running, self._awaited, actions)

    def _has_few_servers(self, running: Running) -> bool:
        return sum(map(len, running.backends.values())) < self._min_servers

    # --- when ------------------------------------------------------------------------------------------------------

    def note(
        self, running: Running | None, some: SomeServers | None, *, took_s: float, interval_s: float, now: float
    ) -> None:
        """Note what a look at all or `some` servers has found, and make the next one due after the interval."""
        self._took_s = took_s
        if running is None:
            self._all_due_at = now + min(interval_s, LOOK_AGAIN_S)
        elif some is None:
            longest_s = min(ceil(took_s / MAX_SHARE_OF_ALL), SLOWEST_LOOK_AT_ALL_S)
            self._all_due_at = next_time(now, max(interval_s, longest_s))
        self.due_at = self._all_due_at

    def request_now(self, now: float) -> None:
        """Have all servers read now, after an error or a change by another hand."""
        self.due_at = self._all_due_at = now

    def request(self, now: float) -> None:
        """Request a look soon, since an effect is awaited; each call waits longer."""
        self.due_at = min(self.due_at, now + max(self._quick_s, self._rest_s(LOOK_SHARE)))
        self._quick_s = min(SLOWEST_QUICK_LOOK_S, self._quick_s * QUICK_LOOKS_GROW)

    def request_for_checks(self, now: float) -> None:
        """Request a look when first checks that have just been enabled should have ended."""
        self._quick_s = CHECK_LOOK_S
        self.request(now)

    def expect_effect(self) -> None:
        """Begin with the shortest wait again: HAProxy has changed, and an effect may follow soon."""
        self._quick_s = QUICK_LOOK_S

    def request_within(self, seconds: float, now: float) -> None:
        """Have all servers read within this time, or later if a look takes long."""
        self._request_all(now + max(seconds, self._rest_s(LOOK_SHARE)))

    def request_in_quiet(self, seconds: float, running: Running | None, now: float) -> None:
        """Have all servers read within this time, or later where all looks together would take too much of the time.

        With few servers a look costs next to nothing. If it takes long, the machine is busy, and the look is needed all
        the more.
        """
        is_cheap = running is None or self._has_few_servers(running)
        self._request_all(now + max(seconds, 0.0 if is_cheap else self._rest_s(1 / MAX_SHARE_OF_ALL)))

    def _rest_s(self, factor: float) -> float:
        """Return a pause in proportion to the last poll, bounded because HAProxy may have stalled during it."""
        return min(factor * self._took_s, SLOWEST_LOOK_AT_ALL_S)

    def _request_all(self, at: float) -> None:
        self.due_at = self._all_due_at = min(self.due_at, at)
