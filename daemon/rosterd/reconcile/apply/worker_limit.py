"""The limit of old workers, which each reload has to respect: every one of them keeps its memory."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from rosterd.errors import ProxyError, ReloadPostponed
from rosterd.model import ReasonKind
from rosterd.proxy.installer import Installer
from rosterd.reconcile.journal.reload_history import ReloadHistory
from rosterd.settings import ReloadSettings
from rosterd.system.process import free_memory_ratio

SHORT_OF_MEMORY_S = 30.0
"""How long the newest old worker has to finish its requests before a reload ends it for lack of memory."""

_CAN_WAIT = frozenset({ReasonKind.FILE, ReasonKind.SLOWSTART})
"""The reasons of reloads that are not worth an old worker's connections."""


class Room(NamedTuple):
    max_old_workers: int
    ends_oldest: bool
    """Whether to end the oldest worker at that limit, rather than to wait for it."""


@dataclass(frozen=True, kw_only=True)
class WorkerLimit:
    installer: Installer
    history: ReloadHistory
    limits: Callable[[], ReloadSettings]
    clock: Callable[[], float]

    def room_for(self, kind: ReasonKind) -> Room:
        limits = self.limits()
        is_short_of_memory = free_memory_ratio() < limits.min_free_memory_ratio
        most = 1 if is_short_of_memory else limits.max_old_workers
        if kind in _CAN_WAIT:
            # Half of the places stay free, or the next edit would have to end a worker because of this reload.
            return Room(max(1, most // 2), ends_oldest=False)
        last = self.history.last
        has_just_reloaded = last is not None and self.clock() < last.at + SHORT_OF_MEMORY_S
        waits = limits.on_worker_limit == "wait" or (is_short_of_memory and has_just_reloaded)
        return Room(most, ends_oldest=not waits)

    async def obstacle(self, kind: ReasonKind) -> str:
        """Return why a reload of this kind has to wait for old workers; empty if it can start."""
        room = self.room_for(kind)
        try:
            if not room.ends_oldest:
                await self.installer.ready_processes(room.max_old_workers)
        except ReloadPostponed as error:
            return str(error)
        except ProxyError:
            pass  # the reload runs into the same error, and reports it
        return ""
