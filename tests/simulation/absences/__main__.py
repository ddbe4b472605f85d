"""Runs the histories that `HISTORIES` names, such as `17-17`; by default `1-40`. Exit code 1 if one breaks the law."""

import asyncio
import os
import sys
import tempfile
import time
from pathlib import Path

import structlog

from rosterd.members.missing import DAY_S
from tests.simulation.absences.histories import run_history
from tests.simulation.laws import LawBroken


def main() -> int:
    first, _, last = os.environ.get("HISTORIES", "1-40").rpartition("-")
    seeds = range(int(first or 1), int(last) + 1)
    structlog.configure(processors=[lambda *_: ""], logger_factory=structlog.ReturnLoggerFactory())
    began_at, simulated_s, broken = time.monotonic(), 0.0, 0
    for seed in seeds:
        with tempfile.TemporaryDirectory(prefix="sim-", dir="/dev/shm") as directory:
            try:
                simulated_s += asyncio.run(run_history(Path(directory), seed))
            except LawBroken as error:
                broken += 1
                sys.stdout.write(f"{error}\n")
    sys.stdout.write(
        f"{len(seeds) - broken} of {len(seeds)} histories of absences hold: {simulated_s / DAY_S:,.0f} days, "
        f"in {time.monotonic() - began_at:.0f} s\n"
    )
    return int(broken > 0)


if __name__ == "__main__":
    sys.exit(main())
