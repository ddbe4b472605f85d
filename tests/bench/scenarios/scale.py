"""scale: the cost of one change among 10, 1,000 and 10,000 members.

The agent is the fake one of the tests, since so many real ones do not fit on one machine. HAProxy and the web servers
are real. The time of a change starts when the agent shows it, and ends when HAProxy's runtime API does: the server gets
requests with its weight, or is removed. nginx, Envoy and HAProxy without the daemon get single servers beside the same
number of others (`joins_of_others`).
"""

from __future__ import annotations

import time
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from tests.bench.accounting import cpu_s
from tests.bench.at_rest import answers, commands, idle, restart
from tests.bench.bursts import beside_bursts, burst, half_fail, until_all_serve
from tests.bench.children import Traffic, wait_for_answers
from tests.bench.contenders.envoy import Envoy
from tests.bench.contenders.nginx import Nginx
from tests.bench.contenders.shipped import master_reloads
from tests.bench.figures import Figures, of_requests, rounded
from tests.bench.joins_of_others import by_file, by_hand
from tests.bench.loop_lag import Delays, longest_s, read_delays
from tests.bench.place import Place, timed
from tests.bench.played_cluster import played_cluster
from tests.bench.scenarios.scenario import Bench, Results, Scenario, for_each
from tests.bench.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.bench.contenders.driven import DrivenByFile

SIZES = (10, 1_000, 10_000)
RATE = 500.0
"""Requests a second during the changes: a tenth of the rate that disturbs a machine with two cores."""

_CHANGES_EACH_SECOND = 10.0
_FAILED_ONE_IN = 100
_ANSWER_S = 5.0
_QUICK_SIZE = 10
_SLOW_START = "scale_slow_start"


def _single_changes(place: Place, idle_share: float) -> Figures:
    """Change nodes one by one: a hundred joins, for their p99, then thirty new weights and leaves."""
    agent, nodes = place.cluster.agent, place.cluster.new_web_servers(place.bench.of(100, 3))
    kinds: dict[str, Callable[[str], float]] = {
        "join": lambda node: timed(partial(agent.join, node), partial(place.until_weight, node, 100)),
        "weight": place.change_weight,
        "leave": lambda node: timed(partial(agent.leave, node), partial(place.until_weight, node, None)),
    }
    figures: Figures = {}
    for kind, change in kinds.items():
        figures |= place.one_by_one(kind, nodes if kind == "join" else nodes[:30], change, idle_share)
    place.remove_nodes(nodes[30:])
    return figures


def _beside_failures(place: Place, idle_share: float) -> Figures:
    """Change weights while one member in a hundred has failed, which is usual among thousands."""
    agent, nodes = place.cluster.agent, place.add_serving_nodes(place.bench.of(10, 2))
    failed = place.cluster.addresses[::_FAILED_ONE_IN]
    agent.fail(*failed)
    time.sleep(place.bench.of(3, 1))
    figures = place.one_by_one("beside_failures", nodes, place.change_weight, idle_share)
    agent.join(*failed)
    place.remove_nodes(nodes)
    return figures


def _steady_changes(place: Place) -> Figures:
    """Change ten weights a second under load."""
    nodes = place.add_serving_nodes(10)
    span, reloads = place.bench.of(10, 2), master_reloads(place.cluster.haproxy)
    with Traffic(place.cluster.target, RATE) as traffic:
        wait_for_answers(traffic, _ANSWER_S)
        begin, before = time.monotonic(), cpu_s(place.cluster.daemon.pid)
        for number in range(int(span * _CHANGES_EACH_SECOND)):
            place.cluster.agent.set_tags(nodes[number % len(nodes)], {"weight": str(1 + number % 99)})
            wait_until(begin + (number + 1) / _CHANGES_EACH_SECOND)
        used = cpu_s(place.cluster.daemon.pid) - before
    requests = of_requests([sample for sample in traffic.samples if sample.due >= begin])
    place.cluster.agent.leave(*nodes)
    return {
        "steady_cpu_percent": rounded(100 * used / span),
        "steady_requests": requests["requests"],
        "steady_failed": requests["failed"],
        "steady_reloads": master_reloads(place.cluster.haproxy) - reloads,
    }


@contextmanager
def _started(bench: Bench, members: int, settings: str = "") -> Iterator[tuple[Place, float]]:
    """Yield a balancer with this number of members, and the duration of its start."""
    with played_cluster(bench.folder(), members) as cluster:
        cluster.daemon.add_settings(f"max_servers = 20_000\n{settings}")
        begin = time.monotonic()
        cluster.daemon.start_both()
        yield Place(bench, cluster), time.monotonic() - begin


def _in_slow_start(bench: Bench) -> Results:
    """Set weights to 0, which slow start does not scale, while all other servers are in slow start."""
    with _started(bench, bench.of(30, 3), "slow_start_s = 3600\n") as (place, _):
        nodes = place.cluster.new_web_servers(bench.of(SIZES[-1], _QUICK_SIZE))
        place.cluster.agent.join(*nodes)
        until_all_serve(place, nodes)
        idle_share, _ = idle(place)
        to_zero = partial(place.change_weight, weight=0)
        return {_SLOW_START: place.one_by_one("slow_start", place.cluster.addresses, to_zero, idle_share)}


def _of_rosterd(size: int, bench: Bench) -> Results:
    """Measure single changes; everything else only with the largest size, where it costs most."""
    with _started(bench, bench.of(size, _QUICK_SIZE)) as (place, start_s):
        cluster = place.cluster
        held = {"start": longest_s(Delays(), read_delays(cluster.daemon.admin))}
        idle_share, figures = idle(place)
        figures["cold_start_s"] = rounded(start_s)
        parts: dict[str, Callable[[Place], Figures]] = {"changes": partial(_single_changes, idle_share=idle_share)}
        if size == SIZES[-1]:
            parts |= {
                "failures": partial(_beside_failures, idle_share=idle_share),
                "steady": _steady_changes,
                "burst": burst,
                "half_fail": half_fail,
                "beside_burst": beside_bursts,
                "answers": lambda place: dict(answers(place)),
            }
        for name, part in parts.items():
            before, found = read_delays(cluster.daemon.admin), part(place)
            held[name] = longest_s(before, read_delays(cluster.daemon.admin))
            figures |= found
            bench.log(", ".join(f"{name} {value}" for name, value in found.items()))
        figures |= {f"held_{name}_s": rounded(seconds) for name, seconds in held.items()}
        figures["held_longest_s"] = rounded(max(held.values()))
        figures |= dict(commands(place)) | (restart(place) if size == SIZES[-1] else {})
        cluster.daemon.end()
        return {f"scale_{size}": figures | by_hand(cluster.haproxy, cluster.new_web_servers(bench.of(15, 2)))}


def _of_peer(size: int, bench: Bench, contender_type: type[DrivenByFile]) -> Results:
    return {f"scale_{size}": by_file(bench, contender_type(bench.folder(), ()), bench.of(size, _QUICK_SIZE))}


SCENARIOS = (
    *(
        Scenario(
            words=("scale",),
            results=(f"scale_{size}",),
            runs={"rosterd": partial(_of_rosterd, size)} | for_each(partial(_of_peer, size), (Nginx, Envoy)),
        )
        for size in SIZES
    ),
    Scenario(words=("scale",), results=(_SLOW_START,), runs={"rosterd": _in_slow_start}),
)
