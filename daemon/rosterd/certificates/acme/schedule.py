"""What to ask of the CA next, and where each name stands. Pure; times are seconds since 1970.

- A name has one certificate of its own, so one that fails holds up no other.
- An order advances in steps, between which other names have their turn.
- Open orders come first, then renewals, then new names with the fewest failures, in the order of the services.
- New names cannot spend the whole budget, so members that declare names without end stop no renewal.
- A new name that fails our own check is ordered only as a trial, since hairpin NAT and split DNS fail the check
  wrongly. Trials have a small budget of their own, and one that succeeds costs none of it.
- Names in the zones for DNS challenges need neither that check nor HAProxy.
- Balancers with one account may be given the same order, so each waits a little longer than the one before it.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from typing import Final

from rosterd.certificates.acme.budget import Budget, Rate
from rosterd.certificates.acme.ledger import HOUR_S, WEEK_S, OrderLedger, Record
from rosterd.certificates.acme.names import domain_of, why_not_ordered
from rosterd.certificates.changes import Certificate, CertificateFile, covers, wildcard_of
from rosterd.model import Balancers
from rosterd.settings.acme import AcmeSettings

STAGGER_S: Final = 5.0
MAX_BALANCERS: Final = 5
"""Let's Encrypt issues five certificates a week for one name."""

TURN_S: Final = 900.0
"""A balancer's turn at a name that may fail. Let's Encrypt allows one more failed validation every 12 minutes."""

TRIALS: Final = Rate(5, 1500.0)

CHECK_WITHIN_S: Final = 30.0
"""An order waits this long for the result of our own check."""

CHECK_GRACE_S: Final = 60.0
"""A failed check is not reported as a failure before the first trials have had time to disprove it."""

RENEW_AT = 2 / 3
RENEW_BY = 4 / 5
OVERDUE_AT = 5 / 6
"""Shares of a lifetime: the renewal without the CA's advice, the latest one with it, and the alarm."""

MIN_AGE_S: Final = 6 * HOUR_S
"""A CA's advice or a wrong clock must not cause one renewal after the other."""


def stagger_s(balancers: Balancers) -> float:
    earlier = sum(other.name < balancers.this.name for other in balancers.others)
    return STAGGER_S * min(earlier, MAX_BALANCERS - 1)


@dataclass(frozen=True, slots=True)
class Advice:
    """The CA's renewal information (RFC 9773); `renew_at` is None if it has none."""

    renew_at: float | None = None
    ask_at: float = 0.0

    def after(self, earlier: Advice) -> Advice:
        """Return this advice, with the earlier time if the CA has not given one now."""
        return Advice(self.renew_at or earlier.renew_at, self.ask_at)


@dataclass(frozen=True, slots=True)
class Issued:
    """A certificate from the CA at `directory`."""

    certificate: Certificate
    directory: str
    obtained_at: float
    advice: Advice = field(default_factory=Advice)

    @property
    def lifetime_s(self) -> float:
        return self.certificate.expires_at - self.certificate.valid_from

    def at_share(self, share: float) -> float:
        return self.certificate.valid_from + share * self.lifetime_s

    def renew_at(self, now: float) -> float:
        planned_at = self.at_share(RENEW_AT)
        if self.advice.renew_at is not None:
            planned_at = min(self.advice.renew_at, self.at_share(RENEW_BY))
        if self.obtained_at > now:  # the clock was fast, and has been corrected
            return planned_at
        left_s = self.certificate.expires_at - self.obtained_at
        if left_s <= 0:  # the clock is fast by a whole lifetime, so only the age tells
            return self.obtained_at + RENEW_AT * self.lifetime_s
        return max(planned_at, self.obtained_at + min(MIN_AGE_S, left_s / 2))


@dataclass(frozen=True, slots=True)
class Peers:
    """What the other live balancers have said about a name."""

    having: int = 0
    lacking: int = 0
    """Those that want a certificate and have none, and those that have not responded."""
    ahead: int = 0
    """Those that have said that they lack one, and whose turn comes before ours."""


