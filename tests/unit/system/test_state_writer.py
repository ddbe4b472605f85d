"""The rules of the writer. tests/integration/test_stored_state.py has each file that uses it."""

import asyncio
import errno
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from rosterd.daemon.lifecycle import run_until_stopped
from rosterd.system.state_writer import StateWriters
from tests.support.waiting import until


class Disk:
    def __init__(self):
        self.is_full, self.begun, self.written, self.reports = False, [], [], []
        self.responds = threading.Event()
        self.responds.set()
        self.writers = StateWriters()
        self.writer = self.new_writer()

    def new_writer(self):
        return self.writers.add(Path("file"), self.write, self.reports.append)

    def write(self, value):
        self.begun.append(value)
        assert self.responds.wait(60)
        if self.is_full:
            raise OSError(errno.ENOSPC, "No space left on device")
        self.written.append(value)


@pytest.fixture
def disk():
    return Disk()


async def test_only_a_change_is_written(disk):
    assert disk.writer.load(lambda: [1], []) == [1]
    for value in ([1], [], [], [1]):
        await disk.writer.save(value)
        await disk.writers.retry()
    assert disk.written == [[], [1]]


async def test_newest_value_is_written_later_and_each_outage_is_reported_once(disk):
    for values in ("abb", "cd"):
        disk.is_full = True
        for value in values:
            await disk.writer.save(value)
        disk.is_full = False
        await disk.writers.retry()
    assert (disk.begun, disk.written, len(disk.reports)) == (list("abbcdd"), ["b", "d"], 2)


async def test_cancelled_save_is_not_overtaken_by_the_next(disk):
    disk.responds.clear()
    cancelled = asyncio.create_task(disk.writer.save("a"))
    await until(lambda: disk.begun == ["a"])
    cancelled.cancel()
    disk.writer.save_soon("b")
    disk.writer.save_soon("c")
    second_caller = asyncio.create_task(disk.writer.save("c"))
    await asyncio.wait({second_caller}, timeout=0.05)
    assert (second_caller.done(), disk.begun) == (False, ["a"])
    disk.responds.set()
    await second_caller
    assert disk.written == ["a", "c"]


async def test_owner_that_starts_again_loses_and_reverts_nothing(disk):
    disk.is_full = True
    await disk.writer.save("a")
    assert disk.writer.load(lambda: "older", "") == "a"
    disk.is_full = False
    await disk.new_writer().save("b")
    await disk.writers.retry()
    assert disk.written == ["b"]


async def test_stop_writes_what_is_pending(disk):
    disk.is_full = True
    await disk.writer.save("a")
    disk.is_full = False
    stop = asyncio.Event()
    stop.set()
    await run_until_stopped(SimpleNamespace(run=asyncio.Event.wait), (), disk.writers, stop)
    assert disk.written == ["a"]
