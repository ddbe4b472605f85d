"""operations: an edit whose health check is tried first, and a drain of a node that has a stock Serf agent.

Each has its floor in the same run. `trial` changes the path of the check, and `edit` a line beside it that needs no
trial; both end when a new worker serves. `drain` is `rosterd drain`, and `tag` is `serf tags` on the node; both end
when the server gets no new requests. `drain_command` lasts until the command returns.
"""

import subprocess
import time
from collections import defaultdict
from functools import partial

from rosterd.members.table import BALANCER_ROLE
from testbed.haproxy_process import HAProxyProcess
from testbed.serf_agent import SerfAgent
from tools.bench.cluster import Node
from tools.bench.contenders.contender import found, replace
from tools.bench.contenders.rosterd import DaemonProcess
from tools.bench.contenders.shipped import worker_pid
from tools.bench.figures import Figures, spread
from tools.bench.first_answers import RELOADS_APART_S
from tools.bench.place import LONG_S, timed, until_new_worker, until_weight
from tools.bench.scenarios.scenario import Bench, Results, Scenario, cluster_of

_SERVERS = 4

_TEMPLATE = """\
defaults
    mode http
    timeout connect 5s
    timeout client {timeout_s}s
    timeout server 50s
listen nodes
    bind {{{{ proxy.http_bind }}}}
    option httpchk GET /{path}
{{% for server in services.nodes.servers %}}
    {{{{ server.line }}}} check
{{% endfor %}}
"""


def _edit(daemon: DaemonProcess, *, path: int, timeout_s: int) -> float:
    time.sleep(RELOADS_APART_S)
    before = worker_pid(daemon.haproxy)
    edit = partial(replace, daemon.template, _TEMPLATE.format(path=path, timeout_s=timeout_s))
    return timed(edit, partial(until_new_worker, daemon.haproxy, before))


def _drain_by_command(daemon: DaemonProcess, node: Node) -> tuple[float, float]:
    """Return the times until the node is drained, and until the command returns. The node then serves again."""
    begin = time.monotonic()
    command = daemon.command("drain", node.name)
    until_weight(daemon.haproxy, node.name, 0)
    drained_s = time.monotonic() - begin
    _require_success(command)
    returned_s = time.monotonic() - begin
    _require_success(daemon.command("ready", node.name))
    until_weight(daemon.haproxy, node.name, 100)
    return drained_s, returned_s


def _drain_by_tag(daemon: DaemonProcess, node: Node) -> float:
    """Return the time until the node is drained. It then serves again."""
    begin = time.monotonic()
    command = _serf_tags(node.agent, "-set", "state=drain")
    until_weight(daemon.haproxy, node.name, 0)
    drained_s = time.monotonic() - begin
    _require_success(command)
    _require_success(_serf_tags(node.agent, "-delete", "state"))
    until_weight(daemon.haproxy, node.name, 100)
    return drained_s


def _serf_tags(agent: SerfAgent, *arguments: str) -> subprocess.Popen[bytes]:
    host, port = agent.rpc_address
    return subprocess.Popen([found("serf"), "tags", f"-rpc-addr={host}:{port}", *arguments], stdout=subprocess.DEVNULL)


def _require_success(command: subprocess.Popen[bytes]) -> None:
    if command.wait(LONG_S):
        raise subprocess.CalledProcessError(command.returncode, command.args)


def _measure(bench: Bench, daemon: DaemonProcess, nodes: list[Node]) -> Figures:
    took = defaultdict[str, list[float]](list)
    for number in range(1, bench.of(5, 1) + 1):
        took["trial"].append(_edit(daemon, path=number, timeout_s=49 + number))
        took["edit"].append(_edit(daemon, path=number, timeout_s=50 + number))
    for node in nodes[: bench.of(3, 1)]:
        drained_s, returned_s = _drain_by_command(daemon, node)
        took["drain"].append(drained_s)
        took["drain_command"].append(returned_s)
        took["tag"].append(_drain_by_tag(daemon, node))
    figures: Figures = {}
    for kind, times in took.items():
        figures |= spread(times, 0.5, prefix=f"{kind}_")
    return figures


def run(bench: Bench) -> Results:
    """Measure with an own file, beside real agents."""
    (directory := bench.folder()).mkdir()
    haproxy = HAProxyProcess(directory)
    with cluster_of(bench, _SERVERS) as (cluster, nodes):
        _require_success(_serf_tags(cluster.anchor, "-set", f"role={BALANCER_ROLE}"))
        daemon = DaemonProcess(directory, haproxy, cluster.anchor.rpc_address, environ={})
        replace(daemon.template, _TEMPLATE.format(path=0, timeout_s=50))
        try:
            daemon.start_both()
            for node in nodes:
                until_weight(haproxy, node.name, 100)
            return {"operations": _measure(bench, daemon, nodes)}
        finally:
            daemon.end()
            haproxy.stop()


SCENARIO = Scenario(words=("operations",), results=("operations",), runs={"rosterd": run})
