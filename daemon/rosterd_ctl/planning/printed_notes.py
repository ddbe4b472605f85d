"""Which notes of a plan are printed, and on how many lines. Pure.

A note on one service begins with its name and a colon. The ledger has a digest of each note that a release has printed.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

SeenNotes = Mapping[str, Sequence[str]]
"""Digests, by service."""

_PROJECT: Final = ""
_SHOWN_NAMES: Final = 5
_COMMAND_OR_LONG_LIST: Final = re.compile(r"`[^`]*`|(?P<names>[\w.-]+(?:, [\w.-]+){7,})")


def merged(notes: Iterable[str], services: Collection[str]) -> list[str]:
    """Return one line for each text, with the names of all services that have it."""
    names_by_text: dict[str, list[str]] = {}
    for note in dict.fromkeys(notes):
        service, text = _split(note, services)
        names_by_text.setdefault(text, []).append(service)
    return [f"{', '.join(names)}: {text}" if any(names) else text for text, names in names_by_text.items()]


def abridged(note: str) -> str:
    """Return a note with only the start of each long list of names. What the user is to paste stays whole."""

    def shorten(found: re.Match[str]) -> str:
        if not found["names"]:
            return found[0]
        names = found["names"].split(", ")
        return f"{', '.join(names[:_SHOWN_NAMES])} and {len(names) - _SHOWN_NAMES} more"

    return _COMMAND_OR_LONG_LIST.sub(shorten, note)


def is_seen(note: str, services: Collection[str], seen: SeenNotes) -> bool:
    service, text = _split(note, services)
    return _digest(text) in seen.get(service, ())


def seen_after(
    notes: Iterable[str], services: Collection[str], created: Collection[str], seen: SeenNotes
) -> dict[str, tuple[str, ...]]:
    """Return the notes that count as seen once these are printed.

    Most notes are made only for a service that is `created`. So only such a service forgets a note that is gone, and
    gets it again if its cause returns.
    """
    digests = {service: set(seen[service]) for service in services if service in seen and service not in created}
    for note in notes:
        service, text = _split(note, services)
        digests.setdefault(service, set()).add(_digest(text))
    return {service: tuple(sorted(own)) for service, own in digests.items()}


def _split(note: str, services: Collection[str]) -> tuple[str, str]:
    """Return the service that a note is about, and its text."""
    name, _, text = note.partition(": ")
    return (name, text) if name in services else (_PROJECT, note)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:12]
