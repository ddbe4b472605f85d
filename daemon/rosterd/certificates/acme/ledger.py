"""What a balancer remembers of its dealings with the CA: open orders, back-offs and the spent budget. Pure.

The ledger is stored, so that a restart neither repeats an order nor forgets to wait. Times are seconds since 1970.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Final, Self

from rosterd.errors import RosterdError

HOUR_S: Final = 3600.0
DAY_S: Final = 24 * HOUR_S

ORDERS_WINDOW_S: Final = 3 * HOUR_S
NEW_NAMES_WINDOW_S: Final = 7 * DAY_S
"""The periods of the budget, which are those of Let's Encrypt's limits."""

NAME_DELAYS_S: Final = (120.0, 480.0, 1800.0, 2 * HOUR_S, 6 * HOUR_S, 12 * HOUR_S)
"""Delays after the failures of a name: four attempts in the first hour, where Let's Encrypt allows five."""

CA_DELAYS_S: Final = (5.0, 15.0, 60.0, 300.0, 900.0, HOUR_S)
"""Delays after failures that concern all names."""

MAX_RETRY_AFTER_S: Final = 7 * DAY_S


class Scope(Enum):
    """Whom a failure concerns."""

    NAME = auto()
    CA = auto()
    UNKNOWN = auto()
    """Such as an internal error or a rate limit: the name waits, and all others wait for up to an hour."""


class Failure(RosterdError):
    """A request to the CA has failed; the text is the reason."""

    def __init__(self, reason: str, scope: Scope, retry_after_s: float = 0.0) -> None:
        super().__init__(reason)
        self.scope, self.retry_after_s = scope, retry_after_s


@dataclass(frozen=True, slots=True)
class Backoff:
    """Failures in a row, and the reason of the last. `own_until` is our delay, `asked_until` the CA's `Retry-After`."""

    failures: int = 0
    reason: str = ""
    own_until: float = 0.0
    asked_until: float = 0.0

    @property
    def until(self) -> float:
        return max(self.own_until, self.asked_until)

    def after(self, reason: str, now: float, delays_s: tuple[float, ...], retry_after_s: float = 0.0) -> Backoff:
        """Return the back-off after one more failure."""
        delay_s = delays_s[min(self.failures, len(delays_s) - 1)]
        return Backoff(self.failures + 1, reason, now + delay_s, now + min(retry_after_s, MAX_RETRY_AFTER_S))


@dataclass(frozen=True, slots=True)
class Order:
    """An order that the CA has accepted, and the private key of the certificate to come."""

    url: str
    key: str = field(repr=False)
    placed_at: float
    poll_at: float = 0.0
    is_answered: bool = False
    """Whether the CA has been asked to validate the name."""


@dataclass(frozen=True, slots=True)
class Ledger:
    """The dealings with the CA at `directory`; `account` is a digest of the account's key and settings."""

    directory: str = ""
    account: str = ""
    ca: Backoff = field(default_factory=Backoff)
    backoffs: Mapping[str, Backoff] = field(default_factory=dict)
    orders: Mapping[str, Order] = field(default_factory=dict)
    ordered_at: tuple[float, ...] = ()
    first_issued_at: Mapping[str, float] = field(default_factory=dict)

    def of_account(self, directory: str, account: str) -> Ledger:
        """Return the ledger to go on with. A change of the account may be the remedy, so it ends our own delays."""
        if directory != self.directory:
            return Ledger(directory, account)
        return self if account == self.account else replace(self.without_delays(), account=account, orders={})

    def without_delays(self) -> Self:
        """Return the ledger without our own delays. Those that the CA has asked for stay."""
        backoffs = {name: replace(each, own_until=0.0) for name, each in self.backoffs.items()}
        return replace(self, ca=replace(self.ca, own_until=0.0), backoffs=backoffs)

    def allowed_at(self, name: str) -> float:
        """Return when the back-offs allow the next request for a name."""
        return max(self.ca.until, self.backoffs.get(name, Backoff()).until)

    def ca_responded(self) -> Self:
        return replace(self, ca=Backoff())

    def charged(self, now: float) -> Self:
        """Count an order. This precedes the request, whose response may be lost."""
        return replace(self, ordered_at=(*self.ordered_at, now))

    def with_order(self, name: str, order: Order | None) -> Self:
        """Note the CA's response about an order; None drops it."""
        others = {other: each for other, each in self.orders.items() if other != name}
        return replace(self.ca_responded(), orders=others if order is None else {**others, name: order})

    def issued(self, name: str, now: float, *, is_first: bool) -> Self:
        backoffs = {other: each for other, each in self.backoffs.items() if other != name}
        first = {**self.first_issued_at, name: now} if is_first else self.first_issued_at
        return replace(self.with_order(name, None), backoffs=backoffs, first_issued_at=first)

    def failed(self, name: str, failure: Failure, now: float, max_delay_s: float) -> Self:
        """Note a failure. The name's order stays open unless the CA has refused it."""
        reason, asked_s = str(failure), failure.retry_after_s
        if failure.scope is Scope.CA:
            return replace(self, ca=self.ca.after(reason, now, CA_DELAYS_S, asked_s))
        delays_s = tuple(min(each, max_delay_s) for each in NAME_DELAYS_S)
        backoffs = {**self.backoffs, name: self.backoffs.get(name, Backoff()).after(reason, now, delays_s, asked_s)}
        if failure.scope is Scope.NAME:
            return replace(self.with_order(name, None), backoffs=backoffs)
        return replace(self, backoffs=backoffs, ca=self.ca.after(reason, now, CA_DELAYS_S, min(asked_s, HOUR_S)))

    def collided(self, name: str, now: float, max_delay_s: float) -> Self:
        """Note that another balancer has finalized the order. Only a repetition waits, or it would spend the budget."""
        failure = Failure("the CA's certificate is for another balancer's key", Scope.NAME)
        return self.failed(name, failure, now, max_delay_s if name in self.backoffs else 0.0)

    def pruned(self, wanted: Container[str], now: float) -> Self:
        """Forget what has no effect any more. A name that is gone for a moment keeps its order and its back-off."""
        before = now - DAY_S
        return replace(
            self,
            backoffs={name: each for name, each in self.backoffs.items() if name in wanted or each.until > before},
            orders={name: each for name, each in self.orders.items() if each.placed_at > now - MAX_RETRY_AFTER_S},
            ordered_at=tuple(at for at in self.ordered_at if at > now - ORDERS_WINDOW_S),
            first_issued_at={name: at for name, at in self.first_issued_at.items() if at > now - NEW_NAMES_WINDOW_S},
        )
