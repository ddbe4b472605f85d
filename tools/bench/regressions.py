"""Compares a run with the published one. Only ratios are compared, since the two may be from different machines."""

from typing import TYPE_CHECKING, Final, NamedTuple

from tools.bench.goals import GOALS
from tools.bench.page import COMPARISONS
from tools.bench.report import OURS, Cell, Report

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rich.console import Console

_WORSE_BY: Final = 1.25
_UNITS: Final = ("_s", "_mib")
"""The page's other figures count rare events, whose ratios say nothing."""


class Change(NamedTuple):
    """A ratio in both runs."""

    ours: Cell
    theirs: Cell
    published: float
    measured: float
    is_higher_better: bool

    @property
    def is_regression(self) -> bool:
        if self.is_higher_better:
            return self.measured * _WORSE_BY <= self.published
        return self.measured >= self.published * _WORSE_BY


def changes(report: Report, published: Report) -> Iterator[Change]:
    """Yield each ratio of the goals and of the page that both runs have."""
    for ours, theirs, is_higher_better in dict.fromkeys(_pairs(report)):
        before, now = _ratio(ours, theirs, published), _ratio(ours, theirs, report)
        if before is not None and now is not None:
            yield Change(ours, theirs, before, now, is_higher_better)


def _pairs(report: Report) -> Iterator[tuple[Cell, Cell, bool]]:
    for goal in GOALS:
        for theirs in goal.theirs:
            yield goal.ours, theirs, goal.is_minimum
    for table in COMPARISONS:
        for _, scenario, figure in table.rows:
            for contender in report.get(scenario, {}):
                if contender != OURS and figure.endswith(_UNITS):
                    yield Cell(scenario, figure), Cell(scenario, figure, contender), False


def _ratio(ours: Cell, theirs: Cell, report: Report) -> float | None:
    dividend, divisor = ours.of(report), theirs.of(report)
    if isinstance(dividend, int | float) and isinstance(divisor, int | float) and divisor > 0:
        return dividend / divisor
    return None


def print_regressions(console: Console, report: Report, published: Report) -> None:
    """Name the ratios that are a quarter worse than the published ones."""
    compared = list(changes(report, published))
    worse = [change for change in compared if change.is_regression]
    console.print(f"  {len(worse)} of {len(compared)} ratios are a quarter worse than the published ones")
    for ours, theirs, before, now, _ in worse:
        beside = " ".join(word for word in theirs if word not in ours)
        console.print(f"  WORSE: {ours.scenario} {ours.figure} is {now:.2f} x {beside}; published: {before:.2f} x")
