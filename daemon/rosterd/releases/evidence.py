"""What both versions of a service have answered, in all and by route. `verdict` judges it. Pure."""

from collections import Counter
from collections.abc import Callable, Container, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import Final, NamedTuple

from rosterd.model.counters import NOTHING, Sample, increases, total
from rosterd.releases.findings import Outcome
from rosterd.releases.routes import Answered, Retried, Route, Sent, event_in, is_error, is_served

MAX_ROUTES: Final = 1000
MAX_HISTORY: Final = 10_000
MAX_WAITING: Final = 100
NEARLY_ALL: Final = 0.8

OWN_MISTAKES: Final = (400, 401, 409, 422, 429)
"""A user earns these with a wrong password or form."""

HALF_LIFE_S: Final = 600.0
MAX_USUAL: Final = 2000
MIN_USUAL: Final = 100
MAX_LIFETIME: Final = 300


class Usual(NamedTuple):
    """The recent requests of a service, of which older ones count less, and the seconds in which they came."""

    requests: float = 0.0
    errors: float = 0.0
    refusals: float = 0.0
    seconds: float = 0.0
    served_squares: float = 0.0
    second_squares: float = 0.0

    def after(self, sample: Sample, seconds: float) -> Usual:
        kept = min(0.5 ** (seconds / HALF_LIFE_S), MAX_USUAL / max(1.0, self.requests))
        added = (*sample, seconds, sample.served**2, seconds**2)
        return Usual(*(kept * before + now for before, now in zip(self, added, strict=True)))

    @property
    def sample(self) -> Sample:
        return Sample(round(self.requests), round(self.errors), round(self.refusals))

    @property
    def served_per_s(self) -> float:
        return self.sample.served / max(1.0, self.seconds)

    @property
    def visits_per_s(self) -> float:
        """The rate of independent arrivals. A page brings many requests at once, which shows in their variance."""
        variance = self.served_squares - self.served_per_s**2 * self.second_squares
        requests_per_visit = max(1.0, variance / max(1, self.sample.served))
        return self.served_per_s / requests_per_visit


def baseline_of(usual: Sample, lifetime: Sample) -> Sample:
    """Return the old version's requests before a deploy. A quiet service has too few recent ones to go by."""
    if usual.total >= MIN_USUAL or usual.ratio > lifetime.ratio or usual.total >= lifetime.total:
        return usual
    part = min(1.0, MAX_LIFETIME / lifetime.total)
    return Sample(*(round(part * number) for number in lifetime))


@dataclass(slots=True)
class History:
    """The counts of HAProxy's table of that name, added up over its workers, since each begins with an empty one."""

    counts: dict[str, int] = field(default_factory=dict)
    _grown_at: dict[str, int] = field(default_factory=dict)
    """For each key, the number of the last reading in which it has grown."""
    _readings: int = 0
    _pid: int | None = None
    _table: Mapping[str, int] = field(default_factory=dict)
    _containers: dict[tuple[str, int], str] = field(default_factory=dict)

    def note_containers(self, containers: Mapping[tuple[str, int], str]) -> None:
        """Take the container behind each service and server id."""
        earlier = [item for item in self._containers.items() if item[0] not in containers]
        self._containers = {**dict(earlier[-MAX_HISTORY:]), **containers}

    def with_earlier_runs(self, service: str, ids: set[int]) -> set[int]:
        """Add the ids that the containers of these servers had before their restarts."""
        known = {number: container for (name, number), container in self._containers.items() if name == service}
        containers = {known[number] for number in ids if number in known}
        return ids | {number for number, container in known.items() if container in containers}

    def forget(self, service: str, ids: Container[int], is_outdated: Callable[[Route], bool]) -> None:
        """Drop what these servers have answered on some routes."""
        for key, answer in self._answers(service, ids).items():
            if is_outdated(answer.route):
                del self.counts[key], self._grown_at[key]

    def as_of_now(self, service: str, ids: Container[int]) -> dict[str, int]:
        """Return the counts of these servers. Of a route that has only failed of late, they have only the failures."""
        answers = self._answers(service, ids)
        served_at: Counter[Route] = Counter()
        failed_at: Counter[Route] = Counter()
        for key, answer in answers.items():
            latest = failed_at if is_error(answer.status) else served_at
            latest[answer.route] = max(latest[answer.route], self._grown_at[key])
        counts = {}
        for key, answer in answers.items():
            is_broken = failed_at[answer.route] > served_at[answer.route]
            if is_error(answer.status) or not is_broken:
                counts[key] = self.counts[key]
        return counts

    def _answers(self, service: str, ids: Container[int]) -> dict[str, Answered]:
        prefix = f"{service}/"
        answers = {}
        for key in self.counts:
            event = event_in(key.removeprefix(prefix)) if key.startswith(prefix) else None
            if isinstance(event, Answered) and event.server in ids:
                answers[key] = event
        return answers

    def note(self, pid: int, table: Mapping[str, int]) -> None:
        self._readings += 1
        for key, number in increases(self._table if pid == self._pid else {}, table).items():
            self.counts[key] = self.counts.pop(key, 0) + number
            self._grown_at[key] = self._readings
        for oldest in list(self.counts)[:-MAX_HISTORY]:
            del self.counts[oldest], self._grown_at[oldest]
        self._pid = pid
        self._table = table


