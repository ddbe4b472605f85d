"""An event loop that never waits, with the clocks, file times and threads that go with it."""

import asyncio
import os
import time
from contextlib import closing, contextmanager

import pytest

from rosterd.system.file_reader import FileReader

UNIX_START_S = 2_000_000_000
THREAD_S = 0.0005
"""The work of a thread takes time, so that a kill can come before or after each write of a file."""


class VirtualLoop(asyncio.SelectorEventLoop):
    def __init__(self):
        super().__init__()
        self.now = 1000.0
        self._selector.select = self._skip

    def _skip(self, timeout):
        self.now += timeout + 1e-7  # a task that polls must not hold up all timers
        return []

    def time(self):
        return self.now

    def run_in_executor(self, _executor, work, *arguments):
        async def run():
            await asyncio.sleep(THREAD_S)
            return work(*arguments)

        return self.create_task(run())


def touch(path):
    os.utime(path, (time.time(), time.time()))


def _with_ctime_of_mtime(stat):
    def changed(*arguments, **options):
        fields, named = stat(*arguments, **options).__reduce__()[1]
        named |= {"st_ctime": named["st_mtime"], "st_ctime_ns": named["st_mtime_ns"]}
        return os.stat_result(fields, named)

    return changed


@contextmanager
def virtual_time():
    """Yield the loop. A file has the time at which it was last renamed or given to `touch`."""
    replace = os.replace

    def replace_now(source, target):
        touch(source)
        replace(source, target)

    with closing(VirtualLoop()) as loop, pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "monotonic", loop.time)
        patch.setattr(time, "time", lambda: UNIX_START_S + loop.now)
        patch.setattr(os, "replace", replace_now)
        for name in ("stat", "lstat", "fstat"):
            patch.setattr(os, name, _with_ctime_of_mtime(getattr(os, name)))
        patch.setattr(FileReader, "run", lambda _, read: loop.run_in_executor(None, read))
        yield loop
