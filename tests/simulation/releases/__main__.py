"""The second half of `make simulate`. `SEQUENCES` has the seeds; `MAX_S` and `JOBS` are as for the first half."""

import math
import os
import sys
import time
from concurrent.futures import ProcessPoolExecutor

from tests.simulation.releases.sequences import violation


def main():
    first, _, last = os.environ.get("SEQUENCES", "1-100").rpartition("-")
    seeds, held = range(int(first or 1), int(last) + 1), 0
    give_up_at = time.monotonic() + float(os.environ.get("MAX_S") or math.inf)
    processes = ProcessPoolExecutor(int(os.environ.get("JOBS") or os.cpu_count() or 1))
    try:
        for seed, broken in zip(seeds, processes.map(violation, seeds), strict=True):
            if broken:
                sys.stdout.write(f"{broken}\nSEQUENCES={seed}-{seed} SEEDS=1 make simulate runs it again\n")
                return 1
            held += 1
            if time.monotonic() >= give_up_at:
                break
    finally:
        processes.shutdown(cancel_futures=True)
    sys.stdout.write(f"{held} sequences of releases hold\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