@dataclass(slots=True)
class PageResponses:
    """What one kind of client has got from one version for one page. `redirects` judges it."""

    delivered: int = 0
    denied: int = 0
    targets: Counter[str] = field(default_factory=Counter)

    def add(self, status: int, target: str, number: int = 1) -> None:
        if target:
            self.targets[target] += number
        elif status in (200, 304):
            self.delivered += number
        elif status in (401, 403):
            self.denied += number

    @property
    def total(self) -> int:
        return self.delivered + self.denied + self.targets.total()


@dataclass(slots=True)
class Answers:
    """Those of one version on one route. `times` counts the served ones by the seconds within which they came."""

    served: int = 0
    errors: int = 0
    refused: int = 0
    mistakes: int = 0
    times: Counter[float] = field(default_factory=Counter)
    to_users: PageResponses = field(default_factory=PageResponses)
    to_strangers: PageResponses = field(default_factory=PageResponses)

    def add(self, answer: Answered, number: int) -> None:
        responses = self.to_users if answer.has_login else self.to_strangers
        responses.add(answer.status, answer.target, number)
        if answer.route.is_served_by(answer.status):
            self.served += number
            self.times[answer.within_s] += number
        elif is_error(answer.status):
            self.errors += number
        else:
            self.refused += number
            self.mistakes += number if answer.status in OWN_MISTAKES else 0

    @property
    def total(self) -> int:
        return self.served + self.errors + self.refused

    @property
    def works(self) -> bool:
        return self.served > NEARLY_ALL * self.total

    def is_unlike(self, status: int) -> bool:
        """Return whether this version would hardly have answered so. Users' mistakes explain only their like."""
        return self.works if status in OWN_MISTAKES else self.served > NEARLY_ALL * (self.total - self.mistakes)

    @property
    def is_broken(self) -> bool:
        return self.errors > 0 and not self.served


@dataclass(slots=True)
class Record:
    """One route. A miss is a request that the new version has not served, while the old one did, or used to."""

    old: Answers = field(default_factory=Answers)
    new: Answers = field(default_factory=Answers)
    misses: int = 0
    """Those in a row, of the kind of `status`: errors or refusals."""
    status: int = 0
    missed_at: float = 0.0
    waiting: list[float] = field(default_factory=list)
    """When the requests began that have no response, since the last one that was served."""
    troubles: Counter[Outcome] = field(default_factory=Counter)
    """The requests since the switch that were rescued, were refused or have failed."""

    @property
    def may_fail_in_both(self) -> bool:
        """A crawler finds pages that were always broken, so one error on an unknown route is no evidence."""
        return self.old.is_broken or (not self.old.total and self.new.total == 1)

    def await_responses(self, number: int, now: float) -> None:
        self.waiting += [now] * min(number, MAX_WAITING - len(self.waiting))

    def miss(self, status: int, number: int, now: float) -> None:
        if is_error(status) != is_error(self.status):
            self.misses = 0
        self.misses += number
        self.status = status
        self.missed_at = now


