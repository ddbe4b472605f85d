"""Counts requests for the commands that watch new servers, and responds to `serf/queries/watch_query.py`."""

import secrets
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from rosterd.errors import ProxyError
from rosterd.model import AdminState, Member, ServerKey, member_of
from rosterd.policy.candidates import Ports
from rosterd.proxy.config_text.steering_lines import can_split
from rosterd.reconcile.observe.watches.counter_feed import CounterFeed
from rosterd.releases import split
from rosterd.releases.comparison import Batches
from rosterd.releases.split import Pairs, Responses
from rosterd.report import Report
from rosterd.serf.queries.server_use_query import refusal_of
from rosterd.serf.queries.watch_query import Counted, Figures, asked_in, response_of
from rosterd.services.steering import NO_STEERING, Steering
from rosterd.settings import ServiceSettings
from rosterd.steering.deploy_watch import Scene, members_in

FORGET_AFTER_S: Final = 60.0
SPLIT_FOR_S: Final = 10.0
"""Requests are split for a watch until it has been silent for this long."""
SPLIT_WITHIN_S: Final = 2.0
"""A count begins once HAProxy splits the requests, or after this time."""

MAX_WATCHES: Final = 32
MAX_NODES: Final = 10_000
"""Every member can send queries, so what they make the daemon keep is limited."""


@dataclass(slots=True)
class _Count:
    asked_at: float
    begins_at: float
    has_begun: bool = False
    id: str = field(default_factory=lambda: secrets.token_hex(4))
    nodes: set[str] = field(default_factory=set)
    pools: Mapping[str, set[str]] = field(default_factory=dict)
    sticky: frozenset[str] = frozenset()
    responses: Responses = field(default_factory=Responses)
    pairs: dict[str, Pairs] = field(default_factory=dict)
    services: dict[str, Batches] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class ReleaseWatches:
    """The running watches. HAProxy is read only when one of them is asked for.

    `running_map` returns the entries of HAProxy's map, and `changed` wakes the loop.
    """

    feed: CounterFeed
    report: Callable[[], Report]
    running_map: Callable[[], Mapping[str, str]]
    changed: Callable[[], object]
    _counts: dict[str, _Count] = field(default_factory=dict, init=False)
    _steered: Collection[str] = field(default=(), init=False)
    _steering: Steering = field(default=NO_STEERING, init=False)

    def steer(self, scene: Scene, now: float) -> Steering:
        """Return how the requests of the watched services are split."""
        pools = [
            pool for each in self._counts.values() if now < each.asked_at + SPLIT_FOR_S for pool in each.pools.values()
        ]
        self._steered = set().union(*pools)
        sticky = frozenset[str]().union(*(each.sticky for each in self._counts.values()))
        self._steering = _split(scene, pools, sticky) if pools else NO_STEERING
        return self._steering

    def _is_split(self, services: Collection[str]) -> bool:
        """Return whether HAProxy has what `steer` asks for these services. A template without a map never will."""
        if any(each not in self._steered for each in services):
            return False
        entries = self.running_map()
        return not entries or all(key in entries for key, _ in self._steering.entries)

    async def answer(self, payload: bytes) -> bytes:
        watch_id, nodes = asked_in(payload)
        report = self.report()
        if report.not_ready or report.running is None:
            return refusal_of("; ".join(report.not_ready))
        self._counts = {key: each for key, each in self._counts.items() if report.now < each.asked_at + FORGET_AFTER_S}
        count = self._counts.get(watch_id) or _Count(report.now, report.now + SPLIT_WITHIN_S)
        if len(self._counts.keys() - {watch_id}) >= MAX_WATCHES or len(count.nodes) > MAX_NODES:
            return refusal_of(f"it has {MAX_WATCHES} other watches, or this one has over {MAX_NODES} nodes")
        count.nodes.update(nodes)
        new = frozenset(_servers_of(report, count.nodes))
        pools = _pools(report, {service for service, _ in new})
        if pools != count.pools or report.now >= count.asked_at + SPLIT_FOR_S:
            self.changed()
        self._counts[watch_id] = count
        count.asked_at = report.now
        count.pools = pools
        count.sticky = _sticky(report)

        services = set().union(*pools.values())
        if not count.has_begun:
            count.responses = Responses()  # so this reading is only a baseline
            count.has_begun = self._is_split(services) or report.now >= count.begins_at
        try:
            count.responses.take(await self.feed.read(services, (split.TABLE,)))
        except ProxyError as error:
            return refusal_of(str(error))
        for service, pool in pools.items():
            own = {key for key in new if key[0] == service}
            others = {key for key in count.responses.tally.accounts if key not in new and key[0] in pool}
            if count.sticky.isdisjoint(pool):
                sides = count.responses.of(own), count.responses.of(others)
            else:
                sides = count.pairs.setdefault(service, Pairs()).sides(count.responses, own, others)
            count.services[service] = count.services.get(service, Batches()).after(*sides)
        return response_of(Counted(count.id, {name: _figures(batches) for name, batches in count.services.items()}))


def _figures(batches: Batches) -> Figures:
    found = batches.comparison
    new = found.new
    old = found.old
    return Figures(
        new.total, new.errors, old.total, old.errors, found.compared, found.evidence, new.refusals, old.refusals
    )


def _split(scene: Scene, pools: Collection[set[str]], sticky: frozenset[str]) -> Steering:
    by_path = {service for pool in pools if not sticky.isdisjoint(pool) for service in pool}
    at_random = set().union(*pools) - by_path
    lots = (split.at_random(each.name, _weights(scene, each)) for each in scene.services if each.name in at_random)
    return Steering.joined((*lots, split.by_path(by_path)))


def _sticky(report: Report) -> frozenset[str]:
    return frozenset(each.name for each in report.services if report.facts_of(each).keeps_clients)


def _weights(scene: Scene, service: ServiceSettings) -> Mapping[str, int]:
    """Return the weights of the servers that take requests; none if the template chooses among them by other means."""
    if scene.running is None or scene.config is None or not can_split(scene.config, service.name):
        return {}
    servers = scene.running.backends.get(service.name, {})
    ready = (each for each in members_in(scene, service) if each.tags_for(service.name).state is AdminState.READY)
    names = {each.name for each in ready}
    found = (server for name, server in servers.items() if member_of(name) in names)
    return {each.name: each.weight for each in found if each.serves and each.checked and each.weight > 0}


def _servers_of(report: Report, paths: Collection[str]) -> Iterator[ServerKey]:
    """Yield the servers that these nodes have in HTTP services, or are about to get."""
    asked: dict[str, set[str]] = {}
    for node, *services in (path.split("/") for path in paths):
        asked.setdefault(node, set()).update(services)
    ports = Ports(report.services)
    of_http = [each for each in report.services if report.facts_of(each).mode == "http"]
    for name, entry in report.table.entries.items():
        only = asked.get(name, asked.get(entry.node))
        if only is not None and isinstance(member := entry.subject, Member):
            meant = (each for each in of_http if not only or each.name in only)
            for service in (each for each in meant if each.matches(member.tags)):
                yield from ((service.name, server) for server in ports.servers_of(member, service))


def _pools(report: Report, services: Collection[str]) -> Mapping[str, set[str]]:
    """Return, for each service, the services whose other servers it is compared with: a canary has its main one."""
    return {each.name: {each.name, each.canary_of or each.name} for each in report.services if each.name in services}
