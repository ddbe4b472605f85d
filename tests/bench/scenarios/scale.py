"""scale: the cost of one change among 10, 1,000 and 10,000 members.

The agent is the fake one of the tests, since so many real ones do not fit on one machine. HAProxy and the web servers
are real. The time of a change starts when the agent shows it, and ends when HAProxy's runtime API does: the server gets
requests with its weight, or is removed. nginx, Envoy and HAProxy without the daemon get single servers beside the same
number of others (`joins_of_others`).
"""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING

from tests.bench.accounting import cpu_s
from tests.bench.at_rest import answers, commands, idle, restart
from tests.bench.bursts import beside_bursts, burst, half_fail, until_all_serve
from tests.bench.children import Traffic, wait_for_answers
from tests.bench.contenders.driven import DrivenByFile
from tests.bench.contenders.shipped import master_reloads
from tests.bench.figures import Figures, of_requests, rounded
from tests.bench.joins_of_others import by_file, by_hand
from tests.bench.loop_lag import Delays, longest_s, read_delays
from tests.bench.place import Place, timed
from tests.bench.played_cluster import played_cluster
from tests.bench.scenarios.scenario import Bench, Results, Scenario
from tests.bench.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.bench.contenders.contender import Contender
    from tests.compat.releases import Release

SIZES = (10, 1_000, 10_000)
RATE = 500.0
"""Requests a second during the changes: a tenth of the rate that disturbs a machine with two cores."""

_CHANGES_EACH_SECOND = 10.0
_FAILED_ONE_IN = 100
_SETTLE_S = 5.0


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
    time.sleep(_SETTLE_S)
    figures = place.one_by_one("beside_failures", nodes, place.change_weight, idle_share)
    agent.join(*failed)
    place.remove_nodes(nodes)
    return figures


def _steady_changes(place: Place) -> Figures:
    """Change ten weights a second under load."""
    nodes = place.add_serving_nodes(10)
    span, reloads = place.bench.of(15, 2), master_reloads(place.cluster.haproxy)
    with Traffic((place.cluster.haproxy.address, place.cluster.haproxy.port), RATE) as traffic:
        wait_for_answers(traffic, _SETTLE_S)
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


def _in_slow_start(bench: Bench, release: Release, members: int) -> Figures:
    """Set weights to 0, which slow start does not scale, while all other servers are in slow start."""
    directory = bench.folder()
    directory.mkdir()
    with played_cluster(directory, 30, release=release) as cluster:
        with cluster.daemon.settings.open("a", encoding="utf-8") as settings:
            settings.write("max_servers = 20_000\nslow_start_s = 3600\n")
        cluster.daemon.start_both()
        place, nodes = Place(bench, cluster), cluster.new_web_servers(members)
        cluster.agent.join(*nodes)
        until_all_serve(place, nodes)
        idle_share, _ = idle(place)
        return place.one_by_one("slow_start", cluster.addresses, partial(place.change_weight, weight=0), idle_share)


def _of_size(bench: Bench, release: Release, members: int) -> Figures:
    directory = bench.folder()
    directory.mkdir()
    with played_cluster(directory, members, release=release) as cluster:
        with cluster.daemon.settings.open("a", encoding="utf-8") as settings:
            settings.write("max_servers = 20_000\n")  # for the service at the end of the file
        place = Place(bench, cluster)
        begin = time.monotonic()
        cluster.daemon.start_both()
        figures: Figures = {"cold_start_s": rounded(time.monotonic() - begin)}
        delays = read_delays(cluster.daemon.admin)
        held = {"start": longest_s(Delays(), delays)}
        idle_share, in_quiet = idle(place)
        figures |= in_quiet
        parts: dict[str, Callable[[Place], Figures]] = {
            "changes": partial(_single_changes, idle_share=idle_share),
            "failures": partial(_beside_failures, idle_share=idle_share),
            "steady": _steady_changes,
            "burst": burst,
            "half_fail": half_fail,
            "beside_burst": beside_bursts,
            "answers": lambda place: dict(answers(place)),
        }
        for name, part in parts.items():
            before, figures = read_delays(cluster.daemon.admin), figures | part(place)
            held[name] = longest_s(before, read_delays(cluster.daemon.admin))
            bench.log(", ".join(f"{name} {value}" for name, value in figures.items()))
        figures |= {f"held_{name}_s": rounded(seconds) for name, seconds in held.items()}
        figures["held_longest_s"] = rounded(max(held.values()))
        figures |= restart(place) | dict(commands(place))
        cluster.daemon.end()
        return figures | by_hand(cluster.haproxy, cluster.new_web_servers(bench.of(15, 2)))


def run(bench: Bench, contender_type: type[Contender]) -> Results:
    """Measure with each number of members."""
    sizes = SIZES if not bench.quick else SIZES[:1]
    if issubclass(contender_type, DrivenByFile):
        return {f"scale_{size}": by_file(bench, contender_type(bench.folder(), ()), size) for size in sizes}
    release = contender_type.release(bench.folder())
    results = {f"scale_{members}": _of_size(bench, release, members) for members in sizes}
    results[f"scale_{sizes[-1]}"] |= _in_slow_start(bench, release, sizes[-1])
    return results


_NO_FAKE = "needs real agents, which do not fit on one machine in this number"

SCENARIO = Scenario(
    words=("scale",),
    results=tuple(f"scale_{members}" for members in SIZES),
    run=run,
    without={
        "rosterd_reload": "reloads are in `churn`",
        **dict.fromkeys(("handlers", "dns", "static"), _NO_FAKE),
    },
)
