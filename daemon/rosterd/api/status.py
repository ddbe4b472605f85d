"""`/v1/status` and `/readyz`, built from a report."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Literal, cast

from rosterd.api import schema
from rosterd.api.acme import acme_answer
from rosterd.api.balancers import kept_answer
from rosterd.api.exclusions import (
    MAX_NAMES,
    barred_answer,
    crashing_answer,
    damped_answer,
    declaration_errors_answer,
    displaced_answer,
    full_answer,
    host_problems_answer,
    quarantined_answer,
    stray_states_answer,
    unmatched_answer,
    unused_tags_answer,
)
from rosterd.api.manual_notes import notes_answer, still_out_answer
from rosterd.api.node_entries import entries_answer
from rosterd.api.other_backends import other_backends_answer
from rosterd.api.overview import ALL, EVERYTHING, SUSPECT, UNTAGGED, Cut, Overview, Selection, cut
from rosterd.api.same_cookies import same_cookies_answer
from rosterd.api.schema import Ejected, Proxy, Zone
from rosterd.api.silent_nodes import machine_of, silent_answer, silent_members
from rosterd.api.urls import urls_of
from rosterd.api.wording import UNKNOWN_STATE, timestamp
from rosterd.certificates.changes import CertificateFile, CopyChange
from rosterd.model import (
    Action,
    AdminState,
    Backend,
    LineChange,
    Member,
    Nothing,
    Plan,
    Reason,
    Reload,
    RunningServer,
    Runtime,
    Status,
    Wait,
)
from rosterd.model.changed_files import ChangedFile, RequestedReloads
from rosterd.model.fingerprint import Generation
from rosterd.model.member import MissingNode
from rosterd.model.plan import Planned
from rosterd.model.running import WAIT_SERVER
from rosterd.policy import Held, end_of
from rosterd.proxy.config_text.without_values import line_keyword
from rosterd.proxy.runtime_api.actions import shown_lines_of
from rosterd.proxy.runtime_api.master import RANDOM_BY_DEFAULT_SINCE, OldWorker, version_of
from rosterd.proxy.runtime_api.stats import NOT_ASKED, Figures, Reading
from rosterd.reconcile.state.health import Health
from rosterd.releases.degradation import Errors
from rosterd.releases.findings import Outcome
from rosterd.releases.standing import Progress
from rosterd.report import Report, min_serving
from rosterd.services.declared.claims import REMEMBER_S
from rosterd.services.routes import default_service
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Effective, Weights
from rosterd_node.hosts.listing import IMAGE, MAX_CONTAINERS, RELEASE
from rosterd_node.shared.endpoints import join_endpoint

MAX_LINES = 100
MAX_FILES = 100
MAX_HOST_NAMES = 20
MAX_SESSIONS = 10
"""Limits of the lists: changed lines, certificates, names of a certificate, sessions of an old worker."""

MAX_JUDGED = 1000
MIN_JUDGED = 20
"""The servers whose problems are named: the services share the first number, and each gets at least the second."""

STATES = ("up", "down", UNKNOWN_STATE, "drain", "maint")


def server_rows(report: Report, reading: Reading, backend: Backend, names: Iterable[str]) -> Iterator[schema.Server]:
    """Yield the rows of the named servers."""
    service = backend.service
    servers = backend.by_name
    holds = report.decided.holds.get(service, {})
    weights = report.weights.get(service)
    running = report.running.backends.get(service, {}) if report.running else {}
    for name in names:
        server = servers[name]
        seen = running.get(name)
        hold = holds.get(name)
        figures = reading.of_server(service, name)
        effective = weights.of(name) if weights else None
        is_up = None if seen is None or seen.is_untried else seen.up
        yield {
            "name": name,
            "id": server.id,
            "address": str(server.address),
            "port": server.port,
            "weight": server.weight,
            "running_weight": (0 if seen.zeroed_in else seen.weight) if seen else None,
            "weight_reason": _weight_reason(effective, is_set_aside=(service, name) in report.set_aside),
            "state": server.state.value,
            "up": is_up,
            "kept": hold.why if hold else "",
            "kept_for_s": _kept_for_s(report, hold, seen) if hold else None,
            "manual_state": _out(server.state) if server.is_by_hand else None,
            "out_by_agent": _out(seen.out_by_agent) if seen else None,
            "out_by_tracked": _out(seen.out_by_tracked) if seen else None,
            "out_by_check": "drain" if seen and seen.is_drained_by_check else None,
            **_traffic(figures),
            "check": figures.check if figures else None,
            "down_reason": report.why_down(service, seen) if seen and not (seen.up or seen.is_untried) else "",
            "health_age_s": _health_age_s(report.health.get((service, name)), report.now, figures) if seen else None,
        }


def rows_to_judge(overview: Overview) -> Iterator[tuple[str, schema.Server]]:
    """Yield the first servers that may have a problem, each with its service. HAProxy is not asked for figures."""
    report = overview.report
    affected = [each for each in overview.backends if overview.servers_in(each.service, SUSPECT)]
    for backend in affected:
        names = overview.servers_in(backend.service, SUSPECT)[: max(MIN_JUDGED, MAX_JUDGED // len(affected))]
        running = report.running.backends.get(backend.service, {}) if report.running else {}
        for row in server_rows(report, NOT_ASKED, backend, names):
            seen = running.get(row["name"])
            has_check = not report.check_details.instead_of_check(backend.service, row["name"])
            if seen and has_check and seen.checked and not seen.check_failure:
                row["check"] = "OK"  # what the figures would say
            if seen and seen.may_return and (backend.service, seen.name) not in report.health:
                row["up"] = None  # it is back from maintenance, and no check has failed since
            yield backend.service, row


def facts_to_judge(overview: Overview, frame: schema.Facts, rows: Sequence[tuple[str, schema.Server]]) -> schema.Facts:
    """Return the frame with the `rows_to_judge` as its page."""
    servers: dict[str, list[schema.Server]] = {}
    for service, row in rows:
        servers.setdefault(service, []).append(row)
    total = sum(len(overview.servers_in(service, SUSPECT)) for service in servers)
    return {
        **frame,
        "services": [_with_rows(overview, each, servers.get(each["name"], [])) for each in frame["services"]],
        "page": {"total": total, "next": "more" if total > len(rows) else None},
    }


def _with_rows(overview: Overview, service: schema.Service, rows: list[schema.Server]) -> schema.Service:
    """Return the service with these rows. A server whose row awaits a check no longer counts as down."""
    states = service["states"]
    if unchecked := {row["name"] for row in rows if row["up"] is None}:
        returning = len(unchecked.intersection(overview.servers_in(service["name"], "down")))
        states = {**states, "down": states["down"] - returning, "unknown": states["unknown"] + returning}
    return {**service, "servers": rows, "states": states}


def _weight_reason(effective: Effective | None, *, is_set_aside: bool) -> schema.WeightReason:
    if is_set_aside:
        return "deploy"
    return effective.reason.value if effective and effective.reason else ""


def _deploy(progress: Progress) -> schema.Deploy:
    switch = progress.switch
    verdict = progress.verdict
    return {
        "name": switch.name,
        "owner": switch.owner,
        "services": list(progress.services),
        "phase": cast("schema.DeployPhase", switch.phase.name.lower()),
        "abandoned": progress.is_abandoned,
        "unvisited": progress.is_unvisited,
        "requests": verdict.new.total,
        "failed": verdict.new.errors + verdict.new.refusals,
        "fallbacks": verdict.got.get(Outcome.RESCUED, 0),
    }


def _out(state: AdminState) -> Literal["drain", "maint"] | None:
    match state:
        case AdminState.DRAIN:
            return "drain"
        case AdminState.MAINT:
            return "maint"
        case _:
            return None


def _kept_for_s(report: Report, hold: Held, seen: RunningServer | None) -> float | None:
    """Return how long a server is still kept; None if no time ends that."""
    end = end_of(hold, report.limits, answers=seen is None or seen.up, guarded=bool(report.decided.guard))
    return None if end is None else max(0.0, round(end - report.now, 3))


def _health_age_s(health: Health | None, now: float, traffic: Figures | None) -> int | None:
    """Return for how long a server has been up or down.

    The present worker knows it since its own start, and the daemon since it first saw the server.
    """
    if health is None:
        return None if traffic is None else traffic.health_age_s
    age = int(now - health.since)
    return age if traffic is None or health.follows_drain else max(age, traffic.health_age_s)


def services_answer(overview: Overview, reading: Reading) -> list[schema.Service]:
    """Return each service with an empty list of servers."""
    serving = overview.serving
    known = _Known.of(overview)
    return [
        _service(overview.report, reading, each.service, serving.get(each.service), _states(overview, each), known)
        for each in overview.backends
    ]


def _canaries(overview: Overview) -> Mapping[str, schema.Canary]:
    """Return the canaries that take requests, by main service."""
    serving = overview.serving
    return {
        each.canary_of: {"name": each.name, "percent": each.canary_percent, "serving": serving[each.name]}
        for each in overview.report.services
        if each.canary_of and each.canary_percent and each.name in serving
    }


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
    """Per-service lookups, built once for a response."""

    settings: Mapping[str, ServiceSettings]
    default: ServiceSettings | None
    leaving: Mapping[str, Sequence[tuple[str, float]]]
    template_servers: Mapping[str, Sequence[str]]
    canaries: Mapping[str, schema.Canary]
    degraded: Mapping[str, Errors]
    removed: Collection[str]
    idle: Collection[str]

    @classmethod
    def of(cls, overview: Overview) -> _Known:
        report = overview.report
        leaving: dict[str, list[tuple[str, float]]] = {}
        for (service, name), since in sorted(report.departed.items()):
            leaving.setdefault(service, []).append((name, since))
        own: dict[str, list[str]] = {}
        for service, name in sorted(report.template_servers):
            if name != WAIT_SERVER:
                own.setdefault(service, []).append(name)
        default = default_service(report.services, report.unrouted)
        settings = {each.name: each for each in report.services}
        return cls(
            settings, default, leaving, own, _canaries(overview), overview.degraded, report.removed, overview.idle
        )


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
        "source": settings.source if settings else "settings",
        "forgotten_in_s": _forgotten_in_s(report, service),
        "images": _tag_values(report, service, IMAGE),
        "releases": _tag_values(report, service, RELEASE),
        "removed": service in known.removed,
        "routing": _routing(report, settings, is_default=settings is known.default) if settings else None,
        "serving": serving,
        "rollback": _rollback(report, service),
        "canary": known.canaries.get(service),
        "min_servers": min_serving(settings) if settings else 1,
        "expected_up": settings.expected_up if settings else None,
        "overloaded": any(of == service for of, _ in report.overloaded),
        "idle": service in known.idle,
        "check_interval_s": report.check_interval_s(settings) if settings else None,
        "check_interval_factor": factor,
        "states": states,
        "maintenance": bool(settings and settings.maintenance) or service in report.in_maintenance,
        "sticky": settings.sticky if settings else None,
        "server_maxconn": report.facts_of(settings).maxconn if settings else None,
        "missing_auth_server": _missing_auth_server(settings, known),
        "degraded": _degraded(known.degraded.get(service), settings) if settings and serving else None,
        "zone": _zone(weights),
        "ejected": _ejected(report, weights) if weights else [],
        "checks_ignored": len(weights.panic_mode.ignored) if weights else 0,
        "waiting": _waiting(reading, service, serving),
        "servers": [],
        "leaving": _leaving(report, reading, service, known.leaving.get(service, ())),
        "template_servers": _template_servers(report, reading, service, known.template_servers.get(service, ())),
        **_traffic(reading.of_service(service)),
    }


def _tag_values(report: Report, service: str, tag: str) -> list[str]:
    """Only the first servers count, so that a response does not visit thousands of machines."""
    values = set()
    for name in islice(report.decided.lines.get(service, ()), MAX_CONTAINERS):
        entry = report.table.entry_of(name)
        if entry and isinstance(entry.subject, Member) and tag in entry.subject.tags:
            values.add(entry.subject.tags[tag])
    return sorted(values)


def _missing_auth_server(settings: ServiceSettings | None, known: _Known) -> str | None:
    auth = settings.forward_auth if settings else None
    return auth.service if auth and auth.service not in known.settings else None


def _rollback(report: Report, service: str) -> schema.Rollback | None:
    if (found := report.rollbacks.get(service)) is None:
        return None
    return {
        "percent": found.release.percent,
        "requests": found.new.total,
        "errors": found.new.errors,
        "main_requests": found.old.total,
        "main_errors": found.old.errors,
    }


def _forgotten_in_s(report: Report, service: str) -> float | None:
    claim = report.claims.get(service) if report.claims else None
    return None if claim is None or claim.vacant_since is None else REMEMBER_S - report.age_s(claim.vacant_since)


def _waiting(reading: Reading, service: str, serving: int | None) -> int:
    """Return the requests behind the backup server; once a server is back, these are being served."""
    figures = reading.of_server(service, WAIT_SERVER)
    return figures.sessions if figures and not serving else 0


def _degraded(errors: Errors | None, settings: ServiceSettings) -> schema.Degraded | None:
    if errors is None or not settings.degraded_ratio:
        return None
    return {"limit": settings.degraded_ratio, "requests": errors.requests, "error_ratio": round(errors.ratio, 3)}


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
    facts = report.facts_of(service)
    return {
        "bind": ",".join(each.address for each in report.listeners.of_service(service)),
        "hosts": list(service.hosts),
        "paths": list(service.paths),
        "urls": urls_of(report, service, is_default=is_default),
        "strip_path": service.strip_path,
        "canary_of": service.canary_of,
        "canary_percent": service.canary_percent,
        "is_default": is_default,
        "match": dict(service.match),
        "port": service.port,
        "balance": facts.balance or _default_balance(report),
        "mode": facts.mode,
        "by_template": not (service.bind if service.mode == "tcp" else report.uses_routes),
    }


def _default_balance(report: Report) -> str:
    is_random = report.running is not None and version_of(report.running.version) >= RANDOM_BY_DEFAULT_SINCE
    return "random" if is_random else "roundrobin"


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
        {
            "name": name,
            "leaving_for_s": report.age_s(since),
            "sessions": _unfinished(report, reading, service, name),
            "finishing": (service, name) in report.planned.finishing,
        }
        for name, since in departed
        if name in running
    ]


def _template_servers(
    report: Report, reading: Reading, service: str, names: Sequence[str]
) -> list[schema.TemplateServer]:
    running = report.running.backends.get(service, {}) if report.running else {}
    return [_template_server(report, reading, service, running[name]) for name in names if name in running]


def _template_server(report: Report, reading: Reading, service: str, server: RunningServer) -> schema.TemplateServer:
    figures = reading.of_server(service, server.name)
    state = AdminState.READY if server.unresolved else server.state  # nobody has asked for this maintenance
    reason = "its host name does not resolve" if server.unresolved else report.why_down(service, server)
    is_down = not (server.up or server.is_untried or state is AdminState.MAINT)
    return {
        "name": server.name,
        "address": None if server.address is None else str(server.address),
        "port": server.port,
        "weight": server.weight,
        "state": state.value,
        "up": server.up,
        "out_by_check": "drain" if server.is_drained_by_check else None,
        **_traffic(figures),
        "check": figures.check if figures else None,
        "down_reason": reason if is_down else "",
        "takes_over": report.view is not None and server.name in report.view.serving_static.get(service, ()),
    }


def _unfinished(report: Report, reading: Reading, service: str, name: str) -> int | None:
    """Return the number of a server's unfinished requests, from the traffic figures or else from the controller."""
    if (figures := reading.of_server(service, name)) is not None:
        return figures.sessions + figures.queue
    return report.running.sessions.get((service, name)) if report.running else None


