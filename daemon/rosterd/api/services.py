"""The services in the answer of `/v1/status`, without the members' servers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from rosterd.api import schema
from rosterd.api.overview import Overview
from rosterd.api.schema.shares import Ejected, Zone
from rosterd.model import Backend, RunningServer
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.stats import Figures, Reading
from rosterd.reconcile.report import Report, min_serving
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Weights


def services_answer(overview: Overview, reading: Reading) -> list[schema.Service]:
    """Return each service with an empty list of servers."""
    serving, known = overview.serving, _Known.of(overview.report)
    return [
        _service(overview.report, reading, each.service, serving.get(each.service), _states(overview, each), known)
        for each in overview.backends
    ]


def _states(overview: Overview, backend: Backend) -> schema.ServerStates:
    def number(state: str) -> int:
        return len(overview.servers_in(backend.service, state))

    return {
        "up": number("up"),
        "down": number("down"),
        "unknown": number("unknown"),
        "drain": number("drain"),
        "maint": number("maint"),
    }


@dataclass(frozen=True, slots=True)
class _Known:
    """Settings and servers by the name of their service; `default` is the first HTTP service."""

    settings: Mapping[str, ServiceSettings]
    default: ServiceSettings | None
    leaving: Mapping[str, Sequence[tuple[str, float]]]
    template_servers: Mapping[str, Sequence[str]]

    @classmethod
    def of(cls, report: Report) -> _Known:
        leaving: dict[str, list[tuple[str, float]]] = {}
        for (service, name), since in sorted(report.departed.items()):
            leaving.setdefault(service, []).append((name, since))
        own: dict[str, list[str]] = {}
        for service, name in sorted(report.template_servers):
            if name != WAIT_SERVER:
                own.setdefault(service, []).append(name)
        default = next((each for each in report.services if each.mode == "http"), None)
        return cls({each.name: each for each in report.services}, default, leaving, own)


def _service(
    report: Report,
    reading: Reading,
    service: str,
    serving: int | None,
    states: schema.ServerStates,
    known: _Known,
) -> schema.Service:
    settings = known.settings.get(service)
    weights = report.weights.get(service)
    factor = report.check_interval_factors.get(service, 1)
    return {
        "name": service,
        "routing": _routing(report, settings, is_default=settings is known.default) if settings else None,
        "serving": serving,
        "min_servers": min_serving(settings) if settings else 1,
        "check_interval_s": settings.check.interval_s * factor if settings else None,
        "check_interval_factor": factor,
        "states": states,
        "zone": _zone(weights),
        "ejected": _ejected(report, weights) if weights else [],
        "checks_ignored": len(weights.panic_mode.ignored) if weights else 0,
        "waiting": _waiting(reading, service, serving),
        "servers": [],
        "leaving": _leaving(report, reading, service, known.leaving.get(service, ())),
        "template_servers": _template_servers(report, reading, service, known.template_servers.get(service, ())),
        **_traffic(reading.of_service(service)),
    }


def _waiting(reading: Reading, service: str, serving: int | None) -> int:
    """Return the requests behind the backup server; once a server is back, these are being served."""
    figures = reading.of_server(service, WAIT_SERVER)
    return figures.sessions if figures and not serving else 0


def _zone(weights: Weights | None) -> Zone | None:
    if weights is None or (zone := weights.zone) is None:
        return None
    ratios = round(zone.serving_ratio, 3), round(zone.spilled_ratio, 3)
    priorities = [list(zones) for zones in zone.priorities]
    return {"name": zone.name, "serving_ratio": ratios[0], "spilled_ratio": ratios[1], "priorities": priorities}


def _ejected(report: Report, weights: Weights) -> list[Ejected]:
    return [
        {"server": name, "error_ratio": round(each.error_ratio, 3), "for_s": max(0.0, -report.age_s(each.until))}
        for name, each in sorted(weights.ejected.items())
    ]


def _routing(report: Report, service: ServiceSettings, *, is_default: bool) -> schema.Routing:
    return {
        "bind": service.bind or report.http_bind,
        "hosts": list(service.hosts),
        "is_default": is_default,
        "match": dict(service.match),
        "port": service.port,
        "balance": service.balance,
    }


def _traffic(figures: Figures | None) -> schema.Traffic:
    return {
        "sessions": figures.sessions if figures else None,
        "queue": figures.queue if figures else None,
        "rate_per_s": figures.rate if figures else None,
        "errors": figures.errors if figures else None,
    }


def _leaving(
    report: Report, reading: Reading, service: str, departed: Sequence[tuple[str, float]]
) -> list[schema.Leaving]:
    """Return the servers that are being removed and that HAProxy still has."""
    running = report.running.backends.get(service, {}) if report.running else {}
    return [
        {"name": name, "leaving_for_s": report.age_s(since), "sessions": _unfinished(report, reading, service, name)}
        for name, since in departed
        if name in running
    ]


def _template_servers(
    report: Report, reading: Reading, service: str, names: Sequence[str]
) -> list[schema.TemplateServer]:
    """Return the template's own servers that HAProxy runs."""
    running = report.running.backends.get(service, {}) if report.running else {}
    return [_template_server(running[name], reading.of_server(service, name)) for name in names if name in running]


def _template_server(server: RunningServer, figures: Figures | None) -> schema.TemplateServer:
    return {
        "name": server.name,
        "address": None if server.address is None else str(server.address),
        "port": server.port,
        "weight": server.weight,
        "state": server.state.value,
        "up": server.up,
        **_traffic(figures),
        "check": figures.check if figures else None,
    }


def _unfinished(report: Report, reading: Reading, service: str, name: str) -> int | None:
    """Return the number of a server's unfinished requests, from the traffic figures or else from the controller."""
    if (figures := reading.of_server(service, name)) is not None:
        return figures.sessions + figures.queue
    return report.running.sessions.get((service, name)) if report.running else None
