"""The project's goals for speed and memory. Most are ratios of two figures of one run, which any machine can judge."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from rich.box import SIMPLE
from rich.table import Table

from tools.bench.report import Cell, Report, shown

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


def _joins(work: str, scenario: str) -> tuple[Goal, ...]:
    return (
        _beside_peers(f"{work}: median", Cell(scenario, "join_p50_s"), 0.5, "nginx", "envoy"),
        _beside_peers(f"{work}: p99", Cell(scenario, "join_p99_s"), 0.5, "nginx", "envoy"),
        Goal(f"{work}: added twice", Cell(scenario, "join_added_twice"), 0),
    )


GOALS: Final = (
    *_joins("join among 10,000", "scale_10000"),
    *_joins("the same, proxy slowed down", "scale_slowed"),
    Goal("failed requests in an upgrade, with slow responses and WebSockets", Cell("containers", "upgrade_failed"), 0),
    _beside_peers("an edit of the template", Cell("template", "edit_p50_s"), 5, "handlers"),
    Goal(
        "a new service among 1,000",
        Cell("services_1000", "tag_p50_s"),
        6,
        "among 10",
        (Cell("services_10", "tag_p50_s"),),
    ),
    _beside_peers("50 servers return, with requests waiting", Cell("burst", "p50_s"), 1.5, "nginx"),
    Goal("500 joins at once among 10,000", Cell("wave", "p50_s"), 1, "by reloads", (Cell("wave", "reload_p50_s"),)),
    _beside_peers("rosterctl deploy until the new version serves", Cell("deploy", "p50_s"), 3, "compose"),
    _beside_peers("memory of a host with a balancer and five apps", Cell("startup", "few_pss_mib"), 1.5, "traefik"),
    Goal("memory of a host without a balancer", Cell("startup", "no_balancer_pss_mib"), 40),
    _beside_peers("rosterd-host init until the first response", Cell("startup", "cold_p50_s"), 3, "traefik"),
    _beside_peers("start of an app beside a running balancer", Cell("startup", "app_p50_s"), 1.5, "traefik"),
    Goal(
        "requests a second on one core",
        Cell("throughput", "shipped_rps"),
        0.95,
        "minimal HAProxy",
        (Cell("throughput", "retrying_rps"),),
        is_minimum=True,
    ),
)


def goal_rows(report: Report) -> Iterator[tuple[str, ...]]:
    """Yield a row for each goal whose scenario was run: the work, both figures, their ratio, the goal, the verdict."""
    for goal in GOALS:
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
            beside, ratio = f"{goal.beside}: {shown(figure, outcome.theirs)}", f"{outcome.ours / outcome.theirs:.2f}"
        yield goal.work, shown(figure, outcome.ours), beside, ratio, wanted, "met" if outcome.is_met else "MISSED"


def print_goals(console: Console, report: Report) -> None:
    """Print the table of goals, unless the run has none."""
    table = Table("goals", "rosterd", "beside it", "ratio", "goal", "", box=SIMPLE)
    for row in goal_rows(report):
        table.add_row(*row)
    if table.rows:
        console.print(table)
