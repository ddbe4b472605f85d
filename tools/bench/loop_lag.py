"""The longest delay of the daemon's event loop, from the histogram in its metrics.

A bucket only has an upper limit. The sum of all delays is another one, and the lower of the two is used.
"""

import math
import urllib.request
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from prometheus_client.parser import text_string_to_metric_families

from tools.bench.place import LONG_S

if TYPE_CHECKING:
    from collections.abc import Mapping

METRIC = "rosterd_loop_lag_seconds"
LEAST_S = 0.005
"""The minimum of a counted delay."""


@dataclass(frozen=True, slots=True)
class Delays:
    """All delays since the start of the daemon: the number up to each limit, and the sum."""

    at_most: Mapping[float, float] = field(default_factory=dict)
    sum_s: float = 0.0


def delays_in(metrics: str) -> Delays:
    """Parse the histogram."""
    family = next(each for each in text_string_to_metric_families(metrics) if each.name == METRIC)
    values = {sample.labels.get("le", sample.name): sample.value for sample in family.samples}
    at_most = {float(le): count for le, count in values.items() if not le.startswith(METRIC)}
    return Delays(at_most, values[f"{METRIC}_sum"])


def read_delays(admin: tuple[str, int]) -> Delays:
    """Read the delays from the daemon."""
    with urllib.request.urlopen(f"http://{admin[0]}:{admin[1]}/metrics", timeout=LONG_S) as answer:
        return delays_in(answer.read().decode())


def longest_s(before: Delays, after: Delays) -> float:
    """Return an upper limit for the longest delay between two readings."""
    total = after.at_most[math.inf] - before.at_most.get(math.inf, 0)
    if not total:
        return LEAST_S
    holds_all = (bound for bound, count in after.at_most.items() if count - before.at_most.get(bound, 0) == total)
    return min(*holds_all, after.sum_s - before.sum_s)
