"""A balancer beside a fake agent, and the time until HAProxy's runtime API shows a change.

Polling the runtime API takes a thousandth of a second, which is included in each figure.
"""

import csv
import time
import urllib.request
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from prometheus_client.parser import text_string_to_metric_families

from rosterd.model.running import WAIT_SERVER
from rosterd.policy.ids import free_id
from tools.bench.accounting import cpu_s
from tools.bench.contenders.shipped import ask, worker_pid
from tools.bench.figures import Figures, cpu_ms_per_event, rounded, spread
from tools.bench.first_answers import RELOADS_APART_S
from tools.bench.played_agent import web_name
from tools.bench.waiting import FINE_S, until

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from testbed.haproxy_process import HAProxyProcess
    from tools.bench.played_cluster import PlayedCluster
    from tools.bench.scenarios.scenario import Bench

LONG_S = 120.0
"""The timeout of all measurements."""

_PAUSE_S = 0.1
_IDLE_SHARE = 0.2


@dataclass(frozen=True, slots=True)
class Place:
    """A balancer, and the extent of the measurements on it."""

    bench: Bench
    cluster: PlayedCluster

    def until_weight(self, address: str, weight: int | None) -> None:
        """Wait for a server's weight."""
        until_weight(self.cluster.haproxy, web_name(address), weight)

    def add_serving_nodes(self, count: int) -> list[str]:
        """Let new nodes join, and return their addresses when all of them serve."""
        nodes = self.cluster.new_web_servers(count)
        self.cluster.agent.join(*nodes)
        for node in nodes:
            self.until_weight(node, 100)
        return nodes

    def remove_nodes(self, nodes: Sequence[str]) -> None:
        """Let nodes leave, and wait until HAProxy has removed them."""
        self.cluster.agent.leave(*nodes)
        for node in nodes:
            self.until_weight(node, None)

    def change_weight(self, node: str, weight: int = 50) -> float:
        """Set the weight of a node, and return the time until it is in force."""
        change = partial(self.cluster.agent.set_tags, node, {"weight": str(weight)})
        return timed(change, partial(self.until_weight, node, weight))

    def drain(self, node: str) -> float:
        """Drain a node, and return the time until it gets no new requests."""
        change = partial(self.cluster.agent.set_tags, node, {"state": "drain"})
        return timed(change, partial(self.until_weight, node, 0))

    def metric(self, name: str, **labels: str) -> int:
        """Return the sum of the daemon's samples with this name and these labels."""
        host, port = self.cluster.daemon.admin
        with urllib.request.urlopen(f"http://{host}:{port}/metrics", timeout=LONG_S) as answer:
            families = text_string_to_metric_families(answer.read().decode())
        samples = (sample for family in families for sample in family.samples if sample.name == name)
        return int(sum(sample.value for sample in samples if sample.labels.items() >= labels.items()))

    def settle(self) -> None:
        """Wait until the daemon has finished the work that follows a change, and may reload again."""

        def is_idle() -> bool:
            before = cpu_s(self.cluster.daemon.pid)
            time.sleep(RELOADS_APART_S)
            return cpu_s(self.cluster.daemon.pid) - before < _IDLE_SHARE * RELOADS_APART_S

        until(is_idle, "rosterd to be idle", LONG_S)

    def one_by_one(self, kind: str, nodes: Sequence[str], change: Callable[[str], float], idle_share: float) -> Figures:
        """Change each node once, and return the times and the processor time."""
        begin, before = time.monotonic(), cpu_s(self.cluster.daemon.pid)
        took = []
        for node in nodes:
            took.append(change(node))
            time.sleep(_PAUSE_S)
        used, span = cpu_s(self.cluster.daemon.pid) - before, time.monotonic() - begin
        figures: Figures = spread(took, 0.5, 0.99, prefix=f"{kind}_")
        figures[f"{kind}_longest_s"] = rounded(max(took))
        figures[f"{kind}_cpu_ms_per_event"] = cpu_ms_per_event(used, idle_share, span, len(nodes))
        return figures


def weight_of(haproxy: HAProxyProcess, server: str, service: str = "nodes") -> int | None:
    """Return a server's weight, or `None` if HAProxy has no such server."""
    answer = ask(haproxy, f"get weight {service}/{server}").split()
    return int(answer[0]) if answer[0].isdigit() else None


def gets_requests(haproxy: HAProxyProcess, server: str, service: str = "nodes") -> bool:
    """Return True if the health checks of a server allow requests. Its id depends on its name."""
    answer = ask(haproxy, f"show stat -1 4 {id_of(server)}").removeprefix("# ")
    rows = csv.DictReader(answer.splitlines())
    return any((row["pxname"], row["svname"], row["status"][:2]) == (service, server, "UP") for row in rows)


def id_of(server: str) -> int:
    """Return the default id of a server, which it has unless another one uses it."""
    return free_id(server, lambda _: True)


def until_weight(haproxy: HAProxyProcess, server: str, weight: int | None, service: str = "nodes") -> None:
    """Wait until a server gets requests with this weight, or is removed."""

    def has_it() -> bool:
        return weight_of(haproxy, server, service) == weight and (not weight or gets_requests(haproxy, server, service))

    until(
        has_it,
        f"{server} to get requests with the weight {weight}" if weight else f"{server} to be out",
        LONG_S,
        FINE_S,
    )


def until_new_worker(haproxy: HAProxyProcess, former: int) -> None:
    """Wait until another worker responds than the one with this pid."""

    def has_new_worker() -> bool:
        with suppress(OSError, StopIteration):  # during the reload
            return worker_pid(haproxy) != former
        return False

    until(has_new_worker, "a new worker", LONG_S)


def states_of(haproxy: HAProxyProcess) -> dict[str, str]:
    """Return `srv_op_state` of each server in the service `nodes`."""
    rows = (line.split(" ") for line in ask(haproxy, "show servers state nodes").splitlines())
    return {row[3]: row[5] for row in rows if len(row) > 5 and row[0] != "#" and row[3] != WAIT_SERVER}


def timed(act: Callable[[], object], wait: Callable[[], object]) -> float:
    """Return the time from the start of one call to the end of another."""
    begin = time.monotonic()
    act()
    wait()
    return time.monotonic() - begin