_ACTIONS: Mapping[type[Plan | None], Literal["nothing", "runtime", "reload", "unknown"]] = {
    Nothing: "nothing",
    Runtime: "runtime",
    Reload: "reload",
    type(None): "unknown",
}


def plan_answer(planned: Planned) -> schema.Plan:
    """Return the plan as JSON; its action is `unknown` while HAProxy has not been seen."""
    plan = planned.plan
    actions, waits = (plan.actions, plan.waits) if isinstance(plan, Runtime | Reload) else ((), ())
    return {
        "action": _ACTIONS[type(plan)],
        "reasons": [_reason(each) for each in plan.reasons] if isinstance(plan, Reload) else [],
        "commands": _commands(actions),
        "waits": _waits(waits),
        "lines": [_line(line, line_keyword(line.line)) for line in planned.lines[:MAX_LINES]],
        "lines_total": len(planned.lines),
        "left": [_reason(reason) for reason in planned.left],
        "survived": [_reason(reason) for reason in planned.left if reason.has_survived],
    }


def dry_run_answer(
    planned: Planned, refused: str, diff: Iterable[str], certificates: Mapping[str, CopyChange]
) -> schema.DryRun:
    """Return the plan of a dry run as JSON; `refused` is the error with which `haproxy -c` rejects the new text."""
    answer = plan_answer(planned)
    answer["lines"] = [_line(line, line.line) for line in planned.lines[:MAX_LINES]]  # only for who can read the files
    if certificates and answer["action"] == "nothing":
        answer["action"] = "runtime"
    changes = [f"{change.value} {file}" for file, change in certificates.items()]
    return {**answer, "refused": refused, "diff": list(diff), "certificates": changes}


