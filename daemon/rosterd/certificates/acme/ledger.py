"""What a balancer remembers of its dealings with one CA: open orders, back-offs and the spent budgets. Pure.

The ledger is stored, so that a restart neither repeats an order nor forgets to wait. Times are seconds since 1970.
"""

from collections.abc import Container, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Final, Self

from rosterd.certificates.acme.budget import Budget
from rosterd.errors import RosterdError

HOUR_S: Final = 3600.0
DAY_S: Final = 24 * HOUR_S
WEEK_S: Final = 7 * DAY_S

MAX_POLL_S: Final = 30.0
"""An open order is polled at least this often. Its `Retry-After` is only an estimate, and may be a whole day."""


class Scope(Enum):
    """Whom a failure concerns."""

    NAME = auto()
    CA = auto()
    UNKNOWN = auto()
    """Such as an internal error or the account's rate limit: the name waits, and all others wait for up to an hour."""


class Failure(RosterdError):
    """A step of an order has failed; the text is the reason."""

    def __init__(self, reason: str, scope: Scope, retry_after_s: float = 0.0) -> None:
        super().__init__(reason)
        self.scope = scope
        self.retry_after_s = retry_after_s


@dataclass(frozen=True, slots=True)
class Backoff:
    """Failures in a row, and the reason of the last. `own_until` is our delay, `asked_until` the CA's `Retry-After`."""

    failures: int = 0
    reason: str = ""
    own_until: float = 0.0
    asked_until: float = 0.0
    evidence: int = 0
    """`Schedule.evidence` at the time of the failed order."""

    @property
    def until(self) -> float:
        return max(self.own_until, self.asked_until)


@dataclass(frozen=True, slots=True)
class Order:
    """An order that the CA has accepted, and the private key of the certificate to come."""

    url: str
    key: str = field(repr=False)
    placed_at: float
    poll_at: float = 0.0
    is_answered: bool = False
    """Whether the CA has been asked to validate the name."""
    evidence: int = 0
    is_trial: bool = False
    """Whether it was placed although the name had failed our own check."""
    dns_value: str = ""
    """The value of the TXT record, for a DNS challenge."""
    added_at: float | None = None
    """When the hook has first added that record."""
    repeats: int = 0
    """How often the hook has added it again."""
    was_seen: bool = False
    """Whether the last lookup has found it on the authoritative servers."""
    is_published: bool = False
    """Whether the wait for the authoritative servers is over."""
    answered_at: float = 0.0
    finalized_at: float = 0.0

    @property
    def waiting_since(self) -> float:
        """When the CA got its present task: the order, the validation, or the certificate."""
        return max(self.placed_at, self.answered_at, self.finalized_at)

    def without_record(self) -> Self:
        return replace(self, added_at=None, repeats=0, was_seen=False, is_published=False)


@dataclass(frozen=True, slots=True)
class Record:
    """A TXT record that may exist. It is stored before it is added, so that it is removed after a crash too."""

    zone: str
    name: str
    value: str
    created_at: float
    remove_at: float = 0.0
    """The next attempt, after a removal has failed."""


@dataclass(frozen=True, slots=True)
class OrderLedger:
    """The dealings with the CA at `directory`; `account` is a digest of the account's key and settings."""

    directory: str = ""
    account: str = ""
    ca: Backoff = field(default_factory=Backoff)
    backoffs: Mapping[str, Backoff] = field(default_factory=dict)
    orders: Mapping[str, Order] = field(default_factory=dict)
    collisions: Mapping[str, int] = field(default_factory=dict)
    """For each name, how many orders in a row another balancer has finalized."""
    order_budget: Budget = field(default_factory=Budget)
    trial_budget: Budget = field(default_factory=Budget)
    domain_budgets: Mapping[str, Budget] = field(default_factory=dict)
    records: Mapping[str, Record] = field(default_factory=dict)
    """By value."""

    def of_account(self, account: str) -> Self:
        """Return the ledger to go on with. A change of the account may be the remedy, so it ends our own delays."""
        if account == self.account:
            return self
        return replace(self.without_delays(), account=account, orders={})

    def without_delays(self) -> Self:
        """Return the ledger without our own delays. Those that the CA has asked for stay."""
        backoffs = {name: replace(each, own_until=0.0) for name, each in self.backoffs.items()}
        records = {value: replace(each, remove_at=0.0) for value, each in self.records.items()}
        ca = replace(self.ca, own_until=0.0)
        return replace(self, ca=ca, backoffs=backoffs, trial_budget=Budget(), records=records)

    def backoff_of(self, name: str) -> Backoff:
        return self.backoffs.get(name, _NO_BACKOFF)

    def ca_responded(self) -> Self:
        return replace(self, ca=Backoff())

    def with_order(self, name: str, order: Order) -> Self:
        return replace(self.ca_responded(), orders={**self.orders, name: order})

    def without_order(self, name: str) -> Self:
        return replace(self.ca_responded(), orders=without(self.orders, name))

    def with_record(self, record: Record) -> Self:
        return replace(self, records={**self.records, record.value: record})

    def without_record(self, record: Record) -> Self:
        """An order that is resumed, because its name has returned, has to add the record again."""
        orders = {
            name: each.without_record() if each.dns_value == record.value else each
            for name, each in self.orders.items()
        }
        return replace(self, records=without(self.records, record.value), orders=orders)

    def pruned(self, wanted: Container[str], now: float) -> Self:
        """Forget what has no effect any more. A name that is gone for a moment keeps its order and its back-off."""
        before = now - DAY_S
        return replace(
            self,
            backoffs={name: each for name, each in self.backoffs.items() if name in wanted or each.until > before},
            orders={name: _due_soon(each, now) for name, each in self.orders.items() if each.placed_at > now - WEEK_S},
            collisions={name: each for name, each in self.collisions.items() if name in wanted},
            order_budget=_not_after(self.order_budget, now),
            trial_budget=_not_after(self.trial_budget, now),
            domain_budgets={
                domain: _not_after(each, now) for domain, each in self.domain_budgets.items() if each.at > now - WEEK_S
            },
        )


_NO_BACKOFF: Final = Backoff()


def without[T](mapping: Mapping[str, T], name: str) -> dict[str, T]:
    return {other: each for other, each in mapping.items() if other != name}


def _due_soon(order: Order, now: float) -> Order:
    """A later time was stored by an earlier release, or before the clock was set back."""
    return replace(order, poll_at=min(order.poll_at, now + MAX_POLL_S))


def _not_after(budget: Budget, now: float) -> Budget:
    """A clock that was set back must not stop the refill."""
    return Budget(budget.spent, min(budget.at, now))
