"""The results of the matrix, with the counts for each version and suite."""

from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from rich import box
from rich.table import Table

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tools.matrix.suites import Row


@dataclass(frozen=True, slots=True)
class Count:
    """The result of a suite with one version. A `problem` is a reason for which it could not run properly.

    The `repeated` tests have failed at first, and then passed alone.
    """

    passed: int = 0
    failed: int = 0
    skipped: int = 0
    seconds: float = 0.0
    problem: str = ""
    repeated: int = 0

    @property
    def ok(self) -> bool:
        """True if all tests passed. A suite without an executed test has failed."""
        return not self.failed and not self.problem and self.passed > 0

    @property
    def failure(self) -> str:
        """The reason for the failure, or an empty text if the suite passed."""
        if self.ok:
            return ""
        return self.problem or (f"{self.failed} failed" if self.failed else "nothing was run")

    def excused(self) -> Count:
        """Return this count after its failed tests have passed their repeats."""
        return replace(self, failed=0, repeated=self.failed)

    def __str__(self) -> str:
        skipped = f", {self.skipped} skipped" if self.skipped else ""
        repeated = f", {self.repeated} repeated" if self.repeated else ""
        if self.problem and not self.passed + self.failed:
            return "FAILED"
        failed = "" if self.ok else f", {self.failed} FAILED"
        return f"{self.passed} passed{failed}{skipped}{repeated}"


@dataclass(frozen=True, slots=True)
class Result:
    """A row with the actual version of HAProxy, and the counts of its suites by name."""

    row: Row
    version: str
    counts: Mapping[str, Count]

    @property
    def ok(self) -> bool:
        """True if every suite of the row was run and passed."""
        return all(suite.name in self.counts and self.counts[suite.name].ok for suite in self.row.suites)


def table_of(results: Sequence[Result]) -> Table:
    """Return the final table."""
    suites = list(dict.fromkeys(suite.name for result in results for suite in result.row.suites))
    table = Table(box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False)
    for column in ("HAProxy", "that ran", *suites, "ok"):
        table.add_column(column)
    for result in results:
        cells = (str(result.counts.get(suite, "-")) for suite in suites)
        style = "" if result.ok else "bold red"
        table.add_row(result.row.name, result.version or "-", *cells, "yes" if result.ok else "NO", style=style)
    return table


def problems_of(results: Sequence[Result]) -> list[str]:
    """Return a line for each failure."""
    return [
        f"{result.row.name}, {name}: {count.failure}"
        for result in results
        for name, count in result.counts.items()
        if not count.ok
    ]


def as_json(results: Sequence[Result]) -> dict[str, Any]:
    """Return the results for the JSON report."""
    return {
        "ok": bool(results) and all(result.ok for result in results),
        "rows": [
            {
                "name": result.row.name,
                "ok": result.ok,
                "version": result.version,
                "suites": {name: asdict(count) | {"ok": count.ok} for name, count in result.counts.items()},
            }
            for result in results
        ],
    }
