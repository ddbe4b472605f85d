"""services: the cost of a start and of single changes with 1,000 services of ten servers each.

As in `scale`, the agent is the fake one of the tests, and HAProxy and the web servers are real. Half of the services
have ten members of their own. The others are in groups of ten whose members serve all of them, like machines that run
ten programs. The time of a change starts when the agent or the settings file shows it, and ends when HAProxy's runtime
API does.
"""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING

from tests.bench.accounting import cpu_s
from tests.bench.at_rest import answers, commands, idle, restart
from tests.bench.children import WEB_PORT
from tests.bench.contenders.contender import replace
from tests.bench.contenders.shipped import master_reloads
from tests.bench.figures import Figures, cpu_ms_per_event, rounded, spread
from tests.bench.place import Place, timed, until_weight
from tests.bench.played_agent import web_name
from tests.bench.played_cluster import played_cluster
from tests.bench.scenarios.scenario import Bench, Results, Scenario

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from tests.bench.contenders.rosterd import Rosterd

SERVERS = 10
"""The number of servers in a service, and of services in a group."""

COMMANDS = (("status",), ("check",))
ADDED = "added"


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


def _changes(
    place: Place, kind: str, nodes: Iterable[str], act: Callable[[str], object], wait: Callable[[str], object]
) -> Figures:
    """Make changes of one kind one by one."""
    took, daemon = [], place.cluster.daemon
    begin, before = time.monotonic(), cpu_s(daemon.pid)
    for node in nodes:
        took.append(timed(partial(act, node), partial(wait, node)))
        time.sleep(0.2)
    used, span = cpu_s(daemon.pid) - before, time.monotonic() - begin
    return spread(took, 0.5, 0.99, prefix=f"{kind}_") | {
        f"{kind}_cpu_ms_per_event": cpu_ms_per_event(used, 0.0, span, len(took))
    }


def _single_changes(place: Place, services: int) -> Figures:
    """Add nodes for one service and for ten services, change the weights of the first, and remove all of them."""
    agent, haproxy, count = place.cluster.agent, place.cluster.haproxy, place.bench.of(10, 2)
    own, grouped = place.cluster.new_web_servers(count), place.cluster.new_web_servers(count)
    group = [f"s{number}" for number in range(services - SERVERS, services)]

    def until(names: Iterable[str], weight: int | None, node: str) -> None:
        for service in names:
            until_weight(haproxy, web_name(node), weight, service)

    def join(app: str, node: str, **tags: str) -> None:
        agent.join(node, app=app, **tags)

    apps = app_of(0, services), app_of(services - 1, services)
    figures = _changes(place, "join", own, partial(join, apps[0]), partial(until, ["s0"], 100))
    figures |= _changes(place, "weight", own, partial(join, apps[0], weight="50"), partial(until, ["s0"], 50))
    figures |= _changes(place, "leave", own, agent.leave, partial(until, ["s0"], None))
    figures |= _changes(place, "join_ten", grouped, partial(join, apps[1]), partial(until, group, 100))
    agent.leave(*grouped)
    for node in grouped:
        until(group, None, node)
    return figures


def _edits(place: Place, services: int, member: str) -> Figures:
    """Add a service to the settings and remove it, at run time with HAProxy 3.4 and newer, otherwise by reloads."""
    haproxy, settings = place.cluster.haproxy, place.cluster.daemon.settings
    before, reloads = settings.read_text(encoding="utf-8"), master_reloads(haproxy)
    after = before + service_text(ADDED, app_of(services - 1, services), f'"{ADDED}.example.org"')
    figures: Figures = {}
    for kind, text, weight in (("add", after, 100), ("remove", before, None)):
        wait = partial(until_weight, haproxy, web_name(member), weight, ADDED)
        figures[f"{kind}_service_s"] = rounded(timed(partial(replace, settings, text), wait))
    return figures | {"edit_reloads": master_reloads(haproxy) - reloads}


def run(bench: Bench, contender_type: type[Rosterd]) -> Results:
    """Measure with a thousand services."""
    services = bench.of(1_000, 40)
    directory = bench.folder()
    directory.mkdir()
    with played_cluster(directory, 0, release=contender_type.release(directory)) as cluster:
        settings, place = cluster.daemon.settings, Place(bench, cluster)
        settings.write_text(settings_of(settings.read_text(encoding="utf-8"), services), encoding="utf-8")
        members: list[str] = []
        for app in dict.fromkeys(app_of(number, services) for number in range(services)):
            members = cluster.new_web_servers(SERVERS)
            cluster.agent.join(*members, app=app)
        begin = time.monotonic()
        cluster.daemon.start_both()
        figures: Figures = {"cold_start_s": rounded(time.monotonic() - begin)}
        for part in (
            lambda: idle(place)[1],
            partial(_single_changes, place, services),
            partial(_edits, place, services, members[0]),
            lambda: dict(answers(place)),
            lambda: dict(commands(place, COMMANDS)),
            partial(restart, place),
        ):
            figures |= part()
            bench.log(", ".join(f"{name} {value}" for name, value in figures.items()))
        return {"services": figures}


SCENARIO = Scenario(
    words=("services",),
    results=("services",),
    run=run,
    without={
        "rosterd_reload": "reloads are in `churn`",
        **dict.fromkeys(
            ("handlers", "dns", "nginx", "envoy", "static"),
            "needs real agents, which do not fit on one machine in this number",
        ),
    },
)
