"""What is ordered when: the schedule and the ledger together, in virtual time."""

from collections import Counter
from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.certificates.acme import outcomes
from rosterd.certificates.acme.budget import Budget
from rosterd.certificates.acme.ledger import DAY_S, HOUR_S, Failure, Order, OrderLedger, Scope
from rosterd.certificates.acme.names import why_not_ordered
from rosterd.certificates.acme.schedule import Advice, Issued, OrderStep, Peers, Schedule, State, stagger_s
from rosterd.certificates.changes import Certificate, CertificateFile
from rosterd.model import Balancer, Balancers
from rosterd.settings.acme import AcmeSettings

DEFAULT = AcmeSettings(enabled=True)
PRIVATE = AcmeSettings(enabled=True, directory="https://ca.internal/dir")
NOW = 1_800_000_000.0
A, B = "a.example.org", "b.example.org"


def issued(name, at, days=90, advised=None, directory=DEFAULT.directory):
    certificate = Certificate((name,), at, at + days * DAY_S, "", 0, b"")
    return Issued(certificate, directory, at, Advice(advised, float("inf")))


def schedule(*names, certificates=(), **changes):
    by_name = {each.certificate.names[0]: each for each in certificates}
    served = {name: CertificateFile("", (name,), each.certificate.expires_at) for name, each in by_name.items()}
    checks = dict.fromkeys(names, "")
    return replace(Schedule(DEFAULT, NOW, dict.fromkeys(names, NOW), by_name, served=served, checks=checks), **changes)


def after_failure(state, name, scope=Scope.NAME, retry_after_s=0.0):
    return replace(state, ledger=outcomes.failed(state, name, Failure("no", scope, retry_after_s)))


def with_order(state, name):
    state = replace(state, ledger=outcomes.charged(state, name))
    return replace(state, ledger=outcomes.placed(state, name, Order("", "", state.now)))


def orders_within(days, state, fails=lambda _: False):
    """Follow the schedule with a CA that responds at once; yield time, step and name of each order."""
    while (job := state.next_job()) and (now := max(job.due_at, state.now)) < NOW + days * DAY_S:
        yield now, job.step, job.name
        state = with_order(replace(state, now=now, ledger=state.ledger.pruned(state.names, now)), job.name)
        if fails(job.name):
            state = after_failure(state, job.name)
        else:
            certificates = {**state.issued, job.name: issued(job.name, now)}
            state = replace(state, ledger=outcomes.issued(state, job.name), issued=certificates)


@pytest.mark.parametrize("name", ["localhost", "a.localhost", "a.test", "db.internal", "nas.local", "intranet"])
def test_private_names_go_only_to_a_private_ca(name):
    staging = AcmeSettings(enabled=True, directory="https://acme-staging-v02.api.letsencrypt.org/directory")
    assert schedule(name).next_job() is schedule(name, settings=staging).next_job() is None
    assert schedule(name).status_of(name).state is State.SKIPPED
    assert schedule(name, settings=PRIVATE).next_job().name == name


@pytest.mark.parametrize(
    "name", ["*.example.org", "192.0.2.1", "a..org", "a-.org", f"{'a' * 64}.org", "a." * 100 + "org"]
)
def test_names_that_no_ca_is_asked_for(name):
    assert why_not_ordered(name, DEFAULT)
    assert why_not_ordered(name, PRIVATE)


def test_file_covers_a_name_until_it_expires():
    state = schedule(A, files=(CertificateFile("own.pem", ("*.Example.org",), NOW + 1),))
    assert (state.next_job(), state.status_of(A).state) == (None, State.FILE)
    assert replace(state, now=NOW + 1).next_job().name == A


@pytest.mark.parametrize("obstacle", [{"answers_challenges": False}, {"error": "the disk is full"}])
def test_nothing_is_ordered_that_cannot_succeed(obstacle):
    assert schedule(A, **obstacle).next_job() is None
    assert schedule(A, **obstacle).status_of(A).reason


@pytest.mark.parametrize(("advised_day", "day"), [(None, 60), (30, 30), (65, 65), (200, 72), (-1, 0.25)], ids=str)
def test_time_of_renewal(advised_day, day):
    certificate = issued(A, NOW, advised=advised_day and NOW + advised_day * DAY_S)
    assert schedule(A, certificates=[certificate]).next_job().due_at == pytest.approx(NOW + day * DAY_S, abs=1)


def test_certificate_of_another_ca_is_replaced_at_once():
    job = schedule(A, certificates=[issued(A, NOW, directory=PRIVATE.directory)]).next_job()
    assert (job.step, job.due_at) == (OrderStep.ORDER, NOW)


@pytest.mark.parametrize("days", [90, 6])
def test_failing_renewal_is_retried_and_overdue_before_it_expires(days):
    state = schedule(A, certificates=[issued(A, NOW, days)])
    assert len(list(orders_within(days, state, fails=lambda _: True))) >= 10
    states = [replace(state, now=NOW + share * days * DAY_S).status_of(A).state for share in (0.8, 0.85, 2)]
    assert states == [State.VALID, State.OVERDUE, State.OVERDUE]


def test_failing_name_stays_below_the_limit_of_validations_and_holds_up_no_other():
    orders = list(orders_within(30, schedule(A, B), fails=lambda name: name == A))
    assert [at for at, _, name in orders if name == B] == [NOW]
    assert sum(at < NOW + HOUR_S for at, _, name in orders if name == A) == 4
    assert len(orders) < 70


