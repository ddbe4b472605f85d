"""The log: its formats, its writer thread, and the records of libraries.

Each event is one line on standard error: JSON, or aligned text on a terminal. `event` is a dotted past-tense name, a
literal at the call site; everything else is a field. Secrets never reach a field: settings hold them in a type that
does not print them, and tracebacks omit local variables.
"""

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


MAX_QUEUED_BYTES = 1024 * 1024
"""About a thousand of the longest lines, or ten thousand common ones."""

CLOSE_WITHIN_S = 1.0

COUNT_EVERY_S = 1.0


class LogWriter:
    """A text stream that never blocks: a thread writes a bounded queue to a descriptor, which the caller owns.

    A stalled pipe, disk or journal blocks `write` forever, and a shared pipe cannot be made non-blocking for one
    process. Lines are written whole and in order. One that finds the queue full, or the descriptor broken, is
    dropped and counted. A blocked write does not keep the process from exiting.
    """

    def __init__(self, descriptor: int, max_queued_bytes: int = MAX_QUEUED_BYTES) -> None:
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
            dropped = self._dropped
            self._dropped = 0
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


TRACEBACKS = structlog.processors.ExceptionRenderer(structlog.tracebacks.ExceptionDictTransformer(show_locals=False))

LEVELS = {"debug": 10, "info": 20, "warning": 30, "error": 40}


def _drop_below(level: str) -> Processor:

    def drop(_logger: object, _method: str, event: EventDict) -> EventDict:
        if LEVELS.get(event["level"], LEVELS["error"]) < LEVELS[level]:
            raise structlog.DropEvent
        return event

    return drop


_FIRST = ("time", "level", "event", "trace")


def _envelope_first(_logger: object, _method: str, event: EventDict) -> EventDict:
    """Put the common fields first, where a reader finds them in a long line of JSON."""
    return {key: event[key] for key in _FIRST if key in event} | dict(event)


def configure(
    level: str,
    style: Literal["auto", "json", "console"],
    admit: Processor,
    record: Processor,
    writer: LogWriter,
    libraries: logging.Handler,
) -> None:
    """Set up structlog for the process, once.

    `admit` drops events above a limit. `record` gets the others, from level info up whatever `level` is, so that
    the admin interface always has the same events. `libraries` handles the standard library's log records.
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


MAX_TEXT: Final = 200
"""Characters of a library's message that a line keeps."""

SERVER_LOGGER: Final = "aiohttp.server"


class StdlibLogs(logging.Handler):
    """Turns the records of asyncio and aiohttp into rate-limited events; `clock` is monotonic seconds.

    aiohttp would log a traceback for every malformed request. An event has only the exception's class and its
    first line, escaped.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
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
