"""Files: bounded reads, atomic writes, change stamps and locks. docs/reference/limits.md lists the limits."""

# ruff: noqa: PLC0414  the daemon takes all its operations on files from here, and shares the writer with the nodes

import contextlib
import errno
import fcntl
import io
import json
import os
import re
import stat
import sys
import tomllib
import unicodedata
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import IO, Any, TypeAlias, cast

from rosterd_node.files import PRIVATE as PRIVATE
from rosterd_node.files import Rights as Rights
from rosterd_node.files import flush as flush
from rosterd_node.files import place_beside as place_beside
from rosterd_node.files import put_in_place as put_in_place
from rosterd_node.files import replace_file as replace_file
from rosterd_node.files import rights_of as rights_of
from rosterd_node.files import write_beside as write_beside
from rosterd_node.shared.toml_keys import MAX_DEPTH, refuse_deep_keys

MIB = 1024 * 1024
STDIN = "-"

MAX_SETTINGS_BYTES = 4 * MIB
MAX_JSON_TOKENS = 4_000_000
"""Brackets, commas and colons in one document. Each costs up to 100 bytes when parsed, which size alone hides."""


def decoded(content: bytes, errors: str = "strict") -> str:
    """Return UTF-8 text without its byte order mark, with Unix line breaks.

    Raises UnicodeDecodeError, whatever `errors` says, for a zero byte. No text has one, and UTF-16 is full of them.
    """
    if (zero := content.find(0)) >= 0:
        raise UnicodeDecodeError("utf-8", content, zero, zero + 1, "a zero byte")
    return io.StringIO(content.decode("utf-8-sig", errors), newline=None).read()


def not_utf8(error: UnicodeDecodeError) -> str:
    """Return the place and the remedy for a file that `decoded` refuses, without quoting it."""
    line = error.object.count(b"\n", 0, error.start) + 1
    return f"is not UTF-8 (line {line}): save it as UTF-8"


def too_large(max_bytes: int, what: str = "it") -> OSError:
    limit = f"{max_bytes:,} bytes" if max_bytes % MIB else f"{max_bytes // MIB} MiB"
    return OSError(errno.EFBIG, f"{what} is larger than {limit}")


def unreadable(error: Exception) -> str:
    reason = f"cannot be read: {getattr(error, 'strerror', None) or error}"
    if isinstance(error, PermissionError):
        return (
            f"{reason}: rosterd runs as uid {os.geteuid()}, gid {os.getegid()}; use chown or chmod to give it "
            "read access, also to the parent folders and a symlink's target"
        )
    return reason


def label_of(file: str) -> str:
    """Return the name of a command's input for messages."""
    return "standard input" if file == STDIN else file


@contextmanager
def opened(file: str) -> Iterator[io.BufferedReader]:
    """Open a command's input, which may be a pipe; `-` is standard input."""
    if file == STDIN:
        yield cast("io.BufferedReader", sys.stdin.buffer)
    else:
        with open(file, "rb") as stream:  # noqa: PTH123  Path("") would be the current directory
            yield stream


def read_all(stream: IO[bytes], max_bytes: int) -> str:
    """Return the text of a stream. Raises OSError, also above the limit, and UnicodeDecodeError."""
    content = stream.read(max_bytes + 1)
    if len(content) > max_bytes:
        raise too_large(max_bytes)
    return decoded(content)


def read_lines(stream: io.BufferedReader, max_bytes: int, max_line: int) -> Iterator[str]:
    """Yield the lines of a stream, with a replacement for undecodable bytes. Raises OSError, also above a limit."""
    if os.fstat(stream.fileno()).st_size > max_bytes:
        raise too_large(max_bytes)
    size = 0
    with io.TextIOWrapper(stream, "utf-8-sig", "replace") as text:
        while line := text.readline(max_line + 1):
            if len(line) > max_line:
                raise too_large(max_line, "a line")
            if (size := size + len(line)) > max_bytes:  # a pipe has no size
                raise too_large(max_bytes)
            yield line


def parse_json(text: str, make_object: Callable[[list[tuple[str, Any]]], object] | None = None) -> Any:  # noqa: ANN401  any JSON value
    """Return the value of a JSON document. Raises ValueError with place and cause, also if it is too complex."""
    if len(text) > MAX_JSON_TOKENS and sum(map(text.count, "[{,:")) > MAX_JSON_TOKENS:
        raise ValueError(f"it has more than {MAX_JSON_TOKENS:,} keys and values")
    try:
        return _shallow(partial(json.loads, object_pairs_hook=make_object), text)
    except json.JSONDecodeError as error:
        at, cause = _json_mistake(text, error)
        line = text.count("\n", 0, at) + 1
        column = at - text.rfind("\n", 0, at)
        place = f"line {line}, column {column}" if "\n" in text.rstrip() else f"column {at + 1}"
        raise ValueError(f"{place}: {cause}") from None


