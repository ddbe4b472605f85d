"""Limits the harm of a reload whose new listener cannot be bound, where `start_check` could not try it.

HAProxy then pauses every frontend for two seconds. So such a reload is repeated only once the address is free. If it
comes free within those seconds, the reload succeeds, and up to 3.2 the new worker's frontends stay paused.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from ipaddress import ip_address
from typing import Final, NamedTuple

import structlog

from rosterd.errors import ProxyError, ReloadFailed
from rosterd.model import Endpoint
from rosterd.proxy.reload import Master
from rosterd.proxy.runtime_api.stats import stat_rows
from rosterd.proxy.start_check import can_bind

log = structlog.get_logger(__name__)

_SHOW_FRONTENDS: Final = "show stat -1 1 -1"
_PAUSED: Final = "PAUSED"
_WAS_OPEN: Final = "already enabled"
_BATCH: Final = 50

_DECIDES_LISTENERS: Final = re.compile(
    r"(?m)^[ \t]*((?:(?:dgram-)?bind|stats socket|peer|\.if|\.elif|(?:pre)?setenv)\b.*)"
)
_UNBOUND: Final = re.compile(r"cannot bind socket \([^)]*\) for \[([0-9A-Fa-f:.]+):(\d+)\]")


class _Failure(NamedTuple):
    lines: Collection[str]
    endpoints: Collection[Endpoint]
    error: str


class NewListeners:
    def __init__(self, master: Master) -> None:
        self.paused = frozenset[str]()
        """The frontends that were open before our reload, and that HAProxy could not resume since."""
        self._master = master
        self._failure: _Failure | None = None

    async def require_free(self, text: str) -> None:
        """Raise the last `ReloadFailed` again, while this text would fail in the same way."""
        failure = self._failure
        if failure is None or _lines_in(text) != failure.lines:
            return
        if not await asyncio.to_thread(all, map(can_bind, failure.endpoints)):
            raise ReloadFailed(failure.error)

    @asynccontextmanager
    async def over_reload(self, running_text: str, text: str) -> AsyncIterator[None]:
        """Note why the reload within the block fails, and resume what it has paused."""
        lines = _lines_in(text)
        has_new_lines = lines != _lines_in(running_text)
        statuses = {}
        with suppress(ProxyError):
            statuses = await self._statuses() if has_new_lines else {}
        try:
            yield
        except ReloadFailed as error:
            endpoints = [(ip_address(host), int(port)) for host, port in _UNBOUND.findall(str(error))]
            self._failure = _Failure(lines, endpoints, str(error))
            await self._resume(statuses)
            raise
        if has_new_lines or (self._failure and self._failure.lines == lines):
            self._failure = None  # from now on, HAProxy itself may have that address
        await self._resume(statuses)

    async def resume(self) -> None:
        await self._resume({})

    async def _resume(self, before: Mapping[str, str]) -> None:
        """A frontend that was paused `before` is the operator's. One with a new listener shows as open in any case."""
        ours = self.paused.union(name for name, status in before.items() if status != _PAUSED)
        with suppress(ProxyError):
            names = sorted(ours.intersection(await self._statuses())) if ours else []
            batches = (names[start : start + _BATCH] for start in range(0, len(names), _BATCH))
            were_paused = [name for batch in batches if await self._enable(batch) for name in batch]
            self.paused = frozenset([name for name in were_paused if await self._enable([name])])
            if were_paused and not self.paused:
                log.warning("proxy.frontends_resumed")

    async def _enable(self, names: Sequence[str]) -> bool:
        """Resume these frontends, and return whether any was paused."""
        responses = await self._ask(";".join(f"enable frontend {name}" for name in names))
        return responses.count(_WAS_OPEN) < len(names)

    async def _statuses(self) -> dict[str, str]:
        rows = stat_rows(_SHOW_FRONTENDS, await self._ask(_SHOW_FRONTENDS), texts=("pxname", "status"), numbers=())
        return {row[0]: row[1] for row in rows}

    async def _ask(self, command: str) -> str:
        workers = (await self._master.processes()).workers
        return await self._master.ask_worker(workers[0], command) if workers else ""


def _lines_in(text: str) -> Collection[str]:
    return frozenset(_DECIDES_LISTENERS.findall(text))
