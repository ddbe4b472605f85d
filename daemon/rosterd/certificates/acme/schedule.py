"""Which names get a certificate, and what to ask of the CA next. Pure; times are seconds since 1970.

- A name has one certificate of its own, so one that fails holds up no other.
- An order advances in steps, between which other names have their turn.
- Open orders come first, then renewals, then new names with the fewest failures, in the order of the services.
- New names cannot spend the whole budget, so members that declare names without end stop no renewal.
- Balancers with one account may be given the same order, so each waits a little longer than the one before it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from typing import Final

from rosterd.certificates.acme.ledger import (
    HOUR_S,
    NEW_NAMES_WINDOW_S,
    ORDERS_WINDOW_S,
    Backoff,
    Ledger,
)
from rosterd.certificates.changes import Certificate, CertificateFile, covers
from rosterd.model import Balancers
from rosterd.settings import WILDCARD, ServiceSettings
from rosterd.settings.acme import AcmeSettings

STAGGER_S: Final = 5.0
MAX_BALANCERS: Final = 5
"""Let's Encrypt issues five certificates a week for one name."""

MAX_NAME: Final = 200
"""A name becomes a part of a file's name."""

RENEW_AT, RENEW_BY, OVERDUE_AT = 2 / 3, 4 / 5, 5 / 6
"""Shares of a lifetime: the renewal without the CA's advice, the latest one with it, and the alarm."""

MIN_AGE_S: Final = 6 * HOUR_S
"""A CA's advice or a wrong clock must not cause one renewal after the other."""

_RESERVED = frozenset(
    {"alt", "arpa", "corp", "example", "home", "internal", "invalid", "lan", "local", "localhost", "onion", "test"}
)
_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


def names_of(services: Iterable[ServiceSettings]) -> tuple[str, ...]:
    names = (name for service in services for name in (*service.hosts, *service.redirect_from))
    return tuple(dict.fromkeys(name.lower() for name in names))


def why_not_ordered(name: str, settings: AcmeSettings) -> str:
    """Return why a name is never sent to the CA; empty if it may be."""
    labels = name.split(".")
    if name.startswith(WILDCARD):
        return "a wildcard needs a DNS challenge: put its certificate into tls.certificates"
    if labels[-1].isdigit():
        return "it is an address"
    if len(name) > MAX_NAME:
        return f"it has more than {MAX_NAME} characters"
    if not all(map(_LABEL.fullmatch, labels)):
        return "it is not a valid DNS name"
    if settings.is_lets_encrypt and (len(labels) == 1 or labels[-1] in _RESERVED):
        return "it is not a public name, and Let's Encrypt certifies no others"
    return ""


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

    @property
    def renew_at(self) -> float:
        advised = self.advice.renew_at
        at = self.at_share(RENEW_AT) if advised is None else min(advised, self.at_share(RENEW_BY))
        left_s = self.certificate.expires_at - self.obtained_at
        return max(at, self.obtained_at + min(MIN_AGE_S, left_s / 2))


class State(Enum):
    """Where a name stands, the worst first."""

    OVERDUE = "overdue"
    FAILED = "failed"
    PENDING = "pending"
    SKIPPED = "skipped"
    VALID = "valid"
    FILE = "file"


class Step(Enum):
    """What to ask of the CA, the most urgent first."""

    CONTINUE = 0
    RENEW = 1
    ORDER = 2
    GET_ADVICE = 3


@dataclass(frozen=True, slots=True)
class Job:
    step: Step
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