def refused_answer(refused: Mapping[Action, str]) -> list[schema.Refused]:
    return [{"commands": list(shown_lines_of(action)), "error": error} for action, error in refused.items()]


def _reason(reason: Reason) -> schema.Reason:
    return {"kind": reason.kind.value, "detail": reason.detail}


def _line(line: LineChange, text: str) -> schema.Line:
    return {"change": "added" if line.is_added else "removed", "section": line.section, "line": text}


def _commands(actions: Iterable[Action]) -> list[str]:
    return [line for action in actions for line in shown_lines_of(action)]


def _waits(waits: Iterable[Wait]) -> list[schema.Wait]:
    return [{"service": wait.service, "server": wait.name, "for": wait.what} for wait in waits]


def ready_answer(report: Report, service: str | None = None) -> schema.Ready:
    """Return the response of `/readyz`; with `service`, that service must have a server too."""
    not_serving = list(report.not_serving)
    reasons = list(report.not_ready)
    if service in not_serving:
        reasons.append(f"no server of the service {service} serves")
    return {"ready": not reasons, "reasons": reasons, "not_serving": not_serving}


def page_of(overview: Overview, selection: Selection = EVERYTHING) -> Cut:
    """Return the selected servers of each service. Raises WrongParameter if `after` names no service."""
    service, _, name = selection.after.partition("/")
    chosen = {
        each.service: overview.servers_in(each.service, selection.state or ALL)
        if selection.service in {"", each.service}
        else ()
        for each in overview.backends
    }
    return cut(chosen, selection.limit, (service, name) if selection.after else None)


