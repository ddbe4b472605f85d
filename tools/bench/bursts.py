"""Many changes at once: hundreds of joins and leaves, half of the members failing, and single changes meanwhile."""

import time
from functools import partial
from itertools import cycle
from typing import TYPE_CHECKING

from tools.bench.figures import Figures, rounded
from tools.bench.place import LONG_S, Place, gets_requests, states_of, timed, weight_of
from tools.bench.played_agent import web_name
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_RUNNING = "2"
_PAUSE_S = 0.1
_POLL_S = 0.02
_METRICS_POLL_S = 0.1
"""Reading the metrics takes CPU time from the daemon."""


def burst(place: Place) -> Figures:
    """Let many nodes join at once, and leave at once."""
    agent, nodes = place.cluster.agent, place.cluster.new_web_servers(place.bench.of(500, 20))
    place.settle()
    join_s = timed(partial(agent.join, *nodes), partial(until_all_serve, place, nodes))
    place.settle()
    leave_s = timed(partial(agent.leave, *nodes), partial(_until_all_are_gone, place, nodes))
    return {"burst_join_s": rounded(join_s), "burst_leave_s": rounded(leave_s)}


def until_all_serve(place: Place, nodes: Sequence[str]) -> None:
    haproxy = place.cluster.haproxy
    _until_all(place, nodes, lambda state: state == _RUNNING, partial(gets_requests, haproxy))


def _until_all_are_gone(place: Place, nodes: Sequence[str]) -> None:
    _until_all(place, nodes, lambda state: state is None, lambda name: weight_of(place.cluster.haproxy, name) is None)


def _until_all(
    place: Place, nodes: Sequence[str], is_final: Callable[[str | None], bool], is_done: Callable[[str], bool]
) -> None:
    """Wait until each node's server has its final state.

    Listing 10,000 servers blocks HAProxy for tens of milliseconds, so between two lists only one server is polled.
    """
    pending = sorted(map(web_name, nodes))

    def all_are_done() -> bool:
        if is_done(pending[-1]):
            states = states_of(place.cluster.haproxy)
            pending[:] = (name for name in pending if not is_final(states.get(name)))
        return not pending

    until(all_are_done, f"{len(nodes)} servers to change", LONG_S, _POLL_S)


def half_fail(place: Place) -> Figures:
    """Let half of the members fail at once, and return the time until the daemon has decided on all of them.

    Their web servers still answer, as after a network partition. The daemon keeps the servers and counts them.
    """
    agent, failed = place.cluster.agent, place.cluster.addresses[::2]

    def wait() -> None:
        until(lambda: servers_kept(place) >= len(failed), "a decision on the failed members", LONG_S, _METRICS_POLL_S)

    figures: Figures = {"half_fail_s": rounded(timed(partial(agent.fail, *failed), wait))}
    _bring_back(place, failed)
    return figures


def _bring_back(place: Place, failed: Sequence[str]) -> None:
    place.cluster.agent.join(*failed)
    until(lambda: servers_kept(place) == 0, "the members to be back", LONG_S, _METRICS_POLL_S)


def servers_kept(place: Place) -> int:
    """Return the number of servers that the daemon keeps although their member is not alive."""
    return place.metric("rosterd_servers_kept")


def beside_bursts(place: Place) -> Figures:
    """Change weights and drain nodes in the seconds after many joins, many leaves, and the failure of half of all."""
    agent, span = place.cluster.agent, place.bench.of(3, 1)
    nodes, failed = place.cluster.new_web_servers(place.bench.of(500, 20)), place.cluster.addresses[::2]
    bursts: dict[str, tuple[Callable[[], object], Callable[[], object]]] = {
        "joins": (partial(agent.join, *nodes), partial(until_all_serve, place, nodes)),
        "leaves": (partial(agent.leave, *nodes), partial(_until_all_are_gone, place, nodes)),
        "half_fail": (partial(agent.fail, *failed), partial(_bring_back, place, failed)),
    }
    figures: Figures = {}
    for kind, (act, end) in bursts.items():
        # Each change has a node of its own, because a member that changes often is damped.
        changed, took = place.add_serving_nodes(round(span / _PAUSE_S)), []
        place.settle()
        act()
        begin = time.monotonic()
        for node, change in zip(changed, cycle((place.drain, place.change_weight))):
            time.sleep(_PAUSE_S)
            took.append(change(node))
            if time.monotonic() > begin + span:
                break
        end()
        place.remove_nodes(changed)
        figures[f"beside_{kind}_longest_s"] = rounded(max(took))
    return figures | {"beside_burst_longest_s": max(figures.values())}
