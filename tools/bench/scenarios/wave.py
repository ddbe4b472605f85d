"""wave: the time until 500 servers that join at once among 10,000 all serve.

The shipped settings are compared with `proxy.apply_mode = "reload"` (`reload_`), on the cluster of `scale`.
"""

from typing import TYPE_CHECKING

from tools.bench.bursts import burst
from tools.bench.contenders.rosterd import Rosterd, RosterdReload
from tools.bench.figures import spread
from tools.bench.scenarios.scale import started
from tools.bench.scenarios.scenario import Bench, Results, Scenario

if TYPE_CHECKING:
    from collections.abc import Mapping


def _waves(bench: Bench, environ: Mapping[str, str]) -> list[float]:
    with started(bench, bench.of(10_000, 10), environ) as (place, _):
        return [float(burst(place)["burst_join_s"]) for _ in range(bench.of(3, 1))]


def _run(bench: Bench) -> Results:
    shipped, reloading = _waves(bench, Rosterd.environ), _waves(bench, RosterdReload.environ)
    return {"wave": spread(shipped, 0.5) | spread(reloading, 0.5, prefix="reload_")}


SCENARIO = Scenario(words=("wave",), results=("wave",), runs={"rosterd": _run}, limit_s=360)
