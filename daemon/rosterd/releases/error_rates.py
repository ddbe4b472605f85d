"""Whether one error rate is higher than another, for deploys, rolling restarts and canaries. Pure.

The test has to work with a handful of requests, and is applied after each one. It is a ratio of likelihoods, so by
Ville's inequality, repeating it does not add up the chances of a false alarm.
"""

from math import lgamma
from typing import Final, NamedTuple

from rosterd.model.counters import Sample

MIN_ERRORS: Final = 3
MIN_FACTOR: Final = 2
"""A version is worse only with this many times the error rate of the old one."""

ODDS: Final = 500
SUSPECT_ODDS: Final = 4

MAX_BASELINE: Final = 500
"""The old version's requests count as this many at most: error rates drift, and errors come in bursts."""

MIN_REFUSALS: Final = 5
MOST: Final = 2 / 3

ENOUGH: Final = 300
"""Requests before "not worse": with fewer, a version that fails 5 % of them would often pass."""


class Prior(NamedTuple):
    """What is assumed of an error rate before any request: a beta distribution, as imagined errors and successes."""

    errors: float
    successes: float


ANY_RATE: Final = Prior(0.5, 0.5)
MOSTLY_GOOD: Final = Prior(0.25, 5.0)


def log_odds(new: Sample, old: Sample, prior: Prior) -> float:
    """Return how much better any other error rate explains `new` than that of `old`, as a logarithm.

    Fewer errors than before are no evidence.
    """
    if not new.errors or new.ratio < MIN_FACTOR * old.ratio:
        return 0.0
    weight = min(1.0, MAX_BASELINE / max(1, old.total))
    as_before = Prior(prior.errors + weight * old.errors, prior.successes + weight * (old.total - old.errors))
    return _log_likelihood(new, ANY_RATE) - _log_likelihood(new, as_before)


def _log_likelihood(sample: Sample, prior: Prior) -> float:
    after = Prior(prior.errors + sample.errors, prior.successes + sample.total - sample.errors)
    return _log_beta(*after) - _log_beta(*prior)


def _log_beta(a: float, b: float) -> float:
    return lgamma(a) + lgamma(b) - lgamma(a + b)


def refuses_most(refused: int, served: int) -> bool:
    """Return whether a version refuses most of the requests that the old one would have served."""
    return refused >= MIN_REFUSALS and refused >= MOST * (refused + served)
