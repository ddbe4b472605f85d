"""lists: a template has 300 lists of 100 addresses, each in a rule of its own.

The figures are the daemon's CPU time when idle, that for an edit of the template, and the time of a drain that is made
as soon as the configuration file has such an edit. Each version has a balancer of its own. All are idle in the same
seconds, and take turns for every edit.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from ipaddress import IPv4Address
from itertools import count

from testbed.releases import Release
from tools.bench.accounting import cpu_s
from tools.bench.at_rest import SETTLE_S
from tools.bench.contenders.contender import replace
from tools.bench.contenders.shipped import worker_pid
from tools.bench.figures import rounded, spread
from tools.bench.place import LONG_S, Place, until_new_worker
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.lists import RULE, TEMPLATE
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.versions import in_turn, versions_for
from tools.bench.waiting import until

RESULT = "lists_300"
_ENTRIES = 100
_TRIALS = 5
_EDITS = count()


@contextmanager
def _started(bench: Bench, release: Release) -> Iterator[Place]:
    with played_cluster(bench.folder(), _TRIALS + 1, release=release) as cluster:
        template = cluster.daemon.template
        files = [template.with_name(f"{number}.lst") for number in range(bench.of(300, 3))]
        for number, file in enumerate(files):
            first = IPv4Address("10.0.0.0") + number * _ENTRIES
            replace(file, "".join(f"{first + each}\n" for each in range(_ENTRIES)))
        replace(template, TEMPLATE.format("\n    ".join(map(RULE.format, files))))
        cluster.daemon.start_both()
        place = Place(bench, cluster)
        place.settle()
        yield place


def _edit(place: Place) -> None:
    """Add a rule to the template, and wait until the configuration file has it."""
    template, config = place.cluster.daemon.template, place.cluster.haproxy.config
    rule = f"http-request set-header x-edit-{next(_EDITS)} 1"
    replace(template, template.read_text(encoding="utf-8").replace("{% endblock", f"    {rule}\n{{% endblock"))
    until(lambda: rule in config.read_text(encoding="utf-8"), "rosterd to write the edit", LONG_S)


def _edit_cpu_s(place: Place, idle_share: float) -> float:
    haproxy, pid = place.cluster.haproxy, place.cluster.daemon.pid
    worker, began_at, before_s = worker_pid(haproxy), time.monotonic(), cpu_s(pid)
    _edit(place)
    until_new_worker(haproxy, worker)
    place.settle()
    return cpu_s(pid) - before_s - idle_share * (time.monotonic() - began_at)


def _drain_s(place: Place, trial: int) -> float:
    _edit(place)
    took_s = place.drain(place.cluster.addresses[trial])
    place.settle()
    return took_s


def _of_rosterd(bench: Bench) -> Results:
    versions, span_s = versions_for(bench, "lists"), bench.of(20, 1)
    with ExitStack() as stack:
        places = {name: stack.enter_context(_started(bench, release)) for name, release in versions.items()}
        time.sleep(bench.of(SETTLE_S, 0))
        before = {name: cpu_s(place.cluster.daemon.pid) for name, place in places.items()}
        time.sleep(span_s)
        idle = {name: (cpu_s(place.cluster.daemon.pid) - before[name]) / span_s for name, place in places.items()}
        edits: dict[str, list[float]] = {name: [] for name in places}
        drains: dict[str, list[float]] = {name: [] for name in places}
        for trial in range(bench.of(_TRIALS, 1)):
            for name in in_turn(places, trial):
                edits[name].append(_edit_cpu_s(places[name], idle[name]))
                drains[name].append(_drain_s(places[name], trial))
    return {
        f"{RESULT}/{name}": {
            "idle_cpu_percent": rounded(100 * idle[name]),
            **spread(edits[name], 0.5, prefix="edit_cpu_"),
            **spread(drains[name], 0.5, prefix="drain_"),
            "drain_longest_s": rounded(max(drains[name])),
        }
        for name in versions
    }


SCENARIO = Scenario(
    words=("lists",), results=(RESULT,), runs={"rosterd": _of_rosterd}, limit_s=240, takes_releases=True
)
