"""Finds the full disks among those that the balancer writes to, also while nothing needs writing."""

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from rosterd.settings import ProxySettings
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd_node import disk

log = structlog.get_logger(__name__)

CHECK_EVERY_S: Final = 2.0
WHILE_FULL_EVERY_S: Final = 0.5
"""Writes wait for the space, and a restart would lose what they hold."""


class DiskWatch:
    def __init__(self, proxy: ProxySettings, on_freed: Callable[[], object]) -> None:
        self.full: tuple[Path, ...] = ()
        """The balancer's folders that are on a full disk."""
        self._folders = sorted({proxy.state_dir, proxy.config_file.parent, proxy.runtime_socket.parent})
        self._reader = FileReader()
        self._on_freed = on_freed

    async def run(self) -> None:
        while True:
            with contextlib.suppress(FilesHang):  # the next write reports that
                full = await self._reader.run(self._find_full)
                self._update(full)
            await asyncio.sleep(WHILE_FULL_EVERY_S if self.full else CHECK_EVERY_S)

    def _find_full(self) -> tuple[Path, ...]:
        return tuple(filter(disk.is_full, self._folders))

    def _update(self, full: tuple[Path, ...]) -> None:
        if full == self.full:
            return
        if set(self.full).difference(full):
            self._on_freed()
        self.full = full
        if full:
            effect = "HAProxy goes on serving; changes that need a reload wait, and log lines may be lost"
            log.error("disk.full", folders=list(map(str, full)), effect=effect)
        else:
            log.info("disk.freed")
