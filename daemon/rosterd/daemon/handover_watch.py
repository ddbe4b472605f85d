"""Watches the container from which this one takes over, until it has retired."""

import asyncio
import contextlib
from functools import partial
from pathlib import Path
from typing import Final

from rosterd.system.file_reader import FileReader, FilesHang
from rosterd_node.outgoing import find_paused

CHECK_EVERY_S: Final = 0.1
"""The status must be good by the time that the replacement has ended."""


class HandoverWatch:
    def __init__(self, state: Path) -> None:
        self.paused: tuple[str, ...] = ()
        """The ids of the containers whose HAProxy takes requests without a daemon."""
        self._state = state
        self._reader = FileReader()

    async def run(self) -> None:
        while True:
            with contextlib.suppress(FilesHang):  # the next write reports that
                self.paused = await self._reader.run(partial(find_paused, self._state))
                if not self.paused:
                    break
            await asyncio.sleep(CHECK_EVERY_S)
        await asyncio.Event().wait()  # the next container to pause is this one