@dataclass(frozen=True)
class Schedule:
    """All that decides the next step, at `now`."""

    settings: AcmeSettings
    now: float
    names: Mapping[str, float] = field(default_factory=dict)
    """The wanted names, each with the time since which it is wanted."""
    issued: Mapping[str, Issued] = field(default_factory=dict)
    ledger: Ledger = field(default_factory=Ledger)
    files: tuple[CertificateFile, ...] = ()
    """The operator's certificates."""
    served: Mapping[str, CertificateFile] = field(default_factory=dict)
    """The automatic certificates as HAProxy has them, by name."""
    stagger_s: float = 0.0
    thumbprint: str = ""
    error: str = ""
    """Why the account key or the store cannot be used."""
    answers_challenges: bool = True

    def next_job(self) -> Job | None:
        """Return the most urgent job that is due, or else the first to become due."""
        if self.error or not self.answers_challenges:
            return None
        return min(self._jobs(), key=self._urgency, default=None)

    def statuses(self) -> Iterator[NameStatus]:
        return map(self.status_of, self.names)

    def status_of(self, name: str) -> NameStatus:
        if covers(self._file_names, name):
            return NameStatus(name, State.FILE)
        if reason := why_not_ordered(name, self.settings):
            return NameStatus(name, State.SKIPPED, reason)
        job, issued, served = self._order_job(name), self.issued.get(name), self.served.get(name, CertificateFile(""))
        failure = self._failure(name, served)
        if served.expires_at is None:
            state = State.FAILED if failure else State.PENDING
        elif self.now >= (min(issued.at_share(OVERDUE_AT), served.expires_at) if issued else served.expires_at):
            state = State.OVERDUE
        else:
            state = State.FAILED if failure else State.VALID
        reason = failure or ("" if state is State.VALID else self._delay(job))
        return NameStatus(name, state, reason, served.expires_at, None if self.error else job.due_at)

    def has_certificate(self, name: str) -> bool:
        """Return whether HAProxy has one for the name, and so redirects it to HTTPS."""
        files = (*self.files, *self.served.values())
        return covers({each.lower() for file in files for each in file.names}, name)

    def held_names(self) -> frozenset[tuple[str, str]]:
        """Return the names that are skipped or wait for the budget, each with the reason."""
        held = (each for each in self.statuses() if each.state is State.SKIPPED or self._is_over_budget(each))
        return frozenset((each.name, each.reason) for each in held)

    def is_renewal(self, name: str) -> bool:
        """A certificate of another CA is replaced at once, and the new CA counts its name as a new one."""
        return name in self.issued and self.issued[name].directory == self.settings.directory

    def max_delay_s(self, name: str) -> float:
        """Return the longest back-off of a name: a renewal gets ten attempts, however short its lifetime."""
        issued = self.issued.get(name)
        return issued.lifetime_s / 30 if issued and self.now < issued.certificate.expires_at else float("inf")

    def _jobs(self) -> Iterator[Job]:
        for name in self.names:
            if covers(self._file_names, name) or why_not_ordered(name, self.settings):
                continue
            yield self._order_job(name)
            if self.is_renewal(name) and self.now < self.issued[name].renew_at:
                yield Job(Step.GET_ADVICE, name, max(self.issued[name].advice.ask_at, self.ledger.ca.until))

    def _order_job(self, name: str) -> Job:
        allowed_at = self.ledger.allowed_at(name)
        if order := self.ledger.orders.get(name):
            return Job(Step.CONTINUE, name, max(allowed_at, order.poll_at))
        step = Step.RENEW if self.is_renewal(name) else Step.ORDER
        return Job(step, name, max(max(self._needed_at(name), allowed_at) + self.stagger_s, self._budget_at(name)))

    def _needed_at(self, name: str) -> float:
        return max(self.names[name], self.issued[name].renew_at if self.is_renewal(name) else 0.0)

    def _urgency(self, job: Job) -> tuple[float, ...]:
        failures = self.ledger.backoffs.get(job.name, Backoff()).failures
        expires_at = self.issued[job.name].certificate.expires_at if job.step is Step.RENEW else 0.0
        return max(job.due_at, self.now), job.step.value, failures, expires_at

    def _is_over_budget(self, status: NameStatus) -> bool:
        name = status.name
        is_waiting = status.state in {State.PENDING, State.OVERDUE} and name not in self.ledger.orders
        return is_waiting and self._needed_at(name) <= self.now < self._budget_at(name)

    def _budget_at(self, name: str) -> float:
        """Return when the budget allows an order for this name."""
        limit = self.settings.max_orders
        if self.is_renewal(name):
            return _room_at(self.ledger.ordered_at, limit, ORDERS_WINDOW_S)
        return max(_room_at(self.ledger.ordered_at, limit - limit // 5, ORDERS_WINDOW_S), self._domain_room_at(name))

    def _domain_room_at(self, name: str) -> float:
        return _room_at(self._new_by_domain.get(_domain(name), ()), self.settings.max_new_names, NEW_NAMES_WINDOW_S)

    def _failure(self, name: str, served: CertificateFile) -> str:
        """Return what has gone wrong for a name. The CA's outage concerns only names that need it now."""
        is_needed = self._needed_at(name) <= self.now
        own = self.ledger.backoffs.get(name, Backoff()).reason
        return served.error or ((self.error or own or self.ledger.ca.reason) if is_needed else "")

    def _delay(self, job: Job) -> str:
        if not self.answers_challenges:
            return "HAProxy does not answer challenges yet"
        if job.step is Step.CONTINUE:
            return "the CA is working on the order"
        if job.step is Step.ORDER and self._domain_room_at(job.name) > self.now:
            return f"the budget of new names in {_domain(job.name)} is spent (acme.max_new_names)"
        return "the budget of orders is spent (acme.max_orders)" if self._budget_at(job.name) > self.now else ""

    @cached_property
    def _file_names(self) -> frozenset[str]:
        valid = (each for each in self.files if (each.expires_at or 0) > self.now)
        return frozenset(name.lower() for each in valid for name in each.names)

    @cached_property
    def _new_by_domain(self) -> Mapping[str, list[float]]:
        """The times of each domain's new names. An open order counts, since it may yet succeed."""
        ordered = {name: each.placed_at for name, each in self.ledger.orders.items() if not self.is_renewal(name)}
        found: dict[str, list[float]] = {}
        for name, at in {**self.ledger.first_issued_at, **ordered}.items():
            found.setdefault(_domain(name), []).append(at)
        return found


def _domain(name: str) -> str:
    """Below a suffix such as co.uk this is wider than the registered domain, so the budget errs on the safe side."""
    return ".".join(name.split(".")[-2:])


def _room_at(times: Iterable[float], limit: int, window_s: float) -> float:
    """Return from when the last `window_s` seconds hold fewer than `limit` of these times."""
    latest = sorted(times)[-limit:]
    return latest[0] + window_s if len(latest) == limit else 0.0
