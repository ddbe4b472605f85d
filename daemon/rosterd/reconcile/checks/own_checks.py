"""Decides who makes the first health check of a new server: the daemon before adding it, or HAProxy afterwards. Pure.

HAProxy skips most first checks in a burst or a large backend, and each then takes a probe. So there the daemon checks
the servers itself, and adds those that pass as up. It only ever lets a server in: one that fails, or does not respond
soon, is added without a result, and HAProxy's check decides and gives the reason.
"""

from collections.abc import Mapping
from enum import Enum, auto
from functools import cached_property
from typing import Final, NamedTuple

from rosterd.model import Address, Server, ServerKey
from rosterd.proxy.config_text.shipped_check import ShippedChecks
from rosterd.reconcile.state.outcome import Outcome
from rosterd.settings import ServiceSettings

MIN_BURST: Final = 5
"""The number of new servers, in all services together, that make a burst. HAProxy checks a single one sooner."""


class Verdict(Enum):
    PENDING = auto()
    """The daemon's check has to be made, or is running."""
    PASSED = auto()
    LEFT_TO_HAPROXY = auto()
    """The server is added without a result, and gets its weight after HAProxy's first check."""


class CheckTarget(NamedTuple):
    """All that the result of a check depends on."""

    service: ServiceSettings
    endpoint: tuple[Address, int]


class CheckResult(NamedTuple):
    target: CheckTarget
    verdict: Verdict


class OwnChecks:
    """The daemon's first checks, as one plan sees them. `results` has those that it has begun."""

    def __init__(self, outcome: Outcome, results: Mapping[ServerKey, CheckResult]) -> None:
        self._outcome = outcome
        self._results = results

    def verdict(self, service: str, server: Server, *, may_begin: bool) -> Verdict:
        """Return the state of a new server's first check. Without `may_begin`, only one that has begun counts."""
        result = self._results.get((service, server.name))
        if result is None and not may_begin:
            return Verdict.LEFT_TO_HAPROXY
        settings = self._services[service]
        if self._shipped is None or not self._shipped.applies_to(settings, server.name):
            return Verdict.LEFT_TO_HAPROXY
        if result is None or result.target != CheckTarget(settings, server.endpoint):
            return Verdict.PENDING
        return result.verdict

    @cached_property
    def _services(self) -> Mapping[str, ServiceSettings]:
        return {service.name: service for service in self._outcome.revision.services}

    @cached_property
    def _shipped(self) -> ShippedChecks | None:
        """Tells which servers have the shipped template's check, the only one that the daemon can make exactly."""
        contents = self._outcome.desired.contents
        variables = self._outcome.revision.without_servers
        if contents is None:
            return None
        return ShippedChecks(contents, str(variables.proxy.hosts_file), has_declared=variables.has_declared)
