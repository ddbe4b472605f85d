"""Traces: one change, from its trigger until HAProxy runs it, under one id.

A trace begins with the first trigger after HAProxy was in sync, and ends when it is in sync again. Every log event
meanwhile carries its id, such as `7f3a.12`: a prefix for the process, and a number.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import count
from typing import Literal, TypeAlias, get_args

from rosterd.model import Change
from rosterd.telemetry.events import MAX_LISTED

Word: TypeAlias = Literal["agent", "failure", "file", "machine", "operator", "poll", "rejection", "reload"]
"""The triggers of a reconcile pass; a bounded set, so that it can label a metric.

`poll` found a difference without another trigger; `machine` is a change of this machine's addresses.
"""

WORDS: tuple[str, ...] = get_args(Word)


@dataclass(slots=True)
class Trace:
    """The triggers and member changes since HAProxy last ran the desired state, and the time of the present plan."""

    id: str
    woken_by: list[Word] = field(default_factory=list)
    members: list[str] = field(default_factory=list)
    since: float | None = None
    planned_at: float | None = None

    @property
    def has_begun(self) -> bool:
        """True once the trace has a trigger."""
        return self.since is not None

    def add_word(self, word: Word, now: float) -> None:
        """Add a trigger; `poll` only if there is no other."""
        if word not in self.woken_by and (word != "poll" or not self.woken_by):
            self.woken_by.append(word)
        if self.since is None:
            self.since = now

    def add_changes(self, changes: tuple[Change, ...]) -> None:
        room = MAX_LISTED - len(self.members)
        self.members += [f"{change.name} {change.transition.value}" for change in changes[:room]]

    def absorb(self, later: Trace) -> None:
        """Take over the triggers and members of a later trace, which began while this one seemed complete."""
        self.woken_by += [word for word in later.woken_by if word not in self.woken_by]
        self.members += later.members[: MAX_LISTED - len(self.members)]

    def note_plan(self, now: float) -> None:
        self.planned_at = now

    def seconds_to_plan(self, now: float) -> float:
        """Return the time from the first trigger to the plan, or to `now` without a plan."""
        return (now if self.planned_at is None else self.planned_at) - self._start(now)

    def seconds_to_applied(self, now: float) -> float:
        """Return the time from the first trigger to `now`, when the plan has been applied."""
        return now - self._start(now)

    def _start(self, now: float) -> float:
        return now if self.since is None else self.since


def traces(process: str) -> Iterator[Trace]:
    """Yield new traces without end; `process` is the prefix of their ids."""
    for number in count(1):
        yield Trace(f"{process}.{number}")
