"""Writes decisions to a ring of two files, and reads and writes the file of `rosterd record`."""

import asyncio
import contextlib
import errno
import json
import os
import re
import stat
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import TypeGuard

import structlog

from rosterd import __version__
from rosterd.errors import RecordingError
from rosterd.reconcile.state.outcome import Outcome
from rosterd.recording.frames import Frame, FrameEncoder, Json, State, TimedDecision, advanced, json_of, whole
from rosterd.services.table import ServiceTable
from rosterd.system.files import MIB, parse_json, read_lines
from rosterd_node.shared import advice

log = structlog.get_logger(__name__)

FORMAT = 1
FORMAT_KEY = "rosterd_recording"
"""Key of the format version: in a file's first line, and in the ring's keyframes, where absent means 1."""

MAX_FILE_BYTES = 512 * MIB
MAX_LINE_BYTES = 64 * MIB

_FIELDS: dict[str, type | tuple[type, ...]] = {
    "at": (int, float),
    "time": str,
    "is_whole": bool,
    "set": dict,
    "gone": dict,
}


def frames_since(frames: Iterable[Frame], since: str) -> Iterator[Frame]:
    """Yield a keyframe of the decision that applied at `since` (ISO 8601, UTC), and all later frames."""
    state: State = {}
    before: Frame | None = None
    for frame in frames:
        state = advanced(state, frame)
        if frame["time"] < since:
            before = whole(state, frame)
            continue
        if before is not None:
            yield before
            before = None
        yield frame
    if before is not None:
        yield before


def text_of(frames: Sequence[Frame]) -> str:
    lines = [{FORMAT_KEY: FORMAT, "version": __version__}, *frames]
    return "".join(f"{json.dumps(line, separators=(',', ':'))}\n" for line in lines)


def frames_of(lines: Iterable[str], label: str) -> Iterator[Frame]:
    """Yield the frames of a file's lines. Raises `RecordingError` for another format or a damaged line."""
    values = (
        (number, _parsed(line, f"{label}: line {number}")) for number, line in enumerate(lines, 1) if line.strip()
    )
    _, head = next(values, (0, None))
    if not isinstance(head, dict) or FORMAT_KEY not in head:
        raise RecordingError(f"{label}: not a recording; make one with `{advice.rosterd('record', 'FILE')}`")
    if head[FORMAT_KEY] != FORMAT:
        version = head.get("version", "unknown")
        formats = f"has the format {str(head[FORMAT_KEY])[:20]}, and this version reads {FORMAT}"
        raise RecordingError(f"{label}: {formats}; replay it with the version that wrote it, rosterd {version}")
    for index, (number, frame) in enumerate(values):
        if not is_frame(frame):
            raise RecordingError(f"{label}: line {number}: not a decision")
        if index == 0 and not frame["is_whole"]:
            raise RecordingError(
                f"{label}: line {number}: the first frame is not a keyframe; the start of the file is missing"
            )
        yield frame


def is_frame(value: object) -> TypeGuard[Frame]:
    return isinstance(value, dict) and all(isinstance(value.get(key), kind) for key, kind in _FIELDS.items())


def _parsed(line: str, label: str) -> object:
    try:
        return parse_json(line)
    except ValueError as error:
        raise RecordingError(f"{label}: is damaged or truncated: {error}") from error


# --- the ring on disk --------------------------------------------------------------------------------------------

NAMES = ("recording-0.jsonl", "recording-1.jsonl")

MAX_BYTES = 8 * 1024 * 1024
"""Size at which a file is full, unless a keyframe is larger than a quarter of this."""

_OTHER_FORMAT = re.compile(rf'"{FORMAT_KEY}":(?! ?{FORMAT}[,}}])')
_BEGINNINGS = ('{"at":', f'{{"{FORMAT_KEY}":')
_REMEDY = "move the file away, and the daemon starts a new one"


