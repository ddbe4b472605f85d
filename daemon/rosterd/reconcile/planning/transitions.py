"""Follows the servers that are being added or removed from pass to pass, for the timeouts of a plan. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from rosterd.model import (
    AdminState,
    Desired,
    Plan,
    Reload,
    RemoveServer,
    Running,
    Runtime,
    ServerKey,
)
from rosterd.reconcile.planning.dirty_set import DirtySet, awaits_check

MAX_ADDITIONS_ANEW = 5
"""How often a server is added again to one worker because HAProxy skipped its first check. If the check is
late more often than that, the template or the machine is the cause.
"""


def _max_additions_anew(desired: Desired, service: str) -> int:
    """Try harder in a large backend: skipped checks are common there, and giving up costs a stretched interval."""
    factor = next(each.check_interval_factor for each in desired.backends if each.service == service)
    return MAX_ADDITIONS_ANEW * factor.bit_length()


class Transitions:
    """Since when each server is being added or removed. The planner is the owner."""

    def __init__(self) -> None:
        self.departed: Mapping[ServerKey, float] = {}
        """The time since which a server that is not desired gets no new requests."""
        self.unchecked: Mapping[ServerKey, float] = {}
        """The time since which the first check of a server has been due without beginning."""
        self.dirty = DirtySet()
        self._added_anew: Counter[ServerKey] = Counter()
        self._pid = 0

    def note(self, desired: Desired, running: Running, now: float) -> None:
        """Update the times; `running` is without static servers.

        The drain time of an undesired server starts only when it gets no new requests.
        """
        if running.pid != self._pid:
            self._pid, self._added_anew = running.pid, Counter()
        self.dirty = self.dirty.after(desired, running)
        departed, unchecked = {}, {}
        for key, wanted, server in self.dirty.running:
            if wanted is None:
                serves = server.weight > 0 and server.state is AdminState.READY
                departed[key] = now if serves else self.departed.get(key, now)
            if awaits_check(server) and self._added_anew[key] < _max_additions_anew(desired, key[0]):
                unchecked[key] = self.unchecked.get(key, now)
        self.departed, self.unchecked = departed, unchecked
        if self._added_anew:
            lines = self.dirty.wanted
            kept = {key: times for key, times in self._added_anew.items() if key[1] in lines.get(key[0], {})}
            self._added_anew = Counter(kept)

    def note_plan(self, plan: Plan | None) -> None:
        """Count the servers that are removed in order to be added again."""
        actions = plan.actions if isinstance(plan, Runtime | Reload) else ()
        removed = {(action.service, action.name) for action in actions if isinstance(action, RemoveServer)}
        self._added_anew.update(removed & self.unchecked.keys())

    def forget(self) -> None:
        """In reload mode no server is on its way in or out."""
        self.departed = self.unchecked = {}
