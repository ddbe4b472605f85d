"""Takes the loop's decisions, and has them encoded and written beside it.

The loop only appends a reference. A thread does the rest, since a disk may hang and ten thousand members take a while.
The thread waits a moment before it writes, since the loop is about to apply the decision, and both share a processor.
It is a daemon thread: a write that hangs does not keep the process from ending. So it runs no code of pydantic: Python
ends such a thread wherever it is, and within a library in Rust that is a crash. The decisions that wait are bounded; if
there are too many, the oldest are left out.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections import deque
from collections.abc import Callable, Mapping
from datetime import datetime

import structlog

from rosterd.errors import RecordingError
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.recording.disk_ring import DiskRing
from rosterd.recording.frames import FrameEncoder, Json, Moment, json_of
from rosterd.settings import Settings

log = structlog.get_logger(__name__)

MAX_WAITING = 30
"""Maximum number of decisions that wait for the disk; each keeps a whole state in memory."""

GATHER_S = 0.5
"""How long decisions wait before they are written, together, unless half of the maximum waits."""

ENDS_WITHIN_S = 0.5
"""How long the end of the daemon waits for the last decisions to be written."""


class FlightRecorder:
    """Records each decision once, `gather_s` after it was made; `clock` is the time of day."""

    def __init__(self, ring: DiskRing, clock: Callable[[], datetime], gather_s: float = GATHER_S) -> None:
        """Start with a whole frame."""
        self.error = ""
        """Why the last write failed; empty if it did not."""
        self._ring = ring
        self._clock = clock
        self._gather_s = gather_s
        self._encoder = FrameEncoder()
        self._waiting: deque[Moment] = deque(maxlen=MAX_WAITING)
        self._news = threading.Event()
        self._hurries = threading.Event()
        self._is_stopped = False
        self._last: Outcome | None = None
        self._settings: tuple[Settings | None, Mapping[str, Json]] = None, {}

    def note(self, outcome: Outcome, now: float) -> None:
        """Take the decision that is in force; `now` is when it was made, in monotonic seconds."""
        if outcome is self._last:
            return
        self._last = outcome
        if outcome.blueprint.settings is not self._settings[0]:
            self._settings = outcome.blueprint.settings, json_of(outcome.blueprint.settings)
        time = self._clock().isoformat(timespec="milliseconds")
        self._waiting.append(Moment(outcome, self._settings[1], now, time))
        self._news.set()
        if len(self._waiting) > MAX_WAITING // 2:
            self._hurries.set()

    async def run(self) -> None:
        """Have the thread write, and log a disk that refuses, once for each reason, until cancelled."""
        loop = asyncio.get_running_loop()
        thread = threading.Thread(target=self._write_until_stopped, args=(loop,), name="flight-recorder", daemon=True)
        thread.start()
        try:
            await loop.create_future()
        finally:
            self._is_stopped = True
            self._hurries.set()
            self._news.set()
            thread.join(ENDS_WITHIN_S)

    def write(self) -> None:
        """Write what waits. After a disk that refused, recording begins anew with a whole frame."""
        while self._waiting:
            moment = self._waiting.popleft()
            try:
                if self._ring.is_full():
                    self._encoder.begin_anew()
                self._ring.append(self._encoder.frame(moment))
            except OSError as error:
                self._encoder.begin_anew()
                self.error = f"{self._ring.folder}: {error.strerror}"
            except RecordingError as error:
                self.error = str(error)
            else:
                self.error = ""

    def _write_until_stopped(self, loop: asyncio.AbstractEventLoop) -> None:
        logged = ""
        while not self._is_stopped:
            self._news.wait()
            self._hurries.wait(self._gather_s)
            self._news.clear()
            self._hurries.clear()
            self.write()
            if self.error and self.error != logged:
                with contextlib.suppress(RuntimeError):  # the loop has ended
                    loop.call_soon_threadsafe(_log_failure, self.error)
            logged = self.error


def _log_failure(error: str) -> None:
    log.warning("recording.failed", error=error, effect="these decisions cannot be replayed later")
