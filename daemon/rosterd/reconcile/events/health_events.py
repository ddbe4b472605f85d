"""The log events of servers and services that come up or go down."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import structlog

from rosterd.reconcile.events.server_groups import MAX_SINGLE_SERVERS
from rosterd.reconcile.state.health import Health, ServerHealthChange, ServiceHealthChange
from rosterd.telemetry.limits import MAX_LISTED

log = structlog.get_logger(__name__)


def log_health(changes: Iterable[ServiceHealthChange]) -> None:
    """Log what has changed; a service comes after its servers, since its state follows from theirs."""
    for change in changes:
        _log_down(change, [server for server in change.servers if not server.is_up])
        _log_up(change, [server for server in change.servers if server.is_up])
        if change.went is not None:
            _log_service(change, change.went)


def _log_down(change: ServiceHealthChange, servers: Sequence[ServerHealthChange]) -> None:
    if len(servers) > MAX_SINGLE_SERVERS:
        log.warning(
            "servers.down",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            servers_total=len(servers),
            names=_names(servers),
            reasons=sorted({server.reason for server in servers}),
        )
        return
    for server in servers:
        log.warning(
            "server.down",
            service=change.service,
            server=server.server,
            reason=server.reason,
            up=change.up,
            wanted=change.wanted,
            up_for_s=_rounded(server.lasted_s),
        )


def _log_up(change: ServiceHealthChange, servers: Sequence[ServerHealthChange]) -> None:
    if len(servers) > MAX_SINGLE_SERVERS:
        log.info(
            "servers.up",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            servers_total=len(servers),
            names=_names(servers),
        )
        return
    for server in servers:
        log.info(
            "server.up",
            service=change.service,
            server=server.server,
            up=change.up,
            wanted=change.wanted,
            down_for_s=_rounded(server.lasted_s),
        )


def _log_service(change: ServiceHealthChange, went: Health) -> None:
    if went.is_up:
        log.info(
            "service.up",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            down_for_s=_rounded(change.lasted_s),
        )
    else:
        log.error(
            "service.down",
            service=change.service,
            up=change.up,
            wanted=change.wanted,
            up_for_s=_rounded(change.lasted_s),
            effect="no server takes requests: HTTP clients get 503, after wait_for_server_s if it is set",
        )


def _names(servers: Sequence[ServerHealthChange]) -> list[str]:
    return [server.server for server in servers[:MAX_LISTED]]


def _rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 3)
