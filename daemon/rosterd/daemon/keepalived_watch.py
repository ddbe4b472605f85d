"""Reads where keepalived checks HAProxy, so that the status can object to an edit that closes that port."""

import contextlib
from typing import Final

from rosterd.model import Endpoint
from rosterd.system.event_loop import pause
from rosterd.system.file_reader import FileReader, FilesHang
from rosterd.system.keepalived import read_checked_endpoint

READ_EVERY_S: Final = 3.0


class KeepalivedWatch:
    """Polls the file, since `rosterd init --vip` may create the file and its folder at any time."""

    def __init__(self) -> None:
        self.checked: Endpoint | None = None
        self._reader = FileReader()

    async def run(self) -> None:
        while True:
            with contextlib.suppress(FilesHang):
                self.checked = await self._reader.run(read_checked_endpoint)
            await pause(READ_EVERY_S)