def _page(page: Cut) -> schema.Page:
    return {"total": page.total, "next": None if page.last is None else "/".join(page.last)}


def status_frame(
    overview: Overview, reading: Reading, page: Cut, old_workers: Sequence[OldWorker] | None = ()
) -> schema.Facts:
    """Return the whole response except the server rows and the verdict."""
    report = overview.report
    serving = overview.serving
    decision = report.decided
    idle = overview.idle
    silent = silent_members(report)
    silent_nodes = set(map(machine_of, silent))
    added = {main: canary["serving"] for main, canary in _canaries(overview).items()}
    has_enough = all(
        serving.get(each.name, 0) + added.get(each.name, 0) >= min_serving(each)
        for each in report.services
        if each.name not in idle
    )
    return {
        "version": report.version,
        "pid": report.pid,
        "uptime_s": report.age_s(report.started_at),
        "ready": report.ready,
        "healthy": None if report.running is None else has_enough,
        "agent": _agent(overview),
        "haproxy": _proxy(report, old_workers),
        "services": services_answer(overview, reading),
        "page": _page(page),
        "certificates": certificates_answer(report.certificates, report.time_of_day),
        "other_certificates": [_other_certificate(each, report.time_of_day) for each in report.other_certificates],
        "other_backends": other_backends_answer(report),
        "acme": acme_answer(report.acme),
        "traffic": {
            "age_s": None if reading.at is None else max(0.0, report.age_s(reading.at)),
            "error": reading.error,
        },
        "guard": decision.guard,
        "guard_overridden": decision.guard_overridden,
        "displaced": displaced_answer(decision, report),
        "barred": barred_answer(decision, report),
        "full": full_answer(decision),
        "damped": damped_answer(decision, report),
        "quarantined": quarantined_answer(decision),
        "declaration_errors": declaration_errors_answer(report),
        "host_problems": host_problems_answer(report),
        "missing_nodes": [_missing_node(each, silent_nodes) for each in report.missing_nodes],
        "kept_balancers": kept_answer(report),
        "manual_notes": notes_answer(report),
        "node_entries": entries_answer(report),
        "still_out": still_out_answer(report),
        "silent_nodes": silent_answer(report, silent),
        "untagged": list(overview.members.get((ALL, UNTAGGED), ())[:MAX_NAMES]),
        "crashing": crashing_answer(report),
        "full_disks": list(report.full_disks),
        "stale_mounts": [{"file": each.file, "renamed_to": each.renamed_to} for each in report.stale_mounts],
        "new_findings": _new_findings(report),
        "awaits_restart": list(report.pending_restart.keys),
        "restart_drops_rpc_key": report.pending_restart.drops_rpc_key,
        "live_edit": report.live_edit,
        "paused_frontends": sorted(report.paused_frontends),
        "closed_check_port": _closed_check_port(report),
        "same_cookies": same_cookies_answer(overview.shared_cookies, report.table),
        "paused_containers": list(report.paused_containers),
        "deploys": [_deploy(each) for each in report.deploys],
        "rule_differences": list(overview.rule_differences),
        "unused_tags": unused_tags_answer(report),
        "stray_states": stray_states_answer(overview),
        "unmatched": unmatched_answer(overview),
        "plan": plan_answer(report.planned),
        "refused": refused_answer(report.refused),
        "file": {"in_sync": not report.config_file_pending},
        "generations": _generations(report),
        "blueprint": {"structure": report.desired.structure if report.desired else "", "error": report.revision_error},
        "action_error": report.action_error,
        "reloads": report.reloads,
        "reloads_failed": report.reloads_failed,
        "last_reload": _last_reload(report),
        "changed_files": [_changed_file(report, each) for each in report.changed_files],
        "run_time_entries": [{"file": each.name, "count": each.entries} for each in report.run_time_entries],
        "requested_reloads": _requested_reloads(report.requested_reloads),
        "blocked_udp": _blocked_udp(report),
        "message_error": report.message_error,
    }


