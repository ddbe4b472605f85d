"""Repairs a split or incomplete cluster: rejoins missing seeds, and runs anti-entropy.

A seed is a host and gossip port from the settings. It is missing if no alive member gossips at one of its addresses;
the local agent counts, so a node's own seed never is. Seeds are checked regularly, because a wrong start order, a
seed that was down or a partition can leave two halves that do not know each other. Names are resolved each time, as
a seed may move, and a hung resolver delays no other seed. Each join first checks that its seed is still missing: the
first success often brings in the rest. A seed's outcome is logged when it changes.

Gossip can miss a member of a small cluster: one in sixty scale-ups from three to nine agents left an agent without
the new members until its next push/pull sync, up to 30 s later, and Serf has no setting for that. Joining an
existing member forces such a sync, in both directions over TCP, so `AntiEntropy` joins a random alive member at
intervals. As in the agent, the interval grows with the cluster, where a sync costs more and gossip loses less. A
failure is logged at debug level only: gossip finds out whether that member is alive.
"""

import asyncio
import math
import socket
from collections.abc import Iterable
from enum import Enum, auto
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

import structlog

from rosterd.errors import SerfError
from rosterd.model import Endpoint, MemberRecord, Snapshot
from rosterd.model.seed import Seed
from rosterd.serf.endpoints import endpoint_of, missing_endpoints, other_alive_members, text_of
from rosterd.serf.rpc import join

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

log = structlog.get_logger(__name__)


MAX_CONCURRENT_JOINS: Final = 4
"""One dead seed must not delay the others, and a hundred joins would be a burst."""

SNAPSHOT_POLL_S: Final = 0.1


class _Outcome(Enum):
    JOINED = auto()
    FAILED_ONCE = auto()
    """Not logged: nodes start in any order, so one failure is usual."""
    FAILED = auto()
    UNRESOLVED = auto()


class SeedJoiner:
    """Joins missing seeds every `interval` seconds.

    `join_timeout` applies to each join, and to resolving its name. Nothing is joined while `latest` returns None.
    """

    def __init__(
        self,
        *,
        address: tuple[str, int],
        auth_key: str | None,
        seeds: tuple[Seed, ...],
        interval: float,
        join_timeout: float,
        latest: Callable[[], Snapshot | None],
    ) -> None:
        self._address = address
        self._auth_key = auth_key
        self._seeds = seeds
        self._interval = interval
        self._join_timeout = join_timeout
        self._latest = latest
        self._outcomes: dict[str, _Outcome] = {}
        """The last outcome for each seed and endpoint, so that only a change is logged."""

    async def run(self) -> None:
        """Run until cancelled; return at once if there are no seeds. A failure is logged and retried."""
        while self._seeds:
            if self._latest() is None:
                await asyncio.sleep(min(SNAPSHOT_POLL_S, self._interval))
                continue
            await self._join_missing()
            await asyncio.sleep(self._interval)

    async def _join_missing(self) -> None:
        """Resolve all seeds, and join the missing endpoints of each as soon as it is resolved."""
        join_slots = asyncio.Semaphore(MAX_CONCURRENT_JOINS)
        handled: set[Endpoint] = set()  # several seeds may resolve to one endpoint
        async with asyncio.TaskGroup() as group:
            lookups = [group.create_task(self._resolve(seed)) for seed in self._seeds]
            for lookup in asyncio.as_completed(lookups):
                resolved = await lookup
                endpoints = [endpoint for endpoint in dict.fromkeys(resolved) if endpoint not in handled]
                handled.update(endpoints)
                missing = self._missing(endpoints)
                for endpoint in endpoints:
                    if endpoint in missing:
                        group.create_task(self._join_if_missing(endpoint, join_slots))
                    else:
                        self._outcomes.pop(text_of(endpoint), None)  # log it again if it goes missing later

    def _missing(self, wanted: Iterable[Endpoint]) -> tuple[Endpoint, ...]:
        snapshot = self._latest()
        return () if snapshot is None else missing_endpoints(wanted, snapshot)

    async def _resolve(self, seed: Seed) -> tuple[Endpoint, ...]:
        if seed.address is not None:
            return ((seed.address, seed.port),)
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(self._join_timeout):
                found = await loop.getaddrinfo(seed.host, seed.port, type=socket.SOCK_STREAM)
        except TimeoutError:
            self._log_unresolved(seed, f"no response within {self._join_timeout:g} s")
            return ()
        except (OSError, UnicodeError) as error:  # a label that is too long is a UnicodeError
            self._log_unresolved(seed, str(error))
            return ()
        self._outcomes.pop(str(seed), None)
        hosts = [str(socket_address[0]) for *_, socket_address in found]
        without_scope = [host.partition("%")[0] for host in hosts]  # %eth0 has a meaning on this machine only
        return tuple((ip_address(host), seed.port) for host in without_scope)

    async def _join_if_missing(self, endpoint: Endpoint, join_slots: asyncio.Semaphore) -> None:
        async with join_slots:
            if self._missing((endpoint,)):
                await self._join(text_of(endpoint))

    async def _join(self, endpoint: str) -> None:
        try:
            await join(self._address, self._auth_key, endpoint, self._join_timeout)
        except SerfError as error:
            is_first_failure = self._outcomes.get(endpoint) in (None, _Outcome.JOINED)
            if is_first_failure:
                self._record(endpoint, _Outcome.FAILED_ONCE)
            elif self._record(endpoint, _Outcome.FAILED):
                log.warning("seed.join_failed", seed=endpoint, reason=str(error))
            return
        if self._record(endpoint, _Outcome.JOINED):
            log.info("seed.joined", seed=endpoint)

    def _log_unresolved(self, seed: Seed, reason: str) -> None:
        if self._record(str(seed), _Outcome.UNRESOLVED):
            log.warning("seed.unresolved", seed=str(seed), reason=reason)

    def _record(self, name: str, outcome: _Outcome) -> bool:
        """Record an outcome, and return whether it differs from the last one."""
        before = self._outcomes.get(name)
        self._outcomes[name] = outcome
        return before != outcome


SMALL_CLUSTER_MEMBERS: Final = 32
"""Up to this many members the interval is that of the settings."""


def pause_s(interval: float, members: int) -> float:
    """Return the time until the next sync: the interval, and once more for each doubling above 32 members."""
    doublings = math.ceil(math.log2(max(members, SMALL_CLUSTER_MEMBERS) / SMALL_CLUSTER_MEMBERS))
    return interval * (1 + doublings)


class AntiEntropy:
    """Syncs the agent's member list with a random member's, every `interval` seconds in a small cluster."""

    def __init__(
        self,
        *,
        address: tuple[str, int],
        auth_key: str | None,
        interval: float,
        timeout: float,
        latest: Callable[[], Snapshot | None],
        rng: random.Random,
    ) -> None:
        self._address = address
        self._auth_key = auth_key
        self._interval = interval
        self._timeout = timeout
        self._latest = latest
        self._rng = rng

    async def run(self) -> None:
        while True:
            await asyncio.sleep(pause_s(self._interval, len(self._others())))
            members = self._others()  # as they are now, after the pause
            if members and (endpoint := endpoint_of(self._rng.choice(members))):
                await self._sync_with(text_of(endpoint))

    def _others(self) -> tuple[MemberRecord, ...]:
        snapshot = self._latest()
        return other_alive_members(snapshot) if snapshot is not None else ()

    async def _sync_with(self, endpoint: str) -> None:
        try:
            await join(self._address, self._auth_key, endpoint, self._timeout, is_member=True)
        except SerfError as error:
            log.debug("anti_entropy.failed", member=endpoint, reason=str(error))
