"""`canary_rollback`: when a canary is worse than its main service, and how long it then goes without requests. Pure.

- A release is a canary's percentage with its servers. A rollback lasts until the percentage changes, or a server comes
  that it does not know. One that has only restarted is the same.
- A trial has no end, so it runs in rounds: after one that clears the canary, old successes no longer hide new errors.
  Each round needs more evidence than the last, so that the chances of a false alarm add up to less than 1 %.
- At 100 % the main service has no requests. Its last ones stand in, but only for a while: errors change with the hour.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from hashlib import blake2b
from math import log
from typing import Final, NamedTuple

from rosterd.model import Member
from rosterd.model.counters import NOTHING, Sample, total
from rosterd.releases.comparison import ODDS, Batches, Comparison, Judgement
from rosterd.services.spec import ServiceSettings
from rosterd_node.shared.tags import HEALTH, REGISTRAR

RECENT: Final = 1000
"""At least so many of the main service's last requests are remembered."""

AFTER_SWITCH: Final = 10_000
"""Requests that are judged after a switch to 100 %."""

_PASSING: Final = (REGISTRAR, HEALTH)


class Release(NamedTuple):
    percent: float
    servers: str
    """A digest of their names, which is the same on each balancer."""

    @classmethod
    def of(cls, canary: ServiceSettings, servers: Iterable[str]) -> Release:
        return cls(canary.canary_percent or 0.0, blake2b(" ".join(sorted(servers)).encode(), digest_size=8).hexdigest())


class Rollback(NamedTuple):
    """A release, and the requests that showed it to be worse."""

    release: Release
    new: Sample
    old: Sample
    members: frozenset[str] = frozenset()
    """The `version_of` each of its members; empty until they are known."""


def version_of(member: Member) -> str:
    """Return a digest that outlives a restart of the member, and changes with its container or its tags."""
    tags = sorted(
        pair for pair in member.tags.items() if pair[0].partition(".")[0] != "state" and pair[0] not in _PASSING
    )
    return blake2b(repr((member.node, tags)).encode(), digest_size=8).hexdigest()


@dataclass(frozen=True, slots=True)
class Trial:
    release: Release
    recent: tuple[Sample, Sample] = NOTHING, NOTHING
    """The main service's last requests: a full window, and the one that is being filled."""
    batches: Batches = Batches()  # noqa: RUF009  frozen
    round: int = 1

    def after(self, release: Release, new: Sample, old: Sample, unpaired: Sample = NOTHING) -> Trial:
        """Return the trial with the requests of the last reading that can be compared.

        `unpaired` are the other requests of a sticky main service. They too stand in for it after a switch.
        """
        full = self.recent[0]
        filling = total((self.recent[1], old, unpaired))
        recent = (filling, NOTHING) if filling.total >= RECENT else (full, filling)
        if release != self.release:
            return Trial(release, recent)
        batches = self.batches.after(new, old if 0 < release.percent < 100 else NOTHING)
        if batches.closed.evidence <= -log(ODDS):
            return Trial(release, recent, round=self.round + 1)
        return replace(self, recent=recent, batches=batches)

    def restarted(self) -> Trial:
        return Trial(self.release, self.recent)

    @property
    def is_blind(self) -> bool:
        """True after a switch with nothing to compare with."""
        return self.release.percent == 100 and not total(self.recent).total

    @property
    def rollback(self) -> Rollback | None:
        found = self.batches.comparison
        if self.release.percent == 100 and found.new.total <= AFTER_SWITCH:
            found = Comparison.of(found.new, total(self.recent))
        is_worse = found.judgement(self.round * (self.round + 1)) is Judgement.WORSE
        return Rollback(self.release, *found.failures) if is_worse else None


def withheld(services: Iterable[ServiceSettings], rollbacks: Mapping[str, Rollback], up: Collection[str]) -> set[str]:
    """Return the canaries that get no requests. Even a worse one serves unless its main service is `up`."""
    rolled_back = (each for each in services if each.canary_rollback and each.name in rollbacks)
    return {
        each.name
        for each in rolled_back
        if rollbacks[each.name].release.percent == each.canary_percent and each.canary_of in up
    }