def _closed_check_port(report: Report) -> str | None:
    checked = report.checked_by_keepalived
    return join_endpoint(str(checked[0]), checked[1]) if checked and report.listeners.lacks(checked) else None


def _blocked_udp(report: Report) -> schema.BlockedUdp | None:
    if (found := report.blocked_udp) is None:
        return None
    return {
        "members": list(found.members[:MAX_NAMES]),
        "members_total": len(found.members),
        "ports": list(found.ports[:MAX_NAMES]),
    }


def _changed_file(report: Report, file: ChangedFile) -> schema.ChangedFile:
    due_in_s = None if file.due_at is None else -report.age_s(file.due_at)
    return {"file": file.name, "rejected": file.is_rejected, "reason": file.reason, "due_in_s": due_in_s}


def _requested_reloads(requests: RequestedReloads) -> schema.RequestedReloads:
    return {
        "received": requests.received,
        "answered": requests.answered,
        "outcome": requests.outcome,
        "error": requests.error,
        "obstacle": requests.obstacle,
    }


def _agent(overview: Overview) -> schema.Agent:
    report = overview.report
    listed = len(report.table.entries) - len(overview.members.get((ALL, Status.UNSEEN.value), ()))
    own = report.table.entries.get(report.own_name)
    return {
        "reachable": not report.agent_error,
        "state_age_s": report.age_s(report.agent_since),
        "members_age_s": round(report.members_age_s, 3),
        "stale": report.is_stale,
        "health_score": report.health_score,
        "address": str(report.own_address) if report.own_address else None,
        "gossip_port": own.record.port if own and own.record else None,
        "encrypted": report.encrypted,
        "alone": not report.agent_error and listed == 1,
        "admits_anyone": report.admits_anyone,
        "error": report.agent_error,
    }