class State(Enum):
    """Where a name stands, the worst first."""

    OVERDUE = "overdue"
    FAILED = "failed"
    PENDING = "pending"
    SKIPPED = "skipped"
    VALID = "valid"
    FILE = "file"


class OrderStep(Enum):
    """What to ask of the CA, the most urgent first."""

    CONTINUE = 0
    RENEW = 1
    ORDER = 2
    GET_ADVICE = 3


@dataclass(frozen=True, slots=True)
class Job:
    step: OrderStep
    name: str
    due_at: float


@dataclass(frozen=True, slots=True)
class NameStatus:
    """`expires_at` is that of the automatic certificate that HAProxy has; `next_at` is the next attempt."""

    name: str
    state: State
    reason: str = ""
    expires_at: float | None = None
    next_at: float | None = None
    check: str = ""
    """What our own check has found wrong, and what to do."""
    budget: str = ""
    """The budget for which the next attempt waits."""


@dataclass(frozen=True)
class Schedule:
    """All that decides the next step, at `now`."""

    settings: AcmeSettings
    now: float
    names: Mapping[str, float] = field(default_factory=dict)
    """The wanted names, each with the time since which it is wanted."""
    issued: Mapping[str, Issued] = field(default_factory=dict)
    ledger: OrderLedger = field(default_factory=OrderLedger)
    files: tuple[CertificateFile, ...] = ()
    """The operator's certificates."""
    served: Mapping[str, CertificateFile] = field(default_factory=dict)
    """The automatic certificates as HAProxy has them, by name."""
    not_redirected: frozenset[str] = frozenset()
    """The names among these whose redirect to HTTPS waits for other balancers."""
    services: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The services that need each name."""
    checks: Mapping[str, str] = field(default_factory=dict)
    """What our own check has found wrong with each name; empty if it has passed."""
    peers: Mapping[str, Peers] = field(default_factory=dict)
    balancers: int = 1
    stagger_s: float = 0.0
    thumbprint: str = ""
    error: str = ""
    """Why the account key or the store cannot be used."""
    answers_challenges: bool = True
    clock_offset_s: float = 0.0
    """How far this machine's clock is ahead of the CA's; 0 unless that is enough to matter."""

    # --- what to do ------------------------------------------------------------------------------------------------

    def next_job(self) -> Job | None:
        """Return the most urgent job that is due, or else the first to become due."""
        if self.error:
            return None
        return min(self._jobs(), key=self._urgency, default=None)

    def needed_names(self) -> list[str]:
        """Return the names that should get a certificate now."""
        return [name for name in self._ordered_names() if self._needed_at(name) <= self.now]

    def leftover(self) -> Record | None:
        """Return a TXT record that no order needs any more, if its removal is due."""
        if not self.ledger.records:
            return None
        orders = self.ledger.orders
        in_use = {orders[name].dns_value for name in self._ordered_names() if name in orders}
        unused = (each for each in self.ledger.records.values() if each.value not in in_use)
        return next((each for each in unused if each.remove_at <= self.now), None)

    def by_dns(self, name: str) -> bool:
        return bool(self.settings.zone_of(name))

    def name_for(self, host: str) -> str | None:
        """Return the wanted name whose certificate is for a host: the host itself, or its wildcard."""
        if host in self.names:
            return host
        wildcard = wildcard_of(host)
        return wildcard if wildcard in self.names and self.by_dns(wildcard) else None

    def is_renewal(self, name: str) -> bool:
        """A certificate of another CA is replaced at once, and the new CA counts its name as a new one."""
        return name in self.issued and self.issued[name].directory == self.settings.directory

    def evidence(self, name: str) -> int:
        """Count the signs that the CA can validate a name. A new sign ends our delay after a failure."""
        has_passed = self.checks.get(name) == ""
        is_proven = not self.is_renewal(name) and self.peers.get(name, Peers()).having > 0
        return int(has_passed) + int(is_proven)

    def is_trial(self, name: str) -> bool:
        return bool(self.checks.get(name)) and not self.is_renewal(name) and not self.evidence(name)

    def max_delay_s(self, name: str) -> float:
        """Return the longest back-off of a name: a renewal gets ten attempts, however short its lifetime."""
        issued = self.issued.get(name)
        return issued.lifetime_s / 30 if issued and self.now < issued.certificate.expires_at else float("inf")

    @cached_property
    def order_rate(self) -> Rate:
        return Rate(self.settings.max_orders, 3 * HOUR_S)

    @cached_property
    def domain_rate(self) -> Rate:
        return Rate(self.settings.max_new_names, WEEK_S)

    def _ordered_names(self) -> Iterator[str]:
        for name in self.names:
            if not covers(self._file_names, name) and not why_not_ordered(name, self.settings):
                yield name

    def _jobs(self) -> Iterator[Job]:
        for name in self._ordered_names():
            if not self.answers_challenges and not self.by_dns(name):
                continue
            yield self._order_job(name)
            if self.is_renewal(name) and self.now < self.issued[name].renew_at(self.now):
                yield Job(OrderStep.GET_ADVICE, name, max(self.issued[name].advice.ask_at, self.ledger.ca.until))

    def _order_job(self, name: str) -> Job:
        allowed_at = self._allowed_at(name)
        if order := self.ledger.orders.get(name):
            return Job(OrderStep.CONTINUE, name, max(allowed_at, order.poll_at))
        step = OrderStep.RENEW if self.is_renewal(name) else OrderStep.ORDER
        return Job(
            step, name, max(self._turn_at(name), allowed_at, self._order_room_at(name), self._domain_room_at(name))
        )

    def _urgency(self, job: Job) -> tuple[float, ...]:
        failures = self.ledger.backoff_of(job.name).failures
        expires_at = self.issued[job.name].certificate.expires_at if job.step is OrderStep.RENEW else 0.0
        return max(job.due_at, self.now), job.step.value, failures, expires_at

    def _needed_at(self, name: str) -> float:
        if self.is_renewal(name):
            return max(self.names[name], self.issued[name].renew_at(self.now))
        return self.names[name]

    def _turn_at(self, name: str) -> float:
        """Return when our own check and the other balancers let us order a name."""
        needed_at = self._needed_at(name)
        turn_at = needed_at + self.stagger_s
        if self.by_dns(name):
            return turn_at
        if needed_at <= self.now and name not in self.checks:
            return turn_at + CHECK_WITHIN_S
        if self.is_trial(name):
            # One balancer's trial tells the others enough, and each failure counts against all of them.
            turn_at += TURN_S * self.peers.get(name, Peers()).ahead
            return max(turn_at, self.ledger.trial_budget.room_at(TRIALS))
        return turn_at

    def _allowed_at(self, name: str) -> float:
        """Return when the back-offs allow the next request for a name."""
        backoff = self.ledger.backoff_of(name)
        if self.evidence(name) > backoff.evidence:
            return max(self.ledger.ca.until, backoff.asked_until)
        return max(self.ledger.ca.until, backoff.until)

    def _order_room_at(self, name: str) -> float:
        for_renewals = 0 if self.is_renewal(name) else self.settings.max_orders // 5
        return self.ledger.order_budget.room_at(self.order_rate, reserved=for_renewals)

    def _domain_room_at(self, name: str) -> float:
        """An open order counts, since it may yet succeed."""
        if self.is_renewal(name):
            return 0.0
        domain = domain_of(name)
        budget = self.ledger.domain_budgets.get(domain, Budget(at=self.now))
        open_orders = self._open_by_domain[domain]
        if open_orders >= self.domain_rate.size:
            return self.now + self.domain_rate.interval_s
        return budget.room_at(self.domain_rate, reserved=open_orders)

    # --- where a name stands ---------------------------------------------------------------------------------------

    def statuses(self) -> Iterator[NameStatus]:
        return map(self.status_of, self.names)

    def status_of(self, name: str) -> NameStatus:
        if covers(self._file_names, name):
            return NameStatus(name, State.FILE)
        if reason := why_not_ordered(name, self.settings):
            return NameStatus(name, State.SKIPPED, reason)
        served = self.served.get(name, CertificateFile(""))
        is_needed = self._needed_at(name) <= self.now
        failure = served.error or (self._failure(name) if is_needed else "")
        state = self._state(name, served, has_failed=bool(failure))
        next_at = None if self.error else max(self._order_job(name).due_at, self.now)
        if failure and self._is_being_retried(name):
            reason = f"a new attempt is running; the last one failed: {failure}"
            return NameStatus(name, state, reason, served.expires_at)
        if is_needed:
            check = self.checks.get(name, "")
            budget = self._spent_budget(name)
            reason = failure or ("" if state is State.VALID else self._delay(name))
            if earlier := self._earlier_ca(name):
                origin = f"the certificate in use is from the earlier CA at {earlier}"
                reason = f"{reason}; {origin}" if reason else origin
            return NameStatus(name, state, reason, served.expires_at, next_at, check if reason else "", budget)
        if not failure and name in self.not_redirected:
            return NameStatus(
                name, state, "the redirect to HTTPS waits for other balancers", served.expires_at, next_at
            )
        return NameStatus(name, state, failure, served.expires_at, next_at)

    def has_certificate(self, name: str) -> bool:
        return covers(self._served_names, name)

    def is_redirected(self, name: str) -> bool:
        """Return whether HAProxy's map has the name, and so sends its plain HTTP to HTTPS."""
        return covers(self._served_names - self.not_redirected, name)

    def held_names(self) -> frozenset[tuple[str, str]]:
        """Return the names that are skipped or wait for a budget, each with the reason."""
        held = set()
        for each in self.statuses():
            if each.state is State.SKIPPED:
                held.add((each.name, each.reason))
            elif each.budget:
                held.add((each.name, each.budget))
        return frozenset(held)

    def _state(self, name: str, served: CertificateFile, *, has_failed: bool) -> State:
        if served.expires_at is None:
            return State.FAILED if has_failed else State.PENDING
        overdue_at = served.expires_at
        if name in self.issued:
            overdue_at = min(overdue_at, self.issued[name].at_share(OVERDUE_AT))
        if self.now >= overdue_at:
            return State.OVERDUE
        if has_failed:
            return State.FAILED
        return State.PENDING if self._earlier_ca(name) else State.VALID

    def _earlier_ca(self, name: str) -> str:
        """Return the other CA whose certificate a name still has. Clients may not trust it, as with a staging CA."""
        if name not in self.issued or self.is_renewal(name):
            return ""
        return self.issued[name].directory

    def _failure(self, name: str) -> str:
        """Return what has gone wrong for a name that is needed now."""
        if reason := self.error or self.ledger.backoff_of(name).reason or self.ledger.ca.reason:
            return reason
        if self.is_trial(name) and self.now >= self.names[name] + CHECK_GRACE_S:
            return self.checks[name]
        return ""

    def _is_being_retried(self, name: str) -> bool:
        has_failed = bool(self.ledger.backoff_of(name).reason)
        can_go_on = not self.error and self._allowed_at(name) <= self.now
        return has_failed and name in self.ledger.orders and can_go_on

    def _delay(self, name: str) -> str:
        if not self.answers_challenges and not self.by_dns(name):
            return "HAProxy does not answer challenges yet"
        if order := self.ledger.orders.get(name):
            if order.dns_value and not order.is_published:
                return "the challenge's TXT record is not on all authoritative servers yet"
            return "the CA is working on the order"
        return self._spent_budget(name) or self.checks.get(name, "")

    def _spent_budget(self, name: str) -> str:
        if name in self.ledger.orders:
            return ""
        if self._domain_room_at(name) > self.now:
            return f"the budget of new names in {domain_of(name)} is spent (acme.max_new_names)"
        if self._order_room_at(name) > self.now:
            return "the budget of orders is spent (acme.max_orders)"
        return ""

    @cached_property
    def _file_names(self) -> frozenset[str]:
        valid = (each for each in self.files if (each.expires_at or 0) > self.now)
        return frozenset(name.lower() for each in valid for name in each.names)

    @cached_property
    def _served_names(self) -> frozenset[str]:
        return frozenset(name.lower() for file in (*self.files, *self.served.values()) for name in file.names)

    @cached_property
    def _open_by_domain(self) -> Counter[str]:
        return Counter(domain_of(name) for name in self.ledger.orders if not self.is_renewal(name))