@dataclass(slots=True)
class Evidence:
    """`baseline` and `usual` are of the old version. `switched_at` is when the new one got all requests.

    The totals come from the counters of servers, which also have broken connections and need nothing of the template.
    """

    baseline: Sample = NOTHING
    usual: Usual = field(default_factory=Usual)
    switched_at: float | None = None
    routes: dict[Route, Record] = field(default_factory=dict)
    errors: int = 0
    """Those of the new version that the old one does not share."""
    got: Counter[Outcome] = field(default_factory=Counter)
    """What visitors have got since the switch: served, rescued, refused or failed."""
    examples: dict[Outcome, Route] = field(default_factory=dict)
    """The route that has had each outcome most often."""
    _is_outage: bool = False

    def note_old(self, sample: Sample, counts: Mapping[str, int], old: Container[int]) -> None:
        """Add what the servers with these ids have answered before the switch."""
        self.baseline = total((self.baseline, sample))
        for key, number in sorted(counts.items(), key=lambda each: each[1]):  # the busiest routes are forgotten last
            event = event_in(key)
            if isinstance(event, Answered) and event.server in old:
                self._record(event.route).old.add(event, number)

    def note_earlier_deploy(self, earlier: Evidence) -> None:
        """Take the version that has just passed for the old one. Where it is like the one before, that tells more."""
        for route, record in earlier.routes.items():
            is_as_before = not record.new.total or record.new.works == record.old.works
            tells_more = is_as_before and record.old.total > record.new.total
            self._record(route).old = deepcopy(record.old if tells_more else record.new)

    def note_stranger(self, path: str, status: int, target: str) -> None:
        """Add what the old version has given the balancer itself, which has no login."""
        self._record(Route("GET", path)).old.to_strangers.add(status, target)

    def note_new(self, sample: Sample, counts: Mapping[str, int], new: Container[int], now: float) -> None:
        """Add one reading: the `sample` of the servers with the ids `new`, and what the keys of the table gained."""
        self.got[Outcome.SERVED] += sample.served
        self.got[Outcome.REFUSED] += sample.refusals
        self.got[Outcome.FAILED] += sample.errors
        if sample.served:
            self._is_outage = False
        own_errors = sample.errors
        events = [(event_in(key), number) for key, number in counts.items()]
        for event, number in sorted(events, key=lambda counted: _turn_of(counted[0])):
            match event:
                case Sent(route):
                    self._record(route).await_responses(number, now)
                case Retried(status=status) if _has_left(new, event):
                    # The old version's answer decides what the client has got, and who is at fault.
                    self.got[_counted_as(status)] -= number
                    own_errors -= _errors_among(number, status)
                case Answered(after=Retried() as first_attempt) if _has_left(new, first_attempt):
                    self._note_fallback(event, first_attempt.status, number, now)
                case Answered(route, server, status, after=None) if server in new:
                    self._note_answer(event, number, now)
                    if self.routes[route].may_fail_in_both:
                        own_errors -= _errors_among(number, status)
                case Answered(route):  # by a server that is not on trial
                    del self._record(route).waiting[:number]
        is_correction = own_errors < 0  # the table can lag behind the counters by a reading
        if is_correction or not self._is_outage:
            self.errors += own_errors

    def forget_waiting(self) -> None:
        """After a reload, their responses are counted by a worker that is no longer read."""
        for record in self.routes.values():
            record.waiting.clear()

    def _note_answer(self, answer: Answered, number: int, now: float) -> None:
        record = self._record(answer.route)
        record.new.add(answer, number)
        if answer.route.is_served_by(answer.status):
            record.misses = 0
            record.waiting.clear()
            return
        del record.waiting[:number]
        self.got[_counted_as(answer.status)] -= number
        self._note_got(Outcome.FAILED if is_error(answer.status) else Outcome.REFUSED, answer.route, number)
        if record.old.is_unlike(answer.status) and not (self._is_outage and is_error(answer.status)):
            record.miss(answer.status, number, now)

    def _note_fallback(self, answer: Answered, new_status: int, number: int, now: float) -> None:
        record = self._record(answer.route)
        del record.waiting[:number]
        if is_served(answer.status):
            self._note_got(Outcome.RESCUED, answer.route, number)
            record.miss(404 if is_served(new_status) else new_status, number, now)  # HTML in the place of a file
            self.errors += _errors_among(number, new_status)
        elif is_error(answer.status) and is_error(new_status):
            self._note_got(Outcome.FAILED, answer.route, number)
            record.misses = max(0, record.misses - number)
            # What both versions share is down, such as the database, and writes fail for it too.
            self._is_outage = self._is_outage or record.old.served + record.new.served > 0
        else:
            self._note_got(Outcome.REFUSED, answer.route, number)
        record.old.add(answer, number)
        if new_status >= 500:
            self.baseline = total((self.baseline, Sample(number, _errors_among(number, answer.status))))

    def _note_got(self, outcome: Outcome, route: Route, number: int) -> None:
        self.got[outcome] += number
        record = self.routes[route]
        record.troubles[outcome] += number
        most_frequent = self.routes.get(self.examples.get(outcome, route))
        if most_frequent is None or record.troubles[outcome] >= most_frequent.troubles[outcome]:
            self.examples[outcome] = route

    def _record(self, route: Route) -> Record:
        """When there are too many routes, the one that has gone longest without a request is forgotten."""
        record = self.routes.pop(route) if route in self.routes else Record()
        self.routes[route] = record
        if len(self.routes) > MAX_ROUTES:
            del self.routes[next(iter(self.routes))]
        return record


class _Turn(IntEnum):
    """The order within one reading is not known. This one is kindest to the new version."""

    UNDER_WAY = auto()
    RESCUED = auto()
    MISSED_BY_BOTH = auto()
    MISSED = auto()
    SERVED = auto()


def _turn_of(event: Sent | Retried | Answered | None) -> _Turn:
    if not isinstance(event, Answered):
        return _Turn.UNDER_WAY
    if event.after:
        return _Turn.RESCUED if is_served(event.status) else _Turn.MISSED_BY_BOTH
    return _Turn.SERVED if event.route.is_served_by(event.status) else _Turn.MISSED


def _has_left(new: Container[int], attempt: Retried) -> bool:
    """Return whether a request falls back from the new version. One that has reached no server does."""
    return not attempt.server or attempt.server in new


def _errors_among(number: int, status: int) -> int:
    return number if _counted_as(status) is Outcome.FAILED else 0


def _counted_as(status: int) -> Outcome:
    """Return what the counters of a server have taken a response for."""
    if status >= 500:
        return Outcome.FAILED
    return Outcome.REFUSED if status >= 400 else Outcome.SERVED
