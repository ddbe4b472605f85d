"""What each step of an order does to the ledger: what it costs, and how long its failure delays the next one. Pure."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from rosterd.certificates.acme.budget import Budget
from rosterd.certificates.acme.ledger import (
    DAY_S,
    HOUR_S,
    WEEK_S,
    Backoff,
    Failure,
    Order,
    OrderLedger,
    Record,
    Scope,
    without,
)
from rosterd.certificates.acme.names import domain_of
from rosterd.certificates.acme.schedule import MAX_BALANCERS, TRIALS, TURN_S, Schedule
from rosterd.settings import WILDCARD

NAME_DELAYS_S: Final = (120.0, 480.0, 1800.0, 2 * HOUR_S, 6 * HOUR_S, 12 * HOUR_S)
"""Delays after the failures of a name: four attempts in the first hour, where Let's Encrypt allows five."""

QUICK_ATTEMPTS: Final = 4
"""The attempts for a name that all balancers together may make before they take turns."""

CA_DELAYS_S: Final = (5.0, 15.0, 60.0, 300.0, 900.0, HOUR_S)
"""Delays after failures that concern all names."""

TRUSTED_RETRY_AFTERS: Final = 3
"""For this many failures in a row, the CA's `Retry-After` replaces our own delay; then the longer one holds."""

LOOK_UP_EVERY_S: Final = 1.0
ANYCAST_S: Final = 5.0
"""The CA may reach other instances of a name server than we do, which need a moment more."""

ADD_AGAIN_AFTER_S: Final = 20.0
"""A record that no server has by then is added again. The time doubles with each repeat."""

MAX_COLLISIONS: Final = 2 * MAX_BALANCERS


def charged(schedule: Schedule, name: str) -> OrderLedger:
    """Count an order. This precedes the request, whose response may be lost."""
    ledger = schedule.ledger
    now = schedule.now
    ledger = replace(ledger, order_budget=ledger.order_budget.charged(now, schedule.order_rate))
    if schedule.is_trial(name):
        ledger = replace(ledger, trial_budget=ledger.trial_budget.charged(now, TRIALS))
    return ledger


def placed(schedule: Schedule, name: str, order: Order) -> OrderLedger:
    """Note a new order, with what was known about its name."""
    order = replace(order, evidence=schedule.evidence(name), is_trial=schedule.is_trial(name))
    return schedule.ledger.with_order(name, order)


def issued(schedule: Schedule, name: str) -> OrderLedger:
    """Note a certificate that the schedule does not have yet."""
    ledger = _validated(schedule, name)
    ledger = replace(ledger, collisions=without(ledger.collisions, name))
    if schedule.is_renewal(name):
        return ledger
    domain = domain_of(name)
    budget = ledger.domain_budgets.get(domain, Budget()).charged(schedule.now, schedule.domain_rate)
    return replace(ledger, domain_budgets={**ledger.domain_budgets, domain: budget})


def collided(schedule: Schedule, name: str) -> OrderLedger:
    """Note that another balancer has finalized the order, which the CA had given to both.

    The next order follows at once, and is free: the name is validated, and to the CA it is now a renewal.
    """
    collisions = schedule.ledger.collisions.get(name, 0) + 1
    if collisions > MAX_COLLISIONS:
        return failed(schedule, name, Failure("the CA keeps returning certificates for another key", Scope.NAME))
    ledger = _validated(schedule, name)
    budget = ledger.order_budget.refunded(schedule.now, schedule.order_rate)
    return replace(ledger, order_budget=budget, collisions={**ledger.collisions, name: collisions})


def failed(schedule: Schedule, name: str, failure: Failure) -> OrderLedger:
    """Note a failure. The name's order stays open unless the CA has refused it."""
    ledger = schedule.ledger
    now = schedule.now
    if failure.scope is Scope.CA:
        return replace(ledger, ca=_after(ledger.ca, failure, now, _nth(CA_DELAYS_S, ledger.ca.failures)))

    before = ledger.backoff_of(name)
    order = ledger.orders.get(name)
    delay_s = min(_name_delay_s(before.failures, failure.scope, schedule.balancers), schedule.max_delay_s(name))
    evidence = schedule.evidence(name) if order is None else order.evidence
    backoffs = {**ledger.backoffs, name: replace(_after(before, failure, now, delay_s), evidence=evidence)}
    if failure.scope is Scope.NAME:
        return replace(ledger.without_order(name), backoffs=backoffs)

    ca = _after(ledger.ca, failure, now, _nth(CA_DELAYS_S, ledger.ca.failures))
    return replace(ledger, backoffs=backoffs, ca=replace(ca, asked_until=min(ca.asked_until, now + HOUR_S)))


