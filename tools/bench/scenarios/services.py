"""services: the cost of a new service among 10 and 1,000, and of a start.

As in `scale`, the agent is the fake one of the tests, and HAProxy and the web servers are real. Each service has ten
servers. Half of the services have members of their own. The others are in groups of ten whose members serve all of
them, like machines that run ten programs. The time of a change starts when the agent or the settings file shows it. It
ends with the new service's first response.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from testbed.releases import PRESENT, Release
from tools.bench.children import WEB_PORT
from tools.bench.contenders.shipped import master_reloads
from tools.bench.figures import Figures, rounded, spread
from tools.bench.first_answers import host_of, until_first_response
from tools.bench.place import Place, timed
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.scenarios.site import DECLARED, declare

SERVERS = 10
"""The number of servers in a service, and of services in a group."""

SIZES = (10, 1_000)
_QUICK_SIZE = 40


def app_of(service: int, services: int) -> str:
    """Return the value of the tag `app` for the members of a service."""
    return f"own-{service}" if service < services // 2 else f"group-{service // SERVERS}"


def service_text(name: str, app: str, hosts: str) -> str:
    """Return the section of a service in the settings."""
    lines = f'name = "{name}"', f'match = {{ app = "{app}" }}', f"port = {WEB_PORT}", f"hosts = [{hosts}]"
    return "\n".join(("[[services]]", *lines, ""))


def settings_of(text: str, services: int) -> str:
    """Return the settings with this number of services instead of the current ones.

    The first one gets all other hosts.
    """
    sections = (
        service_text(f"s{number}", app_of(number, services), f'"s{number}.example.org"' if number else "")
        for number in range(services)
    )
    return "".join((text.partition("[[services]]")[0], *sections))


def add_by_edit(place: Place, name: str) -> float:
    """Add a service to the settings, and return the time until its first response."""
    cluster = place.cluster
    (server,) = cluster.new_web_servers(1)
    cluster.agent.join(server, app=name)
    place.settle()
    edit = partial(cluster.daemon.add_settings, service_text(name, name, f'"{host_of(name)}"'))
    took_s = timed(edit, partial(until_first_response, cluster.target, host_of(name), server))
    place.settle()
    return took_s


def _new_services(place: Place) -> Figures:
    """Add services in turn by an edit and by a member's tags, and return the times until their first responses."""
    cluster, reloads = place.cluster, master_reloads(place.cluster.haproxy)
    took: dict[str, list[float]] = {"edit": [], "tag": []}
    for number in range(place.bench.of(5, 1)):
        took["edit"].append(add_by_edit(place, f"added{number}"))
        took["tag"].append(declare(cluster, f"declared{number}"))
    figures: Figures = {"new_service_reloads": master_reloads(cluster.haproxy) - reloads}
    for kind, times in took.items():
        figures |= spread(times, 0.5, prefix=f"{kind}_") | {f"{kind}_longest_s": rounded(max(times))}
    return figures


@contextmanager
def started_with(size: int, bench: Bench, release: Release = PRESENT) -> Iterator[tuple[Place, float]]:
    """Yield a balancer with this number of services, and the duration of its start."""
    services = bench.of(size, min(size, _QUICK_SIZE))
    with played_cluster(bench.folder(), 0, release=release) as cluster:
        settings, place = cluster.daemon.settings, Place(bench, cluster)
        settings.write_text(settings_of(settings.read_text(encoding="utf-8"), services) + DECLARED, encoding="utf-8")
        for app in dict.fromkeys(app_of(number, services) for number in range(services)):
            cluster.agent.join(*cluster.new_web_servers(SERVERS), app=app)
        begin = time.monotonic()
        cluster.daemon.start_both()
        yield place, time.monotonic() - begin


def _among(size: int, bench: Bench) -> Results:
    with started_with(size, bench) as (place, start_s):
        figures: Figures = {"cold_start_s": rounded(start_s)}
        return {f"services_{size}": figures | _new_services(place)}


SCENARIOS = tuple(
    Scenario(words=("services",), results=(f"services_{size}",), runs={"rosterd": partial(_among, size)}, limit_s=240)
    for size in SIZES
)
