"""Text, JSON and TOML that a user supplies, read with bounded memory. docs/limits.md lists the limits.

Text is UTF-8, or UTF-16 with a byte order mark, which is what Windows PowerShell writes for `>`.
"""

from __future__ import annotations

import codecs
import errno
import io
import json
import os
import re
import sys
import tomllib
import unicodedata
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import IO, Any, cast

MIB = 1024 * 1024
STDIN = "-"

MAX_SETTINGS_BYTES = 4 * MIB
MAX_DEPTH = 32
MAX_JSON_TOKENS = 4_000_000
"""Brackets, commas and colons in one document. Each costs up to 100 bytes when parsed, which size alone hides."""


def decoded(content: bytes) -> str:
    """Return the text without its byte order mark, with Unix line breaks. Raises UnicodeDecodeError."""
    return io.StringIO(content.decode(_encoding(content)), newline=None).read()


def _encoding(start: bytes) -> str:
    is_utf16 = len(start) > 2 and start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return "utf-16" if is_utf16 else "utf-8-sig"


def too_large(max_bytes: int, what: str = "it") -> OSError:
    """Return the error for input above its limit."""
    return OSError(errno.EFBIG, f"{what} is larger than {max_bytes / MIB:g} MiB")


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
    with io.TextIOWrapper(stream, _encoding(stream.peek(4)), "replace") as text:
        while line := text.readline(max_line + 1):
            if len(line) > max_line:
                raise too_large(max_line, "a line")
            if (size := size + len(line)) > max_bytes:  # a pipe has no size
                raise too_large(max_bytes)
            yield line


def parse_json(text: str) -> Any:  # noqa: ANN401  any JSON value
    """Return the value of a JSON document. Raises ValueError, also if it is too complex to parse."""
    if len(text) > MAX_JSON_TOKENS and sum(map(text.count, "[{,:")) > MAX_JSON_TOKENS:
        raise ValueError(f"it has more than {MAX_JSON_TOKENS:,} keys and values")
    return _shallow(json.loads, text)


def parse_toml(text: str) -> dict[str, Any]:
    """Return the keys of a TOML document. Raises ValueError, also if it is too complex to parse."""
    try:
        return cast("dict[str, Any]", _shallow(tomllib.loads, text))
    except tomllib.TOMLDecodeError as error:
        # Text pasted from a web page has no-break spaces and curly quotes, which look like the right characters.
        if place := re.search(r"at line (\d+), column (\d+)", str(error)):
            char = text.split("\n")[int(place[1]) - 1][int(place[2]) - 1 :][:1]
            if not char.isascii():
                name = unicodedata.name(char, "an invisible character").lower()
                raise ValueError(f"{error}: found {name} (U+{ord(char):04X}); retype it in plain ASCII") from None
        raise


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
