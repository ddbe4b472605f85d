"""The entries of a list or a map, as HAProxy reads them from a file and as it shows them. Pure.

Everything is bytes, since HAProxy knows no encoding. In a file, `#` begins a comment only in column 1. An entry of a
list keeps its inner and trailing spaces. The value of a map loses trailing ones, and may be empty.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Container, Iterable, Iterator
from typing import Final

Entries = dict[bytes, bytes]
"""Values by key, in order. Of two equal keys, HAProxy finds only the first. The values of a list are empty."""

Changes = dict[bytes, bytes | None]
"""New values by key; None deletes the key."""

MAX_ENTRIES: Final = 200_000
"""Above this, the socket is slower than a reload, and the entries take hundreds of megabytes here."""

MAX_LINE: Final = 7000
"""Bytes. A command has to fit into HAProxy's buffer of 16 kB, and escaping may double its length."""

_IN_MAP: Final = re.compile(rb"(?m)^(?!#)[ \t]*([^ \t\r\n\0]+)[ \t]*([^\r\n\0]*[^ \t\r\n\0]|)")
_IN_LIST: Final = re.compile(rb"(?m)^(?!#)[ \t]*([^ \t\r\n\0][^\r\n\0]*)()")
_SHOWN_OF_MAP: Final = re.compile(rb"(?m)^0x\w+ ([^ \n]+) ?(.*)")
_SHOWN_OF_LIST: Final = re.compile(rb"(?m)^0x\w+ (.+)()")

_PIECE: Final = 1 << 16
"""Bytes for one call of a regular expression, during which no other thread runs."""

_FEW_KEYS: Final = 20


class Unfit(Exception):
    """The runtime API cannot do this with the list. The text says why, and has no entry in it."""


def in_file(content: bytes, *, is_map: bool) -> Entries:
    """Raises `Unfit`."""
    if max(map(len, content.split(b"\n"))) > MAX_LINE:
        raise Unfit(f"it has a line of more than {MAX_LINE:,} bytes")
    return _first_wins(_IN_MAP if is_map else _IN_LIST, content)


def in_reply(reply: bytes, *, is_map: bool) -> Entries:
    """Parse the reply to `show map` or `show acl`. That quotes nothing, so one odd entry may read as others."""
    return _first_wins(_SHOWN_OF_MAP if is_map else _SHOWN_OF_LIST, reply)


def _first_wins(line: re.Pattern[bytes], text: bytes) -> Entries:
    pairs = [pair for start, end in _pieces(text) for pair in line.findall(text, start, end)]
    entries = dict(pairs)
    if len(entries) < len(pairs):
        entries.update(reversed(pairs))
    return entries


def _pieces(text: bytes) -> Iterator[tuple[int, int]]:
    start = 0
    while start < len(text):
        end = text.find(b"\n", start + _PIECE) + 1 or len(text)
        yield start, end
        start = end


def difference(old: Entries, new: Entries) -> Changes:
    if old == new:
        return {}
    deleted: Changes = {key: None for key in old if key not in new}
    return {key: value for key, value in new.items() if old.get(key) != value} | deleted


def with_changes(entries: Entries, changes: Changes) -> Entries:
    """Return the entries as HAProxy has them after these changes: new keys come last."""
    return without_deletions({**entries, **changes})


def without_deletions(changes: Changes) -> Entries:
    return {key: value for key, value in changes.items() if value is not None}


def apart_from(changes: Changes, keys: Container[bytes]) -> Changes:
    return {key: value for key, value in changes.items() if key not in keys}


def edited(old: Iterable[bytes], new: bytes, *, is_map: bool) -> Changes:
    """Return the changes that make any of the `old` contents of a file the `new` one. Raises `Unfit`."""
    changes = Changes()
    for content in old:
        changes |= _edited(content, new, is_map=is_map)
    return changes


def _edited(old: bytes, new: bytes, *, is_map: bool) -> Changes:
    """The usual edit has a few lines in one place, and then only those are parsed."""
    start = old.rfind(b"\n", 0, _common_length(old, new)) + 1
    rest = old[len(old) - _common_length(old[start:][::-1], new[start:][::-1]) :].partition(b"\n")[2]
    before, after = (in_file(each[start : len(each) - len(rest)], is_map=is_map) for each in (old, new))
    if _any_occurs(before.keys() | after.keys(), old[:start] + rest):
        before, after = (in_file(each, is_map=is_map) for each in (old, new))
    return difference(before, after)


def _common_length(one: bytes, other: bytes) -> int:
    """Return the length of the common prefix."""
    low, high = 0, min(len(one), len(other))
    while low < high:
        middle = (low + high + 1) // 2
        low, high = (middle, high) if one[low:middle] == other[low:middle] else (low, middle - 1)
    return low


def _any_occurs(keys: set[bytes], content: bytes) -> bool:
    """Return False only if no line of the content has one of these keys."""
    if len(keys) > _FEW_KEYS:
        return bool(content)
    return any(re.search(re.escape(key) + rb"(?![^ \t\r\n\0])", content) for key in keys)


def network_of(key: bytes) -> tuple[int, int, int] | None:
    """Return what all spellings of a network share; None for a host name, and for a mask that is no prefix length."""
    address, slash, length = key.partition(b"/")
    try:
        packed = socket.inet_pton(socket.AF_INET6 if b":" in address else socket.AF_INET, address.decode())
        host_bits = 8 * len(packed) - int(length) if slash else 0
        return len(packed), host_bits, int.from_bytes(packed) >> host_bits
    except (OSError, ValueError):
        return None


def are_distinct_networks(keys: Entries) -> bool:
    """Return whether the longest prefix alone decides among these keys, whatever their order."""
    networks = {network_of(key) for key in keys}
    return len(networks) == len(keys) and None not in networks


def has_host_name(keys: Iterable[bytes]) -> bool:
    """HAProxy resolves a name among addresses only when it starts."""
    return any(network_of(key.partition(b"/")[0]) is None for key in keys)
