"""plan: the CPU time in which rosterctl plans a deploy of 20 and of 200 services, each depending on three others.

The first plan finds an empty host. The later one gives a new image to all sites and workers.
"""

import time

from tools.bench.figures import Figures, median, rounded
from tools.bench.planned_project import PlannedProject, shop
from tools.bench.scenarios.scenario import Bench, Results, Scenario

_SMALL, _LARGE = 20, 200


def _cpu_s(project: PlannedProject) -> float:
    before = time.thread_time()
    project.plan()
    return time.thread_time() - before


def _run(bench: Bench) -> Results:
    small, large = PlannedProject(shop(_SMALL)), PlannedProject(shop(_LARGE))
    figures: Figures = {}
    for occasion in ("first", "later"):
        # The sizes take turns, so that a change of the machine's speed affects both.
        trials = [(_cpu_s(small), _cpu_s(large)) for _ in range(bench.of(15, 3))]
        small_s, large_s = map(median, zip(*trials, strict=True))
        figures[f"{occasion}_{_SMALL}_cpu_s"] = rounded(small_s)
        figures[f"{occasion}_{_LARGE}_cpu_s"] = rounded(large_s)
        figures[f"{occasion}_growth"] = rounded(large_s / small_s)
        for project in (small, large):
            project.apply(project.plan())
            project.build += 1
    return {"plan": figures}


SCENARIO = Scenario(words=("plan",), results=("plan",), runs={"rosterd": _run}, limit_s=30)
