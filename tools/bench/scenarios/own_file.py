"""services: a join and an edit with an operator's own file, which has a loop in each of 100 and of 1,000 backends.

Each size and each version has a balancer of its own. They take turns for every change, since the machine's speed
varies. A join ends when the new server gets requests, and an edit when a new worker serves.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import NamedTuple

from testbed.releases import Release
from tools.bench.children import WEB_PORT
from tools.bench.contenders.contender import replace
from tools.bench.contenders.shipped import worker_pid
from tools.bench.figures import Figures, spread
from tools.bench.place import Place, timed, until_new_worker, until_weight
from tools.bench.played_agent import web_name
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.versions import in_turn, versions_for

RESULT = "services_own_file"
SIZES = (100, 1_000)
_SERVERS = 2
_PAUSE_S = 0.15

_HEAD = """\
defaults
    mode http
    timeout connect 5s
    timeout client {timeout_s}s
    timeout server 50s
frontend www
    bind {{{{ proxy.http_bind }}}}
    use_backend %[req.hdr(host),field(1,.)]
"""
_BACKEND = """\
backend {name}
    balance roundrobin
    option httpchk GET /
{{% for server in services["{name}"].servers %}}
    {{{{ server.line }}}} check inter 30s
{{% endfor %}}
"""
_SERVICE = '[[services]]\nname = "{name}"\nmatch = {{ app = "{name}" }}\nport = {port}\n'


class _Subject(NamedTuple):
    version: str
    size: int


class _Balancer(NamedTuple):
    place: Place
    services: list[str]


def _template(services: list[str], timeout_s: int) -> str:
    return _HEAD.format(timeout_s=timeout_s) + "".join(_BACKEND.format(name=name) for name in services)


@contextmanager
def _started(bench: Bench, size: int, release: Release) -> Iterator[_Balancer]:
    services = [f"s{number}" for number in range(bench.of(size, size // 50))]
    with played_cluster(bench.folder(), 0, release=release) as cluster:
        daemon = cluster.daemon
        head, _, _ = daemon.settings.read_text(encoding="utf-8").partition("[[services]]")
        sections = (_SERVICE.format(name=name, port=WEB_PORT) for name in services)
        replace(daemon.settings, "".join((head, *sections)))
        replace(daemon.template, _template(services, timeout_s=50))
        for name in services:
            cluster.agent.join(*cluster.new_web_servers(_SERVERS), app=name)
        daemon.start_both()
        place = Place(bench, cluster)
        place.settle()
        yield _Balancer(place, services)


def _join(balancer: _Balancer, trial: int) -> float:
    cluster = balancer.place.cluster
    service = balancer.services[trial * 37 % len(balancer.services)]  # from all parts of the file
    (server,) = cluster.new_web_servers(1)
    join = partial(cluster.agent.join, server, app=service)
    took_s = timed(join, partial(until_weight, cluster.haproxy, web_name(server), 100, service))
    time.sleep(_PAUSE_S)
    return took_s


def _edit(balancer: _Balancer, trial: int) -> float:
    cluster = balancer.place.cluster
    balancer.place.settle()
    before = worker_pid(cluster.haproxy)
    edit = partial(replace, cluster.daemon.template, _template(balancer.services, timeout_s=51 + trial))
    took_s = timed(edit, partial(until_new_worker, cluster.haproxy, before))
    balancer.place.settle()
    return took_s


def _take_turns(
    balancers: Mapping[_Subject, _Balancer], change: Callable[[_Balancer, int], float], trials: int
) -> dict[_Subject, list[float]]:
    took: dict[_Subject, list[float]] = {subject: [] for subject in balancers}
    for trial in range(trials):
        for subject in in_turn(balancers, trial):
            took[subject].append(change(balancers[subject], trial))
    return took


def _of_rosterd(bench: Bench) -> Results:
    versions = versions_for(bench, "services")
    with ExitStack() as stack:
        balancers = {
            _Subject(version, size): stack.enter_context(_started(bench, size, release))
            for version, release in versions.items()
            for size in SIZES
        }
        large = {subject: each for subject, each in balancers.items() if subject.size == SIZES[-1]}
        joins = _take_turns(balancers, _join, bench.of(31, 2))
        edits = _take_turns(large, _edit, bench.of(5, 1))
    figures: dict[str, Figures] = {version: {} for version in versions}
    for kind, took in ("join", joins), ("edit", edits):
        for (version, size), times in took.items():
            figures[version] |= spread(times, 0.5, prefix=f"{kind}_{size}_")
    return {f"{RESULT}/{version}": each for version, each in figures.items()}


SCENARIO = Scenario(
    words=("services",), results=(RESULT,), runs={"rosterd": _of_rosterd}, limit_s=240, takes_releases=True
)
