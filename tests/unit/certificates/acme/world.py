"""Balancers with one account, and a CA that behaves as Boulder does, in virtual time.

Schedule, ledger and outcomes are the real ones. The requests between them and the CA, and the surveys, are modelled.
"""

import heapq
import itertools
import random
from collections.abc import Callable
from dataclasses import dataclass, replace

from rosterd.certificates.acme import outcomes
from rosterd.certificates.acme.ledger import DAY_S, Failure, Order, Scope
from rosterd.certificates.acme.schedule import STAGGER_S, Advice, Issued, OrderStep, Peers, Schedule
from rosterd.certificates.acme.survey import CHECK_INTERVALS_S, interval_s
from rosterd.certificates.changes import Certificate
from rosterd.settings.acme import AcmeSettings
from tests.support.boulder import Limits, RateLimited

START = 1_800_000_000.0
ROUND_TRIP_S = 0.15
VALIDATION_S = 3.0
NEVER = float("inf")


@dataclass
class CaOrder:
    name: str
    validated_at: float = NEVER
    is_valid: bool = False
    finalized_by: int | None = None


class World:
    """`is_reachable(name)` is what the CA finds; with `hairpin`, the balancers' own check always fails."""

    def __init__(self, balancers, *, seed=0, days=90, advises=True, hairpin=False):
        self.now, self.limits = START, Limits()
        self.is_reachable: Callable[[str], bool] = lambda _: True
        self.is_up = True
        self.expired: set[str] = set()
        """The names whose certificate was renewed too late."""
        self.collisions = self.failed_validations = 0
        settings = AcmeSettings(enabled=True)
        self.schedules = [
            Schedule(settings, START, balancers=balancers, stagger_s=number * STAGGER_S) for number in range(balancers)
        ]
        self._random, self._lifetime_s = random.Random(seed), days * DAY_S  # noqa: S311  seeded
        self._advises, self._hairpin = advises, hairpin
        self._orders: list[CaOrder] = []
        self._open: dict[str, int] = {}
        self._authorized_until: dict[str, float] = {}
        self._checked: dict[str, str] = {}
        self._due_at = [START] * balancers
        self._events: list[tuple[float, int, Callable[[], object]]] = []
        self._numbers = itertools.count()

    def at(self, after_s, act):
        heapq.heappush(self._events, (START + after_s, next(self._numbers), act))

    def add(self, names):
        for number, each in enumerate(self.schedules):
            self.schedules[number] = replace(each, names={**each.names, **dict.fromkeys(names, self.now)})
        self._check()

    def move_dns(self, is_reachable):
        """The own check notices at the end of its interval."""
        self.is_reachable, age_s = is_reachable, self.now - START
        self.at(age_s + interval_s(CHECK_INTERVALS_S, age_s), self._check)

    def restart(self, number):
        """Ledger and certificates are stored; the CA's advice, and since when a name is wanted, are not."""
        old = self.schedules[number]
        issued = {name: replace(each, advice=Advice()) for name, each in old.issued.items()}
        self.schedules[number] = replace(old, names=dict.fromkeys(old.names, self.now), issued=issued)

    def missing(self):
        """Return the names that lack a valid certificate, once for each balancer."""
        return [
            name
            for each in self.schedules
            for name in each.names
            if name not in each.issued or each.issued[name].certificate.expires_at <= self.now
        ]

    def run(self, until_s):
        self._due_at = [self.now] * len(self.schedules)
        while True:
            step_at, event_at = min(self._due_at), self._events[0][0] if self._events else NEVER
            self.now = min(step_at, event_at, START + until_s)
            if self.now == START + until_s:
                return
            if event_at <= step_at:
                heapq.heappop(self._events)[2]()
                self._wake()
            else:
                self._step(self._due_at.index(step_at))

    def _wake(self):
        self._due_at = [min(each, self.now + ROUND_TRIP_S) for each in self._due_at]

    def _check(self):
        names = self.schedules[0].names
        self._checked = {name: "" if self.is_reachable(name) and not self._hairpin else "wrong" for name in names}

    def _peers(self, number, name):
        lacking = [other for other, each in enumerate(self.schedules) if other != number and name not in each.issued]
        return Peers(len(self.schedules) - 1 - len(lacking), len(lacking), sum(other < number for other in lacking))

    def _step(self, number):
        old = self.schedules[number]
        peers = {name: self._peers(number, name) for name in old.names if name not in old.issued}
        ledger = old.ledger.pruned(old.names, self.now)
        schedule = replace(old, now=self.now, ledger=ledger, checks=self._checked, peers=peers)
        job = schedule.next_job()
        if job is None or job.due_at > self.now:
            self._due_at[number] = job.due_at if job else NEVER
            return
        self._due_at[number] = self.now + ROUND_TRIP_S
        try:
            if not self.is_up:
                raise Failure("the CA is unreachable", Scope.CA)  # noqa: TRY301  as the client does
            if job.step is OrderStep.GET_ADVICE:
                schedule = self._advise(schedule, job.name)
            elif job.step is OrderStep.CONTINUE:
                schedule = self._advance(number, schedule, job.name)
            else:
                schedule = self._place(schedule, job.name)
        except Failure as failure:
            schedule = replace(schedule, ledger=outcomes.failed(schedule, job.name, failure))
        self.schedules[number] = schedule

    def _advise(self, schedule, name):
        issued = schedule.issued[name]
        advice = Advice(issued.at_share(self._random.uniform(0.66, 0.68)) if self._advises else None, NEVER)
        issued = {**schedule.issued, name: replace(issued, advice=advice)}
        return replace(schedule, issued=issued, ledger=schedule.ledger.ca_responded())

    def _place(self, schedule, name):
        charged = replace(schedule, ledger=outcomes.charged(schedule, name))
        try:
            self.limits.new_order(name, self.now, is_advised=self._advises and schedule.is_renewal(name))
        except RateLimited as error:
            failure = Failure(str(error), Scope.NAME, error.retry_after_s)
            return replace(charged, ledger=outcomes.failed(charged, name, failure))
        if name not in self._open or self._has_failed(self._orders[self._open[name]]):
            is_authorized = self.now < self._authorized_until.get(name, 0.0)
            self._open[name] = len(self._orders)
            self._orders.append(CaOrder(name, self.now, is_valid=True) if is_authorized else CaOrder(name))
        return replace(charged, ledger=outcomes.placed(charged, name, Order(str(self._open[name]), "", self.now)))

    def _has_failed(self, order):
        return order.validated_at <= self.now and not order.is_valid

    def _advance(self, number, schedule, name):
        own = schedule.ledger.orders[name]
        order = self._orders[int(own.url)]
        if order.finalized_by == number:
            return self._take_certificate(schedule, name)
        if order.finalized_by is not None:
            self.collisions += 1
            return replace(schedule, ledger=outcomes.collided(schedule, name))
        if self._has_failed(order):
            raise Failure("dns: no such name", Scope.NAME)
        if order.validated_at == NEVER:
            self._validate(order)
        elif order.validated_at <= self.now:
            order.finalized_by = number
            del self._open[name]
            self.limits.issued(name, self.now)
        return replace(schedule, ledger=schedule.ledger.with_order(name, replace(own, poll_at=self.now + 1.5)))

    def _validate(self, order):
        order.validated_at, order.is_valid = self.now + VALIDATION_S, self.is_reachable(order.name)
        if order.is_valid:
            self._authorized_until[order.name] = self.now + 30 * DAY_S
        else:
            self.failed_validations += 1
            self.limits.validation_failed(order.name, self.now)

    def _take_certificate(self, schedule, name):
        if name in schedule.issued and schedule.issued[name].certificate.expires_at <= self.now:
            self.expired.add(name)
        certificate = Certificate((name,), self.now, self.now + self._lifetime_s, "", 0, b"")
        issued = {**schedule.issued, name: Issued(certificate, schedule.settings.directory, self.now)}
        if name not in schedule.issued:
            self._wake()
        return replace(schedule, issued=issued, ledger=outcomes.issued(schedule, name))
