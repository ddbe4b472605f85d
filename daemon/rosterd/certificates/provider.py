"""The certificates from files and from ACME, as the one object that the control loop calls."""

from collections.abc import Callable, Collection, Sequence

from rosterd.certificates.acme.manager import AcmeManager
from rosterd.certificates.keeper import CertificateKeeper
from rosterd.model import Balancers
from rosterd.settings import ServiceSettings, Settings


class CertificateProvider:
    """Implements `Certificates` of `reconcile/features`. `balancers` returns this balancer and the others."""

    def __init__(self, keeper: CertificateKeeper, balancers: Callable[[], Balancers]) -> None:
        self.keeper = keeper
        self.acme = AcmeManager(keeper, balancers)

    async def prepare(self, settings: Settings) -> None:
        await self.acme.prepare(settings)  # first, since it offers its stored certificates to the keeper
        await self.keeper.prepare(settings)

    def want(self, settings: Settings, services: Sequence[ServiceSettings], removed: Collection[str]) -> None:
        self.acme.want(settings, services, removed)

    def reason_to_reload(self, worker: int) -> str:
        return self.keeper.reason_to_reload(worker)

    def retry(self) -> None:
        self.acme.retry()
