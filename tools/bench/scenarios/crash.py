"""crash: one of four web nodes is killed under 1,500 requests a second.

Its web server and its agent get SIGKILL at the same time. The load starts earlier and lasts until Serf has noticed the
failure, which takes 6 to 13 seconds. Until then, only the proxy can react. Every request is counted, including those in
progress at that moment.
"""

import time
from typing import TYPE_CHECKING

from tools.bench.children import Traffic, WebFarm
from tools.bench.figures import of_requests
from tools.bench.scenarios.scenario import (
    Bench,
    Results,
    Scenario,
    cluster_of,
    for_each,
    log_failures,
    placed,
    wait_served,
)

if TYPE_CHECKING:
    from tools.bench.contenders.contender import Contender
    from tools.bench.samples import Sample

RATE = 1_500.0
_BEFORE_S = 1.0
_SURVIVORS = 3
_SPARES = 2


def _kill_one(bench: Bench, contender_type: type[Contender]) -> list[Sample]:
    with WebFarm() as farm_to_kill, cluster_of(bench, _SURVIVORS, _SPARES) as (cluster, nodes):
        victim = cluster.node(farm_to_kill)
        cluster.start_all([victim.agent])
        all_nodes = [*nodes, victim]
        with placed(bench, contender_type, cluster, all_nodes) as contender:
            with Traffic(contender.target, RATE) as traffic:
                wait_served(traffic, all_nodes)
                time.sleep(_BEFORE_S)
                farm_to_kill.kill()
                victim.agent.kill()
                time.sleep(bench.of(12, 2))
            return traffic.samples


def run(bench: Bench, contender_type: type[Contender]) -> Results:
    """Kill a node in a new cluster."""
    samples = _kill_one(bench, contender_type)
    log_failures(bench, samples)
    return {"crash": of_requests(samples)}


SCENARIO = Scenario(words=("crash",), results=("crash",), runs=for_each(run))