def _json_mistake(text: str, error: json.JSONDecodeError) -> tuple[int, str]:
    """Return the position and the cause. The parser only says what it expected, and each version in other words."""
    before = text[: error.pos].rstrip()
    rest = text[error.pos :]
    if re.match(r",\s*[]}]", rest) or (before.endswith(",") and rest.startswith(("]", "}"))):
        return error.pos if rest[0] == "," else len(before) - 1, "a comma follows the last item: remove it"
    if not rest.strip():
        return len(before), "it ends too early: a value or a closing bracket is missing" if before else "it is empty"
    if rest[0] == "'":
        return error.pos, "found a single quote: texts and keys need double quotes"
    if rest.startswith(("#", "//", "/*")):
        return error.pos, "found a comment: remove it"
    if rest[0].isascii() and rest[0].isalpha() and error.msg == "Expecting value":
        return error.pos, "found a bare word: put a text in double quotes, and write true and false in lower case"
    return error.pos, _pasted(rest[0]) or error.msg.lower().removesuffix(" at").removesuffix(" starting")


def _pasted(char: str) -> str:
    """Text pasted from a web page has no-break spaces and curly quotes, which look like the right characters."""
    if char.isascii():
        return ""
    name = unicodedata.name(char, "an invisible character").lower()
    return f"found {name} (U+{ord(char):04X}); retype it in plain ASCII"


def parse_toml(text: str) -> dict[str, Any]:
    """Return the keys of a TOML document. Raises ValueError, also if it is too complex to parse."""
    refuse_deep_keys(text)
    try:
        return cast("dict[str, Any]", _shallow(tomllib.loads, text))
    except tomllib.TOMLDecodeError as error:
        if place := re.search(r"at line (\d+), column (\d+)", str(error)):
            line = text.split("\n")[int(place[1]) - 1]
            if cause := _pasted(line[int(place[2]) - 1 :][:1]) or _toml_remedy(str(error), line):
                raise ValueError(f"{error}: {cause}") from None
        raise


def _toml_remedy(error: str, line: str) -> str:
    if error.startswith(("Cannot overwrite", "Cannot declare")):
        return "this key or section is given twice: keep one"
    if error.startswith(("Invalid value", "Expected newline")) and "=" in line:
        return "write a text in quotes, a number without unit or comma, and true or false in lower case"
    return ""


def _shallow(parse: Callable[[str], object], text: str) -> object:
    """Parse a document that later code can walk recursively."""
    with suppress(RecursionError):
        level = [value := parse(text)]
        for _ in range(MAX_DEPTH + 1):
            containers = [each for each in level if isinstance(each, (dict, list))]
            if not containers:
                return value
            level = [inner for each in containers for inner in (each.values() if isinstance(each, dict) else each)]
    raise ValueError(f"it is nested more than {MAX_DEPTH} levels deep")


MAX_BYTES = 16 * MIB

_KINDS = {
    stat.S_IFIFO: "a FIFO",
    stat.S_IFSOCK: "a socket",
    stat.S_IFCHR: "a device",
    stat.S_IFBLK: "a device",
    stat.S_IFDIR: "a directory",
}


def read_regular(path: Path, max_bytes: int = MAX_BYTES) -> bytes:
    """Return the content of a regular file, following links. Raises OSError for anything else.

    A FIFO ends only when its writer closes it, and a device may never end.
    """
    _require_regular(path.stat())  # opening a device can have effects
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(descriptor, "rb") as file:
        _require_regular(os.fstat(descriptor))  # it may have been replaced
        content = cast("bytes | None", file.read(max_bytes + 1))
    if content is None:  # some files of /proc are regular and wait for content, such as /proc/kmsg
        raise OSError(errno.EAGAIN, "it has no content yet: put a regular file in its place")
    if len(content) > max_bytes:
        raise too_large(max_bytes)
    return content


def read_text(path: Path, max_bytes: int = MAX_BYTES) -> str:
    """Return the text of a regular file; raises as `read_regular` and `decoded` do."""
    return decoded(read_regular(path, max_bytes))


def _require_regular(found: os.stat_result) -> None:
    if not stat.S_ISREG(found.st_mode):
        kind = _KINDS.get(stat.S_IFMT(found.st_mode), "something else")
        raise OSError(errno.EINVAL, f"it is {kind}: put a regular file in its place")


Stamp: TypeAlias = tuple[int, ...]


def stamp_of(path: Path) -> Stamp:
    """Return numbers that change when a file is written or replaced; none if it does not exist. Links are followed."""
    try:
        found = path.stat()
    except OSError:
        return ()
    return found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns


@contextlib.contextmanager
def directory_locked(path: Path) -> Iterator[None]:
    """Lock a directory. Raises `BlockingIOError` if another process holds the lock.

    A directory that is missing or cannot be locked, as on some network file systems, is not an error.
    """
    descriptor = None
    try:
        with contextlib.suppress(OSError):
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        if descriptor is not None:
            _lock(descriptor)
        yield
    finally:
        if descriptor is not None:
            os.close(descriptor)


def _lock(descriptor: int) -> None:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise
    except OSError:
        return
