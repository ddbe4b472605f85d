"""scale: the cost of one change among 10, 1,000 and 10,000 members.

The agent is the fake one of the tests, since so many real ones do not fit on one machine. HAProxy and the web servers
are real. The time of a change starts when the agent shows it, and ends when HAProxy's runtime API does: the server gets
requests with its weight, or is removed. nginx and Envoy get single servers beside the same number of others
(`joins_of_others`). `scale_slowed` repeats the joins among 10,000 while each proxy may run for a fifth of the time.
A release gets the single changes among 10,000 after this tree has ended, since each would delay the other.
"""

import time
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from testbed.releases import PRESENT, Release
from testbed.slow_process import slowed
from tools.bench.accounting import cpu_s
from tools.bench.at_rest import commands, idle, restart
from tools.bench.bursts import beside_bursts, burst, half_fail
from tools.bench.children import Traffic, wait_for_answers
from tools.bench.contenders.envoy import Envoy
from tools.bench.contenders.nginx import Nginx
from tools.bench.contenders.rosterd import Rosterd
from tools.bench.contenders.shipped import master_reloads
from tools.bench.figures import Figures, of_requests, rounded
from tools.bench.joins_of_others import by_file
from tools.bench.loop_lag import Delays, longest_s, read_delays
from tools.bench.place import Place, timed
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario, for_each
from tools.bench.versions import versions_for
from tools.bench.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from tools.bench.contenders.driven import DrivenByFile

SIZES = (10, 1_000, 10_000)
RATE = 500.0
"""Requests a second during the changes: a tenth of the rate that disturbs a machine with two cores."""

_CHANGES_EACH_SECOND = 10.0
_ANSWER_S = 5.0
_QUICK_SIZE = 10
_SLOWED = "scale_slowed"
_SLOWED_SHARE = 0.2
_JOINS_FOR_P99 = 100
_FOR_MEDIAN = 15
_LARGEST_LIMIT_S = 360


def _joins(place: Place, nodes: Sequence[str], idle_share: float) -> Figures:
    """Let nodes join one by one. Also count the `add server` commands beyond one for each node, and the reloads."""

    def join(node: str) -> float:
        return timed(partial(place.cluster.agent.join, node), partial(place.until_weight, node, 100))

    additions = partial(place.metric, "rosterd_runtime_actions_total", action="add_server")
    added, reloads = additions(), master_reloads(place.cluster.haproxy)
    figures = place.one_by_one("join", nodes, join, idle_share)
    return figures | {
        "join_added_twice": max(0, additions() - added - len(nodes)),
        "join_reloads": master_reloads(place.cluster.haproxy) - reloads,
    }


def _single_changes(place: Place, idle_share: float) -> Figures:
    """Let nodes join one by one; then some of them get a new weight, and leave."""
    nodes = place.cluster.new_web_servers(place.bench.of(_JOINS_FOR_P99, 3))

    def leave(node: str) -> float:
        return timed(partial(place.cluster.agent.leave, node), partial(place.until_weight, node, None))

    figures = _joins(place, nodes, idle_share)
    figures |= place.one_by_one("weight", nodes[:_FOR_MEDIAN], place.change_weight, idle_share)
    figures |= place.one_by_one("leave", nodes[:_FOR_MEDIAN], leave, idle_share)
    place.remove_nodes(nodes[_FOR_MEDIAN:])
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
def started(
    bench: Bench, members: int, environ: Mapping[str, str] = Rosterd.environ, release: Release = PRESENT
) -> Iterator[tuple[Place, float]]:
    """Yield a balancer with this number of members, and the duration of its start."""
    with played_cluster(bench.folder(), members, environ, release=release) as cluster:
        cluster.daemon.add_settings("max_servers = 20_000\n")  # a release may have a lower default
        begin = time.monotonic()
        cluster.daemon.start_both()
        yield Place(bench, cluster), time.monotonic() - begin


def _slowed_rosterd(bench: Bench) -> Results:
    with started(bench, bench.of(SIZES[-1], _QUICK_SIZE)) as (place, _):
        idle_share, _ = idle(place)
        nodes = place.cluster.new_web_servers(bench.of(_JOINS_FOR_P99, 3))
        (worker,) = place.cluster.haproxy.listening_workers()
        with slowed(worker, _SLOWED_SHARE):
            return {_SLOWED: _joins(place, nodes, idle_share)}


def _of_rosterd(size: int, bench: Bench) -> Results:
    """Measure single changes; the commands with the smallest size, and everything else with the largest."""
    with started(bench, bench.of(size, _QUICK_SIZE)) as (place, start_s):
        cluster = place.cluster
        held = {"start": longest_s(Delays(), read_delays(cluster.daemon.admin))}
        idle_share, figures = idle(place)
        figures["cold_start_s"] = rounded(start_s)
        if size == SIZES[0]:
            figures |= commands(place, ("status", "plan", "check"))
        changes = partial(_single_changes, idle_share=idle_share)
        parts: dict[str, Callable[[Place], Figures]] = {"changes": changes}
        if size == SIZES[-1]:
            parts |= {"steady": _steady_changes, "burst": burst, "half_fail": half_fail, "beside_burst": beside_bursts}
        for name, part in parts.items():
            before, found = read_delays(cluster.daemon.admin), part(place)
            held[name] = longest_s(before, read_delays(cluster.daemon.admin))
            figures |= found
            bench.log(", ".join(f"{name} {value}" for name, value in found.items()))
        figures |= {f"held_{name}_s": rounded(seconds) for name, seconds in held.items()}
        figures["held_longest_s"] = rounded(max(held.values()))
        if size == SIZES[-1]:
            figures |= restart(place)
        return {f"scale_{size}": figures}


def _of_versions(size: int, bench: Bench) -> Results:
    results = dict(_of_rosterd(size, bench))
    for name, release in versions_for(bench, "scale").items():
        if release is not PRESENT:
            with started(bench, bench.of(size, _QUICK_SIZE), release=release) as (place, _):
                idle_share, figures = idle(place)
                results[f"scale_{size}/{name}"] = figures | _single_changes(place, idle_share)
    return results


def _of_peer(name: str, size: int, bench: Bench, peer: type[DrivenByFile], share: float | None = None) -> Results:
    proxy = peer(bench.folder(), ())
    joins = bench.of(_JOINS_FOR_P99 if size == SIZES[-1] else _FOR_MEDIAN, 3)
    return {name: by_file(proxy, bench.of(size, _QUICK_SIZE), joins, share)}


_PEERS = (Nginx, Envoy)

SCENARIOS = (
    *(
        Scenario(
            words=("scale",),
            results=(f"scale_{size}",),
            runs={"rosterd": partial(_of_versions if size == SIZES[-1] else _of_rosterd, size)}
            | for_each(partial(_of_peer, f"scale_{size}", size), _PEERS),
            limit_s=_LARGEST_LIMIT_S if size == SIZES[-1] else 120,
            takes_releases=size == SIZES[-1],
        )
        for size in SIZES
    ),
    Scenario(
        words=("scale",),
        results=(_SLOWED,),
        runs={"rosterd": _slowed_rosterd}
        | for_each(partial(_of_peer, _SLOWED, SIZES[-1], share=_SLOWED_SHARE), _PEERS),
        limit_s=_LARGEST_LIMIT_S,
    ),
)
