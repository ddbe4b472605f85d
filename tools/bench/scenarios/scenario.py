"""Base of all scenarios, and their common setup.

A scenario starts one contender at a time in a new cluster and returns figures. The contenders are measured one after
the other in the same run on the same machine. No cluster is reused, because the agents remember members that left for a
day.
"""

from collections.abc import Callable
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from tools.bench.children import Traffic, WebFarm
from tools.bench.cluster import Cluster, Node
from tools.bench.contenders import CONTENDERS
from tools.bench.programs import Missing
from tools.bench.samples import failures
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence
    from pathlib import Path

    from tools.bench.contenders.contender import Contender
    from tools.bench.figures import Figures
    from tools.bench.samples import Sample

Results = dict[str, "Figures"]
"""Figures by the scenario's name. One run may measure two scenarios, such as a join and the following leave.

A run that measures several versions of rosterd names each of them, as in `deploy/rosterd`.
"""

PROBE_RATE = 1_000.0
_SERVING_S = 30.0


@dataclass
class Bench:
    """The directory of a scenario, and the receiver of its progress. `quick` means a smoke run.

    `rate` is the number of requests a second chosen by the user, if any. `releases` has the commits to measure beside
    the tree, by a scenario's word.
    """

    directory: Path
    quick: bool
    log: Callable[[str], None]
    rate: int | None = None
    releases: Mapping[str, Sequence[str]] = field(default_factory=dict)
    _used: int = field(default=0, init=False)

    def of(self, full: int, quick: int) -> int:
        """Return the number for a full run or for a smoke run."""
        return quick if self.quick else full

    def folder(self) -> Path:
        """Return the path of a new directory, short enough for the paths of sockets."""
        self._used += 1
        return self.directory / str(self._used)


Run = Callable[[Bench], Results]


@dataclass(frozen=True, slots=True)
class Scenario:
    """The name of a scenario, its function for each contender, and the reasons for which some are left out.

    A run may have several results, named in `results`. Each name starts with one of `words`, which select them.
    `limit_s` is the time limit of one contender's run: several times what it needs on two cores.
    With `takes_releases`, the run of rosterd also measures earlier releases, and has that time for each.
    """

    words: tuple[str, ...]
    results: tuple[str, ...]
    runs: Mapping[str, Run]
    without: Mapping[str, str] = field(default_factory=dict)
    limit_s: float = 150
    takes_releases: bool = False


def for_each(
    run: Callable[[Bench, type[Contender]], Results], contender_types: Iterable[type[Contender]] = CONTENDERS
) -> dict[str, Run]:
    """Return the runs of a function that measures any of these contenders."""

    def if_installed(contender_type: type[Contender], bench: Bench) -> Results:
        if reason := contender_type.missing():
            raise Missing(reason)
        return run(bench, contender_type)

    return {contender_type.name: partial(if_installed, contender_type) for contender_type in contender_types}


@contextmanager
def cluster_of(bench: Bench, servers: int, spares: int = 0) -> Iterator[tuple[Cluster, list[Node]]]:
    """Run a cluster with these web nodes and with agents that serve nothing."""
    with ExitStack() as stack:
        farm = stack.enter_context(WebFarm())
        cluster = stack.enter_context(Cluster(bench.folder(), farm))
        cluster.start_spares(spares)
        yield cluster, cluster.start_nodes(servers)


@contextmanager
def placed(
    bench: Bench, contender_type: type[Contender], cluster: Cluster, nodes: Sequence[Node]
) -> Iterator[Contender]:
    """Start a contender in the cluster, and wait until it serves all `nodes`."""
    with contender_type(bench.folder(), joins=(cluster.seed(),)) as contender:
        names = {node.name for node in nodes}
        until(lambda: names <= _alive(contender), f"the agent of {contender.name} to see {len(names)} nodes")
        try:
            contender.start(nodes)
            with Traffic(contender.target, PROBE_RATE) as probe:
                wait_served(probe, nodes)
            yield contender
        finally:
            contender.stop()


def wait_served(traffic: Traffic, nodes: Sequence[Node]) -> None:
    """Wait until each of the nodes has answered."""
    for node in nodes:
        until(partial(traffic.first_answer, node.address), f"answers of {node.name}", _SERVING_S)


def _alive(contender: Contender) -> set[str]:
    return {row.name for row in contender.watcher.table.values() if row.status == "alive"}


def log_failures(bench: Bench, samples: Iterable[Sample]) -> None:
    """Log the failures, if any."""
    for line in failures(samples):
        bench.log(f"failed: {line}")
