"""check: the CPU time of `rosterd check` with 1,000 and 10,000 services, including that of `haproxy -c`."""

import os
import subprocess
from functools import partial

from testbed.balancer import PROGRAM
from tools.bench.figures import median, rounded
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.scenarios.services import settings_of

_TRIALS = {1_000: 3, 10_000: 1}
_WITHIN_S = 300.0


def _children_cpu_s() -> float:
    times = os.times()
    return times.children_user + times.children_system


def _of_size(size: int, bench: Bench) -> Results:
    with played_cluster(bench.folder(), 0) as cluster:
        settings, used = cluster.daemon.settings, []
        text = settings_of(settings.read_text(encoding="utf-8"), bench.of(size, size // 100))
        settings.write_text(text, encoding="utf-8")
        for _ in range(bench.of(_TRIALS[size], 1)):
            before, command = _children_cpu_s(), [*PROGRAM, "check", "--settings", str(settings)]
            done = subprocess.run(command, capture_output=True, text=True, timeout=_WITHIN_S, check=False)
            if done.returncode:
                raise RuntimeError(f"rosterd check: {(done.stdout + done.stderr)[-2000:]}")
            used.append(_children_cpu_s() - before)
    return {f"check_{size}": {"cpu_s": rounded(median(used))}}


SCENARIOS = tuple(
    Scenario(words=("check",), results=(f"check_{size}",), runs={"rosterd": partial(_of_size, size)})
    for size in _TRIALS
)
