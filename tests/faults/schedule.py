"""Random moments for faults, the same in each run; FAULT_SEED selects others. A failure shows the seed."""

import os
import random
import sys


def moments() -> random.Random:
    """Return a random source of moments, and print its seed."""
    seed = int(os.environ.get("FAULT_SEED", "7"))
    sys.stdout.write(f"FAULT_SEED={seed}\n")
    return random.Random(seed)  # noqa: S311  the moments are no secret
