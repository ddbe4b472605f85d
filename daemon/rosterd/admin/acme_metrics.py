"""The metrics of the automatic certificates."""

from collections import Counter
from collections.abc import Iterator

from prometheus_client import Metric
from prometheus_client.core import GaugeMetricFamily

from rosterd.certificates.acme.schedule import Schedule, State


def acme_metrics(schedule: Schedule | None) -> Iterator[Metric]:
    statuses = list(schedule.statuses()) if schedule else []
    counts = Counter(each.state for each in statuses)
    text = "Host names by the state of their automatic certificate."
    names = GaugeMetricFamily("rosterd_acme_names", text, labels=["state"])
    for state in State:
        names.add_metric([state.value], counts[state])
    yield names
    text = "Time at which the first automatic certificate expires, in seconds since 1970; +Inf without one."
    first = min((each.expires_at for each in statuses if each.expires_at is not None), default=float("inf"))
    yield GaugeMetricFamily("rosterd_acme_expiry_timestamp_seconds", text, first)
