"""Runs the daemon's parts until a signal or a failure stops them."""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator
from functools import partial
from typing import Any, TypeAlias

import structlog

from rosterd.reconcile.commands import Commands
from rosterd.reconcile.runner import Runner
from rosterd.system.sd_notify import Notifier
from rosterd.system.signals import RELOAD, RELOAD_FROM_FILES, RELOAD_IF_CHANGED
from rosterd.system.state_writer import StateWriters

log = structlog.get_logger(__name__)

SECOND_SIGNAL_AFTER_S = 0.5
"""Minimum time between two stop signals that count as two: one request may arrive twice, sent to process and group."""


@contextlib.contextmanager
def handling_signals(stop: asyncio.Event, commands: Commands) -> Iterator[None]:
    """Handle signals: SIGTERM and SIGINT stop, SIGHUP rereads settings and template, SIGUSR1 overrides the guard.

    Three further signals are those of `rosterd reload`.

    The handlers are set by Python's `signal` module and not by the event loop: a second SIGTERM or SIGINT ends the
    process even if the loop hangs.
    """
    loop = asyncio.get_running_loop()
    first_stop_at: float | None = None

    def stop_or_end(number: int, _frame: object) -> None:
        nonlocal first_stop_at
        now = time.monotonic()
        if first_stop_at is None:
            first_stop_at = now
        elif now >= first_stop_at + SECOND_SIGNAL_AFTER_S:
            signal.signal(number, signal.SIG_DFL)
            os.kill(os.getpid(), number)
        with contextlib.suppress(RuntimeError):  # the loop is closed: the daemon has already stopped
            loop.call_soon_threadsafe(stop.set)

    def in_loop(callback: Callable[[], object]) -> Callable[[int, object], None]:
        def handle(_number: int, _frame: object) -> None:
            loop.call_soon_threadsafe(callback)

        return handle

    handlers: dict[int, Callable[[int, object], None]] = {
        signal.SIGTERM: stop_or_end,
        signal.SIGINT: stop_or_end,
        signal.SIGHUP: in_loop(commands.reread),
        signal.SIGUSR1: in_loop(commands.override_guard),
        RELOAD: in_loop(partial(commands.request_reload, is_forced=True)),
        RELOAD_IF_CHANGED: in_loop(partial(commands.request_reload, is_forced=False)),
        RELOAD_FROM_FILES: in_loop(partial(commands.request_reload, is_forced=True, from_files=True)),
    }
    for number, handler in handlers.items():
        signal.signal(number, handler)
    try:
        yield
    finally:
        for number in (signal.SIGHUP, signal.SIGUSR1, RELOAD, RELOAD_IF_CHANGED, RELOAD_FROM_FILES):
            # The process is about to end; its default action for these signals would end it out of order.
            signal.signal(number, signal.SIG_IGN)


Part: TypeAlias = Callable[[], Coroutine[Any, Any, None]]
"""Runs until it is cancelled."""

RESTART_S = 1.0
"""Delay before a part is restarted after a bug."""

STOP_WITHIN_S = 4.0
"""How long the current pass may take after a stop signal."""

PARTS_END_WITHIN_S = 1.0
"""How long the daemon waits for cancelled parts before it exits anyway."""

LAST_WRITES_WITHIN_S = 2.0
"""How long the daemon then waits for the state that is not stored yet."""


async def run_until_stopped(
    runner: Runner,
    parts_beside: Iterable[Coroutine[Any, Any, None]],
    writers: StateWriters,
    stop: asyncio.Event,
) -> None:
    """Run the loop and the other parts. A part that ends by itself stops the daemon, which raises its error."""
    loop_task = asyncio.create_task(runner.run(stop), name="reconciler")
    stopped = asyncio.create_task(stop.wait(), name="stop")
    parts = [loop_task, *(asyncio.create_task(part) for part in parts_beside)]
    try:
        done, _ = await asyncio.wait([*parts, stopped], return_when=asyncio.FIRST_COMPLETED)
        stop.set()
        ended, _ = await asyncio.wait([loop_task], timeout=STOP_WITHIN_S)
        for task in done | ended:
            task.result()
    finally:
        await _cancel_all([*parts, stopped])
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(writers.retry(), LAST_WRITES_WITHIN_S)


async def kept_running(part: Part) -> None:
    """Run a part, and start it again after a bug in it: the balancer's servers need only the loop and the agent."""
    while True:
        running = part()
        (error,) = await asyncio.gather(running, return_exceptions=True)
        name = getattr(running, "__qualname__", "")
        log.error("part.failed", part=name, exc_info=error, effect=f"it starts again in {RESTART_S:g} s")
        await asyncio.sleep(RESTART_S)


async def notify_alive(notifier: Notifier, runner: Runner) -> None:
    """Feed the service manager's watchdog, if it has one, while the loop makes progress."""
    if not notifier.alive_every_s:
        await asyncio.Event().wait()
    while True:
        if runner.is_alive:
            notifier.alive()
        await asyncio.sleep(notifier.alive_every_s)


async def _cancel_all(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Cancel the tasks and wait until they end. A task that misses the deadline is cancelled when the loop closes."""
    tasks = tuple(tasks)
    for task in tasks:
        task.cancel()
    ended, _ = await asyncio.wait(tasks, timeout=PARTS_END_WITHIN_S)
    for task in ended:
        if not task.cancelled():
            task.exception()  # retrieves the error, which is logged or which the caller has raised
