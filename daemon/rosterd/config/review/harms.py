"""What the daemon keeps of the findings that are errors if new, and for how long it warns of them."""

import json
from collections.abc import Iterable
from typing import Final, NamedTuple

from rosterd.config.review.server_lines import unequal_static_weights
from rosterd.config.templates.template import Template
from rosterd.settings import Settings

WARNS_FOR_S: Final = 3600.0
"""Then a note takes the warning's place. `--accept` leaves no record, so the operator may have meant the finding."""


class Files(NamedTuple):
    settings: Settings
    template: Template


class Harm(NamedTuple):
    """A finding without its text, which may quote a secret. `digest` identifies it across edits."""

    id: str
    place: str
    digest: str


class Review(NamedTuple):
    """The harms of an edit, by whether the files before it had them too."""

    new: tuple[Harm, ...] = ()
    kept: tuple[Harm, ...] = ()

    @classmethod
    def from_json(cls, text: bytes) -> Review:
        return cls(*(tuple(Harm(*row) for row in rows) for rows in json.loads(text)))


class NamedHarm(NamedTuple):
    harm: Harm
    since: float

    def is_warning(self, now: float) -> bool:
        return now < self.since + WARNS_FOR_S


def may_have_harms(files: Files) -> bool:
    """Return False if a review would find no harm. The shipped template's lines have none."""
    return files.template.has_own_lines or any(each.harm for each in unequal_static_weights(files.settings.services))


def named_after(review: Review, named: Iterable[NamedHarm], now: float) -> tuple[NamedHarm, ...]:
    """Return the edit's new harms, and the named ones that it keeps, at their present places."""
    since = {each.harm.digest: each.since for each in named}
    still_there = (each for each in review.kept if each.digest in since)
    return tuple(NamedHarm(each, since.get(each.digest, now)) for each in (*review.new, *still_there))
