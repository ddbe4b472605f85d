"""The result of every request, second by second, and the excuses for failures. Pure.

Only failures are kept one by one, because a soak may last for days.
"""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from tools.bench.samples import WORDS, Outcome

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from tools.bench.samples import Sample


CUT = WORDS[Outcome.CLOSED]
"""The text for a truncated response."""


@dataclass(frozen=True, slots=True)
class Span:
    """A period, in seconds of the monotonic clock."""

    begin: float
    end: float

    def holds(self, moment: float) -> bool:
        """Return True if the moment is in the period, which excludes its end."""
        return self.begin <= moment < self.end


@dataclass(frozen=True, slots=True)
class Excuse:
    """A period in which requests may fail because of a fault. With `cut_only`, they may only be truncated."""

    span: Span
    fault: str
    cut_only: bool = False

    def covers(self, failure: Failure) -> bool:
        """Return True if the failed request was in progress or due in the period."""
        is_such = failure.what == CUT or not self.cut_only
        return is_such and failure.due <= self.span.end and failure.done >= self.span.begin


@dataclass(frozen=True, slots=True)
class Failure:
    """A request without a complete response of status 200: when it was due, when it failed, and why."""

    due: float
    done: float
    what: str


@dataclass(slots=True)
class Second:
    """The requests that were due in one second. `slowest_s` is the longest wait for a successful response."""

    requests: int = 0
    failed: int = 0
    slowest_s: float = 0.0


@dataclass
class Ledger:
    """Records samples and excuses as they arrive. `begin` is the start of the first second."""

    begin: float
    seconds: list[Second] = field(default_factory=list)
    failures: list[Failure] = field(default_factory=list)
    excuses: list[Excuse] = field(default_factory=list)
    _latest: dict[int, float] = field(default_factory=dict)

    @property
    def requests(self) -> int:
        """The number of requests."""
        return sum(second.requests for second in self.seconds)

    def take(self, sample: Sample) -> None:
        """Record one request."""
        second = self._second(sample.due)
        second.requests += 1
        if sample.failed:
            second.failed += 1
            self.failures.append(Failure(sample.due, sample.done, words_of(sample)))
            return
        second.slowest_s = max(second.slowest_s, sample.latency_s)
        self._latest[sample.backend] = max(sample.sent, self._latest.get(sample.backend, 0.0))

    def latest(self, backend: int) -> float:
        """Return when the last request was sent that this backend answered, or 0 if there is none."""
        return self._latest.get(backend, 0.0)

    def excuse(self, excuse: Excuse) -> None:
        """Excuse requests of a past period."""
        self.excuses.append(excuse)

    def _second(self, due: float) -> Second:
        number = max(0, int(due - self.begin))
        while len(self.seconds) <= number:
            self.seconds.append(Second())
        return self.seconds[number]


def words_of(sample: Sample) -> str:
    """Return the text for a failed request."""
    outcome = Outcome(sample.outcome)
    return f"status {sample.status}" if outcome is Outcome.STATUS else WORDS[outcome]


def kinds(failures: Iterable[Failure]) -> dict[str, int]:
    """Return the number of failures of each kind, the most frequent first."""
    counts: dict[str, int] = {}
    for failure in failures:
        counts[failure.what] = counts.get(failure.what, 0) + 1
    return dict(sorted(counts.items(), key=lambda pair: -pair[1]))


def excused(failures: Iterable[Failure], excuses: Iterable[Excuse]) -> Iterator[tuple[Failure, Excuse | None]]:
    """Yield each failure with its excuse, if any."""
    known = tuple(excuses)
    for failure in failures:
        yield failure, next((excuse for excuse in known if excuse.covers(failure)), None)
