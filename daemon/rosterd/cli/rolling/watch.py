"""`rosterd watch`, and the watch of `ready` and `roll`: adds up what all balancers count for some nodes.

A balancer that does not report leaves the verdict `unknown`, unless the others already show that the nodes are worse.
"""

import asyncio
import contextlib
import math
import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import cycle
from typing import Any, Final

from rosterd.cli.cluster import Cluster
from rosterd.errors import NodeInUse, SerfError, TooLittleTraffic
from rosterd.model.counters import Sample
from rosterd.releases.comparison import Comparison, Judgement
from rosterd.releases.error_rates import ENOUGH
from rosterd.serf.node_names import Node
from rosterd.serf.queries.watch_query import QUERY, Counted, counted_in, payloads_for
from rosterd.serf.rpc import ask_balancers

LIMIT_S: Final = 60.0
QUIET_S: Final = 10.0
"""Without a given limit, a watch ends after this time if `LIMIT_S` would not bring enough requests either."""
IDLE_S: Final = 3.0
"""The same without a single request on either side."""

INTERVAL_S: Final = 0.2
RESPONSE_S: Final = 2.0
MAX_PAUSE_S: Final = 8.0
SILENT_AFTER_S: Final = 5.0
SILENT_AFTER_QUERIES: Final = 2
"""Gossip loses a query now and then, so a single one says nothing about a balancer."""

UNKNOWN: Final = "unknown"
SILENT: Final = "it does not respond: its rosterd may be busy or stopped"


@dataclass(frozen=True, slots=True)
class Seen:
    """What the balancers have counted by service, and why some are `missing`. The watch is one of so many `tests`."""

    services: Mapping[str, Comparison]
    missing: Mapping[str, str]
    tests: int = 1
    is_over: bool = False

    @property
    def judgements(self) -> Mapping[str, Judgement]:
        return {name: self._judgement(each) for name, each in self.services.items()}

    def _judgement(self, comparison: Comparison) -> Judgement:
        if self.is_over and comparison.is_all_against:  # however few, these requests must not end in its favour
            return Judgement.WORSE
        return comparison.judgement(self.tests * len(self.services))

    @property
    def verdict(self) -> str:
        found = set(self.judgements.values())
        if Judgement.WORSE in found:
            return Judgement.WORSE
        if self.missing:
            return UNKNOWN
        return Judgement.NOT_WORSE if found == {Judgement.NOT_WORSE} else Judgement.TOO_LITTLE_TRAFFIC

    @property
    def is_worse(self) -> bool:
        return self.verdict == Judgement.WORSE

    def require_verdict(self) -> None:
        """Raise an error with the remedy unless the nodes are worse, or not worse."""
        if self.verdict == UNKNOWN:
            options = " ".join(f"--skip-balancer {name}" for name in self.missing)
            raise NodeInUse(f"no verdict without all balancers: to judge by the others, add {options}")
        if self.verdict == Judgement.TOO_LITTLE_TRAFFIC:
            raise TooLittleTraffic("no verdict: both sides must serve at once; send more requests, or raise --timeout")

    def is_final(self, watched_s: float, limit_s: float | None) -> bool:
        """Return whether to end a watch that has lasted so long; `limit_s` is None for the default."""
        if self.is_worse or watched_s >= (limit_s or LIMIT_S):
            return True
        undecided = [each for each in self.services.values() if each.is_suspect or each.progress < 1]
        if not undecided and not self.missing:
            return bool(self.services) or watched_s >= RESPONSE_S
        if undecided and limit_s:
            return False
        has_doubts = any(each.is_suspect or each.evidence > 0 or each.is_one_sided for each in undecided)
        will_be_enough = any(each.progress >= watched_s / LIMIT_S for each in undecided)
        if has_doubts or will_be_enough:
            return False
        is_idle = not self.missing and not any(each.new.total or each.old.total for each in undecided)
        return watched_s >= (IDLE_S if is_idle else QUIET_S)

    def __str__(self) -> str:
        return "; ".join(self._parts())

    def _parts(self) -> Iterator[str]:
        yield {
            Judgement.WORSE: "worse than the other servers",
            Judgement.NOT_WORSE: "not worse than the other servers",
            Judgement.TOO_LITTLE_TRAFFIC: f"not verified: too little traffic, each side needs {ENOUGH} requests",
            UNKNOWN: "not verified: a balancer is missing",
        }[self.verdict]
        yield from (f"{name}: {comparison}" for name, comparison in self.services.items())
        yield from (f"{name}: unknown, since {why}" for name, why in self.missing.items())
        if not self.services and not self.missing:
            yield "no balancer has an HTTP service for it"

    def as_json(self) -> Mapping[str, Any]:
        def side(sample: Sample) -> Mapping[str, int]:
            return {"requests": sample.total, "errors": sample.errors, "refusals": sample.refusals}

        services = [
            {"name": name, "verdict": self.judgements[name], "new": side(each.new), "old": side(each.old)}
            for name, each in self.services.items()
        ]
        missing = [{"name": name, "reason": why} for name, why in self.missing.items()]
        return {"verdict": self.verdict, "services": services, "missing_balancers": missing}


