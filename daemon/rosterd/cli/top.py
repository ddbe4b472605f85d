"""`rosterd top`: services, servers, traffic and the last changes in a terminal, refreshed at intervals.

This module fetches the status and draws it; `top_layout.py` makes the lines. Rules:

- If the daemon does not answer, the error is shown beside the last status, and the next refresh tries again.
- The terminal may be resized, and the command suspended, at any time.
- At the end, whatever its cause, the terminal is restored: cursor, echo and the screen from before.
- Without a terminal, `--count` complete pictures (by default one) are printed, `--interval` seconds apart.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import termios
import time
import tty
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from shutil import get_terminal_size
from threading import Thread
from typing import Any

from rich.console import Console, ConsoleOptions, RenderResult
from rich.live import Live
from rich.text import Text

from rosterd.admin.client import ask
from rosterd.cli.output import PIPE_WIDTH
from rosterd.cli.queries import AdminAddress, admin_of
from rosterd.cli.styled_line import Line
from rosterd.cli.top_layout import LastAnswer, picture, with_others
from rosterd.errors import DaemonUnreachable

READ_EVENTS = 100
"""Number of the newest events that are fetched."""

MAX_ROWS = 300
"""Maximum number of servers that are fetched: more than a terminal shows, since its height may change."""


def run(settings_file: Path | None, interval_s: float, count: int | None) -> int:
    """Draw until the user quits, or `count` times. Raises DaemonUnreachable if the last of `count` refreshes failed."""
    snapshot = LastAnswer(admin_of(settings_file))
    console = Console(highlight=False, markup=False, emoji=False)
    if console.is_terminal and not console.is_dumb_terminal:
        last = asyncio.run(_draw_in_terminal(snapshot, console, interval_s, count))
        if count is None:
            return 0
    else:
        last = _print_pictures(snapshot, console, interval_s, count or 1)
    if last.error:
        raise DaemonUnreachable(last.error)
    return 0


def whole_status(admin: AdminAddress) -> Mapping[str, Any]:
    """Return the status with all servers. Raises DaemonUnreachable."""
    return ask(admin, "/v1/status")


def first_servers(admin: AdminAddress) -> Mapping[str, Any]:
    """Return the status with more servers than a terminal has lines, the unhealthy ones first.

    Raises:
        DaemonUnreachable: the daemon does not answer.
    """
    unhealthy = ask(admin, f"/v1/status?state=unhealthy&limit={MAX_ROWS}")
    return with_others(unhealthy, ask(admin, f"/v1/status?state=up&limit={MAX_ROWS}"))


def refresh(last: LastAnswer, read: Callable[[AdminAddress], Mapping[str, Any]] = whole_status) -> LastAnswer:
    """Return a new snapshot from the daemon; if the daemon does not answer, the last one with the error."""
    try:
        status = read(last.admin)
    except DaemonUnreachable as error:
        return replace(last, error=str(error))
    events: Sequence[Mapping[str, Any]] = ()
    with suppress(DaemonUnreachable, KeyError):  # the daemon ended meanwhile, or is an older one without events
        events = ask(last.admin, f"/v1/events?limit={READ_EVENTS}")["events"]
    traffic: Mapping[str, Any] | None = None
    with suppress(DaemonUnreachable):
        traffic = ask(last.admin, "/v1/traffic")
    return LastAnswer(last.admin, datetime.now(UTC).strftime("%H:%M:%S"), status, events, traffic)


def _print_pictures(snapshot: LastAnswer, console: Console, interval_s: float, count: int) -> LastAnswer:
    """Print `count` pictures; in a pipe the lines are not clipped."""
    width = get_terminal_size().columns if console.is_terminal else PIPE_WIDTH
    for number in range(count):
        if number:
            time.sleep(interval_s)
            console.print()
        snapshot = refresh(snapshot)
        if snapshot.status is not None or count > 1:
            _print(console, picture(snapshot, width))
    return snapshot


def _print(console: Console, lines: Iterable[Line]) -> None:
    for each in lines:
        console.print(text_of(each), no_wrap=True, crop=False, overflow="ignore")


def text_of(drawn: Line) -> Text:
    """Return a line as rich draws it."""
    return Text.assemble(*drawn.parts)


class _Canvas:
    """Draws the last snapshot in the terminal's present size."""

    def __init__(self, snapshot: LastAnswer) -> None:
        self.snapshot = snapshot

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield from map(text_of, picture(self.snapshot, options.max_width, options.height or console.height))


