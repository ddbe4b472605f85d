"""The answers of `/v1/status` and `/readyz`, made from a report."""

from __future__ import annotations

from collections.abc import Sequence

from rosterd.api import schema
from rosterd.api.certificates import certificates_answer
from rosterd.api.exclusions import (
    barred_answer,
    damped_answer,
    displaced_answer,
    full_answer,
    quarantined_answer,
    stray_states_answer,
    unmatched_answer,
)
from rosterd.api.old_workers import old_workers_answer
from rosterd.api.overview import ALL, Overview
from rosterd.api.plan import plan_answer, refused_answer
from rosterd.api.schema.haproxy import Proxy
from rosterd.api.selection import EVERYTHING, Cut, Selection, cut
from rosterd.api.services import services_answer
from rosterd.model.fingerprint import Generation
from rosterd.proxy.runtime_api.old_sessions import OldWorker
from rosterd.proxy.runtime_api.stats import Reading
from rosterd.reconcile.report import Report, min_serving


def ready_answer(report: Report, service: str | None = None) -> schema.Ready:
    """Return the answer of `/readyz`: for the balancer, and with `service` for that service too."""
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
    """Return how many servers there are, and where the next page begins."""
    return {"total": page.total, "next": None if page.last is None else "/".join(page.last)}


def status_frame(
    overview: Overview, reading: Reading, page: Cut, old_workers: Sequence[OldWorker] | None = ()
) -> schema.Status:
    """Return all of the answer but the servers on the page."""
    report, serving = overview.report, overview.serving
    decision = report.decided
    has_enough = all(serving.get(each.name, 0) >= min_serving(each) for each in report.services)
    return {
        "version": report.version,
        "pid": report.pid,
        "uptime_s": report.age_s(report.started_at),
        "ready": report.ready,
        "healthy": None if report.running is None else has_enough,
        "agent": _agent(report),
        "haproxy": _proxy(report, old_workers),
        "services": services_answer(overview, reading),
        "page": _page(page),
        "certificates": certificates_answer(report.certificates, report.time_of_day),
        "traffic": {
            "age_s": None if reading.at is None else max(0.0, report.age_s(reading.at)),
            "error": reading.error,
        },
        "guard": decision.guard,
        "guard_overridden": decision.guard_overridden,
        "displaced": displaced_answer(decision),
        "barred": barred_answer(decision),
        "full": full_answer(decision),
        "damped": damped_answer(decision, report),
        "quarantined": quarantined_answer(decision),
        "stray_states": stray_states_answer(overview),
        "unmatched": unmatched_answer(overview),
        "plan": plan_answer(report.planned),
        "refused": refused_answer(report.refused),
        "file": {"in_sync": not report.config_file_pending},
        "generations": _generations(report),
        "blueprint": {"structure": report.desired.structure if report.desired else "", "error": report.blueprint_error},
        "action_error": report.action_error,
        "reloads": report.reloads,
        "reloads_failed": report.reloads_failed,
        "last_reload": _last_reload(report),
    }


def _agent(report: Report) -> schema.Agent:
    return {
        "reachable": not report.agent_error,
        "state_age_s": report.age_s(report.agent_since),
        "members_age_s": round(report.members_age_s, 3),
        "stale": report.is_stale,
        "health_score": report.health_score,
        "address": str(report.own_address) if report.own_address else None,
        "encrypted": report.encrypted,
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


def _generations(report: Report) -> schema.Generations:
    def shown(generation: Generation | None) -> schema.Generation | None:
        if generation is None:
            return None
        structure, digest = generation.structure, generation.servers_digest
        return {"structure": structure, "servers_digest": digest, "age_s": report.age_s(generation.since)}

    return {"desired": shown(report.desired), "file": shown(report.on_disk), "running": shown(report.runs)}


def _last_reload(report: Report) -> schema.LastReload | None:
    if (last := report.last_reload) is None:
        return None
    return {"age_s": report.age_s(last.at), "reasons": list(last.reasons), "error": last.error}
