"""join and leave: one web node joins and leaves repeatedly, in clusters of 5 and of 50 agents.

The time of a join starts just before the start of the agent, and that of a leave when SIGINT is sent. The balancer gets
1,000 requests a second, so the time of the first response is accurate to about 4 ms: each of the four servers gets
every fourth request. The other agents serve nothing and only make the cluster larger.

Gossip can miss an agent, which then shows a node that has left as failed. No contender causes that, so such a trial is
repeated, and counted in `lost_leaves`.
"""

import time
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from tools.bench.children import Traffic
from tools.bench.figures import Figures, of_requests, spread
from tools.bench.scenarios.scenario import (
    PROBE_RATE,
    Bench,
    Results,
    Scenario,
    cluster_of,
    for_each,
    log_failures,
    placed,
)
from tools.bench.waiting import until

if TYPE_CHECKING:
    from tools.bench.cluster import Cluster, Node
    from tools.bench.contenders.contender import Contender

SERVERS = 3
SIZES = (5, 50)
_TRIALS = {5: 5, 50: 3}
_SETTLE_S = 0.3
_QUIET_S = 0.5
_LONGEST_S = 20.0


@dataclass(frozen=True, slots=True)
class _Visit:
    """One join and leave.

    `visible` and `leaving` are the times at which `members` of the balancer's agent showed them.
    """

    node: Node
    visible: float
    first: float
    leaving: float


def _visit(contender: Contender, cluster: Cluster, traffic: Traffic) -> _Visit | None:
    """Let a node join and leave. Return None if the balancer's agent has taken the leave for a crash."""
    node = cluster.node()
    node.start()
    first = until(lambda: traffic.first_answer(node.address), f"the first answer of {node.name}", _LONGEST_S)
    visible = until(lambda: contender.watcher.seen(node.name, "alive"), f"{node.name} in the table")
    node.wait_joined()
    node.wait_announced()
    time.sleep(_SETTLE_S)
    node.leave()
    seen = partial(contender.watcher.seen, node.name)
    until(lambda: seen("leaving") or seen("left") or seen("failed"), f"{node.name} to be seen leaving")
    leaving = seen("leaving") or seen("left")
    until(lambda: _quiet_for(traffic, node) > _QUIET_S, f"the last request to {node.name}", _LONGEST_S)
    node.wait_gone()
    return _Visit(node, visible, first, leaving) if leaving else None


def _visits(contender: Contender, cluster: Cluster, traffic: Traffic, trials: int) -> tuple[list[_Visit], int]:
    """Return the whole visits, and the number of those whose leave was lost."""
    visits: list[_Visit] = []
    lost = 0
    while len(visits) < trials:
        if lost > trials:
            raise RuntimeError(f"the agent of {contender.name} has taken {lost} leaves for crashes")
        if visit := _visit(contender, cluster, traffic):
            visits.append(visit)
        else:
            lost += 1
    return visits, lost


def _quiet_for(traffic: Traffic, node: Node) -> float:
    return time.monotonic() - (traffic.last_request(node.address) or 0.0)


def _measure(bench: Bench, contender: Contender, cluster: Cluster, trials: int) -> tuple[Figures, Figures]:
    with Traffic(contender.target, PROBE_RATE) as traffic:
        visits, lost = _visits(contender, cluster, traffic, trials)
    # The times are read again at the end, because a reused slot may send requests to a node that left long ago.
    last = [traffic.last_request(visit.node.address) or visit.first for visit in visits]
    log_failures(bench, traffic.samples)
    counts = of_requests(traffic.samples)
    requests: Figures = {"requests": counts["requests"], "failed": counts["failed"]}
    join = {
        **spread([visit.first - visit.node.started_at for visit in visits], 0.5, 0.95),
        **spread([visit.first - visit.visible for visit in visits], 0.5, 0.99, prefix="visible_"),
    }
    # A last request before the leave was visible counts as zero.
    after = [max(0.0, end - visit.leaving) for end, visit in zip(last, visits, strict=True)]
    leave = {
        **spread([end - visit.node.left_at for end, visit in zip(last, visits, strict=True)], 0.5, 0.95),
        **spread(after, 0.5, 0.99, prefix="visible_"),
    }
    return {**join, **requests, "trials": trials}, {**leave, **requests, "trials": trials, "lost_leaves": lost}


def run(bench: Bench, contender_type: type[Contender]) -> Results:
    """Measure with each size of the cluster."""
    results: Results = {}
    for size in SIZES if not bench.quick else SIZES[:1]:
        # These are the balancer, the cluster's anchor and the node that joins and leaves.
        with cluster_of(bench, SERVERS, spares=max(0, size - SERVERS - 3)) as (cluster, nodes):
            bench.log(f"{size} agents")
            with placed(bench, contender_type, cluster, nodes) as contender:
                trials = bench.of(_TRIALS[size], 2)
                results[f"join_{size}"], results[f"leave_{size}"] = _measure(bench, contender, cluster, trials)
    return results


SCENARIO = Scenario(
    words=("join", "leave"),
    results=tuple(f"{word}_{size}" for word in ("join", "leave") for size in SIZES),
    runs=for_each(run),
    without={"static": "no server joins a HAProxy that does not change"},
)
