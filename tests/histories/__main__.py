"""Runs all pairs and random histories, and lists those that break a law. `make histories` has the variables."""

import multiprocessing
import os
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

from testbed.haproxy_process import version_under_test
from testbed.releases import PRESENT, install
from tests.histories.run import faults_in
from tests.histories.steps import KNOWN_FAULTS, all_pairs, random_history
from tests.support.clean_environment import clean_environment


def chosen_histories():
    first, _, last = (os.environ.get("SEEDS") or "1-12").partition("-")
    randoms = map(random_history, range(int(first), int(last or first) + 1))
    histories = dict.fromkeys((*KNOWN_FAULTS.values(), *all_pairs(), *randoms))
    wanted = os.environ.get("ONLY", "").split()
    return [each for each in histories if not wanted or any(fnmatch(str(each), pattern) for pattern in wanted)]


def main():
    histories, commit, jobs = chosen_histories(), os.environ.get("RELEASE"), int(os.environ.get("JOBS") or 6)
    failed = 0
    with tempfile.TemporaryDirectory() as temporary, clean_environment():
        folder = Path(os.environ.get("KEEP") or temporary)
        release = install(commit, Path(temporary) / "release") if commit else PRESENT
        run = partial(faults_in, folder=folder, program=release.program)
        with ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn")) as pool:
            for history, faults in zip(histories, pool.map(run, histories), strict=True):
                if faults:
                    failed += 1
                    steps = "; ".join(map(str, history.steps))
                    sys.stdout.write("\n    ".join((f"{history} ({steps})", *faults)) + "\n")
                    sys.stdout.flush()
        haproxy = ".".join(map(str, version_under_test()))
        sys.stdout.write(f"rosterd {release.version} on HAProxy {haproxy}\n")
    sys.stdout.write(f"histories: {len(histories) - failed} passed, {failed} failed\n")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
