"""The project's goals for speed. Most are ratios of two figures of one run, which any machine can judge."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from rich.box import SIMPLE
from rich.table import Table

from tools.bench.report import Cell, Report, releases_among, shown

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rich.console import Console


class Outcome(NamedTuple):
    """A goal's figures. `theirs` is 1 if nothing stands beside it."""

    ours: float
    theirs: float
    is_met: bool


@dataclass(frozen=True, slots=True)
class Goal:
    """A limit for a figure divided by the lowest of `theirs`, or without these for the figure itself."""

    work: str
    ours: Cell
    limit: float
    beside: str = ""
    theirs: tuple[Cell, ...] = ()
    is_minimum: bool = False

    def outcome(self, report: Report) -> Outcome | None:
        """Return the outcome, or None if one of the figures was not measured."""
        figures = []
        for cell in (self.ours, *self.theirs):
            figure = cell.of(report)
            if not isinstance(figure, int | float):
                return None
            figures.append(figure)
        ours, *others = figures
        theirs = min(others, default=1)
        limit = self.limit * theirs
        return Outcome(ours, theirs, ours >= limit if self.is_minimum else ours <= limit)


def _beside_peers(work: str, ours: Cell, limit: float, *peers: str) -> Goal:
    """Return a goal for a figure beside the same figure of the best of these contenders."""
    return Goal(work, ours, limit, " or ".join(peers), tuple(ours._replace(contender=peer) for peer in peers))


def _beside_small_plan(work: str, plan: str) -> Goal:
    return Goal(work, Cell("plan", f"{plan}_200_cpu_s"), 30, "20 services", (Cell("plan", f"{plan}_20_cpu_s"),))


def _beside_floor(work: str, case: str, limit: float) -> Goal:
    floor = Cell("lists", f"floor_{case}_p50_s")
    return Goal(work, Cell("lists", f"{case}_p50_s"), limit, "`haproxy -c` and a reload", (floor,))


def _rate_beside(work: str, scenario: str, limit: float, beside: str, proxy: str) -> Goal:
    return Goal(work, Cell(scenario, "shipped_rps"), limit, beside, (Cell(scenario, f"{proxy}_rps"),), is_minimum=True)


GOALS: Final = (
    _beside_peers("50 servers return, with requests waiting", Cell("burst", "p50_s"), 1.5, "nginx"),
    _beside_peers("`rosterctl exec`", Cell("deploy", "exec_p50_s"), 1.5, "compose"),
    Goal(
        "a tiny change on an image of 500 MB, built on the host",
        Cell("deploy", "on_host_large_p50_s"),
        1.2,
        "a small image",
        (Cell("deploy", "on_host_p50_s"),),
    ),
    _beside_small_plan("a first plan of 200 services", "first"),
    _beside_small_plan("a later plan of 200 services", "later"),
    _beside_peers("an edit of the template", Cell("template", "edit_p50_s"), 3.5, "handlers"),
    _rate_beside("requests a second on one core", "throughput", 0.82, "minimal HAProxy", "retrying"),
    _rate_beside("the same over TLS", "tls_requests", 0.93, "minimal HAProxy", "retrying"),
    _rate_beside("the same over TLS", "tls_requests", 2, "Traefik", "traefik"),
    _beside_peers("a join among 10,000 simulated members", Cell("scale_10000", "join_p50_s"), 0.21, "nginx", "envoy"),
    _beside_peers("the same join, p99", Cell("scale_10000", "join_p99_s"), 0.5, "nginx"),
    Goal(
        "a join with an own file of 1,000 backends",
        Cell("services_own_file", "join_1000_p50_s"),
        4,
        "100 backends",
        (Cell("services_own_file", "join_100_p50_s"),),
    ),
    _beside_floor("one line in a list of 100", "line_100", 6),
    _beside_floor("one line in a list of 100,000", "line_100000", 6),
    _beside_floor("a whole list of 100,000", "whole_100000", 12),
    Goal("the longest drain during a reload with 300 lists", Cell("lists_300", "drain_longest_s"), 2),
    Goal("servers that are added twice in these joins", Cell("scale_10000", "join_added_twice"), 0),
    Goal("failed requests in an upgrade, with slow responses and WebSockets", Cell("containers", "upgrade_failed"), 0),
)

_BESIDE_RELEASES: Final = (
    ("an edit of an own file with 1,000 backends", Cell("services_own_file", "edit_1000_p50_s"), 0.5),
    ("one line in a list of a million", Cell("lists", "line_1000000_p50_s"), 1.0),
    ("the daemon's memory with that list", Cell("lists", "line_1000000_peak_mb"), 1.0),
    ("the daemon's memory with a whole list of 100,000", Cell("lists", "whole_100000_peak_mb"), 2),
    ("CPU time for an edit of a template with 300 lists", Cell("lists_300", "edit_cpu_p50_s"), 2),
    ("idle CPU use with 300 lists", Cell("lists_300", "idle_cpu_percent"), 2),
)


def _goals_of(report: Report) -> Iterator[Goal]:
    """Yield the standing goals, and those beside each earlier release that the run has measured."""
    yield from GOALS
    for work, ours, limit in _BESIDE_RELEASES:
        for release in releases_among(report.get(ours.scenario, {})):
            yield _beside_peers(work, ours, limit, release)


def goal_rows(report: Report) -> Iterator[tuple[str, ...]]:
    """Yield a row for each goal whose scenario was run: the work, both figures, their ratio, the goal, the verdict."""
    for goal in _goals_of(report):
        if goal.ours.contender not in report.get(goal.ours.scenario, {}):
            continue
        figure, outcome = goal.ours.figure, goal.outcome(report)
        limit = f"{goal.limit:g} x" if goal.theirs else shown(figure, goal.limit)
        wanted = f"at least {limit}" if goal.is_minimum else f"at most {limit}"
        if outcome is None:
            yield goal.work, shown(figure, goal.ours.of(report)), "", "", wanted, "not measured"
            continue
        beside, ratio = "", ""
        if goal.theirs:
            beside, ratio = (
                f"{goal.beside}: {shown(figure, outcome.theirs)}",
                shown("ratio", outcome.ours / outcome.theirs),
            )
        yield goal.work, shown(figure, outcome.ours), beside, ratio, wanted, "met" if outcome.is_met else "MISSED"


def print_goals(console: Console, report: Report) -> None:
    """Print the table of goals, unless the run has none."""
    table = Table("goals", "rosterd", "beside it", "ratio", "goal", "", box=SIMPLE)
    for row in goal_rows(report):
        table.add_row(*row)
    if table.rows:
        console.print(table)