def _proxy(report: Report, old_workers: Sequence[OldWorker] | None) -> Proxy:
    running = report.running
    return {
        "reachable": not report.proxy_error,
        "state_age_s": report.age_s(report.proxy_since),
        "error": report.proxy_error,
        "version": running.version if running else None,
        "pid": running.pid if running else None,
        "structure": running.structure if running else None,
        "servers_digest": report.runs.servers_digest if running and report.runs else None,
        "keeps_counters": report.keeps_counters,
        "old_workers": old_workers_answer(old_workers, report.now),
    }


def old_workers_answer(workers: Sequence[OldWorker] | None, now: float) -> list[schema.OldWorker] | None:
    return None if workers is None else [_old_worker(worker, now) for worker in workers]


def _old_worker(worker: OldWorker, now: float) -> schema.OldWorker:
    oldest = sorted(worker.sessions or (), key=lambda session: -session.age_s)[:MAX_SESSIONS]
    return {
        "pid": worker.pid,
        "old_for_s": max(0.0, round(now - worker.since, 3)),
        "connections": worker.connections,
        "sessions": None if worker.sessions is None else len(worker.sessions),
        "oldest_sessions": [
            {"client": each.client, "service": each.service, "server": each.server, "age_s": each.age_s}
            for each in oldest
        ],
    }