def record_for(schedule: Schedule, name: str, order: Order) -> Record | None:
    """Return the TXT record that an order waits for."""
    if not order.dns_value or order.is_published or order.is_answered:
        return None
    record_name = f"_acme-challenge.{name.removeprefix(WILDCARD)}"
    return Record(schedule.settings.zone_of(name), record_name, order.dns_value, order.placed_at)


def seems_lost(schedule: Schedule, order: Order, servers: Mapping[str, bool]) -> bool:
    """Return whether to add the order's record again.

    Some providers replace all values of a name at once, so that another balancer's change can undo ours.
    """
    if order.added_at is None or not servers or any(servers.values()):
        return False
    return schedule.now >= order.added_at + ADD_AGAIN_AFTER_S * 2.0**order.repeats


def after_lookup(schedule: Schedule, order: Order, record: Record, servers: Mapping[str, bool]) -> Order:
    """Return the order after a look at the servers that respond. Raises `Failure` if they lack the record for too long.

    The CA is asked once two lookups in a row have found the record. Where no server responds, a firewall may block
    our queries, and the CA is asked after the longest wait.
    """
    lacking = [address for address, has_it in servers.items() if not has_it]
    wait_s = schedule.settings.dns_wait_s
    is_late = order.added_at is not None and schedule.now >= order.added_at + wait_s
    if lacking and is_late:
        what = f"the name server {lacking[0]} lacks the TXT record {record.name} after {wait_s:g} s"
        remedy = "check that the provider serves this zone and accepts the credentials, or raise acme.dns_wait_s"
        raise Failure(f"{what}: {remedy}; with split DNS, set acme.resolvers", Scope.NAME)
    is_seen = bool(servers) and not lacking
    if is_seen and not order.was_seen:
        return replace(order, was_seen=True, poll_at=schedule.now + ANYCAST_S)
    if is_seen or is_late:
        return replace(order, is_published=True, poll_at=schedule.now)
    return replace(order, was_seen=False, poll_at=max(order.poll_at, schedule.now + LOOK_UP_EVERY_S))


def _validated(schedule: Schedule, name: str) -> OrderLedger:
    """Close an order that has led to a certificate. A trial that succeeds makes room for the next one."""
    ledger = schedule.ledger
    if ledger.orders[name].is_trial:
        ledger = replace(ledger, trial_budget=ledger.trial_budget.refunded(schedule.now, TRIALS))
    return replace(ledger.without_order(name), backoffs=without(ledger.backoffs, name))


def _name_delay_s(earlier_failures: int, scope: Scope, balancers: int) -> float:
    if scope is Scope.UNKNOWN:  # it may be over in a moment, and is no failed validation
        return _nth((*CA_DELAYS_S[:2], *NAME_DELAYS_S), earlier_failures)
    # The CA counts the failed validations of all balancers together, by the hour and by the day.
    if earlier_failures >= len(NAME_DELAYS_S) - 1:
        return min(NAME_DELAYS_S[-1] * balancers, 3 * DAY_S)
    delay_s = NAME_DELAYS_S[earlier_failures]
    next_attempt = earlier_failures + 2
    if next_attempt * balancers > QUICK_ATTEMPTS:
        return max(delay_s, TURN_S * balancers)
    return delay_s


def _after(before: Backoff, failure: Failure, now: float, delay_s: float) -> Backoff:
    """Return the back-off after one more failure."""
    if failure.retry_after_s and before.failures < TRUSTED_RETRY_AFTERS:
        delay_s = 0.0
    return Backoff(before.failures + 1, str(failure), now + delay_s, now + min(failure.retry_after_s, WEEK_S))


def _nth(delays_s: tuple[float, ...], number: int) -> float:
    return delays_s[min(number, len(delays_s) - 1)]