async def _draw_in_terminal(snapshot: LastAnswer, console: Console, interval_s: float, count: int | None) -> LastAnswer:
    """Draw on the alternate screen until the user quits, or `count` times; then the last picture stays visible."""
    canvas, stop = _Canvas(snapshot), asyncio.Event()
    live = Live(canvas, console=console, screen=True, auto_refresh=False, redirect_stdout=False, redirect_stderr=False)
    with ExitStack() as stack:
        keys = stack.enter_context(_keys(stop.set))
        stack.enter_context(live)
        stack.enter_context(_signals(stop.set, live.refresh, lambda: _suspend(live, keys)))
        refreshing = asyncio.create_task(_refresh_repeatedly(canvas, live.refresh, interval_s, count))
        stopped = asyncio.create_task(stop.wait())
        done, pending = await asyncio.wait({refreshing, stopped}, return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        for task in done:
            task.result()
    if count is not None:
        _print(console, picture(canvas.snapshot, console.width))
    return canvas.snapshot


async def _refresh_repeatedly(canvas: _Canvas, draw: Callable[[], None], interval_s: float, count: int | None) -> None:
    refreshes = 0
    while count is None or refreshes < count:
        if refreshes:
            await asyncio.sleep(interval_s)
        canvas.snapshot = await _refreshed(canvas.snapshot)
        refreshes += 1
        draw()


async def _refreshed(last: LastAnswer) -> LastAnswer:
    """Refresh in a thread; a key ends the command while the daemon does not answer."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[LastAnswer] = loop.create_future()

    def take(snapshot: LastAnswer) -> None:
        if not done.cancelled():
            done.set_result(snapshot)

    def run() -> None:
        snapshot = refresh(last, first_servers)
        with suppress(RuntimeError):  # the loop has ended meanwhile
            loop.call_soon_threadsafe(take, snapshot)

    Thread(target=run, daemon=True).start()
    return await done


# --- the terminal -----------------------------------------------------------------------------------------------


class _Keyboard:
    """The terminal's input mode: between `listen` and `restore`, keys arrive at once and are not echoed."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._before = termios.tcgetattr(descriptor)

    def listen(self) -> None:
        tty.setcbreak(self._descriptor)

    def restore(self) -> None:
        termios.tcsetattr(self._descriptor, termios.TCSADRAIN, self._before)


@contextmanager
def _keys(quit_top: Callable[[], None]) -> Iterator[_Keyboard | None]:
    """Call `quit_top` when the key q is pressed or the input ends. Does nothing if standard input is no terminal."""
    if not sys.stdin.isatty():
        yield None
        return
    descriptor = sys.stdin.fileno()
    loop = asyncio.get_running_loop()

    def pressed() -> None:
        keys = os.read(descriptor, 1024)
        if not keys or keys.lower().startswith(b"q"):
            quit_top()

    keyboard = _Keyboard(descriptor)
    try:
        keyboard.listen()
        loop.add_reader(descriptor, pressed)
        yield keyboard
    finally:
        loop.remove_reader(descriptor)
        keyboard.restore()


@contextmanager
def _signals(quit_top: Callable[[], None], draw: Callable[[], None], suspend: Callable[[], None]) -> Iterator[None]:
    loop = asyncio.get_running_loop()
    handlers = {
        signal.SIGINT: quit_top,
        signal.SIGTERM: quit_top,
        signal.SIGHUP: quit_top,
        signal.SIGWINCH: draw,
        signal.SIGTSTP: suspend,
    }
    for number, handler in handlers.items():
        loop.add_signal_handler(number, handler)
    try:
        yield
    finally:
        for number in handlers:
            loop.remove_signal_handler(number)


def _suspend(live: Live, keys: _Keyboard | None) -> None:
    """Restore the terminal, stop the process until the shell continues it, and take the terminal again."""
    live.stop()
    if keys is not None:
        keys.restore()
    os.kill(os.getpid(), signal.SIGSTOP)
    if keys is not None:
        keys.listen()
    live.start(refresh=True)