@pytest.mark.parametrize("fails", [False, True])
def test_endless_names_stay_within_the_budget_and_delay_no_renewal(fails):
    old = [issued(f"old{number}.example.com", NOW - 60 * DAY_S + HOUR_S) for number in range(10)]
    new = [f"new{number}.example{number % 2}.org" for number in range(100)]
    state = schedule(*new, *(each.certificate.names[0] for each in old), certificates=old)
    orders = list(orders_within(0.5, state, fails=lambda name: fails and name.startswith("new")))
    times = [at for at, _, _ in orders]
    assert all(number < 50 + (at - NOW) / 216 for number, at in enumerate(times))
    assert times[40] == pytest.approx(NOW + 216, abs=1)
    assert [at for at, step, _ in orders if step is OrderStep.RENEW] == [pytest.approx(NOW + HOUR_S, abs=1)] * 10
    by_domain = Counter(name.partition(".")[2] for _, step, name in orders if step is OrderStep.ORDER)
    assert len(orders) > 50
    assert fails or by_domain == {"example0.org": 42, "example1.org": 42}


def test_next_attempt_of_an_open_order_is_not_in_the_past():
    assert with_order(schedule(A), A).status_of(A).next_at == NOW


def test_open_orders_count_as_new_names():
    ledger = OrderLedger().with_order(A, Order("", "", NOW, poll_at=NOW + 1))
    state = schedule(A, B, ledger=ledger, settings=AcmeSettings(enabled=True, max_new_names=1))
    assert (state.next_job().step, state.status_of(B).next_at) == (OrderStep.CONTINUE, NOW + 7 * DAY_S)
    ((name, reason),) = state.held_names()
    assert (name, "max_new_names" in reason) == (B, True)


@pytest.mark.parametrize(("scope", "other_s"), [(Scope.NAME, 0), (Scope.UNKNOWN, HOUR_S), (Scope.CA, DAY_S)], ids=str)
def test_retry_after_outlasts_a_retry_and_a_new_account(scope, other_s):
    ledger = after_failure(schedule(A, B), A, scope, DAY_S).ledger
    for each in ledger, ledger.without_delays(), ledger.of_account("second"), ledger.pruned((), NOW + 1):
        state = schedule(A, B, ledger=each, peers={A: Peers(having=1)})
        assert (state.status_of(A).next_at, state.status_of(B).next_at) == (NOW + DAY_S, NOW + other_s)


def test_short_retry_after_is_followed_but_not_without_end():
    state, delays = schedule(A), []
    for _ in range(4):
        state = after_failure(state, A, Scope.UNKNOWN, 2.0)
        delays.append(state.next_job().due_at - NOW)
    assert delays == [2, 2, 2, 480]


def test_collisions_are_free_but_not_endless():
    state, delays = schedule(A), []
    for _ in range(outcomes.MAX_COLLISIONS + 1):
        state = with_order(state, A)
        state = replace(state, ledger=outcomes.collided(state, A))
        delays.append(state.next_job().due_at - NOW)
    assert (set(delays[:-1]), delays[-1], state.ledger.order_budget.spent) == ({0}, 120, 1)


def test_check_that_flaps_brings_one_attempt_forward():
    failing, passing = {A: "wrong"}, {A: ""}
    state = after_failure(with_order(schedule(A, checks=failing), A), A)
    assert (state.next_job().due_at, replace(state, checks=passing).next_job().due_at) == (NOW + 120, NOW)
    state = after_failure(with_order(replace(state, checks=passing), A), A)
    assert {replace(state, checks=each).next_job().due_at for each in (failing, passing)} == {NOW + 480}


def test_renewal_needs_no_check():
    ledger = OrderLedger(trial_budget=Budget(100, NOW))
    for checks in {}, {A: "wrong"}:
        state = schedule(A, certificates=[issued(A, NOW - 70 * DAY_S)], checks=checks, ledger=ledger)
        assert state.next_job().due_at <= NOW + 30


def test_spent_budget_is_named_beside_a_failure():
    state = after_failure(schedule(A, ledger=OrderLedger(order_budget=Budget(45, NOW))), A)
    status = state.status_of(A)
    assert (status.reason, "max_orders" in status.budget, status.next_at) == ("no", True, NOW + 6 * 216)
    assert not replace(state, settings=AcmeSettings(enabled=True, max_orders=100)).status_of(A).budget


def test_clock_that_is_a_year_fast_renews_by_age_and_recovers():
    certificate = replace(issued(A, NOW), obtained_at=NOW + 365 * DAY_S)
    assert certificate.renew_at(NOW + 365 * DAY_S) == NOW + 425 * DAY_S
    assert certificate.renew_at(NOW) == NOW + 60 * DAY_S


def test_balancers_take_turns():
    all_ = [Balancer(f"b{number}", ip_address(f"10.0.0.{number}")) for number in range(1, 8)]
    delays = [stagger_s(Balancers(this, tuple(each for each in all_ if each is not this))) for this in all_]
    assert delays == [0, 5, 10, 15, 20, 20, 20]
    assert schedule(A, stagger_s=5).next_job().due_at == NOW + 5


def test_order_that_was_parked_for_a_day_is_polled_within_a_minute():
    stored = OrderLedger().with_order(A, Order("", "", NOW, poll_at=NOW + DAY_S))
    assert schedule(A, ledger=stored.pruned({A}, NOW)).next_job().due_at <= NOW + 60


def test_certificate_of_an_earlier_ca_is_not_valid():
    waiting = schedule(A, certificates=[issued(A, NOW, directory=PRIVATE.directory)])
    statuses = [each.status_of(A) for each in (waiting, after_failure(waiting, A))]
    assert [each.state for each in statuses] == [State.PENDING, State.FAILED]
    assert all(PRIVATE.directory in each.reason for each in statuses)
