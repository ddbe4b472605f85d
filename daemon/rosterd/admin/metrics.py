"""`/metrics`: counters and gauges for Prometheus.

The counters come from telemetry/metrics.py; the gauges are computed from one report. Label values are service names
and fixed words, never the name of a member or a server. HAProxy's traffic figures are at its own exporter: the path
`/metrics` of its statistics page.

Prometheus chooses the format by the header `Accept`: OpenMetrics, or its own text format, which is the default.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from platform import python_version
from typing import TypeAlias

from prometheus_client import Metric, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

from rosterd.admin.acme_metrics import acme_metrics
from rosterd.api.other_backends import other_backends_answer
from rosterd.api.overview import PASSING, Overview
from rosterd.api.problems.kinds import KINDS, Problem
from rosterd.api.status import first_to_expire
from rosterd.model import AdminState, Status
from rosterd.policy.exclusions import GAUGES
from rosterd.proxy.runtime_api.master import OldWorker
from rosterd.proxy.runtime_api.refusals import Refusals
from rosterd.report import Report
from rosterd.services.canaries import stand_ins
from rosterd.telemetry.metrics import Metrics

REFUSING_RULES = ("allow", "basic_auth", "forward_auth", "rate_limit", "maintenance", "ambiguous")
NO_SERVICE = ""
"""The value of the label `service` for members that no service matches, such as the balancers."""

Values: TypeAlias = Mapping[tuple[str, ...], float]
"""A number for each combination of the labels' values."""

OldWorkers: TypeAlias = Sequence[OldWorker] | None
"""HAProxy's old workers; None if the master does not respond."""

DIGITS_OF_DIGEST = 12
"""Hexadecimal digits of a digest that become a number: Prometheus keeps 53 bits exactly."""

PROCESS = ProcessCollector(registry=None)
"""The standard process metrics, under the names that all Prometheus client libraries use."""


@dataclass(frozen=True, slots=True)
class MetricsCollector:
    """All metrics at the moment of one report."""

    metrics: Metrics
    overview: Overview
    old_workers: OldWorkers
    refusals: Refusals = field(default_factory=dict)
    problems: Sequence[Problem] = ()

    def collect(self) -> Iterator[Metric]:
        yield from self.metrics.registry.collect()
        yield from PROCESS.collect()
        yield from self._now()

    def _now(self) -> Iterator[Metric]:
        overview = self.overview
        report = self.overview.report
        version: Values = {(report.version, python_version()): 1}
        yield _gauge(
            "build_info", "Versions of rosterd and of Python; the value is always 1.", version, "version", "python"
        )
        yield _problems(self.problems)
        yield from _sides(report)
        yield _gauge("members", "Members, by service and status.", _members(overview), "service", "status")
        yield _gauge(
            "servers",
            "Desired servers, by state, and servers that are being removed (leaving).",
            _servers(overview),
            "service",
            "state",
        )
        yield _gauge("servers_up", "Servers whose health check passes, as HAProxy sees it.", _up(overview), "service")
        expected: Values = {(each.name,): each.expected_up or 0 for each in report.services}
        yield _gauge("servers_expected_up", "The setting `expected_up`; 0 if it is not set.", expected, "service")
        text = "1 if a server takes the service's requests: its own, its canary's, or a canary's main service's."
        yield _gauge("service_up", text, _services_up(overview), "service")
        text = "1 if too many of the service's requests get a 5xx response (`degraded_ratio`)."
        yield _gauge("service_degraded", text, _by_service(report, overview.degraded), "service")
        text = "1 if the service has no members because its containers on Docker hosts were stopped on request."
        yield _gauge("service_removed", text, _by_service(report, report.removed), "service")
        text = "1 if the service has no members, and `may_be_empty` allows that."
        yield _gauge("service_idle", text, _by_service(report, overview.idle), "service")
        text = "1 if the `backend`, which is no service, has lost all its servers."
        down: Values = {(each["name"],): each["down"] for each in other_backends_answer(report)}
        yield _gauge("backend_down", text, down, "backend")
        yield _rules_differ(overview)
        intervals: Values = {(each.name,): report.check_interval_s(each) for each in report.services}
        yield _gauge(
            "health_check_interval_seconds",
            "Interval between two health checks of a server that is up; longer in clusters with thousands of servers.",
            intervals,
            "service",
        )
        yield _refused(self.refusals)
        yield from _zones(report)
        yield from _certificates(report)
        yield from _set_aside(report)
        generations = {"desired": report.desired, "file": report.on_disk, "running": report.runs}
        ages: Values = {(name,): report.now - each.since for name, each in generations.items() if each is not None}
        yield _gauge(
            "generation_age_seconds",
            "Time since the last change of the desired configuration, the one in the file, and the one HAProxy runs.",
            ages,
            "generation",
        )
        if report.runs is not None:
            yield _plain(
                "servers_digest",
                "Digest of the servers that HAProxy runs, as a number: equal on balancers that serve the same ones.",
                int(report.runs.servers_digest[:DIGITS_OF_DIGEST], 16),
            )
        if self.old_workers is not None:
            yield from _old_workers(report, self.old_workers)


