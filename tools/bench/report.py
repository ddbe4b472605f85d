"""The results as tables and as JSON.

The JSON is `{scenario: {contender: {figure: value}}}`. A contender that was not measured has only the figure
`not_measured`, with the reason as its value. `about` describes the machine in the same format.
"""

import json
from decimal import Decimal
from typing import TYPE_CHECKING, NamedTuple

from rich.box import SIMPLE
from rich.table import Table

from tools.bench.figures import NOT_MEASURED, Figure, Figures, ratio
from tools.bench.machine import ABOUT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rich.console import Console

Report = dict[str, dict[str, Figures]]

OURS = "rosterd"
RELEASE_PREFIX = "rosterd "
"""Begins the name of a contender that is an earlier release."""
_UNITS = {"_mb": " MB", "_mib": " MiB", "_percent": " %", "_ms_": " ms", "_us": " µs", "_rps": ""}
"""Parts of names that mark a measurement, which may be stored as a whole number, and the unit to show."""
_MAIN = ("p50_s", "p99_s")
"""Figures for which the tables have a comparison with rosterd."""


class Cell(NamedTuple):
    """The place of a figure in a report."""

    scenario: str
    figure: str
    contender: str = OURS

    def of(self, report: Mapping[str, Mapping[str, Figures]]) -> Figure | None:
        """Return the figure, or None if it was not measured."""
        return report.get(self.scenario, {}).get(self.contender, {}).get(self.figure)


def as_json(report: Mapping[str, Mapping[str, Figures]]) -> str:
    """Return the report as JSON."""
    return json.dumps(report, indent=2) + "\n"


def scenarios_of(report: Mapping[str, Mapping[str, Figures]]) -> Iterator[tuple[str, Mapping[str, Figures]]]:
    """Yield the scenarios without the description of the machine."""
    return ((name, contenders) for name, contenders in report.items() if name != ABOUT)


def releases_among(contenders: Iterable[str]) -> list[str]:
    """Return the contenders that are earlier releases."""
    return sorted({name for name in contenders if name.startswith(RELEASE_PREFIX)})


def measured_in(contenders: Mapping[str, Figures]) -> dict[str, Figures]:
    """Return the contenders that were measured."""
    return {name: figures for name, figures in contenders.items() if NOT_MEASURED not in figures}


def reasons_in(report: Mapping[str, Mapping[str, Figures]]) -> dict[str, str]:
    """Return the reasons for missing results, with the contenders and scenarios: `nginx in join_5, join_50`."""
    found: dict[tuple[str, str], list[str]] = {}
    for scenario, contenders in scenarios_of(report):
        for name, figures in contenders.items():
            if NOT_MEASURED in figures:
                found.setdefault((str(figures[NOT_MEASURED]), name), []).append(scenario)
    reasons: dict[str, str] = {}
    for (reason, name), scenarios in found.items():
        text = f"{name} in {', '.join(scenarios)}"
        reasons[reason] = f"{reasons[reason]}; {text}" if reason in reasons else text
    return reasons


def rows_of(contenders: Mapping[str, Figures]) -> Iterator[list[str]]:
    """Yield each figure's name with its value for each contender, and at the end the comparisons with rosterd."""
    figures = dict.fromkeys(name for found in contenders.values() for name in found)
    for figure in figures:
        yield [row_name(figure), *(shown(figure, found.get(figure)) for found in contenders.values())]
    for figure in _MAIN:
        ours = contenders.get(OURS, {}).get(figure)
        if isinstance(ours, float):
            ratios = (compared(ours, found.get(figure)) for found in contenders.values())
            yield [f"{row_name(figure)} / {OURS}", *ratios]


def row_name(figure: str) -> str:
    """Return a figure's name without its unit. The table shows the value with a more readable unit."""
    return figure.removesuffix("_s")


def shown(name: str, figure: Figure | None) -> str:
    """Return a figure as text, with its unit. A measurement has two significant digits, and a count is exact."""
    if figure is None:
        return ""
    if isinstance(figure, bool):
        return "yes" if figure else "no"
    if isinstance(figure, str):
        return figure
    if name.endswith("_s"):
        return _duration(figure)
    for part, unit in _UNITS.items():
        if part in name:
            return _two_digits(figure) + unit
    is_count = isinstance(figure, int)
    return f"{figure:,}" if is_count else _two_digits(figure)


def _duration(seconds: float) -> str:
    """Return a time in seconds, or in milliseconds if it is below a second after rounding."""
    if float(f"{seconds:.2g}") >= 1:
        return f"{_two_digits(seconds)} s"
    return f"{_two_digits(seconds * 1000)} ms"


def _two_digits(value: float) -> str:
    """Return a number with two significant digits and no exponent: `0.30`, `4.4` or `12,000`."""
    if value == 0:
        return "0"
    return f"{Decimal(f'{value:.1e}'):,f}"


def compared(ours: float, theirs: Figure | None) -> str:
    """Return how many times larger the second figure is, as text."""
    return f"{_two_digits(ratio(ours, theirs))} x" if isinstance(theirs, float) else ""


def print_report(console: Console, report: Mapping[str, Mapping[str, Figures]]) -> None:
    """Print a table for each scenario."""
    for scenario, contenders in scenarios_of(report):
        measured = measured_in(contenders)
        table = Table(scenario, *measured, box=SIMPLE)
        for row in rows_of(measured):
            table.add_row(*row)
        if measured:
            console.print(table)
    for reason, names in reasons_in(report).items():
        console.print(f"  not measured: {names}: {reason}", highlight=False, markup=False)
