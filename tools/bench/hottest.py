"""The ten functions that use the most processor time during changes.

`python -m tools.bench.hottest [MEMBERS]` prints them as a table in Markdown. The program `py-spy`, from the package of
that name, samples the running Python function of the daemon 500 times a second. The time that the kernel uses for the
daemon is included in the total, but not in the shares.
"""

import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

from tools.bench.accounting import usage
from tools.bench.contenders.contender import found
from tools.bench.place import Place
from tools.bench.played_cluster import played_cluster
from tools.bench.scenarios.scenario import Bench
from tools.bench.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

SPAN_S = 30
"""The duration of the changes with the profiler, and again without it."""

_LOOKS_EACH_S = 500
_EACH_S = 0.1
_SETTLE_S = 8.0
_SHOWN = 10


def stacks_of(members: int, directory: Path) -> tuple[Counter[str], float]:
    """Change ten weights a second among this number of members.

    Return how often each stack was seen, with the running function last, and the milliseconds of a change.
    """
    with played_cluster(directory, members) as cluster:
        cluster.daemon.start_both()
        place = Place(Bench(directory, quick=False, log=print), cluster)
        nodes = place.add_serving_nodes(10)
        time.sleep(_SETTLE_S)
        before = usage(cluster.daemon.pid).own_s
        _change(place, nodes)
        used_ms = 1000 * (usage(cluster.daemon.pid).own_s - before) * _EACH_S / SPAN_S
        file = directory / "stacks"
        command = ["record", "--pid", str(cluster.daemon.pid), "--format", "raw", "--output", str(file)]
        rate = ["--rate", str(_LOOKS_EACH_S), "--duration", str(SPAN_S), "--nonblocking", "--gil"]
        with subprocess.Popen([found("py-spy"), *command, *rate], stdout=subprocess.DEVNULL) as spy:
            _change(place, nodes)
            spy.wait()
    lines = (line.rpartition(" ") for line in file.read_text(encoding="utf-8").splitlines())
    return Counter({stack: int(count) for stack, _, count in lines}), used_ms


def _change(place: Place, nodes: list[str]) -> None:
    begin = time.monotonic()
    for number in range(int(SPAN_S / _EACH_S)):
        place.cluster.agent.set_tags(nodes[number % len(nodes)], {"weight": str(1 + number % 99)})
        wait_until(begin + (number + 1) * _EACH_S)


def rows(stacks: Counter[str], used_ms: float) -> Iterator[str]:
    """Yield the functions as rows of a table. The time of a function excludes the functions that it calls."""
    own: Counter[str] = Counter()
    for stack, count in stacks.items():
        function, _, place = stack.rpartition(";")[2].partition(" ")
        own[f"`{function}` {place.rpartition(':')[0].strip('(')}"] += count
    yield f"| function | share of {used_ms:.1f} ms |"
    yield "|---|---|"
    for function, count in own.most_common(_SHOWN):
        yield f"| {function} | {100 * count / own.total():.0f} % |"


def main(members: str = "10000") -> int:
    """Print the table."""
    if not found("py-spy"):
        sys.stderr.write("hottest: py-spy is not in PATH: install the package of that name\n")
        return 1
    with tempfile.TemporaryDirectory(prefix="bench-", dir="/tmp") as directory:
        sys.stdout.writelines(f"{row}\n" for row in rows(*stacks_of(int(members), Path(directory))))
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
