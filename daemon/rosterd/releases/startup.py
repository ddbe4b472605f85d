"""How long a deploy waits for containers that are starting. Pure."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final

from rosterd.releases.containers import STARTING
from rosterd_node.shared.deploy_protocol import Container

ERRING_S: Final = 5.0
"""An app that fails its health check with 500 for this long is broken. A 502 or 503 says that it is not ready yet."""


@dataclass(frozen=True, slots=True)
class Startup:
    """Times are in seconds since the start."""

    has_begun: bool = True
    healthy_from_s: float | None = None
    """When no HEALTHCHECK was left to pass."""
    erring_from_s: float | None = None
    is_broken: bool = False
    last_finding: str = ""
    """What was wrong with the containers when a balancer last gave a verdict."""

    def after(self, elapsed_s: float, containers: Sequence[Container], statuses: Collection[int]) -> Startup:
        """`statuses` are those of the balancers' failed health checks. There may be none while a check runs."""
        if self.healthy_from_s is None and all(container.health != STARTING for container in containers):
            return replace(self, healthy_from_s=elapsed_s)
        if not statuses or elapsed_s < _start_period_s(containers):
            return self
        if 500 not in statuses:
            return replace(self, erring_from_s=None)
        if self.erring_from_s is None:
            return replace(self, erring_from_s=elapsed_s)
        return replace(self, is_broken=elapsed_s >= self.erring_from_s + ERRING_S)

    def limit_s(self, containers: Sequence[Container], wait_s: float, start_s: float) -> float:
        """`start_s` is for the HEALTHCHECK. Once that has passed, the balancers' checks get no more than `wait_s`."""
        longest_s = max(wait_s, start_s)
        if self.healthy_from_s is None:
            return longest_s
        return min(longest_s, max(self.healthy_from_s + wait_s, _start_period_s(containers)))


def _start_period_s(containers: Sequence[Container]) -> float:
    return max((container.start_period_s for container in containers), default=0.0)
