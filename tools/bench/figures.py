"""Figures calculated from measured values: quantiles, medians and ratios. Pure.

A figure is a number whose name ends with its unit (`p50_s`, `rss_mb`, `failed`). Something that was not measured is
left out instead of being zero.
"""

import math
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from tools.bench.samples import Sample

Figure = float | int | bool | str
Figures = dict[str, Figure]
"""Figures by name. A text is used only if something could not be measured, and has the reason."""

NOT_MEASURED = "not_measured"
"""The name of that text."""

_SIGNIFICANT = 4


def quantile(values: Collection[float], share: float) -> float:
    """Return the smallest value that `share` of the values do not exceed (nearest rank, always a measured value).

    Raises:
        ValueError: there are no values, or the share is not in (0, 1].
    """
    if not values or not 0 < share <= 1:
        raise ValueError(f"no quantile {share} of {len(values)} values")
    ordered = sorted(values)
    return ordered[math.ceil(share * len(ordered)) - 1]


def median(values: Collection[float]) -> float:
    """Return the quantile 0.5."""
    return quantile(values, 0.5)


def ratio(ours: float, theirs: float) -> float:
    """Return how many times larger `theirs` is than `ours`. It is infinite if `ours` is zero."""
    return theirs / ours if ours else math.inf


def rounded(value: float) -> float:
    """Return the value with a number of digits that the measurement justifies."""
    return float(f"{value:.{_SIGNIFICANT}g}")


def spread(values: Collection[float], *shares: float, prefix: str = "", suffix: str = "s") -> Figures:
    """Return quantiles as figures: `spread(x, 0.5, 0.95)` returns `p50_s` and `p95_s`. No values have no quantiles."""
    if not values:
        return {}
    return {f"{prefix}p{round(100 * share)}_{suffix}": rounded(quantile(values, share)) for share in shares}


def of_requests(samples: Sequence[Sample]) -> Figures:
    """Return the number of requests and failures, the quantiles of successful requests, and the longest wait of any."""
    answered = [sample.latency_s for sample in samples if not sample.failed]
    return {
        "requests": len(samples),
        "failed": sum(sample.failed for sample in samples),
        **spread(answered, 0.5, 0.95, 0.99),
        **({"longest_s": rounded(max(sample.latency_s for sample in samples))} if samples else {}),
    }


def of_median_trial(trials: Sequence[Figures]) -> Figures:
    """Return the trial with the median `p99_s`, with the range of that figure and the failures of the worst trial."""
    latencies = [float(trial["p99_s"]) for trial in trials]
    median_trial = trials[latencies.index(median(latencies))]
    return median_trial | {
        "failed": max(int(trial["failed"]) for trial in trials),
        "p99_lowest_s": min(latencies),
        "p99_highest_s": max(latencies),
        "trials": len(trials),
    }


def send_lag(samples: Sequence[Sample]) -> Figures:
    """Return the delay with which the load generator sent its requests: the 99th percentile."""
    return spread([sample.sent - sample.due for sample in samples], 0.99, prefix="send_lag_")


def cpu_ms_per_event(used_s: float, idle_share: float, span_s: float, events: int) -> float:
    """Return the processor time of one change in milliseconds, without the time that an idle process uses.

    `used_s` was used in `span_s` seconds with `events` changes. `idle_share` is the use per second without changes.
    """
    return rounded(max(0.0, used_s - idle_share * span_s) * 1000 / events)


def without_none(figures: Mapping[str, Figure | None]) -> Figures:
    """Leave out the figures that were not measured."""
    return {name: value for name, value in figures.items() if value is not None}
