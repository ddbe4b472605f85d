"""burst: time until fifty web nodes that join at once all serve.

Fifty agents started together on one machine would join over several seconds. So they form a cluster first, which the
balancer's agent joins afterwards. One exchange of state between two agents adds all of them, as after a network
partition. The time starts when `members` shows the last of them, and ends with the first response of the last one. With
3,000 requests a second, one round over fifty servers takes 17 ms.
"""

import time
from functools import partial
from typing import TYPE_CHECKING

from tools.bench.children import Traffic
from tools.bench.figures import rounded, spread
from tools.bench.scenarios.scenario import Bench, Results, Scenario, cluster_of, for_each
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from tools.bench.cluster import Cluster, Node
    from tools.bench.contenders.contender import Contender

RATE = 3_000.0
_BEFORE_S = 1.0


def _merge_once(bench: Bench, contender_type: type[Contender], cluster: Cluster, nodes: Sequence[Node]) -> float:
    """Return the duration. Failures are not counted, because there was no server before."""
    with contender_type(bench.folder(), joins=()) as contender:
        contender.start(())
        with Traffic(contender.target, RATE) as traffic:
            time.sleep(_BEFORE_S)
            contender.agent.join_now(cluster.seed())
            visible = [_when(partial(contender.watcher.seen, node.name, "alive"), node) for node in nodes]
            first = [_when(partial(traffic.first_answer, node.address), node) for node in nodes]
    return max(first) - max(visible)


def _when(moment: Callable[[], float | None], node: Node) -> float:
    return until(moment, f"{node.name}, one of many at once")


def run(bench: Bench, contender_type: type[Contender]) -> Results:
    """Join a new balancer to the cluster several times."""
    with cluster_of(bench, bench.of(50, 10)) as (cluster, nodes):
        took = [_merge_once(bench, contender_type, cluster, nodes) for _ in range(bench.of(3, 1))]
    return {"burst": {**spread(took, 0.5), "longest_s": rounded(max(took)), "nodes": len(nodes), "trials": len(took)}}


SCENARIO = Scenario(
    words=("burst",),
    results=("burst",),
    runs=for_each(run),
    without={"static": "no server joins a HAProxy that does not change"},
)