@dataclass(frozen=True, slots=True)
class Collected:
    """Metric families that are ready to be written."""

    families: Sequence[Metric]

    def collect(self) -> Iterator[Metric]:
        yield from self.families


def _problems(problems: Sequence[Problem]) -> Metric:
    counted: Counter[tuple[str, ...]] = Counter({(kind.word, kind.severity.word): 0 for kind in KINDS})
    counted.update((word, severity.word) for (word, _), severity in {(each.key, each.severity) for each in problems})
    text = "Services, hosts and other subjects that have a problem in the status. Severity ok is only a note."
    return _gauge("problems", text, counted, "kind", "severity")


def _sides(report: Report) -> Iterator[Metric]:
    yield _plain(
        "ready", "1 if a complete state is applied, the member table is not stale, and HAProxy responds.", report.ready
    )
    yield _plain("agent_up", "1 if the Serf agent responds.", not report.agent_error)
    yield _plain("agent_health_score", "Health score of the agent, from 0 (healthy) to 7.", report.health_score)
    yield _plain("members_age_seconds", "Age of the member table; 0 while the agent is up.", report.members_age_s)
    yield _plain("haproxy_up", "1 if HAProxy responds on its runtime socket.", not report.proxy_error)
    yield _plain(
        "haproxy_keeps_counters",
        "1 if the counters of HAProxy's own exporter outlive a reload, 0 if they begin at zero after each.",
        report.keeps_counters,
    )
    yield _plain(
        "guard_engaged",
        "1 if the isolation guard keeps the servers of failed members.",
        bool(report.decided.guard),
    )
    overridden = bool(report.decided.guard_overridden)
    yield _plain("guard_overridden", "1 if an operator has overridden the isolation guard.", overridden)
    yield _plain(
        "config_candidate_rejected",
        "1 if the newest edit of settings or template was rejected, so that an older one is applied.",
        bool(report.revision_error),
    )
    yield _plain("apply_failing", "1 if the desired configuration could not be applied.", bool(report.action_error))
    yield _plain(
        "config_file_pending",
        "1 if the configuration file does not have the desired content yet.",
        report.config_file_pending,
    )


def _old_workers(report: Report, workers: Sequence[OldWorker]) -> Iterator[Metric]:
    yield _plain("haproxy_old_workers", "Old workers of HAProxy that still finish their connections.", len(workers))
    held = _by_service(report, (session.service for worker in workers for session in worker.sessions or ()))
    yield _gauge("haproxy_old_sessions", "Requests and connections that old workers still serve.", held, "service")


def _rules_differ(overview: Overview) -> Metric:
    text = "1 if the service has other rules on some balancers; the label is empty if its name is not known."
    names = {name for each in overview.rule_differences for name in each["services"] or (NO_SERVICE,)}
    return _gauge("service_rules_differ", text, _by_service(overview.report, names), "service")


def _refused(refusals: Refusals) -> Metric:
    text = f"Requests that a rule refused, since the last reload: {', '.join(REFUSING_RULES)}."
    family = CounterMetricFamily("rosterd_requests_refused", text, labels=("service", "rule"))
    for key, count in refusals.items():
        family.add_metric(key, count)
    return family


def _certificates(report: Report) -> Iterator[Metric]:
    yield from acme_metrics(report.acme)
    files = first_to_expire((*report.certificates, *report.other_certificates))
    expiry: Values = {(each.file,): each.expires_at for each in files if each.expires_at is not None}
    text = "Time at which a certificate for HTTPS expires, in seconds since 1970; of at most 100 files."
    yield _gauge("certificate_expiry_timestamp_seconds", text, expiry, "file")
    text = "Files of certificates for HTTPS that cannot be used."
    yield _plain("certificates_rejected", text, sum(bool(each.error) for each in report.certificates))


