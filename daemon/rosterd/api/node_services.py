"""How a node fares in each of its services on this balancer, for `rosterd-node tag --verify`. Pure."""

from collections.abc import Mapping, Sequence

from rosterd.api.node_use import check_age_s, why_unhealthy
from rosterd.model import Member, Quarantined, RunningServer, ServerKey, member_of
from rosterd.model.server import Options
from rosterd.policy.candidates import Ports
from rosterd.proxy.runtime_api.stats import FAILURES_BY_NAME
from rosterd.proxy.server_use import ServerStat, WorkerUse
from rosterd.report import Report
from rosterd.settings import ServiceSettings
from rosterd_node.shared.node_services import Check, NodeServices, Standing, digest_of


def services_of(
    report: Report, options: Mapping[ServerKey, Options], workers: Sequence[WorkerUse], name: str
) -> NodeServices:
    """Return the standing of a member in each service that it matches; `options` are those of the lines."""
    entry = report.table.entries.get(name)
    if entry is None or entry.record is None:
        return NodeServices()
    tags = {key.decode(errors="replace"): value.decode(errors="replace") for key, value in entry.record.tags.items()}
    if not isinstance(member := entry.subject, Member):
        return NodeServices(digest_of(tags), member.reason if isinstance(member, Quarantined) else "")
    stats = {(each.service, each.name): each for worker in workers if not worker.is_old for each in worker.servers}
    ports = Ports(report.services)
    services = {
        each.name: _standing(report, each, ports.servers_of(member, each), stats, options)
        for each in ports.matching.services_of(member.tags)
    }
    return NodeServices(digest_of(tags), "", services)


def _standing(
    report: Report,
    service: ServiceSettings,
    ports: Mapping[str, int],
    stats: Mapping[ServerKey, ServerStat],
    options: Mapping[ServerKey, Options],
) -> Standing:
    """`ports` has the servers that the member's tags ask for."""
    own = {name: stats.get((service.name, name)) for name in ports}
    checks = [_check(report, service, name, port, own[name]) for name, port in ports.items()]
    check, why = min(checks, key=lambda each: list(Check).index(each[0]))
    keys = ((service.name, name) for name in ports)
    ages = (check_age_s(report, service, stats[key], options.get(key, ())) for key in keys if key in stats)
    running = _running(report, service)
    serves = any(_serves(running[name]) for name in ports if name in running)
    is_last = serves and _needs_server(service) and not _has_other(report, service, member_of(min(ports)))
    return Standing(check, why, serves, is_last, round(max(ages, default=0.0), 1))


def _check(
    report: Report, service: ServiceSettings, name: str, port: int, stat: ServerStat | None
) -> tuple[Check, str]:
    if name not in report.decided.lines.get(service.name, {}):
        return Check.NONE, ""
    running = _running(report, service).get(name)
    if stat is None or running is None or running.port != port:
        return Check.WAITS, f"HAProxy has no server at port {port} yet"
    if stat.status.startswith("MAINT"):
        return Check.NONE, ""
    why = why_unhealthy(report, service, name, stat)
    if stat.check_status.removeprefix("* ") in FAILURES_BY_NAME:
        return Check.FAILS, why
    return Check.WAITS if why else Check.PASSES, why


def _running(report: Report, service: ServiceSettings) -> Mapping[str, RunningServer]:
    return report.running.backends.get(service.name, {}) if report.running else {}


def _serves(server: RunningServer) -> bool:
    return server.serves and not server.check_failure


def _needs_server(service: ServiceSettings) -> bool:
    return not (service.canary_of or service.may_be_empty or service.maintenance)


def _has_other(report: Report, service: ServiceSettings, member: str) -> bool:
    """Return whether another member serves, or a static server that is more than a backup."""
    lines = report.decided.lines.get(service.name, {})
    static = report.view.serving_static.get(service.name, {}) if report.view else {}
    others = (each for name, each in _running(report, service).items() if name in lines and member_of(name) != member)
    return bool(static) or any(map(_serves, others))
