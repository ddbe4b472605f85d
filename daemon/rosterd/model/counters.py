"""From HAProxy's counters to samples of requests. Pure.

An error is a 5xx response, or a request that got no complete response, also if a retry hid that from the client. A
refusal is a 4xx response. Any other request was served.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from rosterd.model import ServerKey
from rosterd.model.running import was_reset

BACKEND: Final = "BACKEND"
"""In the place of a server's name, HAProxy's statistics have this for a whole service."""

REBASE_AFTER: Final = 10_000
"""Requests after which a busy server gets a new baseline: clients that give up blur the count of lost requests."""


class Sample(NamedTuple):
    """Requests that have ended, and the errors and refusals among them."""

    total: int
    errors: int
    refusals: int = 0

    @property
    def ratio(self) -> float:
        """The share of errors."""
        return self.errors / self.total if self.total else 0.0

    @property
    def served(self) -> int:
        return max(0, self.total - self.errors - self.refusals)

    def without(self, part: Sample) -> Sample:
        errors = max(0, self.errors - part.errors)
        refusals = max(0, self.refusals - part.refusals)
        return Sample(max(errors + refusals, self.total - part.total), errors, refusals)


NOTHING: Final = Sample(0, 0)


def total(samples: Iterable[Sample]) -> Sample:
    return Sample(*map(sum, zip(NOTHING, *samples, strict=True)))


class Counters(NamedTuple):
    """HAProxy's counters of one server."""

    sent: int = 0
    responses: int = 0
    status_5xx: int = 0
    broken: int = 0
    """Responses that were invalid, cut short or timed out."""
    aborted: int = 0
    """Requests that the client gave up."""
    active: int = 0
    """Requests in progress."""
    status_4xx: int = 0

    def since(self, before: Counters) -> Sample:
        """Return the requests after `before`; all of them if a new worker has begun at zero."""
        if was_reset(before.sent, self.sent):
            before = Counters()
        responses = max(0, self.responses - before.responses)
        # HAProxy counts no error for a request that it retries, or that a keep-alive client has to repeat. An active
        # request may have its response already, so this is a lower bound.
        lost = self.sent - before.sent - responses - max(0, self.aborted - before.aborted) - self.active
        failed = max(0, self.broken - before.broken, lost)
        errors = max(0, self.status_5xx - before.status_5xx) + failed
        return Sample(responses + failed, errors, max(0, self.status_4xx - before.status_4xx))


@dataclass(frozen=True, slots=True)
class Reading:
    """What the worker `pid` has counted. `tables` has the count of each key, for the stick tables that were read."""

    pid: int
    counters: Mapping[ServerKey, Counters]
    tables: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    of_services: Mapping[ServerKey, Counters] = field(default_factory=dict)
    """The counters of wait servers and whole backends, if they were asked for."""


class _Account(NamedTuple):
    """A server's requests from `baseline` to the `last` reading, as far as they are `counted`."""

    baseline: Counters
    last: Counters
    counted: Sample = NOTHING


@dataclass(frozen=True, slots=True)
class Tally:
    """Turns readings of HAProxy's counters into the requests that have `ended` between the last two, by server.

    A new worker may begin at zero or continue the counters, so its first reading is only a baseline.
    """

    pid: int | None = None
    accounts: Mapping[ServerKey, _Account] = field(default_factory=dict)
    ended: Mapping[ServerKey, Sample] = field(default_factory=dict)

    def after(self, pid: int, counters: Mapping[ServerKey, Counters]) -> Tally:
        accounts = dict[ServerKey, _Account]()
        ended = dict[ServerKey, Sample]()
        for key, now in counters.items():
            known = self.accounts.get(key) if pid == self.pid else None
            if known is None or now.sent < known.last.sent:
                accounts[key] = _Account(now, now)
                continue
            # Requests in progress hide lost ones for a while, so the count goes on from one baseline, and never back.
            ended[key] = now.since(known.baseline).without(known.counted)
            counted = total((known.counted, ended[key]))
            is_settled = not now.active or counted.total >= REBASE_AFTER
            accounts[key] = _Account(now, now) if is_settled else _Account(known.baseline, now, counted)
        return Tally(pid, accounts, ended)


def increases(before: Mapping[str, int], after: Mapping[str, int]) -> dict[str, int]:
    """Return what each key of a stick table has gained. A key that has expired meanwhile begins at zero again."""
    gains = {}
    for key, count in after.items():
        known = before.get(key, 0)
        if count != known:
            gains[key] = count - known if count > known else count
    return gains
