"""When HAProxy's counters make `rosterd apply` take an edit back, and when it waits for them."""

import pytest

from rosterd.cli.apply.serving import ServerHealth, Worker
from rosterd.cli.apply.traffic import Traffic

UP = ServerHealth("a", "UP", "L7OK")
DOWN = ServerHealth("a", "DOWN", "L4CON")


def worker(servers, turned_away=0):
    return Worker(1, {"web": servers}, {"web": turned_away}, ())


def unchecked(port, *counts):
    return worker(
        [
            ServerHealth(f"s{at}", "no check", "", address=f"192.0.2.{at}:{port}", connects=all_, failed_connects=lost)
            for at, (all_, lost) in enumerate(counts)
        ]
    )


@pytest.mark.parametrize(
    ("before", "now", "services", "waits", "is_down"),
    [
        (worker([]), worker([], 3), ["web"], True, True),
        (worker([]), worker([], 2), ["web"], True, False),
        (worker([]), worker([], 3), [], False, False),
        (worker([DOWN]), worker([DOWN], 3), [], True, True),
        (worker([DOWN], 1), worker([DOWN], 9), [], False, False),
        (worker([]), worker([UP], 3), ["web"], False, False),
        (worker([UP]), worker([UP]), ["web"], False, False),
    ],
)
def test_only_a_backend_that_was_idle_fails_by_turning_requests_away(before, now, services, waits, is_down):
    traffic = Traffic(before, now, services, ())
    assert (traffic.is_in_doubt(now), bool(traffic.undelivered(now, is_early=True))) == (waits, is_down)


@pytest.mark.parametrize(
    ("port", "counts", "early", "late"),
    [
        (81, [(12, 7), (12, 7)], True, True),
        (81, [(14, 9), (10, 5)], False, True),
        (81, [(14, 9), (11, 5)], False, False),
        (81, [(30, 9), (30, 9)], False, False),
        (81, [(11, 6), (11, 6)], False, False),
        (80, [(12, 7), (12, 7)], False, False),
    ],
)
def test_moved_servers_without_checks_fail_only_if_none_accepts_a_connection(port, counts, early, late):
    traffic = Traffic(unchecked(80, (10, 5), (10, 5)), unchecked(port, (10, 5), (10, 5)), (), ())
    found = [bool(traffic.undelivered(unchecked(port, *counts), is_early=each)) for each in (True, False)]
    assert found == [early, late]
