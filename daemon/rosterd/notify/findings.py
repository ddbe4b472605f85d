"""Takes from the balancer's problems what a message may say. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rosterd.api.problems import kinds
from rosterd.api.problems.kinds import Problem
from rosterd.notify.incidents import Finding, Key, Observation

_SYMPTOMS: Final = (kinds.DOWN, kinds.DEGRADED, kinds.GUARD)
_HIDING_OTHERS: Final = (kinds.HAPROXY, kinds.NOT_READY)
MAX_LINES: Final = 3


def observation_of(
    problems: Sequence[Problem], elapsed_s: float, time_of_day: float, *, has_fresh_failure: bool
) -> Observation:
    """Return the problems that fail `status --check`. Those with one key are lines of one finding."""
    by_key: dict[Key, list[Problem]] = {}
    for problem in problems:
        if problem.fails_check:
            by_key.setdefault(problem.key, []).append(problem)
    return Observation(
        findings={key: _finding(lines) for key, lines in by_key.items()},
        elapsed_s=elapsed_s,
        time_of_day=time_of_day,
        is_complete=not any(each.kind in _HIDING_OTHERS for each in problems),
        long_lost={each.key for each in problems if each.kind == kinds.LONG_MISSING},
        has_fresh_failure=has_fresh_failure,
    )


def _finding(lines: Sequence[Problem]) -> Finding:
    worst = max(lines, key=lambda each: each.severity)
    texts = list(dict.fromkeys(each.public_text for each in lines))
    if rest := texts[MAX_LINES:]:
        texts = [*texts[:MAX_LINES], f"and {len(rest)} more"]
    return Finding(
        kind=worst.kind.word,
        subject=worst.subject,
        severity=int(worst.severity),
        text="; ".join(texts),
        remedy=worst.remedy,
        is_symptom=worst.kind in _SYMPTOMS,
        headline=worst.kind.health[0].format(subject=worst.subject, detail=worst.detail) if worst.kind.health else "",
        is_lost_machine=worst.kind == kinds.MISSING,
        is_about_messages=worst.kind == kinds.MESSAGE_WAITS,
    )
