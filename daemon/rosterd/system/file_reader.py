"""Reads files with a deadline, because an unreachable network mount blocks its reader forever.

Each reader has one thread, which is kept between requests because starting one costs more than most reads. While it
hangs, further requests fail at once. It is a daemon thread, so it cannot keep the process from exiting.
"""

import asyncio
import contextlib
import threading
import weakref
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from typing import Any

from rosterd.errors import RosterdError

DEADLINE_S = 5.0


class FilesHang(Exception):
    """Files were not read before the deadline."""


_PASSED_ON = (OSError, ValueError, RecursionError, RosterdError)
"""Errors that the caller gets; any other is a bug, and Python writes it to standard error."""


class FileReader:
    def __init__(self, deadline_s: float = DEADLINE_S) -> None:
        self._deadline_s = deadline_s
        self._running: _Job[Any] | None = None
        self._jobs = SimpleQueue[Callable[[], None] | None]()
        self._has_thread = False
        weakref.finalize(self, self._jobs.put, None).atexit = False  # ends the thread

    async def run[T](self, read: Callable[[], T]) -> T:
        """Return or raise what `read` does; FilesHang if it does neither in time, or an earlier one has not ended."""
        if self._running is not None and not self._running.has_ended:
            raise FilesHang(_hang(self._deadline_s))
        loop = asyncio.get_running_loop()
        done = asyncio.Event()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # the loop has ended
                loop.call_soon_threadsafe(done.set)

        job = _Job(read, wake)
        self._running = job
        if not self._has_thread:
            _start(partial(_run_jobs, self._jobs))
            self._has_thread = True
        self._jobs.put(job.run)
        try:
            async with asyncio.timeout(self._deadline_s):
                await done.wait()
        except TimeoutError:
            raise FilesHang(_hang(self._deadline_s)) from None
        if self._running is job:
            self._running = None  # it refers to what was read, and to what the function was given
        return job.result()


def read_within[T](read: Callable[[], T], deadline_s: float = DEADLINE_S) -> T:
    """Return or raise what `read` does; FilesHang if it does neither in time. For callers without an event loop."""
    done = threading.Event()
    job = _Job(read, done.set)
    _start(job.run)
    if not done.wait(deadline_s):
        raise FilesHang(_hang(deadline_s))
    return job.result()


def _start(target: Callable[[], None]) -> None:
    threading.Thread(target=target, name="file-reader", daemon=True).start()


def _run_jobs(jobs: SimpleQueue[Callable[[], None] | None]) -> None:
    """Run jobs until None arrives. If a bug ends the thread, a new one takes over."""
    has_bug = True
    try:
        while (run := jobs.get()) is not None:
            run()
            del run  # it may refer to the reader, whose end is the end of this thread
        has_bug = False
    finally:
        if has_bug:
            _start(partial(_run_jobs, jobs))


def _hang(deadline_s: float) -> str:
    return f"not read within {deadline_s:g} s: is the file system responding?"


class _Job[T]:
    def __init__(self, read: Callable[[], T], wake: Callable[[], object]) -> None:
        self._read = read
        self._wake = wake
        self._results: list[T] = []
        self._error: Exception | None = None
        self.has_ended = False

    def result(self) -> T:
        if self._error is not None:
            raise self._error
        if not self._results:
            raise FilesHang("not read: a bug, which is in the log")
        return self._results[0]

    def run(self) -> None:
        try:
            self._results.append(self._read())
        except _PASSED_ON as error:
            self._error = error
        finally:
            self.has_ended = True
            self._wake()
