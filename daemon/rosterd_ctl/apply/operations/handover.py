"""Stops old containers before their successors start, in a way that can always be taken back.

Each host's lock learns of the swap first. If this command dies, or cannot reach a host, the lock there reverts it.
"""

from collections.abc import Callable, Sequence

from rosterd_ctl.apply.operations.containers import ServiceContainers, running_ids
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.lock import Lock
from rosterd_node.lock.swap import Swap


class Handover:
    """`parts` are the services that are swapped together, in the order in which they start."""

    def __init__(self, project: str, parts: Sequence[ServiceContainers], locks: Sequence[Lock]) -> None:
        self._project = project
        self._parts = parts
        self._locks = locks
        self._key = parts[-1].name
        self.has_begun = False
        """True from the stop of the old containers until a revert."""
        self.is_committed = False

    def stop_old(self) -> None:
        """Stop the old containers on all hosts, the last part first."""
        self.has_begun = True
        in_parallel(lambda lock: lock.open_swap(self._key, self._swap_for_lock(lock)), self._locks)
        for part in reversed(self._parts):
            part.stop_old()

    def revert(self, start_old: Callable[[Lock], None], restore_data: Callable[[Lock], None] | None = None) -> None:
        """Remove the new containers on all hosts. Then, on each, restore the data and start the old containers.

        It works after a commit too, since a balancer may still take a site back until the old containers are gone.
        """
        if not self.has_begun:
            return
        self.has_begun = False
        cleared: set[Lock] = set()

        def clear(lock: Lock) -> None:
            with ignore_failure("the removal is repeated before the old containers start"):
                self._remove_new(lock)
                cleared.add(lock)

        def go_back(lock: Lock) -> None:
            if restore_data:
                restore_data(lock)  # if this raises, only the lock may start a container
            if lock not in cleared:
                self._remove_new(lock)
            start_old(lock)
            lock.close_swap(self._key)

        in_parallel(clear, self._locks)
        in_parallel(go_back, self._locks)

    def commit(self) -> None:
        """Have the locks leave the swap as it is, whatever becomes of this command."""
        if self.has_begun:
            self.is_committed = True
            in_parallel(lambda lock: lock.close_swap(self._key), self._locks)

    def _remove_new(self, lock: Lock) -> None:
        self._swap_of_parts(lock).remove_new(lock.host.engine.api, lock.host.keep_log)

    def _swap_of_parts(self, lock: Lock) -> Swap:
        """Return one swap for all parts, since a lock keeps an order only within a swap."""
        swap = Swap({}, [])
        for part in self._parts:
            swap = swap.then(part.swaps[lock])
        return swap

    def _swap_for_lock(self, lock: Lock) -> Swap:
        """Return the swap that a lock reverts. It restarts the parts' proxies last, so that they find the address."""
        swap = self._swap_of_parts(lock)
        if not swap.old:
            return swap
        proxies: set[str] = set()
        for part in self._parts:
            proxies.update(part.step.proxies)
        proxy_ids = []
        for proxy in sorted(proxies):
            proxy_ids += running_ids(lock.host, self._project, proxy)
        return swap.then(Swap.of(lock.host.engine.api, proxy_ids, ()))
