"""Entry point of `make simulate`.

| variable | meaning |
|---|---|
| `SEEDS` | the seeds, such as `17-17` or `5001-9000`; default `1-1000` |
| `MAX_S` | no seed starts after this number of seconds; by default, all seeds run |
| `MEMBERS`, `BALANCERS`, `INCIDENTS` | the size of each cluster (default 6 and 2), and the number of incidents (25) |
| `JOBS` | the number of seeds that run at the same time; default one for each processor |

A seed always gives the same result for the same code. The script of a seed that breaks a law is shortened
and printed. Exit codes: 0 all laws hold, 1 one does not.
"""

import asyncio
import gc
import math
import os
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from functools import partial
from multiprocessing import get_context
from pathlib import Path

from tests.simulation.manner import manner_of
from tests.simulation.run import Broken, Size, first_broken, hours, shortened

SEEDS_OF_A_TASK = 5
"""The number of seeds that run one after the other in a task of a process."""


@dataclass(frozen=True, slots=True)
class Ran:
    """The number of seeds that ran, the simulated hours, and the first seed that breaks a law."""

    seeds: int = 0
    hours: float = 0.0
    broken: Broken | None = None


def main() -> int:
    """Run the seeds, and return the exit code."""
    first, _, last = os.environ.get("SEEDS", "1-1000").rpartition("-")
    seeds = range(int(first or 1), int(last) + 1)
    size = Size(
        *(int(os.environ.get(name) or value) for name, value in (("MEMBERS", 6), ("BALANCERS", 2), ("INCIDENTS", 25)))
    )
    begin = time.monotonic()
    # The directory is in memory, because writing to a disk takes ten times as long.
    with tempfile.TemporaryDirectory(prefix="sim-", dir="/dev/shm") as name:
        directory = Path(name)
        ran = _run_all(directory, seeds, size, begin + float(os.environ.get("MAX_S") or math.inf))
        if ran.broken is None:
            took_s = time.monotonic() - begin
            sys.stdout.write(f"{ran.seeds} seeds hold: {ran.hours:,.0f} hours of clusters, in {took_s:.0f} s\n")
            return 0
        script, error = asyncio.run(shortened(directory, ran.broken, size))
    seed = ran.broken.seed
    sys.stdout.write(
        f"seed {seed}, {manner_of(seed).name}: {error}\n"
        + "".join(f"  {incident}\n" for incident in script)
        + f"SEEDS={seed}-{seed} make simulate runs it again\n"
    )
    return 1


def _run_all(directory: Path, seeds: Sequence[int], size: Size, until: float) -> Ran:
    """Run the seeds in several processes, up to the lowest one that breaks a law."""
    tasks = [seeds[start : start + SEEDS_OF_A_TASK] for start in range(0, len(seeds), SEEDS_OF_A_TASK)]
    # A seed leaves little garbage, and its process has nothing else to collect.
    gc.freeze()
    gc.set_threshold(50_000, 20, 100)
    ran = Ran()
    jobs = int(os.environ.get("JOBS") or os.cpu_count() or 1)
    with ProcessPoolExecutor(jobs, get_context("fork")) as processes:
        for some in processes.map(partial(_run, directory, size, until), tasks):
            ran = Ran(ran.seeds + some.seeds, ran.hours + some.hours, some.broken)
            if ran.broken:
                processes.shutdown(cancel_futures=True)
                break
    return ran


def _run(directory: Path, size: Size, until: float, seeds: Sequence[int]) -> Ran:
    if time.monotonic() > until:
        return Ran()
    broken = asyncio.run(first_broken(directory, seeds, size))
    return Ran(len(seeds), sum(hours(seed, size) for seed in seeds), broken)


if __name__ == "__main__":
    sys.exit(main())
