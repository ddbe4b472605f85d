"""`rosterd record` and `rosterd replay`: the flight recorder's commands. Neither needs a running daemon."""

import re
import secrets
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import click

from rosterd.errors import RecordingError
from rosterd.recording.anonymous import anonymized
from rosterd.recording.recorder import MAX_FILE_BYTES, MAX_LINE_BYTES, frames_in, frames_of, frames_since, text_of
from rosterd.recording.replay import Replay, replayed
from rosterd.settings import load
from rosterd.system.files import label_of, opened, read_lines

STDOUT = "-"

_SPAN = re.compile(r"([0-9]{1,6})([smhd])")
_UNITS = {"s": "seconds", "m": "minutes", "h": "hours", "d": "days"}
_OF_DAMAGE = (LookupError, TypeError, ValueError, AttributeError, ArithmeticError, RecursionError)
"""What a frame with wrong contents raises; only its outer fields are checked when it is read."""


def record(settings_file: Path | None, file: str, since: str, change: Callable[[Sequence[Any]], Sequence[Any]]) -> int:
    """Write the decisions since a while ago to a file; `change` makes them anonymous, or returns them as they are."""
    folder = load(settings_file).proxy.state_dir
    begin = (datetime.now(UTC) - min(_span(since), timedelta(days=36_500))).isoformat(timespec="milliseconds")
    try:
        frames = change(tuple(frames_since(frames_in(folder), begin)))
    except OSError as error:
        raise RecordingError(f"{error.filename}: cannot be read: {error.strerror}") from error
    except _OF_DAMAGE as error:
        raise _damaged(f"{folder}/recording-*.jsonl", error) from error
    if not frames:
        raise RecordingError(f"{folder}: there is no recording: the daemon has not decided anything yet")
    if file == STDOUT:
        sys.stdout.write(text_of(frames))
        return 0
    try:
        Path(file).write_text(text_of(frames), encoding="ascii")
    except OSError as error:
        raise RecordingError(f"{file}: cannot be written: {error.strerror}") from error
    click.echo(f"{file}: {len(frames)} decisions since {frames[0]['time']}")
    return 0


def make_anonymous(frames: Sequence[Any]) -> Sequence[Any]:
    """Return the frames with other names and addresses."""
    return anonymized(frames, secrets.token_bytes(16))


def replay(file: str, assignments: Sequence[str], show: Callable[[Mapping[str, Any]], None]) -> int:
    """Decide a recording again, and show what differs; return 1 if anything does."""
    label = label_of(file)
    try:
        with opened(file) as stream:
            lines = _in_utf8(read_lines(stream, MAX_FILE_BYTES, MAX_LINE_BYTES), label)
            result = replayed(frames_of(lines, label), assignments)
    except OSError as error:
        raise RecordingError(f"{label}: cannot be read: {error.strerror}") from error
    except _OF_DAMAGE as error:
        raise _damaged(label, error) from error
    show(_json_of(result))
    return 1 if result.differences else 0


def _in_utf8(lines: Iterable[str], label: str) -> Iterator[str]:
    """Only the first line counts, since a power cut may leave zero bytes in a later one."""
    for number, line in enumerate(lines):
        if number == 0 and "\0" in line:
            raise RecordingError(f"{label}: is not UTF-8: save it as UTF-8")
        yield line


def _damaged(label: str, error: Exception) -> RecordingError:
    cause = " ".join(repr(error).split()).partition(" [type=")[0]  # pydantic appends the value and a link
    return RecordingError(f"{label}: a decision has a missing or invalid field: {cause:.300}")


def _json_of(result: Replay) -> Mapping[str, Any]:
    return {
        "decisions": result.decisions,
        "differences": [
            {
                "time": each.time,
                "service": each.service,
                "source": each.source,
                "server": each.server,
                "recorded": each.recorded,
                "replayed": each.replayed,
            }
            for each in result.differences
        ],
    }


def _span(text: str) -> timedelta:
    if (found := _SPAN.fullmatch(text.strip())) is None:
        raise RecordingError(f"--since {text}: write a number and s, m, h or d, such as 10m")
    return timedelta(**{_UNITS[found[2]]: int(found[1])})
