"""site: the time until the first 200 of a new site, beside ten others.

rosterd has the shipped settings with a `[[declared]]` block, on HAProxy 3.4. Its time starts when the fake agent shows
a member with the site's tags, and includes the first health check. Traefik and Envoy get a file that they watch, and
make no health check. The sites stay, so the last one is added beside eighteen.
"""

import time
from functools import partial
from typing import TYPE_CHECKING

from testbed.loopback import free_address
from tools.bench import peers, programs
from tools.bench.children import WEB_PORT, WebFarm
from tools.bench.contenders.envoy import Envoy
from tools.bench.contenders.shipped import master_reloads
from tools.bench.edited_envoy import edited_envoy
from tools.bench.figures import Figures, rounded, spread
from tools.bench.first_answers import RELOADS_APART_S, host_of, until_first_response
from tools.bench.place import timed
from tools.bench.played_cluster import PlayedCluster, played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario, for_each

if TYPE_CHECKING:
    from collections.abc import Callable

    from tools.bench.contenders.contender import Contender

HAPROXY = "3.4"
OTHERS = 10
DECLARED = f'[[declared]]\nhosts = ["*.apps.example.org"]\nport = {WEB_PORT}\n'
_PORT = 8080


def declare(cluster: PlayedCluster, name: str) -> float:
    """Let a member with a new site join, and return the time until its first response."""
    host, (server,) = host_of(f"{name}.apps"), cluster.new_web_servers(1)
    join = partial(cluster.agent.join, server, role=name, hosts=host)
    return timed(join, partial(until_first_response, cluster.target, host, server))


def _add_others(bench: Bench, add: Callable[[str], float]) -> None:
    for number in range(bench.of(OTHERS, 1)):
        add(f"other{number}")


def _measure(bench: Bench, add: Callable[[str], float]) -> Figures:
    took = []
    for number in range(bench.of(9, 2)):
        time.sleep(RELOADS_APART_S)
        took.append(add(f"site{number}"))
    return spread(took, 0.5) | {"longest_s": rounded(max(took))}


def _rosterd(bench: Bench) -> Results:
    with played_cluster(bench.folder(), 1, binary=programs.haproxy(HAPROXY)) as cluster:
        cluster.daemon.add_settings(DECLARED)
        cluster.daemon.start_both()
        add = partial(declare, cluster)
        _add_others(bench, add)
        reloads = master_reloads(cluster.haproxy)
        return {"site": _measure(bench, add) | {"reloads": master_reloads(cluster.haproxy) - reloads}}


def _envoy(bench: Bench, _contender_type: type[Contender]) -> Results:
    with edited_envoy(bench.folder(), ["shop"]) as envoy:

        def add(name: str) -> float:
            envoy.names["service"].append(name)
            return timed(envoy.write_settings, partial(until_first_response, envoy.target, host_of(name), envoy.shop))

        _add_others(bench, add)
        return {"site": _measure(bench, add)}


def _traefik(bench: Bench) -> Results:
    (directory := bench.folder()).mkdir()
    target, routes = (free_address(_PORT), _PORT), dict[str, list[str]]()
    write = partial(peers.write_traefik_routes, directory, routes)
    write()
    with WebFarm() as farm, peers.traefik(directory, target):

        def add(name: str) -> float:
            farm.open(server := free_address(WEB_PORT))
            routes[f"Host(`{host_of(name)}`)"] = [server]
            return timed(write, partial(until_first_response, target, host_of(name), server))

        _add_others(bench, add)
        return {"site": _measure(bench, add)}


SCENARIO = Scenario(
    words=("site",), results=("site",), runs={"rosterd": _rosterd, **for_each(_envoy, [Envoy]), "traefik": _traefik}
)
