"""A server counts as overloaded only if it times out, and goes on responding."""

from dataclasses import replace

import pytest

from rosterd.model.counters import Counters
from rosterd.model.running import CheckFailure
from rosterd.reconcile.observe.overload import LASTS_S, Overload
from testbed.reports import RUNNING, SEEN

KEY = "nodes", SEEN.name
BUSY = Counters(responses=100, active=90)
RESPONDING = BUSY._replace(responses=120)


def running(failure=CheckFailure.CONNECT_TIMEOUT, *, up=False):
    return replace(RUNNING, backends={"nodes": {SEEN.name: replace(SEEN, check_failure=failure, up=up)}})


def watched(seen, *readings):
    overload = Overload()
    for second, counters in enumerate(readings):
        if overload.record_poll(seen, [] if second else [KEY], second):
            overload.record_counters({KEY: counters}, second)
    return overload


@pytest.mark.parametrize(
    ("seen", "later", "is_overloaded"),
    [
        pytest.param(running(), RESPONDING, True, id="full queue"),
        pytest.param(running(CheckFailure.TRAFFIC), RESPONDING, True, id="observe layer4"),
        pytest.param(running(CheckFailure.TIMEOUT), RESPONDING, True, id="check waits in the queue"),
        pytest.param(running(CheckFailure.TIMEOUT, up=True), RESPONDING, False, id="only the check is slow"),
        pytest.param(running(), BUSY, False, id="unplugged"),
        pytest.param(running(), BUSY._replace(responses=101), False, id="one long request"),
        pytest.param(running(), RESPONDING._replace(status_5xx=20), False, id="errors"),
        pytest.param(running(CheckFailure.REFUSED), RESPONDING, False, id="graceful stop"),
    ],
)
def test_verdict(seen, later, is_overloaded):
    assert (KEY in watched(seen, BUSY, later).servers) is is_overloaded


@pytest.mark.parametrize(
    ("failure", "now", "lasts"),
    [(CheckFailure.NONE, 2, True), (CheckFailure.REFUSED, 2, False), (CheckFailure.TIMEOUT, 1 + LASTS_S, False)],
)
def test_verdict_ends_with_time_or_another_fault(failure, now, lasts):
    overload = watched(running(), BUSY, RESPONDING)
    overload.record_poll(running(failure), [KEY], now)
    assert bool(overload.servers) is lasts


def test_dead_server_without_requests_is_read_once():
    assert watched(running(), Counters()).record_poll(running(), [], 9) == []