@dataclass(slots=True, eq=False)
class Watch:
    """One watch. `balancers` returns those that may send requests; a `skipped` one may be missing."""

    address: tuple[str, int]
    auth_key: str | None
    balancers: Callable[[], Awaitable[Sequence[Node]]]
    skipped: Collection[str]
    limit_s: float | None
    tests: int = 1
    _known: Sequence[Node] = ()
    _counts: dict[tuple[str, str], Counted] = field(default_factory=dict)
    _counted_at: dict[str, float] = field(default_factory=dict)
    _refusals: dict[str, str] = field(default_factory=dict)
    _unanswered: Counter[str] = field(default_factory=Counter)
    """For each balancer, the queries since its last response."""
    _news: asyncio.Event = field(default_factory=asyncio.Event)

    async def run(self, names: Sequence[str], serving: asyncio.Event | None = None) -> Seen:
        """Count until the verdict is final. Before the nodes are `serving`, only "worse" is, and no time passes."""
        clock = asyncio.get_running_loop().time
        self._known = await self.balancers()
        began_at = math.inf
        asking = asyncio.create_task(self._keep_asking(names))
        try:
            while True:
                if serving is None or serving.is_set():
                    began_at = min(began_at, clock())
                now = clock()
                seen = self._seen(now)
                is_final = began_at <= now and seen.is_final(now - began_at, self.limit_s)
                if seen.is_worse or (is_final and not self._awaits_response(now)):
                    return replace(seen, is_over=True)
                if asking.done():
                    asking.result()
                self._news.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(INTERVAL_S):
                        await self._news.wait()
        finally:
            asking.cancel()
            await asyncio.wait([asking])

    def _awaits_response(self, now: float) -> bool:
        """Return whether a balancer may be missing only because a query was lost."""
        silent = (each.name for each in self._missing(now) if each.is_alive and each.name not in self._refusals)
        return any(self._unanswered[name] < SILENT_AFTER_QUERIES for name in silent)

    async def _keep_asking(self, names: Sequence[str]) -> None:
        payloads = tuple(payloads_for(secrets.token_hex(6), names))
        asked = set[str]()
        async with asyncio.TaskGroup() as tasks:
            while True:
                for name in {each.name for each in self._known if each.is_alive} - asked:
                    asked.add(name)
                    tasks.create_task(self._poll(name, payloads))
                await asyncio.sleep(RESPONSE_S)
                with contextlib.suppress(SerfError):
                    self._known = await self.balancers()

    async def _poll(self, name: str, payloads: Sequence[bytes]) -> None:
        """Ask one balancer, one query at a time, so that it delays no other.

        A busy daemon works off expired queries too. Without a pause after each, the wait beside this watch would get
        no response either, and fail a good deploy.
        """
        pause_s = 0.0
        for payload in cycle(payloads):
            found: Mapping[str, bytes] = {}
            with contextlib.suppress(SerfError):  # the agent may be restarting; silence shows in the verdict
                found = await ask_balancers(self.address, self.auth_key, QUERY, payload, [name], RESPONSE_S)
                if name in found:
                    self._take(name, counted_in(found[name]))
                    pause_s /= 2
                else:
                    pause_s = min(MAX_PAUSE_S, 2 * pause_s + RESPONSE_S)
            self._unanswered[name] = 0 if name in found else self._unanswered[name] + 1
            interval_s = INTERVAL_S * max(1, len(self._known) / 2)  # each query is gossiped to all members
            await asyncio.sleep(max(interval_s, pause_s))

    def _take(self, sender: str, response: Counted | str) -> None:
        if isinstance(response, str):
            self._refusals[sender] = response
            return
        self._refusals.pop(sender, None)
        self._counts[sender, response.count_id] = response
        self._counted_at[sender] = asyncio.get_running_loop().time()
        self._news.set()

    def _missing(self, now: float) -> Iterator[Node]:
        for each in self._known:
            is_overdue = now > self._counted_at.get(each.name, -math.inf) + SILENT_AFTER_S
            if is_overdue and {each.node, each.name}.isdisjoint(self.skipped):
                yield each

    def _seen(self, now: float) -> Seen:
        missing = {each.node: self._refusals.get(each.name, SILENT) for each in self._missing(now)}
        return Seen(comparisons_in(self._counts.values()), missing, self.tests)


def watch_in(cluster: Cluster, limit_s: float | None, tests: int = 1) -> Watch:
    agent = cluster.agent
    return Watch(agent.address, agent.auth_key, cluster.balancers, cluster.waiter.skipped, limit_s, tests)


def comparisons_in(counts: Iterable[Counted]) -> Mapping[str, Comparison]:
    """Add up what the balancers have counted, by service."""
    services: dict[str, Comparison] = {}
    for name, one in sorted(pair for each in counts for pair in each.services.items()):
        new = Sample(one.new, one.new_errors, one.new_refusals)
        old = Sample(one.old, one.old_errors, one.old_refusals)
        services[name] = services.get(name, Comparison()) + Comparison(new, old, one.compared, one.evidence)
    return services
