"""The project's goals for speed. Most are ratios of two figures of one run, and so mean the same on any machine."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

from tests.bench.report import Cell, Report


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
        figures = [cell.of(report) for cell in (self.ours, *self.theirs)]
        if None in figures:
            return None
        ours, *others = figures
        theirs = min(others, default=1)
        limit = self.limit * theirs
        return Outcome(ours, theirs, ours >= limit if self.is_minimum else ours <= limit)


_SHIPPED = Cell("throughput", "shipped_rps")

GOALS: Final = (
    *(
        Goal(
            f"a new service among 1,000, from {source}",
            Cell("services_1000", figure),
            3,
            "among 10",
            (Cell("services_10", figure),),
        )
        for source, figure in (("an edit", "edit_p50_s"), ("a tag", "tag_p50_s"))
    ),
    Goal(
        "a new declared site among 10, HAProxy 3.4",
        Cell("site", "p50_s"),
        5,
        "Envoy",
        (Cell("site", "p50_s", "envoy"),),
    ),
    Goal(
        "CPU time of a join with 1,000 services",
        Cell("services_1000", "join_cpu_ms_per_event"),
        2,
        "with one",
        (Cell("scale_10", "join_cpu_ms_per_event"),),
    ),
    Goal(
        "join, p99, 10,000 members",
        Cell("scale_10000", "join_p99_s"),
        0.5,
        "the better of nginx and Envoy",
        (Cell("scale_10000", "join_p99_s", "nginx"), Cell("scale_10000", "join_p99_s", "envoy")),
    ),
    Goal(
        "join, median, 10 members",
        Cell("scale_10", "join_p50_s"),
        2,
        "Envoy",
        (Cell("scale_10", "join_p50_s", "envoy"),),
    ),
    Goal("500 joins at once among 10,000", Cell("scale_10000", "burst_join_s"), 1.5),
    Goal("slowest drain or weight beside them", Cell("scale_10000", "beside_joins_longest_s"), 0.5),
    Goal(
        "CPU time of `rosterd check`, 10,000 services",
        Cell("check_10000", "cpu_s"),
        10,
        "1,000 services",
        (Cell("check_1000", "cpu_s"),),
    ),
    *(
        Goal("requests a second on one core", _SHIPPED, limit, beside, (Cell("throughput", figure),), is_minimum=True)
        for limit, beside, figure in (
            (0.97, "minimal HAProxy with the same retries", "retrying_rps"),
            (3.5, "Traefik", "traefik_rps"),
        )
    ),
)
