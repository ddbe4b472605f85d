"""`/metrics` in each format that Prometheus may request."""

from collections.abc import Iterable

import aiohttp
import pytest
from prometheus_client import Metric
from prometheus_client.openmetrics.parser import text_string_to_metric_families as from_openmetrics
from prometheus_client.parser import text_string_to_metric_families as from_text

from rosterd.admin.metrics import OPENMETRICS, TEXT, MetricsCollector, format_for
from rosterd.api.overview import overview_of
from rosterd.model import Change, SetWeight, Transition
from rosterd.telemetry.metrics import Metrics
from testbed.loopback import free_port
from testbed.reports import OLD_WORKER, at_work
from tests.support.insight import insight, serving

PROMETHEUS = (
    "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,"
    "application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=1.0.0;escaping=allow-utf-8;q=0.3,"
    "text/plain;version=0.0.4;q=0.2,*/*;q=0.1"
)
"""The `Accept` header of Prometheus 3."""

Read = dict[tuple[str, frozenset[tuple[str, str]]], float]


def read(families: Iterable[Metric]) -> Read:
    """Return each value by its name and labels."""
    samples = (sample for family in families for sample in family.samples)
    return {(sample.name, frozenset(sample.labels.items())): sample.value for sample in samples}


def labels(**pairs: str) -> frozenset[tuple[str, str]]:
    """Return labels in the form that `read` uses."""
    return frozenset(pairs.items())


def numbers(metrics: Metrics) -> Read:
    """Return the values that Prometheus reads in its text format."""
    return read(from_text(TEXT.encode(MetricsCollector(metrics, overview_of(at_work()), (OLD_WORKER,))).decode()))


def test_each_combination_of_labels_starts_at_zero() -> None:
    """Otherwise Prometheus would miss the first event of a kind."""
    found = numbers(Metrics())
    for result in ("done", "failed"):
        assert found["rosterd_runtime_actions_total", labels(action="set_weight", result=result)] == 0
    assert found["rosterd_change_apply_duration_seconds_bucket", labels(by="reload", le="+Inf")] == 0
    assert found["rosterd_agent_connections_total", labels()] == 0


def test_events_are_counted_by_their_labels() -> None:
    metrics = Metrics()
    metrics.changed([Change(Transition.JOINED, "web-1", "", ""), Change(Transition.JOINED, "web-2", "", "")])
    metrics.acted([SetWeight("nodes", "web-1", 1)], 0.01)
    metrics.refused(SetWeight("nodes", "web-1", 1))
    metrics.cut(3)
    metrics.lagged(0.25)
    found = numbers(metrics)
    assert found["rosterd_member_changes_total", labels(transition="joined")] == 2
    assert found["rosterd_runtime_actions_total", labels(action="set_weight", result="done")] == 1
    assert found["rosterd_runtime_actions_total", labels(action="set_weight", result="failed")] == 1
    assert found["rosterd_sessions_cut_total", labels()] == 3
    assert found["rosterd_loop_lag_seconds_bucket", labels(le="0.1")] == 0
    assert found["rosterd_loop_lag_seconds_bucket", labels(le="0.25")] == 1
    buckets = {
        bound: found["rosterd_change_apply_duration_seconds_bucket", labels(by="runtime", le=bound)]
        for bound in ("0.005", "0.01", "+Inf")
    }
    assert buckets == {"0.005": 0, "0.01": 1, "+Inf": 1}


def test_old_workers_are_counted_with_their_sessions() -> None:
    found = numbers(Metrics())
    assert found["rosterd_haproxy_old_workers", labels()] == 1
    assert found["rosterd_haproxy_old_sessions", labels(service="nodes")] == len(OLD_WORKER.sessions or ())


def test_two_daemons_in_one_process_count_separately() -> None:
    """They share no registry."""
    one, other = Metrics(), Metrics()
    one.agent_reached()
    assert numbers(other)["rosterd_agent_connections_total", labels()] == 0


def test_both_formats_have_the_same_values() -> None:
    """The metrics of the process are left out, because they change all the time."""
    figures = MetricsCollector(Metrics(), overview_of(at_work()), ())
    text, openmetrics = (
        {key: value for key, value in found.items() if not key[0].startswith("process_")}
        for found in (
            read(from_text(TEXT.encode(figures).decode())),
            read(from_openmetrics(OPENMETRICS.encode(figures).decode())),  # type: ignore[no-untyped-call]
        )
    )
    assert text == openmetrics
    assert ("rosterd_haproxy_old_workers", labels()) in text


@pytest.mark.parametrize(
    ("accept", "expected"),
    [
        (PROMETHEUS, OPENMETRICS),
        ("text/plain;version=0.0.4;q=0.6,application/openmetrics-text;version=1.0.0;q=0.5", TEXT),
        ("application/openmetrics-text; version=x", OPENMETRICS),
        ("*/*", TEXT),
        ("text/html,application/xhtml+xml", TEXT),
        ("", TEXT),
    ],
)
def test_first_format_in_the_accept_header_is_sent(accept: str, expected: object) -> None:
    assert format_for(accept) is expected


@pytest.mark.parametrize(
    ("accept", "kind", "end"),
    [
        (PROMETHEUS, "application/openmetrics-text; version=1.0.0", b"# EOF\n"),
        ("*/*", "text/plain; version=0.0.4", b""),
    ],
)
async def test_answer_has_the_content_type_of_its_format(accept: str, kind: str, end: bytes) -> None:
    at = f"127.0.0.1:{free_port()}"
    async with (
        serving(at, insight(at_work)),
        aiohttp.ClientSession(f"http://{at}") as session,
        session.get("/metrics", headers={"Accept": accept}) as response,
    ):
        assert response.headers["Content-Type"].startswith(kind)
        body = await response.read()
        assert body.endswith(end)
        assert b"rosterd_ready 1.0" in body
