"""`rosterd top`: services, servers, traffic and the last changes in a terminal, refreshed at intervals.

- While the daemon is unreachable, the last status stays on the screen with the error.
- The terminal may be resized, and the command suspended, at any time.
- At the end, whatever its cause, the terminal is restored: cursor, echo and the screen from before.
- Without a terminal, `--count` complete frames (by default one) are printed, `--interval` seconds apart.
"""

import asyncio
import os
import signal
import sys
import termios
import time
import tty
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from math import ceil
from pathlib import Path
from shutil import get_terminal_size
from threading import Thread
from typing import TYPE_CHECKING, cast

from rich.console import Console, ConsoleOptions, RenderResult
from rich.live import Live
from rich.text import Text

from rosterd.admin.client import ask
from rosterd.api import wording
from rosterd.api.changes import changes
from rosterd.api.problems import kinds
from rosterd.api.wording import Json, Mood, ServiceLines, counted
from rosterd.cli.output import (
    STYLES,
    Line,
    Part,
    fitted,
    plain,
    print_lines,
    problem_lines,
    server_table,
    verdict_line,
    width_of,
)
from rosterd.cli.queries import AdminAddress, admin_of
from rosterd.errors import DaemonUnreachable
from rosterd.escaping import escaped
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema

READ_EVENTS = 500
"""A deploy has about eight for each server."""

MAX_ROWS = 300
"""Servers fetched of each kind: more than a terminal has lines."""

UNLIMITED = 1_000_000
WIDE = 120
"""From this width on, all columns are shown."""

BARS = "▁▂▃▄▅▆▇█"


@dataclass(frozen=True, slots=True)
class LastAnswer:
    """The daemon's last responses, received at `at`. `error` says why it is unreachable now."""

    admin: AdminAddress
    at: str = ""
    status: schema.Status | None = None
    events: Sequence[Json] = ()
    traffic: schema.TrafficHistory | None = None
    error: str = ""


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


def whole_status(admin: AdminAddress) -> schema.Status:
    return cast("schema.Status", ask(admin, "/v1/status"))


def first_servers(admin: AdminAddress) -> schema.Status:
    """Return the status with the first unhealthy and the first healthy servers."""
    unhealthy = cast("schema.Status", ask(admin, f"/v1/status?state=unhealthy&limit={MAX_ROWS}"))
    return with_others(unhealthy, cast("schema.Status", ask(admin, f"/v1/status?state=up&limit={MAX_ROWS}")))


def with_others(status: schema.Status, others: schema.Status) -> schema.Status:
    """Add the servers of another page to a status, each once."""
    pages = [{service["name"]: service["servers"] for service in page["services"]} for page in (others, status)]
    services: list[schema.Service] = []
    for service in status["services"]:
        rows = {row["name"]: row for page in pages for row in page.get(service["name"], ())}
        services.append({**service, "servers": list(rows.values())})
    return {**status, "services": services}


def refresh(last: LastAnswer, read: Callable[[AdminAddress], schema.Status] = whole_status) -> LastAnswer:
    """Return a new snapshot from the daemon; if it is unreachable, the last one with the error."""
    try:
        status = read(last.admin)
    except DaemonUnreachable as error:
        return replace(last, error=str(error))
    events: Sequence[Json] = ()
    with suppress(DaemonUnreachable):  # the daemon ended meanwhile
        events = ask(last.admin, f"/v1/events?limit={READ_EVENTS}")["events"]
    traffic: schema.TrafficHistory | None = None
    with suppress(DaemonUnreachable):
        traffic = cast("schema.TrafficHistory", ask(last.admin, "/v1/traffic"))
    return LastAnswer(last.admin, datetime.now(UTC).strftime("%H:%M:%S"), status, events, traffic)


def _print_pictures(snapshot: LastAnswer, console: Console, interval_s: float, count: int) -> LastAnswer:
    width = get_terminal_size().columns if console.is_terminal else UNLIMITED
    for number in range(count):
        if number:
            time.sleep(interval_s)
            print_lines([()])
        snapshot = refresh(snapshot)
        if snapshot.status is not None or count > 1:
            print_lines(picture(snapshot, width))
            sys.stdout.flush()
    return snapshot


# --- the layout -------------------------------------------------------------------------------------------------


