"""Whether the version that has taken over a service is worse than the one before. Pure.

Each route is judged by what the old version does with it. The test of error rates finds a version that fails now and
then. docs/reference/deploys.md has the rules as a table.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import reduce
from heapq import nlargest
from math import exp, log
from shlex import quote
from typing import Final

from rosterd.model.counters import NOTHING, Sample, total
from rosterd.releases.error_rates import (
    ENOUGH,
    MIN_REFUSALS,
    MOST,
    MOSTLY_GOOD,
    ODDS,
    SUSPECT_ODDS,
    log_odds,
    refuses_most,
)
from rosterd.releases.evidence import OWN_MISTAKES, Answers, Evidence, Record
from rosterd.releases.findings import Notes, Outcome, Worse
from rosterd.releases.redirects import judge_redirects
from rosterd.releases.routes import WEBSOCKET, Route, is_error, is_hashed_file, status_in_words
from rosterd.releases.switch import Switch

SEVERAL: Final = 3
HANG_S: Final = 10.0
HANG_FACTOR: Final = 10
LONG_POLL_FACTOR: Final = 3
SLOWER_FACTOR: Final = 5
MAIN_PAGES: Final = 10

MIN_WATCH_S: Final = 25.0
"""However many requests come, a version that crashes soon after its start should do so while the old one is there."""
QUIET_WATCH_S: Final = 60.0
MAX_WATCH_S: Final = 180.0
FEW: Final = 15


@dataclass(frozen=True, slots=True)
class Verdict:
    """What the evidence says so far. Those of several services and balancers add up.

    `got` counts what the clients have got. `new` and `old` are the requests that the test of error rates compares;
    the refusals in `new` are those of what the old version served.
    """

    new: Sample = NOTHING
    old: Sample = NOTHING
    expects_requests: bool = False
    got: Mapping[Outcome, int] = field(default_factory=dict)
    notes: Notes = field(default_factory=Notes)

    @classmethod
    def sum_of(cls, verdicts: Iterable[Verdict]) -> Verdict:
        parts = list(verdicts)
        return cls(
            new=total(each.new for each in parts),
            old=total(each.old for each in parts),
            expects_requests=any(each.expects_requests for each in parts),
            got={outcome: sum(each.got.get(outcome, 0) for each in parts) for outcome in Outcome},
            notes=_first_of_each_kind(part.notes for part in parts),
        )

    def __str__(self) -> str:
        new = self.new
        old = self.old
        return f"{new.errors} of {new.total} requests failed, against {old.errors} of {old.total} with the old version"

    @property
    def why_worse(self) -> str:
        if self.notes.worse:
            return self.notes.worse.reason
        # Unlike the rules for one route, this also counts the failures of a write that the old version never got.
        fails_more = self.new.errors >= SEVERAL and log_odds(self.new, self.old, MOSTLY_GOOD) >= log(ODDS)
        return str(self) if fails_more else ""

    @property
    def doubt(self) -> str:
        """What more requests would settle."""
        may_fail_more = log_odds(self.new, self.old, MOSTLY_GOOD) >= log(SUSPECT_ODDS)
        return self.notes.doubt or (str(self) if may_fail_more else "")

    def watch_length_s(self, limit_s: float | None) -> float:
        """`limit_s` is None for the default."""
        if self.doubt:
            return limit_s or MAX_WATCH_S
        if limit_s:
            return min(MIN_WATCH_S, limit_s) if self.new.total >= ENOUGH else limit_s
        is_quiet = self.new.total < FEW and (self.new.total or self.expects_requests)
        return QUIET_WATCH_S if is_quiet else MIN_WATCH_S


def judge(evidence: Evidence, switch: Switch, now: float) -> Verdict:
    troubles = _troubles_in(evidence, switch, now)
    got = {**+evidence.got, Outcome.UNANSWERED: sum(troubles.unanswered.values())}
    errors = max(0, evidence.errors)
    refusals = sum(record.misses for record in troubles.closed.values())
    return Verdict(
        new=Sample(got.get(Outcome.SERVED, 0) + errors + refusals, errors, refusals),
        old=_without_broken_routes(evidence),
        expects_requests=evidence.usual.served_per_s * QUIET_WATCH_S >= 1,
        got=got,
        notes=_first_of_each_kind(_findings(evidence, troubles, switch, now)),
    )


@dataclass(frozen=True, slots=True)
class _Troubles:
    """The routes that the new version does not serve as the old one did."""

    closed: Mapping[Route, Record]
    """It has only ever refused these, perhaps on purpose."""
    unwanted: Mapping[Route, Record]
    """It fails or refuses these, and the user has not allowed that."""
    unanswered: Mapping[Route, int]


def _troubles_in(evidence: Evidence, switch: Switch, now: float) -> _Troubles:
    closed = {}
    unwanted = {}
    unanswered = {}
    for route, record in evidence.routes.items():
        if record.misses and _is_closed(route, record):
            closed[route] = record
        if record.misses and not switch.allows(route.path, record.status):
            unwanted[route] = record
        if record.waiting and (late := _late(record, now)):
            unanswered[route] = late
    return _Troubles(closed, unwanted, unanswered)


def _findings(evidence: Evidence, troubles: _Troubles, switch: Switch, now: float) -> Iterator[Notes]:
    """Apply the rules, the most telling one first."""
    wrongly_closed = {route: record for route, record in troubles.unwanted.items() if route in troubles.closed}
    yield from _failing(troubles.unwanted)
    yield from _refused_writes(wrongly_closed)
    yield from _gone(wrongly_closed, evidence.routes)
    yield from judge_redirects(evidence.routes, switch)
    if not switch.is_rollback:
        yield from _hanging(troubles.unanswered, evidence.routes, switch)
    yield from _refused_without_routes(evidence, switch, now)
    yield from _doubts(evidence, switch, now)
    yield from _slower(evidence.routes)
    yield _examples(evidence, troubles)


def _examples(evidence: Evidence, troubles: _Troubles) -> Notes:
    examples = {outcome: str(route) for outcome, route in evidence.examples.items()}
    if troubles.unanswered:
        examples[Outcome.UNANSWERED] = str(next(iter(troubles.unanswered)))
    closed = (f"{route} ({troubles.closed[route].status})" for route in sorted(troubles.closed)[:SEVERAL])
    return Notes(closed=", ".join(closed), examples=examples)


def _first_of_each_kind(findings: Iterable[Notes]) -> Notes:
    return reduce(Notes.completed_by, findings, Notes())


def _doubt(text: str, *, is_worth_waiting: bool) -> Notes:
    return Notes(doubt=text) if is_worth_waiting else Notes(unsettled=text)


def _several(record: Record) -> int:
    """The more requests a route has, the longer the runs that chance makes of rare errors."""
    return SEVERAL + record.new.served.bit_length()


def _is_closed(route: Route, record: Record) -> bool:
    return not is_error(record.status) and not record.new.served and not is_hashed_file(route.path)


def _hang_limit_s(old: Answers) -> float:
    """The slowest answer may be a long poll's. It counts less, since it is more often that of a cold start."""
    if not old.served:
        return HANG_S
    return max(HANG_S, HANG_FACTOR * _typical_s(old), LONG_POLL_FACTOR * max(old.times))


