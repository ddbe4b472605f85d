"""The log: its formats, its writer thread, and the records of libraries."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Final, Literal, TextIO, cast

import structlog
from structlog.typing import EventDict, Processor

from rosterd.escaping import escaped
from rosterd.system.event_loop import pause
from rosterd.telemetry.events import RateLimit

log = structlog.get_logger(__name__)

# The writer of log lines: a bounded queue, and a thread that empties it into a file descriptor.
#
# A pipe whose reader stands still, a hung disk and a stalled journal block `write` without end, and a pipe cannot be
# made
# non-blocking for one of the processes that share it. So the loop never writes: it appends to the queue, and the thread
# waits. Rules:
#
# - The queue is bounded in bytes. A line that finds no room is dropped and counted; `take_dropped` returns the count.
# - Lines are written whole and in order. A descriptor that fails (a closed pipe, a full disk) loses the line, not the
#   daemon.
# - `close` waits for the queue for a bounded time. The thread is a daemon thread: a blocked write does not keep the
#   process from ending.

MAX_QUEUED_BYTES = 1024 * 1024
"""About a thousand of the longest lines, or ten thousand common ones."""

CLOSE_WITHIN_S = 1.0

COUNT_EVERY_S = 1.0
"""How often dropped lines are counted."""


class LogWriter:
    """Writes text to a file descriptor without ever blocking the caller. A text stream, as structlog wants one."""

    def __init__(self, descriptor: int, max_queued_bytes: int = MAX_QUEUED_BYTES) -> None:
        """Start the thread. The descriptor stays open and belongs to the caller."""
        self._descriptor = descriptor
        self._max_queued_bytes = max_queued_bytes
        self._lines: deque[bytes] = deque()
        self._queued_bytes = 0
        self._dropped = 0
        self._is_closed = False
        self._changed = threading.Condition()
        self._thread = threading.Thread(target=self._run, name="log-writer", daemon=True)
        self._thread.start()

    def write(self, text: str) -> int:
        """Queue a text; drop it when there is no room. Returns the number of characters taken."""
        line = text.encode("utf-8", "backslashreplace")
        with self._changed:
            if self._is_closed or self._queued_bytes + len(line) > self._max_queued_bytes:
                self._dropped += 1
                return len(text)
            self._lines.append(line)
            self._queued_bytes += len(line)
            self._changed.notify_all()
        return len(text)

    def flush(self) -> None:
        """Return at once: the thread writes each line as soon as the descriptor takes it."""

    @property
    def is_congested(self) -> bool:
        """True while more than half of the queue is in use."""
        with self._changed:
            return self._queued_bytes > self._max_queued_bytes // 2

    @property
    def has_ended(self) -> bool:
        """True once the writer is closed and its thread writes no more."""
        return not self._thread.is_alive()

    def take_dropped(self) -> int:
        """Return the number of texts dropped since the last call."""
        with self._changed:
            dropped, self._dropped = self._dropped, 0
        return dropped

    def close(self, within_s: float = CLOSE_WITHIN_S) -> None:
        """Write what is queued, for at most `within_s` seconds. What is still queued then is lost."""
        deadline = time.monotonic() + within_s
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        self._thread.join(max(0.0, deadline - time.monotonic()))

    def _run(self) -> None:
        while (line := self._next()) is not None:
            written_whole = self._put(line)
            with self._changed:
                self._queued_bytes -= len(line)
                self._dropped += not written_whole

    def _next(self) -> bytes | None:
        """Return the next line, waiting for one; None once the writer is closed and the queue is empty."""
        with self._changed:
            while not self._lines:
                if self._is_closed:
                    return None
                self._changed.wait()
            return self._lines.popleft()

    def _put(self, line: bytes) -> bool:
        """Write the line; False when the descriptor does not take all of it."""
        rest = memoryview(line)
        try:
            while rest:
                rest = rest[os.write(self._descriptor, rest) :]
        except OSError:
            return False
        return True


async def report_dropped(writer: LogWriter, count: Callable[[int], object], every_s: float = COUNT_EVERY_S) -> None:
    """Pass the number of dropped lines to `count`; log when it begins, and the number that is missing once it is over.

    Runs until it is cancelled.
    """
    missing = 0
    while True:
        await pause(every_s)
        dropped = writer.take_dropped()
        count(dropped)
        if dropped and not missing:
            log.warning("log.dropped", lines=dropped, effect="log lines are lost until the reader of the log continues")
        missing += dropped
        if missing and not writer.is_congested:
            log.warning("log.dropped", lines=missing, effect="these lines are missing; the log is written again")
            missing = 0


# How log lines look: JSON for machines, aligned text on a terminal.
#
# One line an event, on standard error: `event` is a past-tense dotted name, a literal at the call site; everything else
# is a field. Secrets never reach a field: settings hold them in a type that does not print them, and a traceback is
# written without the values of its variables. Events of the level `info` and above reach `record` even if the log's
# minimum level excludes them, so that the HTTP interface has the same events whatever that level is.

TRACEBACKS = structlog.processors.ExceptionRenderer(structlog.tracebacks.ExceptionDictTransformer(show_locals=False))

LEVELS = {"debug": 10, "info": 20, "warning": 30, "error": 40}


def _drop_below(level: str) -> Processor:
    """Return a processor that drops events below this level."""

    def drop(_logger: object, _method: str, event: EventDict) -> EventDict:
        if LEVELS.get(event["level"], LEVELS["error"]) < LEVELS[level]:
            raise structlog.DropEvent
        return event

    return drop


_FIRST = ("time", "level", "event", "trace")


def _envelope_first(_logger: object, _method: str, event: EventDict) -> EventDict:
    """Put the fields of every event before its own ones: an eye finds them at the start of a long line of JSON."""
    return {key: event[key] for key in _FIRST if key in event} | dict(event)


def configure(
    level: str,
    style: Literal["auto", "json", "console"],
    admit: Processor,
    record: Processor,
    writer: LogWriter,
    libraries: logging.Handler,
) -> None:
    """Set up structlog for the process; called once, by the composition root.

    `admit` drops events above a limit. `record` gets each other event before `writer` writes it. `libraries` handles
    the records of libraries that use the standard library's logging.
    """
    on_terminal = sys.stderr.isatty()
    if style == "auto":
        style = "console" if on_terminal else "json"
    render: tuple[Processor, ...] = (
        (TRACEBACKS, _envelope_first, structlog.processors.JSONRenderer())
        if style == "json"
        else (structlog.dev.ConsoleRenderer(colors=on_terminal, exception_formatter=structlog.dev.plain_traceback),)
    )
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True, key="time"),
            admit,
            record,
            _drop_below(level),
            *render,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(min(LEVELS[level], LEVELS["info"])),
        logger_factory=structlog.WriteLoggerFactory(cast("TextIO", writer)),
        cache_logger_on_first_use=True,
    )
    logging.basicConfig(level=logging.WARNING, handlers=[libraries])
    # watchdog logs an error if a file event arrives while it is being stopped.
    logging.getLogger("watchdog").setLevel(logging.CRITICAL)


# Log records of libraries (the standard library's `logging`) as events of the daemon's own log.
#
# asyncio and aiohttp report through `logging`, with a traceback for every malformed request of a client. Rules:
#
# - A record becomes one structured line: `request.malformed` for records of aiohttp's server, `library.warned` for all
#   others. Free text is bounded and escaped. The line has the kind of an exception and no traceback.
# - At most `MAX_LINES` records in `WINDOW_S` become lines. The next line after that says how many were suppressed.

MAX_TEXT: Final = 200
"""Characters of a library's message that a line keeps."""

SERVER_LOGGER: Final = "aiohttp.server"


class StdlibLogs(logging.Handler):
    """Hands records to structlog; `clock` returns monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        """Handle records of the level WARNING and above."""
        super().__init__(logging.WARNING)
        self._clock = clock
        self._of_requests = RateLimit()
        self._of_others = RateLimit()

    def emit(self, record: logging.LogRecord) -> None:
        """Log one record. Records of other threads are dropped: the log belongs to the event loop's thread."""
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            return
        is_request = record.name == SERVER_LOGGER
        suppressed = (self._of_requests if is_request else self._of_others).admit(self._clock())
        if suppressed is None:
            return
        error = record.exc_info[1] if record.exc_info else None
        kind = type(error).__name__ if error is not None else ""
        text = _first_line(str(error) if is_request and error is not None else record.getMessage())
        if is_request:
            log.warning("request.malformed", kind=kind, error=text, suppressed=suppressed)
        else:
            log.warning("library.warned", library=record.name, kind=kind, error=text, suppressed=suppressed)


def _first_line(text: str) -> str:
    line = (text.strip().splitlines() or [""])[0]
    return escaped(line[:MAX_TEXT])