def picture(snapshot: LastAnswer, width: int, height: int = UNLIMITED) -> list[Line]:
    """Return a frame that fits the terminal. Problems get at most a sixth of it, and changes at least an eighth."""
    status = snapshot.status
    head: list[Line] = [[("rosterd", "bold")]]
    if status is not None:
        address = escaped(status["agent"]["address"] or "")
        head = [[*head[0], (f" {address}  ", ""), *verdict_line(status), (f"  {snapshot.at} UTC", "dim")]]
    if snapshot.error:
        older = "" if status is None else f" Showing data from {snapshot.at} UTC."
        head.append([(f"{escaped(snapshot.error)}.{older}", STYLES[Mood.BAD])])
    if status is None:
        return [_clipped(line, width) for line in head[:height]]
    problems = list(problem_lines(status, {kinds.DOWN.word, kinds.KEPT.word, kinds.MANUAL_STATE.word}))
    if len(problems) > (most := max(2, height // 6)):
        problems[most - 1 :] = [[(f"and {len(problems) - most + 1} more problems: see {advice.STATUS}", "dim")]]
    recent: list[Line] = [
        [
            (f"{escaped(each.time[11:19])} ", "dim"),
            (escaped(each.text), "" if each.mood is Mood.GOOD else STYLES[each.mood]),
        ]
        for each in changes(snapshot.events, height)
    ]
    room = height - len(head) - len(problems) - min(len(recent), height // 8)
    lines = [*head, *problems, *_table(status, snapshot.traffic, width, room)]
    gap: list[Line] = [()] if recent and height - len(lines) > height // 8 else []
    return [_clipped(line, width) for line in [*lines, *gap, *recent][:height]]


def _table(status: schema.Status, traffic: schema.TrafficHistory | None, width: int, room: int) -> list[Line]:
    services, left_out = _fitting(status["services"], room - 2)
    series = {each["name"]: each for each in traffic["services"]} if traffic else {}
    slot_s = traffic["slot_s"] if traffic else 1
    bars = 30 if width >= WIDE else 10
    degraded = {each["name"]: found for each in status["services"] if (found := each["degraded"])}
    cells: dict[str, Line] = {}
    for each in services:
        errors, mood, latency = wording.recent_figures(series.get(each.name), slot_s, is_tcp=each.is_tcp)
        if each.name in degraded and each.name not in series:
            errors = f"{degraded[each.name]['error_ratio']:.0%}"
            mood = Mood.WARN
        requests = series[each.name]["requests"][-wording.SPARKLINE_S // slot_s :] if each.name in series else []
        latency = wording.UNKNOWN if each.mood is Mood.BAD else latency
        style = STYLES[mood] if mood is Mood.WARN else ""
        cells[each.name] = (f"{errors:>5}", style), (f" {latency:>8}  ", ""), (f"{_sparkline(requests, bars)} ", "cyan")
    titles = [(f"{'5XX':>5} {'LATENCY':>8}  {'REQUESTS':<{bars}} ", "dim")]
    windows = [(f"{'1 min':>5} {'1024 req':>8}  5 min", "dim")]
    extra = titles, windows, cells
    lines = list(
        server_table(
            status, services, is_wide=width >= WIDE, max_name=max(10, width // 4), max_width=width, extra=extra
        )
    )
    return [*lines, [(f"not shown: {left_out}", "dim")]] if left_out else lines


def _fitting(services: Sequence[schema.Service], room: int) -> tuple[Sequence[ServiceLines], str]:
    """Return the services and servers that fit into `room` lines, and what is left out.

    Lines go to unhealthy services, their failed servers, the other services, and then evenly to the other servers.
    """
    every = [wording.service_lines(each, room) for each in services]
    wanted: list[tuple[int, int, int, int]] = []  # priority, service first, turn, and number of the service
    for number, each in enumerate(every):
        is_failing = each.mood in {Mood.BAD, Mood.WARN}
        wanted.append((0 if is_failing else 2, 0, each.mood is not Mood.BAD, number))
        for turn, server in enumerate(each.servers):
            has_failed = server.mood in {Mood.BAD, Mood.WARN} and is_failing
            wanted.append((1 if has_failed and turn < 3 else 3, server.mood is Mood.GOOD, turn, number))
    servers = sum(len(each.servers) + each.more for each in every)
    if len(every) + servers <= min(room, len(wanted)):
        return every, ""
    lines = Counter(number for *_, number in sorted(wanted)[: max(0, room - 1)])
    order = lines if len(lines) < len(every) else sorted(lines)
    shown = [replace(every[number], servers=every[number].servers[: lines[number] - 1]) for number in order]
    missing = {"service": len(every) - len(shown), "server": servers - sum(len(each.servers) for each in shown)}
    return shown, ", ".join(counted(number, noun) for noun, number in missing.items() if number)


def _sparkline(requests: Sequence[int | None], width: int) -> str:
    """Return `width` bars, each for the mean of some slots; a gap where nothing is known."""
    step = max(1, len(requests) // width)
    groups = ([n for n in requests[start : start + step] if n is not None] for start in range(0, len(requests), step))
    means = [sum(group) / len(group) if group else None for group in groups]
    peak = max((mean or 0 for mean in means), default=0) or 1
    return "".join(" " if mean is None else BARS[ceil(mean / peak * (len(BARS) - 1))] for mean in means).rjust(width)


def _clipped(line: Line, width: int) -> Line:
    if width_of(plain(line)) <= width:
        return line
    parts: list[Part] = []
    for text, style in line:
        if width_of(text) >= width:
            return [*parts, (fitted(f"{text} ", width), style)]
        parts.append((text, style))
        width -= width_of(text)
    return parts


# --- the live view ----------------------------------------------------------------------------------------------


def text_of(line: Line) -> Text:
    return Text.assemble(*line)


class _Canvas:
    """Draws the last snapshot in the terminal's present size."""

    def __init__(self, snapshot: LastAnswer) -> None:
        self.snapshot = snapshot

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield from map(text_of, picture(self.snapshot, options.max_width, options.height or console.height))


async def _draw_in_terminal(snapshot: LastAnswer, console: Console, interval_s: float, count: int | None) -> LastAnswer:
    """Draw on the alternate screen until the user quits, or `count` times; then the last picture stays visible."""
    canvas = _Canvas(snapshot)
    stop = asyncio.Event()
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
        print_lines(picture(canvas.snapshot, console.width))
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
    """Refresh in a thread, so keys work while the daemon hangs."""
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
