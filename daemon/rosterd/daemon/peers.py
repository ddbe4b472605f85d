"""Sends queries to the other balancers of the cluster."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from rosterd.api.balancers import alive_balancers
from rosterd.model import Address
from rosterd.model.member import BalancerState
from rosterd.report import Report
from rosterd.serf.queries import balancer_query, certificates_query
from rosterd.serf.queries.balancer_query import states_in
from rosterd.serf.rpc import ask_balancers
from rosterd.settings import SerfSettings
from rosterd.steering import canary_watch

BALANCERS_WITHIN_S = 2.0
"""Timeout of a query to the other balancers, which usually respond in tenths of a second."""


@dataclass(frozen=True, slots=True)
class Peers:
    serf: SerfSettings
    report: Callable[[], Report]

    async def states(self) -> Mapping[str, BalancerState]:
        """Ask all balancers for their states; one that does not answer in time is absent."""
        return states_in(await self._ask(balancer_query.QUERY, b"", alive_balancers(self.report())))

    async def tell_of_rollback(self, payload: bytes) -> None:
        alive = alive_balancers(self.report())
        if len(alive) > 1:
            await self._ask(canary_watch.QUERY, payload, alive)

    async def ask_for_certificates(self, payload: bytes) -> Mapping[Address, bytes | None]:
        """Return the response of each alive balancer, by its address; None for one that gives none."""
        alive = alive_balancers(self.report())
        responses = await self._ask(certificates_query.QUERY, payload, alive)
        return {address: responses.get(name) for name, address in alive.items()}

    async def _ask(self, query: str, payload: bytes, names: Collection[str]) -> Mapping[str, bytes]:
        serf = self.serf
        return await ask_balancers(serf.host_port, serf.plain_auth_key, query, payload, names, BALANCERS_WITHIN_S)
