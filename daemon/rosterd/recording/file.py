"""The file of `rosterd record`: a first line that says what it is, then a whole frame and those after it. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeGuard

from rosterd import __version__
from rosterd.errors import RecordingError
from rosterd.recording.frames import Frame, State, advanced, whole
from rosterd.system.bounded_input import MIB, parse_json

FORMAT = 1
FORMAT_KEY = "rosterd_recording"
"""Has the format: in the first line of a file, and in the whole frames of the disk ring, where absent means 1."""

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
    """Yield the frames from the decision that was in force at `since` (ISO 8601, UTC) on; the first one is whole."""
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
    """Return the file's text."""
    lines = [{FORMAT_KEY: FORMAT, "version": __version__}, *frames]
    return "".join(f"{json.dumps(line, separators=(',', ':'))}\n" for line in lines)


def frames_of(lines: Iterable[str], label: str) -> Iterator[Frame]:
    """Yield the frames of a file's lines.

    Raises:
        RecordingError: it is no recording, or of another format, or one of its lines is damaged.
    """
    values = (
        (number, _parsed(line, f"{label}: line {number}")) for number, line in enumerate(lines, 1) if line.strip()
    )
    _, head = next(values, (0, None))
    if not isinstance(head, dict) or FORMAT_KEY not in head:
        raise RecordingError(f"{label}: is no recording; `rosterd record FILE` makes one")
    if head[FORMAT_KEY] != FORMAT:
        version = head.get("version", "unknown")
        formats = f"has the format {str(head[FORMAT_KEY])[:20]}, and this version reads {FORMAT}"
        raise RecordingError(f"{label}: {formats}; replay it with the version that wrote it, rosterd {version}")
    for index, (number, frame) in enumerate(values):
        if not is_frame(frame):
            raise RecordingError(f"{label}: line {number}: is no decision")
        if index == 0 and not frame["is_whole"]:
            raise RecordingError(
                f"{label}: line {number}: its first decision is not whole; the file lacks its beginning"
            )
        yield frame


def is_frame(value: object) -> TypeGuard[Frame]:
    """Return whether parsed JSON has the fields of a frame."""
    return isinstance(value, dict) and all(isinstance(value.get(key), kind) for key, kind in _FIELDS.items())


def _parsed(line: str, label: str) -> object:
    try:
        return parse_json(line)
    except ValueError as error:
        raise RecordingError(f"{label}: is damaged, perhaps cut: {error}") from error
