"""turns: a join among 10,000 members and an edit among 1,000 services, beside earlier releases.

After the joins, it reads the daemon's memory, and times its restart beside the running HAProxy.
Each version has a balancer of its own. They take turns for every change, since the machine's speed varies.
"""

import time
from collections.abc import Mapping
from contextlib import ExitStack
from functools import partial

from tools.bench.accounting import rss_mb
from tools.bench.at_rest import SETTLE_S, restart_once
from tools.bench.figures import Figures, rounded, spread
from tools.bench.place import Place, timed
from tools.bench.scenarios.scale import started
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.scenarios.services import SIZES, add_by_edit, started_with
from tools.bench.versions import versions_for

_PAUSE_S = 0.15


def _of_rosterd(bench: Bench) -> Results:
    joins, edits = _joins(bench), _edits(bench)
    return {f"turns/{name}": joins[name] | edits[name] for name in joins}


def _edits(bench: Bench) -> dict[str, Figures]:
    with ExitStack() as stack:
        places: dict[str, Place] = {}
        for name, release in versions_for(bench, "turns").items():
            places[name], _ = stack.enter_context(started_with(SIZES[-1], bench, release))
            places[name].settle()
        took: dict[str, list[float]] = {name: [] for name in places}
        for number in range(bench.of(9, 1)):
            for name, place in places.items():
                took[name].append(add_by_edit(place, f"added{number}"))
        return {name: spread(times, 0.5, prefix="edit_") for name, times in took.items()}


def _joins(bench: Bench) -> dict[str, Figures]:
    members, joins = bench.of(10_000, 10), bench.of(100, 3)
    with ExitStack() as stack:
        places: dict[str, Place] = {}
        for name, release in versions_for(bench, "turns").items():
            places[name], _ = stack.enter_context(started(bench, members, release=release))
            places[name].settle()
        nodes = {name: place.cluster.new_web_servers(joins) for name, place in places.items()}
        time.sleep(bench.of(SETTLE_S, 0))
        took: dict[str, list[float]] = {name: [] for name in places}
        for number in range(joins):
            for name, place in places.items():
                took[name].append(_join(place, nodes[name][number]))
                time.sleep(_PAUSE_S)
        memory = {name: rounded(rss_mb(place.cluster.daemon.pid)) for name, place in places.items()}
        restarts = _restarts(places, bench.of(7, 1))
        return {
            name: {
                **spread(took[name], 0.5, 0.9, prefix="join_"),
                **spread(restarts[name], 0.5, prefix="restart_"),
                "rss_mb": memory[name],
                "version": place.cluster.daemon.version(),
            }
            for name, place in places.items()
        }


def _restarts(places: Mapping[str, Place], times: int) -> dict[str, list[float]]:
    took: dict[str, list[float]] = {name: [] for name in places}
    for _ in range(times):
        for name, place in places.items():
            took[name].append(restart_once(place))
    return took


def _join(place: Place, node: str) -> float:
    return timed(partial(place.cluster.agent.join, node), partial(place.until_weight, node, 100))


SCENARIO = Scenario(
    words=("turns",), results=("turns",), runs={"rosterd": _of_rosterd}, limit_s=600, takes_releases=True
)