class DiskRing:
    """The newest frames, in two files that alternate. The recorder is the only writer.

    Each file begins with a keyframe, so that the older one may vanish at any time. After a crash or a full disk has
    truncated a line, the next frame is a keyframe on a new line, so only the truncated frame is lost.

    Each keyframe states its format, because an upgraded daemon appends to the same files. Files in another format are
    neither read nor written.
    """

    def __init__(self, folder: Path, max_bytes: int = MAX_BYTES) -> None:
        """Continue with the file that was written last."""
        self.folder = folder
        self._paths = [folder / name for name in NAMES]
        self._paths.sort(key=_changed_at)
        self._max_bytes = max_bytes
        self._longest_frame = 0
        self._unchecked = list(self._paths)
        self._refusal = ""

    def is_full(self) -> bool:
        """Return whether the next frame must be a keyframe in the other file.

        Raises `RecordingError` if this version may not continue one of the files.
        """
        self._check_files()
        try:
            length = self._paths[-1].stat().st_size
        except FileNotFoundError:
            return True
        return length > max(self._max_bytes, 4 * self._longest_frame)

    def append(self, frame: Frame) -> None:
        """Write a frame; a keyframe switches files if this one is full. Raises like `is_full`."""
        if frame["is_whole"] and self.is_full():
            self._paths.reverse()
            self._paths[-1].unlink(missing_ok=True)
        begin = "\n" if frame["is_whole"] else ""  # the line before it may have been cut
        marked = {FORMAT_KEY: FORMAT, **frame} if frame["is_whole"] else frame
        line = f"{begin}{json.dumps(marked, separators=(',', ':'))}\n"
        self._longest_frame = max(self._longest_frame, len(line))
        with os.fdopen(_open_regular(self._paths[-1], os.O_WRONLY | os.O_CREAT | os.O_APPEND), "ab") as file:
            file.write(line.encode())

    def _check_files(self) -> None:
        """Check each file once. A rejected file stays rejected until it is removed."""
        while self._unchecked:
            path = self._unchecked[-1]
            if path.is_file():
                self._refusal = self._refusal or _refusal(path)
                if self._refusal:
                    raise RecordingError(self._refusal)
            self._refusal = ""
            self._unchecked.pop()


def frames_in(folder: Path) -> Iterator[Frame]:
    """Yield all frames on disk, oldest first. After a line that was cut, the next whole frame continues.

    Raises:
        OSError: a file cannot be read.
        RecordingError: a file has another format, or damage that a crash does not explain.
    """
    for path in filter(Path.exists, sorted((folder / name for name in NAMES), key=_changed_at)):
        is_cut = True
        for number, line in enumerate(_lines(path), 1):
            try:
                frame = _ring_frame(line, path, number) if line.strip() else None
            except ValueError:
                is_cut = True
                continue
            if frame is not None and not (is_cut := is_cut and not frame["is_whole"]):
                yield frame


def _refusal(path: Path) -> str:
    """Return why the daemon must leave a file alone. Only suspicious lines are parsed: all would take seconds."""
    try:
        for number, line in enumerate(_lines(path), 1):
            if line.strip() and (not line.startswith(_BEGINNINGS) or _OTHER_FORMAT.search(line)):
                with suppress(ValueError):
                    _ring_frame(line, path, number)
    except RecordingError as error:
        return str(error)
    return ""


def _ring_frame(line: str, path: Path, number: int) -> Frame:
    """Return the frame of a line. Raises ValueError for what a crash may have left, else RecordingError."""
    if line.lstrip()[0] not in "{\0":  # a power failure can leave zeros
        raise RecordingError(f"{path}: line {number}: is damaged; {_REMEDY}")
    frame = parse_json(line)
    if (found := frame.pop(FORMAT_KEY, FORMAT)) != FORMAT:
        raise RecordingError(
            f"{path}: has format {found!r:.20}, and this rosterd has format {FORMAT}; "
            f"use the version that wrote it, or {_REMEDY}"
        )
    if not is_frame(frame):
        raise RecordingError(f"{path}: line {number}: not a decision; {_REMEDY}")
    return frame


