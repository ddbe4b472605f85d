"""The newest frames on disk, in two files that take turns: when one is full, the other begins anew.

Each file begins with a whole frame, so that the older one may vanish at any time. A crash or a full disk may cut a
line. The next frame is a whole one on a line of its own, so only the frame that was cut is lost.

Each whole frame states its format, because an upgraded daemon appends to the same files. Files with another format
are neither read nor written.
"""

from __future__ import annotations

import errno
import json
import os
import re
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from rosterd.errors import RecordingError
from rosterd.recording.file import FORMAT, FORMAT_KEY, MAX_FILE_BYTES, MAX_LINE_BYTES, is_frame
from rosterd.recording.frames import Frame
from rosterd.system.bounded_input import parse_json, read_lines

NAMES = ("recording-0.jsonl", "recording-1.jsonl")

MAX_BYTES = 8 * 1024 * 1024
"""Length at which a file is full, unless its whole frames are longer than a quarter of this."""

_OTHER_FORMAT = re.compile(rf'"{FORMAT_KEY}":(?! ?{FORMAT}[,}}])')
_BEGINNINGS = ('{"at":', f'{{"{FORMAT_KEY}":')
_REMEDY = "move the file away, and the daemon starts a new one"


class DiskRing:
    """The two files in a folder. The recorder is the only writer."""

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
        """Return whether the next frame has to be a whole one, which begins the other file.

        Raises:
            RecordingError: a file is not one that this version may continue.
        """
        self._check_files()
        try:
            length = self._paths[-1].stat().st_size
        except FileNotFoundError:
            return True
        return length > max(self._max_bytes, 4 * self._longest_frame)

    def append(self, frame: Frame) -> None:
        """Write a frame; a whole one begins the other file, if this one is full. Raises as `is_full`."""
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
        """Read each file once. One that is refused stays so until it is gone."""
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
                frame = _parsed(line, path, number) if line.strip() else None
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
                    _parsed(line, path, number)
    except RecordingError as error:
        return str(error)
    return ""


def _parsed(line: str, path: Path, number: int) -> Frame:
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
        raise RecordingError(f"{path}: line {number}: is no decision; {_REMEDY}")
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
        raise OSError(errno.EINVAL, "is no regular file", str(path))
    return descriptor


def _changed_at(path: Path) -> int:
    return path.stat().st_mtime_ns if path.exists() else 0
