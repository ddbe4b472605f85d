"""agents: the same changes beside real agents and beside the fake agent of the tests.

`scale` and `services` use the fake agent, since thousands of real agents do not fit on one machine. This scenario uses
both with the same number of members, to show that the figures with the fake one are valid. The balancer's agent is a
web node and changes its own weight. Its member table has the change at once, so the figures include no gossip. A real
agent answers the request only after it has informed the others, so another thread waits for the answer.
"""

import time
from concurrent.futures import ThreadPoolExecutor

from testbed.haproxy_process import HAProxyProcess
from tools.bench.accounting import cpu_s
from tools.bench.contenders.rosterd import DaemonProcess
from tools.bench.figures import Figures, cpu_ms_per_event, spread
from tools.bench.place import until_weight
from tools.bench.played_agent import web_name
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario, cluster_of
from tools.bench.watcher import SerfQuestions

MEMBERS = 100
_IDLE_S = 4
_PAUSE_S = 0.1


def _measure(bench: Bench, daemon: DaemonProcess, rpc: tuple[str, int], server: str) -> Figures:
    """Change the weight of the agent's own member several times."""
    daemon.start_both()
    time.sleep(bench.of(_IDLE_S, 1))
    begin, before = time.monotonic(), cpu_s(daemon.pid)
    time.sleep(bench.of(_IDLE_S, 1))
    idle_share = (cpu_s(daemon.pid) - before) / (time.monotonic() - begin)
    begin, before, took = time.monotonic(), cpu_s(daemon.pid), []
    questions = SerfQuestions(rpc)
    with ThreadPoolExecutor(1) as other:
        for number in range(bench.of(40, 3)):
            tags = {"Tags": {"weight": str(number + 1)}, "DeleteTags": []}
            changed_at = time.monotonic()
            answer = other.submit(questions.ask, "tags", tags, has_body=False)
            until_weight(daemon.haproxy, server, number + 1)
            took.append(time.monotonic() - changed_at)
            answer.result()
            time.sleep(_PAUSE_S)
    questions.close()
    used, span = cpu_s(daemon.pid) - before, time.monotonic() - begin
    return {
        **spread(took, 0.5, 0.99, prefix="weight_"),
        "weight_cpu_ms_per_event": cpu_ms_per_event(used, idle_share, span, len(took)),
    }


def _beside_real_agents(bench: Bench, members: int) -> Figures:
    (directory := bench.folder()).mkdir()
    haproxy = HAProxyProcess(directory)
    with cluster_of(bench, servers=members) as (_, nodes):
        agent = nodes[0].agent
        daemon = DaemonProcess(directory, haproxy, agent.rpc_address, environ={})
        try:
            return _measure(bench, daemon, agent.rpc_address, agent.name)
        finally:
            daemon.end()
            haproxy.stop()


def _beside_fake_agent(bench: Bench, members: int) -> Figures:
    with played_cluster(bench.folder(), members) as cluster:
        own = cluster.addresses[0]
        cluster.agent.own(own)
        return _measure(bench, cluster.daemon, cluster.agent.rpc_address, web_name(own))


def run(bench: Bench) -> Results:
    """Measure beside the real agents, and beside the fake one."""
    members = bench.of(MEMBERS, 5)
    return {"agents_real": _beside_real_agents(bench, members), "agents_fake": _beside_fake_agent(bench, members)}


SCENARIO = Scenario(words=("agents",), results=("agents_real", "agents_fake"), runs={"rosterd": run})
