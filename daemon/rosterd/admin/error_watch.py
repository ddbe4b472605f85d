"""Feeds `services.degradation` with the samples of the traffic recorder, and logs its verdicts."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping

import structlog

from rosterd.services.degradation import NO_ERRORS, Errors, Sample, errors_after
from rosterd.services.spec import ServiceSettings

log = structlog.get_logger(__name__)


class ErrorWatch:
    def __init__(self) -> None:
        self.degraded: Mapping[str, Errors] = {}
        self._errors: Mapping[str, Errors] = {}
        self._were_out: Container[str] = ()

    def note(
        self, services: Iterable[ServiceSettings], samples: Mapping[str, Sample], out: Container[str], now: float
    ) -> None:
        """Judge each service anew.

        One that is `out` (down, in maintenance or rolled back) is reported as that, and its errors are forgotten.
        """
        found, degraded = dict[str, Errors](), dict[str, Errors]()
        for service in services:
            name, sample = service.name, samples.get(service.name) or Sample(now, 0, 0)
            if name in out or not (sample.errors or name in self._errors):
                continue
            if name in self._were_out:
                sample = Sample(now, 0, 0)
            errors = errors_after(self._errors.get(name, NO_ERRORS), sample, service.degraded_ratio)
            if errors is not NO_ERRORS:
                found[name] = errors
            if errors.is_degraded:
                degraded[name] = errors
            if errors.is_degraded != (name in self.degraded):
                _log(name, errors)
        self.degraded, self._errors, self._were_out = degraded, found, out


def _log(service: str, errors: Errors) -> None:
    if errors.is_degraded:
        log.warning(
            "service.degraded",
            service=service,
            errors=errors.errors,
            requests=errors.requests,
            effect="clients get 5xx responses although servers pass their health checks",
        )
    else:
        log.info("service.recovered", service=service)