def _zones(report: Report) -> Iterator[Metric]:
    weights = report.weights.items()
    serving: Values = {(service,): each.zone.serving_ratio for service, each in weights if each.zone}
    text = "Part of the preferred zone's weight that serves, 0 to 1, for services with `prefer`."
    yield _gauge("zone_serving_ratio", text, serving, "service")
    forced = [service for service, each in weights for _ in each.panic_mode.ignored]
    text = "Servers that take traffic whatever their health checks say, because too few pass."
    yield _gauge("servers_checks_ignored", text, _by_service(report, forced), "service")
    out = [service for service, each in weights for _ in each.ejected]
    text = "Servers that get next to no traffic because too many of their responses were errors (`error_limit`)."
    yield _gauge("servers_ejected", text, _by_service(report, out), "service")
    starting = [service for service, each in weights for _ in each.ramp.since]
    text = "Servers that take traffic and do not have all of their weight yet (`slow_start_s`)."
    yield _gauge("servers_starting", text, _by_service(report, starting), "service")
    spilled: Values = {(service,): each.zone.spilled_ratio for service, each in weights if each.zone}
    text = "Part of the traffic, 0 to 1, that goes to other zones because too little of the preferred one serves."
    yield _gauge("zone_spilled_ratio", text, spilled, "service")


def _set_aside(report: Report) -> Iterator[Metric]:
    decided = report.decided
    text = "Members whose name, address or tags do not parse."
    yield _plain("members_quarantined", text, len(decided.quarantined))
    text = "Servers that are kept although their member is not alive, or drained by its tag."
    yield _gauge("servers_kept", text, _by_service(report, [each.service for each in decided.held]), "service")
    for category, (name, text) in GAUGES.items():
        yield _gauge(name, text, _by_service(report, [each.service for each in decided.excluded[category]]), "service")


def _members(overview: Overview) -> Values:
    """Count members by service and status; a quarantined member matches no service."""
    counted: dict[tuple[str, ...], float] = {
        (service.name, status.value): len(overview.members.get((service.name, status.value), ()))
        for service in overview.report.services
        for status in Status
    }
    for status in Status:
        if others := overview.members.get((None, status.value)):
            counted[NO_SERVICE, status.value] = len(others)
    return counted


def _servers(overview: Overview) -> Values:
    report = overview.report
    states = (*(state.value for state in AdminState), "leaving")
    counted: Counter[tuple[str, ...]] = Counter(
        {(service.name, state): 0 for service in report.services for state in states}
    )
    for backend in overview.backends:
        for state in AdminState:
            counted[backend.service, state.value] = len(overview.servers_in(backend.service, state))
    running = report.running.backends if report.running else {}
    counted.update((service, "leaving") for service, name in report.departed if name in running.get(service, {}))
    return counted


def _up(overview: Overview) -> Values:
    report = overview.report
    services = [*(each.name for each in report.services), *(report.running.backends if report.running else ())]
    return {(service,): len(overview.servers_in(service, PASSING)) for service in services}


def _services_up(overview: Overview) -> Values:
    serving = overview.serving
    others = stand_ins(overview.report.services)
    return {(name,): bool(number or serving.get(others.get(name, ""))) for name, number in serving.items()}


def _by_service(report: Report, services: Iterable[str]) -> Values:
    counted: Counter[tuple[str, ...]] = Counter({(service.name,): 0 for service in report.services})
    counted.update((service,) for service in services)
    return counted


def _plain(name: str, text: str, value: float) -> Metric:
    return _gauge(name, text, {(): value})


def _gauge(name: str, text: str, values: Values, *labels: str) -> Metric:
    family = GaugeMetricFamily(f"rosterd_{name}", text, labels=labels)
    for key, value in values.items():
        family.add_metric(key, value)
    return family


@dataclass(frozen=True, slots=True)
class Format:
    encode: Callable[[Collector], bytes]
    content_type: str


TEXT = Format(*choose_encoder("text/plain; version=0.0.4"))
OPENMETRICS = Format(*choose_encoder("application/openmetrics-text; version=1.0.0"))
FORMATS = {"text/plain": TEXT, "application/openmetrics-text": OPENMETRICS}


def format_for(accept: str) -> Format:
    """Return the first format that the header `Accept` names; Prometheus names the one that it prefers first.

    The library's own choice raises for a version that is no number.
    """
    kinds = (each.partition(";")[0].strip().lower() for each in accept.split(","))
    return next((FORMATS[kind] for kind in kinds if kind in FORMATS), TEXT)
