"""The speed of the machine, measured by two fixed tasks, so that runs on different machines can be compared.

`python_s` is the processor time of `work`: text, dictionaries and sorting in pure Python, as in the daemon. `start_s`
is the time for starting and ending a Python process without packages, which other work on the machine delays. Each
figure is the median of several runs before and after a scenario.
"""

import gc
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

import psutil

from tools.bench.figures import median, rounded

if TYPE_CHECKING:
    from collections.abc import Callable

    from tools.bench.figures import Figures

ABOUT = "about"
"""The part of a report that describes the machine."""

TIMES = 9
SPEED = "speed_"
"""The prefix of entries in a report's `about`. The scenario's name follows."""

_ROWS = 20_000
_USUAL_PYTHON_S = 0.03
"""`python_s` of a machine for which the scenarios' time limits are written."""


def work() -> int:
    """Create 20,000 rows, sort them, write a line for each, and parse the lines."""
    rows = {f"web{number}": {"address": f"10.0.{number >> 8}.{number & 255}", "weight": 1} for number in range(_ROWS)}
    lines = [f"server {name} {row['address']}:80 weight {row['weight']}" for name, row in sorted(rows.items())]
    return len({line.partition(" weight ")[0].split()[1]: len(line) for line in lines})


def speed(when: str) -> Figures:
    """Measure the machine now. `when` becomes part of the figures' names."""
    gc.disable()  # the time of a collection depends on the memory of the benchmark
    try:
        python_s = _median_s(work, time.thread_time)
    finally:
        gc.enable()
    return {f"python_{when}_s": python_s, f"start_{when}_s": _median_s(_start, time.monotonic)}


def slowdown(python_s: float) -> float:
    """Return the factor by which a machine with this `python_s` extends the time limits. None is shortened."""
    return max(1.0, python_s / _USUAL_PYTHON_S)


def hardware() -> Figures:
    """Return the processor, its number of cores and the memory."""
    lines = Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines()
    model = next((line.partition(":")[2].strip() for line in lines if line.startswith("model name")), "unknown")
    return {"cpu": model, "cores": os.cpu_count() or 0, "memory_gb": round(psutil.virtual_memory().total / 1e9)}


def _start() -> None:
    subprocess.run([sys.executable, "-I", "-S", "-c", "pass"], check=True)


def _median_s(act: Callable[[], object], clock: Callable[[], float]) -> float:
    took = []
    for _ in range(TIMES):
        begin = clock()
        act()
        took.append(clock() - begin)
    return rounded(median(took))
