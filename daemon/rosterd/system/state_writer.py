"""Writes the facts that outlast a restart, also if the disk was full when they changed.

- An owner saves each new value. Only the newest one is written, and one write of a file runs at a time.
- A failure is reported once, and is never raised: the daemon goes on with the value in its memory.
- The value then stays pending. One task tries all pending values again, and so does the stop.

So a write whose failure makes a command fail does not belong here, since it must not happen later.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

from rosterd.system.event_loop import pause
from rosterd.system.file_reader import FilesHang

RETRY_EVERY_S: Final = 1.0

InThread: TypeAlias = Callable[[Callable[[], None]], Awaitable[None]]


class StateWriter[T]:
    """Keeps one file up to date with a value that is not None, and that nobody changes in place.

    `write` blocks, and raises OSError or ValueError. `report` logs such an error.
    """

    def __init__(
        self, write: Callable[[T], None], report: Callable[[Exception], None], failed: asyncio.Event, run: InThread
    ) -> None:
        self._write = write
        self._report = report
        self._failed = failed
        self._run = run
        self._newest: T | None = None
        self._pending: T | None = None
        self._writing: asyncio.Task[None] | None = None
        self._error = ""

    def load(self, read: Callable[[], T | None], default: T) -> T:
        """Return the newest value: a pending one, or the file's. It is `default` if the file is absent or unusable."""
        if self._pending is not None:
            return self._pending
        try:
            stored = read()
        except (OSError, ValueError) as error:
            self._report_once(error)
            stored = None
        self._newest = default if stored is None else stored
        return self._newest

    def save_soon(self, value: T) -> None:
        """Begin to write the value if it is new."""
        if self._take(value):
            self._begin()

    async def save(self, value: T) -> None:
        """Return once the value is written, or its first attempt has failed."""
        if self._take(value) or (self._is_writing and not self._error):
            await self.retry()

    async def retry(self) -> None:
        """Make one attempt to write the pending value, if there is one."""
        if self._pending is not None:
            await asyncio.shield(self._begin())  # a thread cannot be cancelled, and the next write must wait for it

    def _take(self, value: T) -> bool:
        """Make the value the newest one, and return whether it differs from the one before."""
        is_new = value is not self._newest and value != self._newest
        self._newest = value
        if is_new:
            self._pending = value
        return is_new

    @property
    def _is_writing(self) -> bool:
        return self._writing is not None and not self._writing.done()

    def _begin(self) -> asyncio.Task[None]:
        if self._writing is None or self._writing.done():
            self._writing = asyncio.create_task(self._write_pending())
        return self._writing

    async def _write_pending(self) -> None:
        """Go on until the newest value has had an attempt."""
        tried = None
        while (value := self._pending) is not None and value is not tried:
            tried = value
            try:
                await self._run(partial(self._write, value))
            except (OSError, ValueError, FilesHang) as error:
                self._report_once(error)
                self._failed.set()
            else:
                self._error = ""
                if self._pending is value:
                    self._pending = None

    def _report_once(self, error: Exception) -> None:
        if str(error) != self._error:
            self._report(error)
        self._error = str(error)


class StateWriters:
    """The writers of one daemon, one for each file."""

    def __init__(self) -> None:
        self._writers: dict[Path, StateWriter[Any]] = {}
        self._failed = asyncio.Event()

    def add[T](
        self,
        path: Path,
        write: Callable[[T], None],
        report: Callable[[Exception], None],
        in_thread: InThread = asyncio.to_thread,
    ) -> StateWriter[T]:
        """Return a new writer for a file. It replaces an earlier one, whose pending value must not overtake its own."""
        writer = self._writers[path] = StateWriter(write, report, self._failed, in_thread)
        return writer

    async def run(self) -> None:
        """Try the failed writes again until cancelled."""
        while True:
            await self._failed.wait()
            await pause(RETRY_EVERY_S)
            self._failed.clear()
            await self.retry()

    async def retry(self) -> None:
        """Make one attempt to write each pending value."""
        await asyncio.gather(*(writer.retry() for writer in self._writers.values()))
