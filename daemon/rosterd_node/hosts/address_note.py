"""The file in which the host's agent tells the balancer beside it which address it uses.

The first line has the host's own address and the one in use. The second has a problem while the agent has neither.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, NamedTuple

from rosterd_node.files import write_durably
from rosterd_node.hosts import config

if TYPE_CHECKING:
    from pathlib import Path


class AddressNote(NamedTuple):
    own: str
    in_use: str
    problem: str = ""


def parse_note(text: str) -> AddressNote | None:
    try:
        addresses, problem = text.splitlines()
        own, in_use = addresses.split()
    except ValueError:
        return None
    return AddressNote(own, in_use, problem)


def read_note(path: Path = config.ADDRESS_NOTE) -> AddressNote | None:
    try:
        return parse_note(path.read_text(encoding="utf-8", errors="replace"))
    except OSError:
        return None


def last_used(own: str, path: Path = config.ADDRESS_NOTE) -> str:
    """Return the address that the agent has last used for this own address of the host."""
    note = read_note(path)
    return note.in_use if note and note.own == own else own


def write_note(note: AddressNote, path: Path = config.ADDRESS_NOTE) -> None:
    if read_note(path) != note:
        with contextlib.suppress(OSError):  # a full disk must not keep a host from starting
            write_durably(path, f"{note.own} {note.in_use}\n{note.problem}\n")
