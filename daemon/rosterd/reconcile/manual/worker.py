"""The manual states that HAProxy's worker shows, and those that a new worker has yet to get back. Pure.

A state is restored on a new worker until it is seen there or the server is no longer desired. So neither a reload nor
a crash ends it.
"""

from collections.abc import Collection, Iterable, Mapping

from rosterd.model import AdminState, ServerKey
from rosterd.reconcile.state.haproxy import TakenOut


class WorkerStates:
    def __init__(self) -> None:
        self.shown: Mapping[ServerKey, AdminState] = {}
        self.restoring: Mapping[ServerKey, AdminState] = {}
        self._drains_in_maintenance = frozenset[ServerKey]()
        """Drained servers that the daemon has put into maintenance while they were away. They count as drained."""
        self._not_manual = frozenset[ServerKey]()
        """Servers whose maintenance no operator wants: it is from a `disabled` in the file, or its state has ended."""
        self._pid = 0

    @property
    def all(self) -> Mapping[ServerKey, AdminState]:
        return {**self.restoring, **self.shown}

    def update(
        self, taken_out: TakenOut, away_drains: Collection[ServerKey] = (), stored: Collection[ServerKey] = ()
    ) -> None:
        """Record what a worker shows. `away_drains` are drained away servers, and `stored` have a pending state."""
        shown = {key: server.state for key, server in taken_out.servers.items()}
        drains = self._drains_in_maintenance.union(away_drains)
        self._drains_in_maintenance = frozenset(key for key in drains if shown.get(key) is AdminState.MAINT)
        shown |= dict.fromkeys(self._drains_in_maintenance, AdminState.DRAIN)

        is_new_worker = taken_out.running.pid != self._pid
        # The first worker that we see may have its `disabled` lines from the manual states of an earlier daemon.
        # A later one has them from `default-server disabled` or an outdated file, unless we know of a state.
        if is_new_worker and self._pid:
            disabled = frozenset(key for key, server in taken_out.servers.items() if server.disabled_in_file)
            self._not_manual = disabled.difference(self.all, stored)
        self._not_manual &= shown.keys()
        shown = _without(shown, self._not_manual)

        self.restoring = _without(self.all if is_new_worker else self.restoring, shown)
        self.shown = shown
        self._pid = taken_out.running.pid

    def disown(self, keys: Collection[ServerKey]) -> None:
        """End the states of these servers, although HAProxy has them in maintenance until they are removed."""
        self._not_manual = self._not_manual.union(keys)
        self.shown = _without(self.shown, keys)
        self.restoring = _without(self.restoring, keys)

    def restore_only(self, desired: Iterable[ServerKey]) -> None:
        """Stop restoring the states of all servers but these."""
        if self.restoring:
            wanted = frozenset(desired)
            self.restoring = {key: state for key, state in self.restoring.items() if key in wanted}


def _without(states: Mapping[ServerKey, AdminState], keys: Collection[ServerKey]) -> dict[ServerKey, AdminState]:
    return {key: state for key, state in states.items() if key not in keys}
