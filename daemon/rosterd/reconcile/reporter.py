"""The state of the loop's parts as one `Report`."""

from __future__ import annotations

from rosterd import __version__
from rosterd.reconcile.health import CheckDetails
from rosterd.reconcile.parts import Loop
from rosterd.reconcile.report import Report


def report_of(loop: Loop) -> Report:
    """Return everything worth knowing; nothing is changed."""
    agent, haproxy, decider = loop.agent, loop.haproxy, loop.decider
    settings = loop.rollout.last_good_or_candidate.settings
    return Report(
        version=__version__,
        pid=loop.around.pid,
        now=loop.around.clock(),
        started_at=loop.executor.started_at,
        complete=loop.executor.complete,
        table=loop.membership.table,
        decision=decider.decision,
        view=decider.outcome.view if decider.outcome else None,
        weights=loop.weighting.weights,
        planned=loop.planner.planned,
        template_servers=loop.membership.template_servers,
        refused=loop.updater.refused_by(haproxy.running.pid) if haproxy.running else {},
        desired=decider.generation,
        on_disk=loop.file_sync.generation,
        running=haproxy.running,
        runs=haproxy.generation,
        health=loop.health.servers,
        check_details=CheckDetails(loop.rollout.last_good_or_candidate.check_requests, loop.observer.check_statuses),
        health_score=agent.health_score,
        own_address=decider.own_address,
        encrypted=agent.snapshot.encrypted if agent.snapshot else None,
        limits=settings.policy,
        agent_since=agent.reachability.since,
        agent_error=agent.reachability.error,
        proxy_since=haproxy.reachability.since,
        proxy_error=haproxy.reachability.error,
        blueprint_error=loop.rollout.error,
        action_error=loop.attempts.error,
        config_file_pending=loop.file_sync.is_pending,
        departed=loop.transitions.departed,
        penalties=loop.membership.penalties,
        services=settings.services,
        http_bind=settings.client_binds,
        keeps_counters=settings.proxy.keep_counters,
        certificates=loop.certificates.files,
        time_of_day=loop.certificates.time_of_day(),
        check_interval_factors=decider.check_interval_factors,
        reloads=loop.reloader.reloads,
        reloads_failed=loop.attempts.reloads_failed,
        last_reload=loop.reloader.last_reload,
    )
