"""Reads the entries of a stick table, and words the commands that change them.

Source: HAProxy's management guide, "show table", "set table", "clear table" and "show peers".
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from rosterd.proxy.runtime_api.responses import check_ending, garbled, last_line

SHOW_PEERS: Final = "show peers"

SERVER_ID: Final = "server_id"
SERVER_KEY: Final = "server_key"
"""The server's name, or its address with `srvkey addr`. HAProxy uses the id only if no server has this."""

_HEAD: Final = re.compile(r"# table: [^,]+, type: (\w+),")
_ENTRY: Final = re.compile(r"(?m)^0x\w+: key=((?:\\.|[^\s\\])*+) (.*)")
_FIELD: Final = re.compile(r"(?<!\S)(server_id|server_key|gp[ct]\d+)=(\S+)")
_PLAIN_KEY: Final = re.compile(r"(?:[\w.:/@+%,~!*|?&-]|\\=){1,200}", re.ASCII)
"""Clients choose the keys, so only these characters go into a command."""

_FLAGS_OF_PEERS: Final = re.compile(r"(?m)^0x\w+: .* flags=(0x[0-9a-f]+)")
_HAS_LEARNED_FROM_OLD_WORKER: Final = 0x1


class Entry(NamedTuple):
    key: str | None
    """None if no command can name it."""
    fields: Mapping[str, str]
    """Its server and its marks. The element 1 of the array `gpt` is shown as `gpt1`."""


def show_table(table: str, *, if_set: str = "") -> str:
    return f"show table {table} data.{if_set} gt 0" if if_set else f"show table {table}"


def set_field(table: str, key: str, field: str, value: int | str) -> str:
    """Return the command that sets a field. Of an array, it sets the first element."""
    return f"set table {table} key {key} data.{field} {value}"


def clear_key(table: str, key: str) -> str:
    """Return the command that deletes an entry, unless a connection tracks it."""
    return f"clear table {table} key {key}"


def clear_where(table: str, field: str, comparison: str) -> str:
    """Return the command that deletes these entries, but for those that a connection tracks."""
    return f"clear table {table} data.{field} {comparison}"


def entries_in(response: str) -> Iterator[Entry]:
    """Parse the response to `show table NAME`. Raises `ProxyGarbled`."""
    head = _HEAD.match(response)
    if head is None:
        raise garbled("show table", last_line(response))
    check_ending("show table", response)
    is_binary = head[1] == "binary"
    for found in _ENTRY.finditer(response):
        is_plain = not is_binary and _PLAIN_KEY.fullmatch(found[1])
        yield Entry(found[1] if is_plain else None, dict(_FIELD.findall(found[2])))


def awaits_tables(peers: str) -> bool:
    """Return whether the worker that gave this response to `show peers` still waits for the old worker's tables."""
    return any(not int(flags, 16) & _HAS_LEARNED_FROM_OLD_WORKER for flags in _FLAGS_OF_PEERS.findall(peers))
