"""Whether new servers are worse than the old ones beside them: the rule for rolling restarts and canaries. Pure.

If both sides are equally good, an error falls on the new servers as often as a request does. The rule is a sequential
likelihood ratio test of that against `FACTOR` times as many errors. It may be evaluated after every request: the chance
that it ever calls equal servers worse is below 1 in `ODDS`, whatever the error rate.

Two rules of `error_rates` decide sooner where the old servers do well: a few errors against none, and refusals of most
requests.

Requests are compared in short batches, each with its own share of new requests. So slow start, a reload, a balancer
with other weights or an outage of both sides is no evidence, and the evidence of batches and balancers adds up.
"""

from dataclasses import dataclass
from enum import StrEnum
from math import log
from typing import Final

from rosterd.model.counters import NOTHING, Sample, total
from rosterd.releases import error_rates
from rosterd.releases.error_rates import ENOUGH

FACTOR: Final = 4
ODDS: Final = 100

NEARLY_ALL: Final = 0.75


class Judgement(StrEnum):
    WORSE = "worse"
    NOT_WORSE = "not_worse"
    TOO_LITTLE_TRAFFIC = "too_little_traffic"


def evidence_of(new: Sample, old: Sample) -> float:
    """Return the logarithm of the likelihood ratio of one batch."""
    share = new.total / max(1, new.total + old.total)
    return new.errors * log(FACTOR) - (new.errors + old.errors) * log(1 + (FACTOR - 1) * share)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The requests of both sides. `compared` of the new ones had old ones beside them, and gave the `evidence`."""

    new: Sample = NOTHING
    old: Sample = NOTHING
    compared: int = 0
    evidence: float = 0.0

    def __add__(self, other: Comparison) -> Comparison:
        new = total((self.new, other.new))
        old = total((self.old, other.old))
        return Comparison(new, old, self.compared + other.compared, self.evidence + other.evidence)

    def __str__(self) -> str:
        new, old = self.failures
        return f"{new.errors} of {new.total} requests failed, against {old.errors} of {old.total}"

    @classmethod
    def of(cls, new: Sample, old: Sample) -> Comparison:
        """Compare one batch."""
        return cls(new, old, new.total, evidence_of(new, old)) if new.total and old.total else cls(new, old)

    @property
    def progress(self) -> float:
        """1 or more if there are enough requests."""
        return min(self.compared, self.old.total) / ENOUGH

    @property
    def failures(self) -> tuple[Sample, Sample]:
        """Both sides, with refusals as errors if the new servers refuse most requests."""
        if not self.new.refusals or self.new.served > (1 - error_rates.MOST) * self.new.total:
            return self.new, self.old
        new, old = (Sample(side.total, side.total - side.served) for side in (self.new, self.old))
        return new, old

    @property
    def _log_odds(self) -> float:
        """The evidence of the totals. An outage of both sides would distort these, so the old ones have to do well."""
        all_new, old = self.failures
        uncompared = all_new.total - self.compared
        new = Sample(self.compared, all_new.errors - uncompared)
        if new.errors < error_rates.MIN_ERRORS or old.ratio > 1 - error_rates.MOST:
            return 0.0
        refuses_most = error_rates.refuses_most(self.new.refusals, self.new.total - self.new.refusals)
        if self.old.errors and not refuses_most:  # an outage explains errors, but no refusals
            return 0.0
        return error_rates.log_odds(new, old, error_rates.ANY_RATE)

    @property
    def is_one_sided(self) -> bool:
        """True if the new servers have failed all their requests, and the old ones have had none yet."""
        return self.new.total > 0 and not self.new.served and not self.old.total

    @property
    def is_all_against(self) -> bool:
        """True if the new servers have served none of their requests, and the old ones nearly all."""
        return self.new.total > 0 and not self.new.served and self.old.served > NEARLY_ALL * self.old.total

    @property
    def is_suspect(self) -> bool:
        """True if the evidence is half of what "worse" takes, so that more requests are worth waiting for."""
        return self.is_all_against or max(self.evidence, self._log_odds) >= log(ODDS) / 2

    def judgement(self, tests: int = 1) -> Judgement:
        """Judge one of so many `tests`, which share the chance of a false alarm."""
        if self.evidence >= log(ODDS * tests) or self._log_odds >= log(error_rates.ODDS * tests):
            return Judgement.WORSE
        return Judgement.NOT_WORSE if self.progress >= 1 else Judgement.TOO_LITTLE_TRAFFIC


@dataclass(frozen=True, slots=True)
class Batches:
    """Collects requests until both sides have some, and then compares them."""

    closed: Comparison = Comparison()
    new: Sample = NOTHING
    old: Sample = NOTHING

    def after(self, new: Sample, old: Sample) -> Batches:
        new = total((self.new, new))
        old = total((self.old, old))
        if new.total and old.total:
            return Batches(self.closed + Comparison.of(new, old))
        return Batches(self.closed, new, old)

    @property
    def comparison(self) -> Comparison:
        return self.closed + Comparison(self.new, self.old)
