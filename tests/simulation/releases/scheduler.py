"""Threads in virtual time. One runs at a time, in a fixed order, and the clock moves only while all of them wait."""

import _thread
import contextlib
import math
import queue
import signal
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

import pytest


class Killed(BaseException):
    """Unwinds a thread of a process that has ended."""


@dataclass(eq=False)
class Process:
    is_dead: bool = False
    handler: object = signal.default_int_handler
    has_signal: bool = False


@dataclass(eq=False)
class Task:
    process: Process
    is_main: bool = False
    turn: _thread.LockType = field(default_factory=_thread.allocate_lock)
    is_awake: Callable[[], object] = lambda: True
    wakes_at: float = math.inf
    is_done: bool = False

    def __post_init__(self):
        self.turn.acquire()

    def can_run(self, now):
        is_disturbed = self.process.is_dead or (self.is_main and self.process.has_signal)
        return now >= self.wakes_at or is_disturbed or self.is_awake()


class Scheduler:
    def __init__(self):
        self.now = 1_800_000_000.0
        self.current = Task(Process())
        self._tasks = [self.current]
        self._errors = []

    def spawn(self, work, process, *, is_main=False):
        def run():
            task.turn.acquire()
            try:
                self.check_signals()
                work()
            except Killed:
                pass
            except BaseException as error:  # noqa: BLE001  `run_until` raises it
                if not process.is_dead:
                    self._errors.append(error)
            task.is_done = True
            self._tasks.remove(task)
            self._pass_turn()

        task = Task(process, is_main)
        self._tasks.append(task)
        _thread.start_new_thread(run, ())
        return task

    def wait(self, is_over, timeout=None):
        task, give_up_at = self.current, math.inf if timeout is None else self.now + timeout
        self.check_signals()
        while not is_over() and self.now < give_up_at:
            task.is_awake, task.wakes_at = is_over, give_up_at
            self._pass_turn()
            assert task.turn.acquire(timeout=600), "a thread waits for something that is not simulated"
            self.check_signals()
        return bool(is_over())

    def sleep(self, seconds):
        self.wait(lambda: False, seconds)

    def check_signals(self):
        process = self.current.process
        if process.is_dead:
            raise Killed
        if process.has_signal and self.current.is_main:
            process.has_signal = False
            if callable(process.handler):
                process.handler(signal.SIGINT, None)

    def run_until(self, is_over, limit_s):
        """Let the tasks run, and raise what one has not caught."""
        with self._in_place_of_the_system():
            self.wait(lambda: self._errors or is_over(), limit_s)
        if self._errors:
            raise self._errors.pop(0)

    def close(self):
        for task in self._tasks[1:]:
            task.process.is_dead = True
        self._errors.clear()
        self.run_until(lambda: len(self._tasks) == 1, 1)

    def _pass_turn(self):
        while not (ready := next((task for task in self._tasks if task.can_run(self.now)), None)):
            self.now = min(task.wakes_at for task in self._tasks)
        self.current = ready
        ready.turn.release()

    def _submit(self, job, *arguments):
        """The jobs of a pool run one after the other, which is much cheaper. No signal interrupts one."""
        future, task, is_main = Future(), self.current, self.current.is_main
        task.is_main = False
        try:
            future.set_result(job(*arguments))
        except Exception as error:  # noqa: BLE001  the future raises it
            future.set_exception(error)
        task.is_main = is_main
        return future

    @contextlib.contextmanager
    def _in_place_of_the_system(self):
        def start(thread):
            thread.task = self.spawn(thread.run, self.current.process)

        def join(thread, timeout=None):
            self.wait(lambda: thread.task.is_done, timeout)

        def handle(_number, handler):
            self.current.process.handler = handler

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(time, "time", lambda: self.now)
            patch.setattr(time, "monotonic", lambda: self.now)
            patch.setattr(time, "sleep", self.sleep)
            patch.setattr(threading.Thread, "start", start)
            patch.setattr(threading.Thread, "join", join)
            patch.setattr(threading.Thread, "is_alive", lambda thread: not thread.task.is_done)
            patch.setattr(threading, "Lock", partial(_Lock, self))
            patch.setattr(threading, "RLock", partial(_Lock, self))
            patch.setattr(threading, "Event", partial(_Event, self))
            patch.setattr(queue, "SimpleQueue", partial(Queue, self))
            patch.setattr(ThreadPoolExecutor, "submit", self._submit)
            patch.setattr(signal, "signal", handle)
            patch.setattr(signal, "getsignal", lambda _number: self.current.process.handler)
            patch.setattr("os.fsync", lambda _file: None)
            yield


class _Lock:
    def __init__(self, scheduler):
        self._scheduler, self._holders = scheduler, []

    def acquire(self):
        if self._holders and not self._is_owned():
            self._scheduler.wait(lambda: not self._holders)
        self._holders.append(self._scheduler.current)

    def release(self, *_error):
        self._holders.pop()

    def locked(self):
        return bool(self._holders)

    def _is_owned(self):
        """`threading.Condition` asks this too."""
        return self._scheduler.current in self._holders

    __enter__, __exit__ = acquire, release


class _Event:
    def __init__(self, scheduler):
        self._scheduler, self._is_set = scheduler, False

    def set(self):
        self._is_set = True

    def clear(self):
        self._is_set = False

    def is_set(self):
        return self._is_set

    def wait(self, timeout=None):
        return self._scheduler.wait(self.is_set, timeout)


class Queue:
    def __init__(self, scheduler):
        self._scheduler, self.items = scheduler, deque()

    def put(self, item):
        self.items.append(item)

    def get(self, timeout=None):
        if not self._scheduler.wait(lambda: self.items, timeout):
            raise queue.Empty
        return self.items.popleft()
