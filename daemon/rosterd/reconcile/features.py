"""All that the control loop knows of deploys, canaries, watches and certificates. `daemon/wiring` supplies them."""

from collections.abc import Collection, Sequence
from typing import Protocol

from rosterd.services.steering import Steering
from rosterd.settings import ServiceSettings, Settings


class TrafficSteering(Protocol):
    """Deploys, canaries and watches, which move traffic between servers for a while."""

    def withheld_canaries(self, services: tuple[ServiceSettings, ...]) -> Collection[str]:
        """Return those of the configured services that get no requests, since they were rolled back."""

    def steer(self, now: float) -> Steering:
        """Return the servers to set aside and the entries to add to the routing map. Called before each decision."""

    @property
    def needs_fast_polls(self) -> bool:
        """Whether the health of servers decides about traffic from one moment to the next."""


class Certificates(Protocol):
    """The TLS certificates, from files and from ACME."""

    async def prepare(self, settings: Settings) -> None:
        """Put the files in place that HAProxy needs to start with these settings, which may yet be rejected."""

    def want(self, settings: Settings, services: Sequence[ServiceSettings], removed: Collection[str]) -> None:
        """Keep certificates for the host names of these proven services, except those of the `removed` ones."""

    def reason_to_reload(self, worker: int) -> str:
        """Return why a certificate needs a reload of the worker with this process id; empty if none does."""

    def retry(self) -> None:
        """Try failed orders again at once: the operator may have removed the cause."""
