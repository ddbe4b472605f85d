"""Many changes at once: hundreds of joins and leaves, half of the members failing, and single changes meanwhile."""

from __future__ import annotations

import time
import urllib.request
from functools import partial
from typing import TYPE_CHECKING

from prometheus_client.parser import text_string_to_metric_families

from tests.bench.figures import Figures, rounded, spread
from tests.bench.place import LONG_S, Place, states_of, timed
from tests.bench.played_agent import web_name
from tests.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_RUNNING = "2"
_BESIDE_S = 2.0
_PAUSE_S = 0.1


def burst(place: Place) -> Figures:
    """Let many nodes join at once, and leave at once."""
    nodes = place.cluster.new_web_servers(place.bench.of(500, 20))
    agent = place.cluster.agent
    return {
        "burst_join_s": rounded(timed(partial(agent.join, *nodes), partial(until_all_serve, place, nodes))),
        "burst_leave_s": rounded(timed(partial(agent.leave, *nodes), partial(_until_all_are_gone, place, nodes))),
    }


def until_all_serve(place: Place, nodes: Sequence[str]) -> None:
    names = frozenset(map(web_name, nodes))

    def all_serve() -> bool:
        states = states_of(place.cluster.haproxy)
        return all(states.get(name) == _RUNNING for name in names)

    until(all_serve, "many servers to serve", LONG_S)


def _until_all_are_gone(place: Place, nodes: Sequence[str]) -> None:
    names = frozenset(map(web_name, nodes))
    until(lambda: names.isdisjoint(states_of(place.cluster.haproxy)), "many servers to be gone", LONG_S)


def half_fail(place: Place) -> Figures:
    """Let half of the members fail at once, and return the time until the daemon has decided on all of them.

    Their web servers still answer, as after a network partition. The daemon keeps the servers and counts them.
    """
    agent, failed = place.cluster.agent, place.cluster.addresses[::2]
    wait = partial(until, lambda: servers_kept(place) >= len(failed), "the failed members to be decided on", LONG_S)
    figures: Figures = {"half_fail_s": rounded(timed(partial(agent.fail, *failed), wait))}
    _bring_back(place, failed)
    return figures


def _bring_back(place: Place, failed: Sequence[str]) -> None:
    place.cluster.agent.join(*failed)
    until(lambda: servers_kept(place) == 0, "the members to be back", LONG_S)


def servers_kept(place: Place) -> int:
    """Return the number of servers that the daemon keeps although their member is not alive."""
    host, port = place.cluster.daemon.admin
    with urllib.request.urlopen(f"http://{host}:{port}/metrics", timeout=LONG_S) as answer:
        families = text_string_to_metric_families(answer.read().decode())
    kept = next(family for family in families if family.name == "rosterd_servers_kept")
    return int(sum(sample.value for sample in kept.samples))


def beside_bursts(place: Place) -> Figures:
    """Change single weights in the seconds after many joins, many leaves, and the failure of half of the members."""
    # The nodes are changed in turn, because a member that changes more than twice a second is damped.
    agent, changed = place.cluster.agent, place.add_serving_nodes(10)
    nodes, failed = place.cluster.new_web_servers(place.bench.of(500, 20)), place.cluster.addresses[::2]
    acts: dict[Callable[[], object], Callable[[], object]] = {
        partial(agent.join, *nodes): partial(until_all_serve, place, nodes),
        partial(agent.leave, *nodes): partial(_until_all_are_gone, place, nodes),
        partial(agent.fail, *failed): partial(_bring_back, place, failed),
    }
    took: list[float] = []
    for act, end in acts.items():
        act()
        begin = time.monotonic()
        while time.monotonic() < begin + _BESIDE_S:
            took.append(place.change_weight(changed[len(took) % len(changed)], 1 + len(took) % 99))
            time.sleep(_PAUSE_S)
        end()
    place.remove_nodes(changed)
    return {**spread(took, 0.5, prefix="beside_burst_"), "beside_burst_longest_s": rounded(max(took))}
