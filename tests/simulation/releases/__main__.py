"""The releases' part of `make simulate`.

The variables in `KINDS` have the seeds: `1-100`, or `1-100/10` for every tenth.
`MAX_S` limits the time of each kind, and `JOBS` the number of processes.
"""

import math
import os
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from tests.simulation.releases.data_sequences import DataSequence
from tests.simulation.releases.late_sequences import KilledCopy, LateSequence
from tests.simulation.releases.move_sequences import MoveSequence
from tests.simulation.releases.rename_sequences import RenameSequence
from tests.simulation.releases.sequences import Sequence, violation

KINDS = (
    ("SEQUENCES", "1-100", Sequence, "sequences of releases"),
    ("DATA_SEQUENCES", "1-60", DataSequence, "sequences with writes"),
    ("MOVE_SEQUENCES", "1-30", MoveSequence, "sequences with moves"),
    ("LATE_SEQUENCES", "1-40", LateSequence, "sequences with a late volume"),
    ("RENAME_SEQUENCES", "1-30", RenameSequence, "sequences with renamed services"),
    ("KILLED_COPIES", f"1-{KilledCopy.SEEDS}", KilledCopy, "killed copies into a late volume"),
)


def holds(variable, default, kind, title):
    """Run the sequences of one kind, print the result, and return whether all have kept the laws."""
    span, _, step = os.environ.get(variable, default).partition("/")
    first, _, last = span.rpartition("-")
    seeds, held = range(int(first or 1), int(last) + 1, int(step or 1)), 0
    give_up_at = time.monotonic() + float(os.environ.get("MAX_S") or math.inf)
    processes = ProcessPoolExecutor(int(os.environ.get("JOBS") or os.cpu_count() or 1))
    try:
        for seed, broken in zip(seeds, processes.map(partial(violation, kind=kind), seeds), strict=True):
            if broken:
                others = " ".join(f"{other}=1" for other, *_ in KINDS if other != variable)
                sys.stdout.write(f"{broken}\n{variable}={seed}-{seed} {others} SEEDS=1 make simulate runs it again\n")
                return False
            held += 1
            if time.monotonic() >= give_up_at:
                break
    finally:
        processes.shutdown(cancel_futures=True)
    sys.stdout.write(f"{held} {title} hold\n")
    return True


def main():
    return 0 if all(holds(*kind) for kind in KINDS) else 1


if __name__ == "__main__":
    sys.exit(main())
