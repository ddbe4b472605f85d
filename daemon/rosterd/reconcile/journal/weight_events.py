"""Logs what has changed in the effective weights: zones, panic mode and ejections."""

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
        before = logged.get(service)
        after = current.get(service)
        _log_zone(service, before.zone if before else None, after.zone if after else None)
        _log_panic_mode(service, _panic_mode_of(before), _panic_mode_of(after))
        _log_ejections(service, before.ejected if before else {}, after.ejected if after else {})


def _panic_mode_of(weights: Weights | None) -> PanicMode:
    return weights.panic_mode if weights else PanicMode()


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
    _log_ejected(service, sorted(after.keys() - before.keys()), after)
    _log_readmitted(service, sorted(before.keys() - after.keys()))


def _log_ejected(service: str, new: list[str], ejections: Mapping[str, Ejection]) -> None:
    if len(new) > MAX_SINGLE_SERVERS:
        log.warning(
            "servers.ejected",
            service=service,
            servers_total=len(new),
            names=new[:MAX_LISTED],
            max_for_s=max(ejections[name].lasts_s for name in new),
            effect="the servers get next to no traffic for this time",
        )
        return
    for name in new:
        log.warning(
            "server.ejected",
            service=service,
            server=name,
            error_ratio=round(ejections[name].error_ratio, 2),
            for_s=ejections[name].lasts_s,
            effect="the server gets next to no traffic for this time",
        )


def _log_readmitted(service: str, names: list[str]) -> None:
    if len(names) > MAX_SINGLE_SERVERS:
        log.info("servers.readmitted", service=service, servers_total=len(names), names=names[:MAX_LISTED])
        return
    for name in names:
        log.info("server.readmitted", service=service, server=name)
