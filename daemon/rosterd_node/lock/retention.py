"""Which snapshots from before a release stay, although newer ones exist. Pure.

The host decides this from its copy of the history, so the rule holds for every rosterctl.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rosterd_node.lock.snapshots import BEFORE_RELEASE, KEPT

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rosterd_node.lock.snapshots import Copy


@dataclass(frozen=True, slots=True)
class Outcomes:
    """How a project's releases have ended, by their numbers."""

    newest: int | None = None
    not_kept: frozenset[int] = frozenset()
    """Those that are undone, partial or unfinished."""
    partly_live: frozenset[int] = frozenset()
    """The partial ones among them whose version was left running."""


def parse_outcomes(history: bytes) -> Outcomes:
    """Read the text of `history.json`."""
    releases = json.loads(history)["releases"]
    not_kept = [release for release in releases if release["outcome"] != "kept"]
    partly_live = [release for release in not_kept if release["outcome"] == "partial" and release["project"]]
    return Outcomes(
        newest=max((release["number"] for release in releases), default=None),
        not_kept=frozenset(release["number"] for release in not_kept),
        partly_live=frozenset(release["number"] for release in partly_live),
    )


def spared(copies: Sequence[Copy], site: str, taken_by: Mapping[int, int], outcomes: Outcomes) -> list[int]:
    """Return the numbers of a site's snapshots that no failed release may push out.

    These are the snapshots of the last kept releases, and the first one since: each may be the only copy from before a
    migration. `taken_by` has the release that has taken each snapshot. 0.6.0 has not recorded that, so its snapshots
    count as those of kept releases.
    """
    of_kept: list[int] = []
    since: list[int] = []
    for copy in copies:
        if copy.site != site or copy.reason != BEFORE_RELEASE:
            continue
        if taken_by.get(copy.number) in outcomes.not_kept:
            since.append(copy.number)
        else:
            of_kept.append(copy.number)
            since.clear()
    of_partly_live = [number for number in since if taken_by[number] in outcomes.partly_live]
    return [*of_kept[-KEPT[BEFORE_RELEASE] :], *since[:1], *of_partly_live[-1:]]
