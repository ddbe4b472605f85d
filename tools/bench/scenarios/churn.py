"""churn: two changes a second for 12 seconds under 3,000 requests a second, half of them on kept connections.

Every half second, a node is started or the oldest one leaves, while four others stay. For comparison, an unchanged
HAProxy with these four servers runs for the same time on the same machine.

The processor time of a change is that of the process that follows the members, divided by the number of changes,
without the time that it uses when nothing changes. That idle time is measured just before, over some seconds and with
the same requests, because the same work takes more time on a busy machine. The requests of those seconds are not
counted.

The highest latencies of a contender vary tenfold between trials. So the figures are those of the trial with the median
p99 among three, except for the failed requests, which are those of the worst trial.
"""

import time
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING

from tools.bench.children import Traffic, wait_for_answers
from tools.bench.figures import Figures, cpu_ms_per_event, of_median_trial, of_requests, send_lag
from tools.bench.scenarios.scenario import Bench, Results, Scenario, cluster_of, for_each, log_failures, placed
from tools.bench.waiting import wait_until

if TYPE_CHECKING:
    from tools.bench.cluster import Cluster, Node
    from tools.bench.contenders.contender import Contender

RATE = 3_000.0
_EVERY_S = 0.5
_STAYING = 4
_GUESTS = 3
_SETTLE_S = 3.0


@dataclass(frozen=True, slots=True)
class _Reading:
    """The resources used by a contender, and its reloads, up to a moment."""

    at: float
    pid: int
    reloads: int
    cpu_s: float | None


def _read(contender: Contender) -> _Reading:
    return _Reading(time.monotonic(), contender.proxy_pid(), contender.reloads(), contender.control_cpu_s())


def _churn(cluster: Cluster, guests: deque[Node], changes: int) -> list[Node]:
    """Make the changes at their times, and return the nodes that are leaving."""
    gone: list[Node] = []
    begin = time.monotonic()
    for number in range(changes):
        wait_until(begin + number * _EVERY_S)
        if number % 2:
            guest = guests.popleft()
            guest.wait_joined()
            guest.leave()
            gone.append(guest)
        else:
            guests.append(cluster.node())
            guests[-1].start()
    return gone


def _cost(before: _Reading, begin: _Reading, end: _Reading, changes: int) -> Figures:
    """Return the cost of the changes between `begin` and `end`. Nothing changed between `before` and `begin`."""
    if before.cpu_s is None or begin.cpu_s is None or end.cpu_s is None:
        return {}
    idle = (begin.cpu_s - before.cpu_s) / (begin.at - before.at)
    cost = cpu_ms_per_event(end.cpu_s - begin.cpu_s, idle, end.at - begin.at, changes)
    return {"cpu_ms_per_event": cost}


def run(bench: Bench, contender_type: type[Contender]) -> Results:
    """Make three trials, each in a new cluster."""
    trials = [_trial(bench, contender_type) for _ in range(bench.of(3, 1))]
    return {"churn": of_median_trial(trials)}


def _trial(bench: Bench, contender_type: type[Contender]) -> Figures:
    """Measure for 12 seconds."""
    changes = bench.of(24, 6)
    with cluster_of(bench, _STAYING) as (cluster, nodes), placed(bench, contender_type, cluster, nodes) as contender:
        guests = deque(cluster.start_nodes(_GUESTS))
        time.sleep(_SETTLE_S)
        with Traffic(contender.target, RATE) as traffic:
            wait_for_answers(traffic, _SETTLE_S)
            before = _read(contender)
            time.sleep(bench.of(4, 1))
            begin = _read(contender)
            gone = _churn(cluster, guests, changes)
            time.sleep(_SETTLE_S)
        end = _read(contender)
        for node in gone:
            node.wait_gone()
    samples = [sample for sample in traffic.samples if sample.due >= begin.at]
    log_failures(bench, samples)
    return {
        **of_requests(samples),
        "reloads": end.reloads - begin.reloads,
        "pid_unchanged": end.pid == begin.pid,
        "pid_changes": int(end.pid != begin.pid),
        **_cost(before, begin, end, changes),
        **send_lag(samples),
        "changes": changes,
    }


SCENARIO = Scenario(words=("churn",), results=("churn",), runs=for_each(run), limit_s=450)
