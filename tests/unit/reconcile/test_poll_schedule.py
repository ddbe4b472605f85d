"""When the daemon reads HAProxy next, and which of its servers."""

from collections.abc import Callable
from ipaddress import ip_address
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Running, RunningServer, SetWeight, Wait
from rosterd.proxy.runtime_api.worker import MAX_ASKED, PartialQuery
from rosterd.reconcile.observe.poll_schedule import MANY_SERVERS, MAX_EFFECT_POLL_S, MIN_PAUSE_FACTOR, PollSchedule

NOW = 1000.0
AWAITED = (Wait("nodes", "web-1", "it drains"),)


def running(servers: int) -> Running:
    """Return what an HAProxy with this number of servers runs."""
    found = {
        f"web-{number}": RunningServer(
            f"web-{number}", number, ip_address("10.0.0.1"), 80, 100, AdminState.READY, up=True, checked=True
        )
        for number in range(1, servers + 1)
    }
    return Running("3.0", 1, "x", {"nodes": found}, {})


FEW, MANY = running(MANY_SERVERS - 1), running(MANY_SERVERS)


def after_look(took_s: float = 0.0, interval_s: float = 5.0, found: Running | None = MANY) -> PollSchedule:
    """Return the next look after one at all servers that has just ended."""
    look = PollSchedule(NOW)
    look.record_poll(found, None, took_s=took_s, interval_s=interval_s, now=NOW)
    return look


def some_after(look: PollSchedule) -> PartialQuery:
    """Return the query for the servers of `AWAITED`."""
    some = look.servers_after(MANY, (), AWAITED)
    assert some is not None
    return some


def test_first_look_is_due_at_once_and_reads_all_servers() -> None:
    look = PollSchedule(NOW)
    some_after(look)
    assert (look.due_at, look.servers(MANY, NOW)) == (NOW, None)


@pytest.mark.parametrize(
    ("found", "interval_s", "took_s", "wait_s"),
    [
        pytest.param(MANY, 5.0, 0.001, 5.0, id="the interval of the settings"),
        pytest.param(MANY, 0.01, 0.0, 0.01, id="a short interval"),
        pytest.param(MANY, 1.0, 0.025, 3.0, id="a slow look takes a share of the time"),
        pytest.param(MANY, 1.0, 0.5, 5.0, id="a very slow look has a maximum wait"),
        pytest.param(MANY, 9.0, 0.5, 9.0, id="a very slow look, and a longer interval in the settings"),
        pytest.param(None, 5.0, 0.5, 0.25, id="HAProxy does not answer"),
        pytest.param(None, 0.01, 0.5, 0.01, id="HAProxy does not answer, and the interval is short"),
    ],
)
def test_next_look_without_a_request_is_due_after_the_interval(
    found: Running | None, interval_s: float, took_s: float, wait_s: float
) -> None:
    look = after_look(took_s, interval_s, found)
    assert look.due_at == pytest.approx(NOW + wait_s)
    assert look.servers(MANY, look.due_at) is None


def test_look_at_some_servers_does_not_postpone_the_look_at_all_servers() -> None:
    look = after_look()
    some = some_after(look)
    look.request(NOW + 1.0)
    assert look.due_at < NOW + 1.1
    assert look.servers(MANY, look.due_at) == some
    look.record_poll(MANY, some, took_s=0.001, interval_s=5.0, now=NOW + 1.1)
    assert look.due_at == NOW + 5.0
    assert look.servers(MANY, look.due_at) is None


