"""Turns the servers of a decision into a configuration."""

from collections.abc import Callable
from dataclasses import dataclass

from rosterd.config.rendering.incremental_renderer import IncrementalRenderer
from rosterd.config.revision import ConfigRevision
from rosterd.errors import TemplateError
from rosterd.model import Backend, Desired
from rosterd.policy.check_interval import Pacer
from rosterd.reconcile.state.decisions import Decisions

FAILS_FOR_S = 5.0
"""How long a failure is repeated without another try, since an endless template takes long to fail."""


@dataclass(frozen=True, slots=True)
class _Failure:
    revision: ConfigRevision
    backends: tuple[Backend, ...]
    error: TemplateError
    at: float

    def is_of(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> bool:
        return (self.revision, self.backends) == (revision, backends)


class Rendering:
    def __init__(self, renderer: IncrementalRenderer, decisions: Decisions, clock: Callable[[], float]) -> None:
        self._renderer = renderer
        self._decisions = decisions
        self._clock = clock
        self._pacer = Pacer()
        self._failure: _Failure | None = None

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        """Return the configuration with these servers, as deploys steer them. Raises `TemplateError`."""
        max_checks_per_s = revision.settings.proxy.max_checks_per_s
        before = self._decisions.paced_backends
        backends = revision.steering.applied_to(backends)
        backends = self._pacer.paced(backends, revision.services, max_checks_per_s, revision.unpaced, before)
        last = self._failure
        if last is not None and last.is_of(revision, backends) and self._clock() < last.at + FAILS_FOR_S:
            raise type(last.error)(str(last.error)).logged_as(last.error.for_log)
        try:
            desired = await self._renderer.desired(revision, backends)
        except TemplateError as error:
            self._failure = _Failure(revision, backends, error, self._clock())
            raise
        self._failure = None
        return desired
