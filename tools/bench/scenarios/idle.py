"""idle: the daemon's CPU use among 10,000 members, over a minute in which nothing changes.

Each version has a balancer of its own. All run in the same minute, since the machine's speed varies.
"""

import time
from contextlib import ExitStack

from tools.bench.accounting import cpu_s
from tools.bench.at_rest import SETTLE_S
from tools.bench.figures import rounded
from tools.bench.scenarios.scale import started
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.versions import versions_for


def _of_rosterd(bench: Bench) -> Results:
    members, span_s = bench.of(10_000, 10), bench.of(60, 2)
    with ExitStack() as stack:
        daemons = {}
        for name, release in versions_for(bench, "idle").items():
            place, _ = stack.enter_context(started(bench, members, release=release))
            place.settle()
            daemons[name] = place.cluster.daemon
        time.sleep(bench.of(SETTLE_S, 0))
        before = {name: cpu_s(daemon.pid) for name, daemon in daemons.items()}
        time.sleep(span_s)
        used_s = {name: cpu_s(daemon.pid) - before[name] for name, daemon in daemons.items()}
        return {
            f"idle/{name}": {"cpu_percent": rounded(100 * used_s[name] / span_s), "version": daemon.version()}
            for name, daemon in daemons.items()
        }


SCENARIO = Scenario(words=("idle",), results=("idle",), runs={"rosterd": _of_rosterd}, limit_s=240, takes_releases=True)