def _late(record: Record, now: float) -> int:
    limit_s = _hang_limit_s(record.old)
    return sum(now - began_at >= limit_s for began_at in record.waiting)


def _described(route: Route, record: Record) -> str:
    return f"{route} got {status_in_words(record.status)}"


def _failing(missed: Mapping[Route, Record]) -> Iterator[Notes]:
    for route, record in missed.items():
        if is_error(record.status) and record.misses >= _several(record) and record.old.served > 1:
            yield Notes(worse=Worse(f"{_described(route, record)}, {record.misses} times running"))


def _hanging(unanswered: Mapping[Route, int], routes: Mapping[Route, Record], switch: Switch) -> Iterator[Notes]:
    for route, number in unanswered.items():
        record = routes[route]
        if number < _several(record):
            continue
        # It may be a long poll, of which the few answers so far have come quickly. Only the old version can tell.
        can_rehearse = switch.falls_back and route.is_read and "*" not in route.path
        if record.old.served >= (FEW if can_rehearse else SEVERAL):
            yield Notes(worse=Worse(f"{route} got no response in {HANG_S:g} s, {number} times running"))
        elif can_rehearse:
            yield Notes(stalled=route.path)


def _refused_writes(closed: Mapping[Route, Record]) -> Iterator[Notes]:
    """The routes count together, since a quiet site has few writes on each."""
    writes = {route: each for route, each in closed.items() if not route.is_read and each.old.served > 1}
    weight = sum(each.misses / 2 if each.status in OWN_MISTAKES else each.misses for each in writes.values())
    if weight >= MIN_REFUSALS:
        route, record = max(writes.items(), key=lambda each: each[1].misses)
        accepted = f"the old version accepted {record.old.served} of {record.old.total}"
        reason = f"{_described(route, record)} every time, and {accepted}"
        yield Notes(worse=Worse(reason, remedy=f"--closes {quote(route.path)}"))