def first_to_expire(files: Iterable[CertificateFile]) -> list[CertificateFile]:
    """Return at most `MAX_FILES` files: those with an error, then the others by expiry."""
    return sorted(files, key=lambda each: (not each.error, each.expires_at or 0.0, each.file))[:MAX_FILES]


def certificates_answer(files: Sequence[CertificateFile], now: float) -> schema.Certificates:
    """`now` is Unix time."""
    return {
        "total": len(files),
        "valid": sum((each.expires_at or 0) > now for each in files),
        "files": [_certificate(each, now) for each in first_to_expire(files)],
    }


def _certificate(file: CertificateFile, now: float) -> schema.Certificate:
    return {**_other_certificate(file, now), "names": list(file.names[:MAX_HOST_NAMES])}


def _other_certificate(file: CertificateFile, now: float) -> schema.OtherCertificate:
    at = file.expires_at
    return {
        "file": file.file,
        "expires_at": None if at is None else timestamp(at),
        "expires_in_s": None if at is None else round(at - now),
        "error": file.error,
    }


def _new_findings(report: Report) -> list[schema.NewFinding]:
    """Return one row for each id, however many backends have the finding."""
    rows: dict[str, schema.NewFinding] = {}
    for each in report.new_harms:
        harm = each.harm
        row = rows.setdefault(harm.id, {"id": harm.id, "place": harm.place, "total": 0, "warning": False})
        row["total"] += 1
        row["warning"] |= each.is_warning(report.now)
    return list(rows.values())


def _missing_node(node: MissingNode, silent: Collection[str]) -> schema.MissingNode:
    return {
        "node": node.node,
        "address": str(node.address),
        "since": timestamp(node.since),
        "refuses": node.refuses,
        "warning": node.is_warning,
        "serves": node.node in silent,
    }


def day_of(time: float) -> str:
    return timestamp(time)[:10]


def _generations(report: Report) -> schema.Generations:
    def shown(generation: Generation | None) -> schema.Generation | None:
        if generation is None:
            return None
        structure = generation.structure
        digest = generation.servers_digest
        return {"structure": structure, "servers_digest": digest, "age_s": report.age_s(generation.since)}

    return {"desired": shown(report.desired), "file": shown(report.on_disk), "running": shown(report.runs)}


def _last_reload(report: Report) -> schema.LastReload | None:
    if (last := report.last_reload) is None:
        return None
    return {"age_s": report.age_s(last.at), "reasons": list(last.reasons), "error": last.error}