def _lines(path: Path) -> Iterator[str]:
    with os.fdopen(_open_regular(path, os.O_RDONLY), "rb") as file:
        try:
            yield from read_lines(file, MAX_FILE_BYTES // len(NAMES), MAX_LINE_BYTES)
        except OSError as error:
            raise RecordingError(f"{path}: cannot be read: {error.strerror}; {_REMEDY}") from error


def _open_regular(path: Path, flags: int) -> int:
    """Return a descriptor. Raises OSError, also for a pipe in place of the file, which would block the program."""
    descriptor = os.open(path, flags | os.O_NONBLOCK | os.O_NOFOLLOW, 0o600)
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError(errno.EINVAL, "not a regular file", str(path))
    return descriptor


def _changed_at(path: Path) -> int:
    return path.stat().st_mtime_ns if path.exists() else 0


# --- the recorder ------------------------------------------------------------------------------------------------

MAX_WAITING = 30
"""Maximum number of decisions that wait for the disk; each keeps a whole state in memory."""

GATHER_S = 0.5
"""How long decisions are batched before a write, unless the queue is half full."""

ENDS_WITHIN_S = 0.5
"""How long shutdown waits for the last write."""


class FlightRecorder:
    """Writes each decision once, `gather_s` after it was made; `clock` is wall-clock time.

    The loop only queues a reference; a thread encodes and writes, since a disk may hang and 10,000 members take a
    while. The thread waits a moment first, so that it does not compete with the loop applying the decision. If the
    queue is full, the oldest decisions are dropped.

    It is a daemon thread, so that a hung write cannot block the exit. It must therefore run no pydantic code: Python
    ends such a thread wherever it is, which inside a Rust library is a crash.
    """

    def __init__(self, ring: DiskRing, clock: Callable[[], datetime], gather_s: float = GATHER_S) -> None:
        self.error = ""
        """Why the last write failed; empty if it did not."""
        self._ring = ring
        self._clock = clock
        self._gather_s = gather_s
        self._encoder = FrameEncoder()
        self._waiting: deque[TimedDecision] = deque(maxlen=MAX_WAITING)
        self._pending = threading.Event()
        self._flush = threading.Event()
        self._is_stopped = False
        self._last: Outcome | None = None
        self._settings: tuple[ServiceTable | None, Mapping[str, Json]] = None, {}

    def note(self, outcome: Outcome, now: float) -> None:
        """Queue the current decision; `now` is when it was made, in monotonic seconds."""
        if outcome is self._last:
            return
        self._last = outcome
        if outcome.revision.table is not self._settings[0]:  # each revision has a table of its own
            self._settings = outcome.revision.table, json_of(outcome.revision.settings, outcome.revision.table)
        time = self._clock().isoformat(timespec="milliseconds")
        self._waiting.append(TimedDecision(outcome, self._settings[1], now, time))
        self._pending.set()
        if len(self._waiting) > MAX_WAITING // 2:
            self._flush.set()

    async def run(self) -> None:
        """Run the writer thread until cancelled. Each distinct write error is logged once."""
        loop = asyncio.get_running_loop()
        thread = threading.Thread(target=self._write_until_stopped, args=(loop,), name="flight-recorder", daemon=True)
        thread.start()
        try:
            await loop.create_future()
        finally:
            self._is_stopped = True
            self._flush.set()
            self._pending.set()
            thread.join(ENDS_WITHIN_S)

    def write(self) -> None:
        """Write the queue. After a failed write, the next frame is a keyframe."""
        while self._waiting:
            moment = self._waiting.popleft()
            try:
                if self._ring.is_full():
                    self._encoder.reset()
                self._ring.append(self._encoder.frame(moment))
            except OSError as error:
                self._encoder.reset()
                self.error = f"{self._ring.folder}: {error.strerror}"
            except RecordingError as error:
                self.error = str(error)
            else:
                self.error = ""

    def _write_until_stopped(self, loop: asyncio.AbstractEventLoop) -> None:
        logged = ""
        while not self._is_stopped:
            self._pending.wait()
            self._flush.wait(self._gather_s)
            self._pending.clear()
            self._flush.clear()
            self.write()
            if self.error and self.error != logged:
                with contextlib.suppress(RuntimeError):  # the loop has ended
                    loop.call_soon_threadsafe(_log_failure, self.error)
            logged = self.error


def _log_failure(error: str) -> None:
    log.warning("recording.failed", error=error, effect="these decisions cannot be replayed later")
