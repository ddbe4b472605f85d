"""Logs what has changed in the effective weights: zones, panic mode and ejections."""

from __future__ import annotations

from collections.abc import Mapping

import structlog

from rosterd.telemetry.events import MAX_LISTED, MAX_SINGLE_SERVERS
from rosterd.weights.effective import Weights
from rosterd.weights.ejection import Ejection
from rosterd.weights.panic_mode import PanicMode
from rosterd.weights.zones import Zone

log = structlog.get_logger(__name__)


def log_weights(logged: Mapping[str, Weights], current: Mapping[str, Weights]) -> None:
    for service in sorted(current.keys() | logged.keys()):
        before, after = logged.get(service), current.get(service)
        _log_zone(service, before.zone if before else None, after.zone if after else None)
        _log_panic_mode(service, *(each.panic_mode if each else PanicMode() for each in (before, after)))
        _log_ejections(service, before.ejected if before else {}, after.ejected if after else {})


def _log_zone(service: str, before: Zone | None, after: Zone | None) -> None:
    if after and after.spilled_ratio and not (before and before.spilled_ratio):
        log.warning(
            "zone.spilled_over",
            service=service,
            zone=after.name,
            serving_ratio=round(after.serving_ratio, 2),
            spilled_ratio=round(after.spilled_ratio, 2),
            effect="servers of other zones get a part of the traffic",
        )
    elif before and before.spilled_ratio and not (after and after.spilled_ratio):
        log.info("zone.recovered", service=service, zone=before.name)


def _log_panic_mode(service: str, before: PanicMode, after: PanicMode) -> None:
    if after.is_on and not before.is_on:
        log.warning(
            "service.panic_started",
            service=service,
            passing=after.passing,
            failing=len(after.failing),
            effect="its servers take traffic whatever their health checks say",
        )
    elif before.is_on and not after.is_on:
        log.info("service.panic_ended", service=service, passing=after.passing, failing=len(after.failing))


def _log_ejections(service: str, before: Mapping[str, Ejection], after: Mapping[str, Ejection]) -> None:
    new, over = sorted(after.keys() - before.keys()), sorted(before.keys() - after.keys())
    if len(new) > MAX_SINGLE_SERVERS:
        log.warning(
            "servers.ejected",
            service=service,
            servers_total=len(new),
            names=new[:MAX_LISTED],
            max_for_s=max(after[name].lasts_s for name in new),
            effect="the servers get next to no traffic for this time",
        )
        new = []
    for name in new:
        log.warning(
            "server.ejected",
            service=service,
            server=name,
            error_ratio=round(after[name].error_ratio, 2),
            for_s=after[name].lasts_s,
            effect="the server gets next to no traffic for this time",
        )
    if len(over) > MAX_SINGLE_SERVERS:
        log.info("servers.readmitted", service=service, servers_total=len(over), names=over[:MAX_LISTED])
        over = []
    for name in over:
        log.info("server.readmitted", service=service, server=name)
