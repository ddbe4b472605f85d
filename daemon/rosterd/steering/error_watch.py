"""Feeds `releases.degradation` with the samples of the traffic recorder, logs its verdicts, and keeps what is usual."""

from collections.abc import Container, Iterable, Mapping

import structlog

from rosterd.model.counters import NOTHING, Sample, total
from rosterd.releases.degradation import NO_ERRORS, Errors, errors_after
from rosterd.releases.evidence import Usual
from rosterd.services.spec import ServiceSettings

log = structlog.get_logger(__name__)


class ErrorWatch:
    def __init__(self) -> None:
        self.degraded: Mapping[str, Errors] = {}
        self.usual: Mapping[str, Usual] = {}
        """What each service that has had requests answers when all is well, for the verdict on its next version."""
        self.since_degraded: Mapping[str, Sample] = {}
        """The requests of each service since it was last seen to be degraded or out, or else since the start."""
        self.distorted: Container[str] = ()
        """An input: the services whose samples are not what clients have got."""
        self._noted_at: float | None = None
        self._errors: Mapping[str, Errors] = {}
        self._were_out: Container[str] = ()

    def note(
        self, services: Iterable[ServiceSettings], samples: Mapping[str, Sample], out: Container[str], now: float
    ) -> None:
        """Judge each service anew.

        One that is `out` (down, in maintenance or rolled back) is reported as that, and its errors are forgotten.
        """
        services = tuple(services)
        self._note_usual(services, samples, out, now)
        found = dict[str, Errors]()
        degraded = dict[str, Errors]()
        for service in services:
            name = service.name
            sample = samples.get(service.name, NOTHING)
            if name in out or not (sample.errors or name in self._errors):
                continue
            if name in self._were_out or name in self.distorted:
                sample = NOTHING
            errors = errors_after(self._errors.get(name, NO_ERRORS), sample, service.degraded_ratio, now)
            if errors is not NO_ERRORS:
                found[name] = errors
            if errors.is_degraded:
                degraded[name] = errors
            if errors.is_degraded != (name in self.degraded):
                _log(name, errors)
        self.degraded = degraded
        self._errors = found
        self._count_since_degraded((each.name for each in services if each.name not in out), samples)
        self._were_out = out

    def _count_since_degraded(self, services: Iterable[str], samples: Mapping[str, Sample]) -> None:
        counts = {}
        for name in services:
            before = self.since_degraded.get(name, NOTHING)
            sample = samples.get(name)
            if sample is None or name in self._were_out or name in self.distorted:
                counts[name] = before
            elif not (name in self.degraded and sample.errors):
                counts[name] = total((before, sample))
        self.since_degraded = counts

    def _note_usual(
        self, services: Iterable[ServiceSettings], samples: Mapping[str, Sample], out: Container[str], now: float
    ) -> None:
        seconds = now - (now if self._noted_at is None else self._noted_at)
        self._noted_at = now
        usual = {each.name: self.usual[each.name] for each in services if each.name in self.usual}
        for name in usual.keys() | samples.keys():
            if name not in out and name not in self._were_out and name not in self.distorted:
                usual[name] = usual.get(name, Usual()).after(samples.get(name, NOTHING), seconds)
        self.usual = usual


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