def _gone(closed: Iterable[Route], routes: Mapping[Route, Record]) -> Iterator[Notes]:
    """The site is the old version's main pages, and those that visitors have asked for since."""
    gone = [route for route in closed if route.is_page and routes[route].old.served > 1]
    if len(gone) < SEVERAL:
        return
    pages = [route for route in routes if route.is_page]
    main = nlargest(
        MAIN_PAGES, (each for each in pages if routes[each].old.works), lambda each: routes[each].old.served
    )
    site = {*gone, *main, *(each for each in pages if routes[each].new.served)}
    if len(gone) >= MOST * len(site) and sum(routes[each].misses for each in gone) >= MIN_REFUSALS:
        reason = f"{len(gone)} of {len(site)} pages are gone: {_described(gone[0], routes[gone[0]])}"
        yield Notes(worse=Worse(reason, remedy="--closes /"))


def _doubts(evidence: Evidence, switch: Switch, now: float) -> Iterator[Notes]:
    """A route that the new version has never served is worth waiting for. Among many requests, one miss is chance."""
    least = 1 if evidence.got[Outcome.SERVED] < ENOUGH else 2
    for route, record in evidence.routes.items():
        if record.new.served:
            continue
        may_be_worse = is_error(record.status) or not route.is_read
        if record.misses >= least and may_be_worse and not switch.allows(route.path, record.status):
            yield _doubt(_described(route, record), is_worth_waiting=now < record.missed_at + QUIET_WATCH_S)
        is_users_write = (route.has_credentials or route.method == WEBSOCKET) and record.new.refused >= MIN_REFUSALS
        if is_users_write and not record.old.total and not switch.allows(route.path, 403):
            yield Notes(unsettled=f"{route} was refused every time, and the old version got no such request")
        is_waiting = len(record.waiting) >= least and now > record.waiting[0] + 1
        if is_waiting and _hang_limit_s(record.old) < QUIET_WATCH_S and not switch.is_rollback:
            yield _doubt(f"{route} got no response", is_worth_waiting=now < record.waiting[-1] + QUIET_WATCH_S)


def _refused_without_routes(evidence: Evidence, switch: Switch, now: float) -> Iterator[Notes]:
    """If HAProxy counts no routes, refusals count only in the place of visits that were due. A bot's come on top."""
    if evidence.routes or evidence.switched_at is None or switch.is_rollback or switch.closes:
        return
    seconds = now - evidence.switched_at
    served = evidence.got[Outcome.SERVED]
    refused = evidence.got[Outcome.REFUSED]
    missing = round(seconds * evidence.usual.served_per_s) - served
    finding = f"{refused} of {refused + served} requests were refused"
    if refuses_most(min(refused, missing), served) and seconds * evidence.usual.visits_per_s >= FEW:
        yield Notes(worse=Worse(finding, remedy="--closes /"))
    elif refused and not served:
        yield _doubt(finding, is_worth_waiting=missing != 0)


def _slower(routes: Mapping[Route, Record]) -> Iterator[Notes]:
    for route, record in routes.items():
        if min(record.old.served, record.new.served) >= SEVERAL:
            factor = _typical_s(record.new) / _typical_s(record.old)
            if factor >= SLOWER_FACTOR:
                yield Notes(slower=str(route))


def _typical_s(answers: Answers) -> float:
    """The geometric mean, which a cold start hardly moves."""
    return exp(sum(number * log(seconds) for seconds, number in answers.times.items()) / answers.served)


def _without_broken_routes(evidence: Evidence) -> Sample:
    """A route that the old version always fails must not excuse errors on the others."""
    old = [each.old for each in evidence.routes.values() if each.old.errors]
    of_broken = sum(each.errors for each in old if each.is_broken and each.errors >= FEW)
    errors = evidence.baseline.errors * of_broken // max(1, sum(each.errors for each in old))
    return evidence.baseline.without(Sample(errors, errors))
