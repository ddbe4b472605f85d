"""Whether so many requests of a service get a 5xx response that it is degraded. Pure.

The rule looks back from the newest sample until the requests are enough to tell. So a busy service is judged by its
last sample alone, a quiet one by up to a minute, and a share near the limit changes nothing by chance.
"""

from dataclasses import dataclass
from math import sqrt
from typing import Final

from rosterd.model.counters import Sample

WINDOW_S: Final = 60.0
MIN_ERRORS: Final = 5

MARGIN: Final = 2.0
"""Standard deviations by which the errors must differ from those that the limit allows."""


@dataclass(frozen=True, slots=True)
class Errors:
    """A service's recent samples with their times, newest first, and the verdict that they support."""

    samples: tuple[tuple[float, Sample], ...] = ()
    is_degraded: bool = False

    @property
    def errors(self) -> int:
        return sum(each.errors for _, each in self.samples)

    @property
    def requests(self) -> int:
        """At least the errors: a request that times out began in an earlier sample."""
        return max(self.errors, sum(each.total for _, each in self.samples))

    @property
    def ratio(self) -> float:
        return self.errors / self.requests if self.errors else 0.0


NO_ERRORS: Final = Errors()


def errors_after(before: Errors, sample: Sample, limit: float, now: float) -> Errors:
    """Return the state after one more sample. `limit` is the service's `degraded_ratio`."""
    samples = tuple((at, each) for at, each in ((now, sample), *before.samples) if now - at < WINDOW_S)
    if not limit or not any(each.errors for _, each in samples):
        return NO_ERRORS
    for number in range(1, len(samples) + 1):
        recent = Errors(samples[:number])
        excess = recent.errors - limit * recent.requests
        is_clear = abs(excess) > MARGIN * sqrt(recent.requests * limit * (1 - limit))
        if is_clear and (excess < 0 or recent.errors >= MIN_ERRORS):
            return Errors(recent.samples, is_degraded=excess > 0)
    whole = Errors(samples)
    return Errors(samples, before.is_degraded and whole.errors >= MIN_ERRORS and whole.ratio >= limit)
