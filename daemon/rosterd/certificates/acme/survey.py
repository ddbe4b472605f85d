"""Finds out, without asking the CA, whether a name can be validated, and which other balancers have its certificate.

Both run beside the orders, so that neither a dead address nor a silent balancer delays those. Results are kept in
memory only, and only for the names that the manager is interested in.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final

import structlog

from rosterd.certificates.acme.ledger import DAY_S
from rosterd.certificates.acme.schedule import Peers
from rosterd.errors import SerfError
from rosterd.model import Address, Balancers
from rosterd.serf.queries.certificates_query import Holding, batches, holdings_in, payload_of

log = structlog.get_logger(__name__)

Ask = Callable[[bytes], Awaitable[Mapping[Address, bytes | None]]]
"""Sends the query, and returns the response of each live balancer; None for a silent one."""

AT_ONCE: Final = 30
"""Names in one round. Rounds are at least `REST_S` apart."""
REST_S: Final = 0.5

CHECK_INTERVALS_S: Final = ((60.0, 10.0), (DAY_S, 30.0))
PEER_INTERVALS_S: Final = ((60.0, 1.0), (DAY_S, 15.0))
"""Up to each age of our interest in a name, the interval between two rounds for it."""
LAST_INTERVAL_S: Final = 300.0


class Survey[T]:
    """Keeps a recent result for each of some names; `on_change` is called when one differs from the last."""

    def __init__(self, intervals_s: tuple[tuple[float, float], ...], on_change: Callable[[], object]) -> None:
        self.results: Mapping[str, T] = {}
        self._intervals_s = intervals_s
        self._on_change = on_change
        self._since: dict[str, float] = {}
        self._due_at: dict[str, float] = {}
        self._woken = asyncio.Event()

    def follow(self, names: Iterable[str]) -> None:
        now = time.monotonic()
        before = self._since
        self._since = {name: before.get(name, now) for name in names}
        if self._since.keys() != before.keys():
            self._due_at = {name: self._due_at.get(name, now) for name in self._since}
            self.results = {name: each for name, each in self.results.items() if name in self._since}
            self._woken.set()

    def follows(self, name: str) -> bool:
        return name in self._since

    def hurry(self, names: Iterable[str]) -> None:
        """Treat these names as new ones: look at them at once, and often."""
        now = time.monotonic()
        for name in self._since.keys() & names:
            self._since[name] = self._due_at[name] = now
        self._woken.set()

    async def run(self, look: Callable[[list[str]], Awaitable[Mapping[str, T]]]) -> None:
        while True:
            self._woken.clear()
            now = time.monotonic()
            due = sorted((name for name, at in self._due_at.items() if at <= now), key=self._due_at.__getitem__)
            if due:
                await self._round(due[:AT_ONCE], look)
                await asyncio.sleep(REST_S)
                continue
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(self._due_at.values()) - now if self._due_at else None):
                    await self._woken.wait()

    async def _round(self, names: list[str], look: Callable[[list[str]], Awaitable[Mapping[str, T]]]) -> None:
        now = time.monotonic()
        for name in names:
            self._due_at[name] = now + interval_s(self._intervals_s, now - self._since[name])
        found = await look(names)
        results = {**self.results, **{name: each for name, each in found.items() if name in self._since}}
        if results != self.results:
            self.results = results
            self._on_change()


def interval_s(intervals_s: tuple[tuple[float, float], ...], age_s: float) -> float:
    return next((each for up_to_s, each in intervals_s if age_s < up_to_s), LAST_INTERVAL_S)


async def ask_peers(ask: Ask, balancers: Balancers, names: list[str]) -> dict[str, Peers]:
    """Return what the other live balancers say about these names; a name is absent if our own agent fails."""
    if not balancers.others:
        return dict.fromkeys(names, Peers())
    found = {}
    for batch in batches(names):
        try:
            responses = await ask(payload_of(batch))
        except SerfError as error:
            log.debug("balancers.unanswered", reason=str(error))
            break
        live = (each for each in balancers.others if each.address in responses)
        said = {each.name: holdings_in(responses[each.address], batch) for each in live}
        for name in batch:
            found[name] = _peers({peer: each.get(name) for peer, each in said.items()}, balancers.this.name)
    return found


def _peers(holdings: Mapping[str, Holding | None], own_name: str) -> Peers:
    return Peers(
        having=sum(each is Holding.HAS for each in holdings.values()),
        lacking=sum(each in {Holding.LACKS, None} for each in holdings.values()),
        ahead=sum(each is Holding.LACKS and peer < own_name for peer, each in holdings.items()),
    )
