"""Whether new servers are worse than old ones: the one rule for deploys, rolling restarts and canaries. Pure.

An error is a 5xx response or a broken connection, also one that a retry hid from the client (`Counters.since`).

If both sides are equally good, an error falls on the new servers as often as a request does. The rule is a sequential
likelihood ratio test of that against `FACTOR` times as many errors. It may be evaluated after every request: the chance
that it ever calls equal servers worse is below 1 in `ODDS`, whatever the error rate.

Requests are compared in short batches, each with its own share of new requests. So slow start, a reload, a balancer
with other weights or an outage of both sides is no evidence, and the evidence of batches and balancers adds up.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from math import log
from typing import Final, NamedTuple

from rosterd.model import ServerKey
from rosterd.weights.ejection import Counters, Sample

FACTOR: Final = 4
ODDS: Final = 100

ENOUGH: Final = 300
"""Requests on each side before "not worse": with fewer, a version that fails 5 % of them would often pass."""

REBASE_AFTER: Final = 10_000
"""Requests after which a busy server gets a new baseline: clients that give up blur the count of lost requests."""

NOTHING: Final = Sample(0, 0)


class Judgement(StrEnum):
    WORSE = "worse"
    NOT_WORSE = "not_worse"
    TOO_LITTLE_TRAFFIC = "too_little_traffic"


def total(samples: Iterable[Sample]) -> Sample:
    return Sample(*map(sum, zip(NOTHING, *samples, strict=True)))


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
        new, old = total((self.new, other.new)), total((self.old, other.old))
        return Comparison(new, old, self.compared + other.compared, self.evidence + other.evidence)

    def __str__(self) -> str:
        return f"{self.new.errors} of {self.new.total} requests failed, against {self.old.errors} of {self.old.total}"

    @classmethod
    def of(cls, new: Sample, old: Sample) -> Comparison:
        """Compare one batch."""
        return cls(new, old, new.total, evidence_of(new, old)) if new.total and old.total else cls(new, old)

    @property
    def progress(self) -> float:
        """1 or more if there are enough requests."""
        return min(self.compared, self.old.total) / ENOUGH

    @property
    def is_suspect(self) -> bool:
        """True if the evidence is half of what "worse" takes, so that more requests are worth waiting for."""
        return self.evidence >= log(ODDS) / 2

    def judgement(self, tests: int = 1) -> Judgement:
        """Judge one of so many `tests`, which share the chance of a false alarm."""
        if self.evidence >= log(ODDS * tests):
            return Judgement.WORSE
        return Judgement.NOT_WORSE if self.progress >= 1 else Judgement.TOO_LITTLE_TRAFFIC


@dataclass(frozen=True, slots=True)
class Batches:
    """Collects requests until both sides have some, and then compares them."""

    closed: Comparison = Comparison()
    new: Sample = NOTHING
    old: Sample = NOTHING

    def after(self, new: Sample, old: Sample) -> Batches:
        new, old = total((self.new, new)), total((self.old, old))
        if new.total and old.total:
            return Batches(self.closed + Comparison.of(new, old))
        return Batches(self.closed, new, old)

    @property
    def comparison(self) -> Comparison:
        return self.closed + Comparison(self.new, self.old)


class _Account(NamedTuple):
    """A server's requests from `baseline` to the `last` reading, as far as they are `counted`."""

    baseline: Counters
    last: Counters
    counted: Sample = NOTHING


@dataclass(frozen=True, slots=True)
class Ledger:
    """Turns readings of HAProxy's counters into the requests that have `ended` between the last two, by server.

    A new worker may begin at zero or continue the counters, so its first reading is only a baseline.
    """

    pid: int | None = None
    accounts: Mapping[ServerKey, _Account] = field(default_factory=dict)
    ended: Mapping[ServerKey, Sample] = field(default_factory=dict)

    def after(self, pid: int, counters: Mapping[ServerKey, Counters]) -> Ledger:
        accounts, ended = dict[ServerKey, _Account](), dict[ServerKey, Sample]()
        for key, now in counters.items():
            known = self.accounts.get(key) if pid == self.pid else None
            if known is None or now.sent < known.last.sent:
                accounts[key] = _Account(now, now)
                continue
            # Requests in progress hide lost ones for a while, so the count goes on from one baseline, and never back.
            sample = now.since(known.baseline)
            errors = max(0, sample.errors - known.counted.errors)
            ended[key] = Sample(max(errors, sample.total - known.counted.total), errors)
            counted = total((known.counted, ended[key]))
            is_settled = not now.active or counted.total >= REBASE_AFTER
            accounts[key] = _Account(now, now) if is_settled else _Account(known.baseline, now, counted)
        return Ledger(pid, accounts, ended)