@pytest.mark.parametrize(
    ("found", "actions", "waits", "is_some"),
    [
        pytest.param(MANY, 0, AWAITED, True, id="one is awaited"),
        pytest.param(MANY, 1, (), True, id="one is changed"),
        pytest.param(MANY, MAX_ASKED, (), True, id="the maximum number of single queries"),
        pytest.param(MANY, MAX_ASKED + 1, (), False, id="more than the maximum"),
        pytest.param(MANY, 0, (), False, id="none is awaited or changed"),
        pytest.param(FEW, 1, AWAITED, False, id="few servers in all"),
        pytest.param(None, 1, AWAITED, False, id="the running state is unknown"),
    ],
)
def test_only_awaited_and_changed_servers_are_read_where_that_is_cheaper(
    found: Running | None,
    actions: int,
    waits: tuple[Wait, ...],
    is_some: bool,  # noqa: FBT001
) -> None:
    changes = [SetWeight("nodes", f"web-{number}", 1) for number in range(1, actions + 1)]
    assert (after_look().servers_after(found, changes, waits) is not None) == is_some


@given(took_s=st.floats(0.0, 1.0), requests=st.integers(2, 30))
def test_looks_for_an_effect_are_made_at_growing_intervals(took_s: float, requests: int) -> None:
    """They never take more than a part of the time."""
    look, now, waits = after_look(), NOW, []
    for _ in range(requests):
        look.record_poll(MANY, None, took_s=took_s, interval_s=100.0, now=now)
        look.request(now)
        waits.append(look.due_at - now)
        now = look.due_at
    assert waits[0] == pytest.approx(max(0.003, MIN_PAUSE_FACTOR * took_s))
    assert all(one <= other + 1e-6 for one, other in pairwise(waits))
    assert waits[-1] <= max(MAX_EFFECT_POLL_S, MIN_PAUSE_FACTOR * took_s) + 1e-6


def test_slow_full_poll_does_not_delay_the_poll_of_a_few_servers() -> None:
    look = after_look(took_s=0.2)
    some_after(look)
    look.request_for_checks(NOW)
    assert look.due_at == pytest.approx(NOW + 0.01)


def test_interval_of_looks_for_an_effect_is_reset_by_each_change() -> None:
    look = after_look()
    for _ in range(30):
        look.request(NOW)
    look.expect_effect()
    look.request(NOW - 1.0)
    assert look.due_at == pytest.approx(NOW - 1.0 + 0.003)
    look.request_for_checks(NOW - 2.0)
    assert look.due_at == pytest.approx(NOW - 2.0 + 0.01)


@pytest.mark.parametrize(
    ("found", "took_s", "wait_s"),
    [(MANY, 0.0, 1.0), (MANY, 0.02, 2.0), (MANY, 1.0, 5.0), (FEW, 0.04, 1.0), (None, 0.04, 1.0)],
)
def test_quiet_look_at_many_servers_takes_a_small_share_of_the_time(
    found: Running | None, took_s: float, wait_s: float
) -> None:
    look = after_look(took_s)
    look.request_in_quiet(1.0, found, NOW)
    assert look.due_at == pytest.approx(NOW + wait_s)


@pytest.mark.parametrize(("took_s", "wait_s"), [(0.0, 0.05), (0.1, 0.2)])
def test_look_that_is_requested_within_a_time_reads_all_servers(took_s: float, wait_s: float) -> None:
    look = after_look(took_s)
    some_after(look)
    look.request_within(0.05, NOW)
    assert look.due_at == pytest.approx(NOW + wait_s)
    assert look.servers(MANY, look.due_at) is None


def test_look_after_an_error_is_due_now_and_reads_all_servers() -> None:
    look = after_look()
    some_after(look)
    look.request_now(NOW)
    assert (look.due_at, look.servers(MANY, NOW)) == (NOW, None)


@given(seconds=st.floats(0.0, 10.0), later_s=st.floats(0.0, 5.0))
def test_no_request_postpones_a_look(seconds: float, later_s: float) -> None:
    look, now = after_look(), NOW + later_s
    look.request(now)
    requests: tuple[Callable[[], None], ...] = (
        lambda: look.request(now),
        lambda: look.request_for_checks(now),
        lambda: look.request_within(seconds, now),
        lambda: look.request_in_quiet(seconds, MANY, now),
    )
    for request in requests:
        due_at = look.due_at
        request()
        assert look.due_at <= due_at
