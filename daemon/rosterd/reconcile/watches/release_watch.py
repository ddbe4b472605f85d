"""Counts requests for the commands that watch new servers, and responds to their query (`serf/watch_query.py`)."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from rosterd.errors import ProxyError
from rosterd.model import Member, ServerKey
from rosterd.proxy.request_counts import read_counters
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.report import Report
from rosterd.serf.server_use_query import refusal_of
from rosterd.serf.watch_query import Counted, Figures, answer_of, asked_in
from rosterd.weights.comparison import Batches, Ledger, total
from rosterd.weights.ejection import Sample

FORGET_AFTER_S: Final = 60.0
MAX_WATCHES: Final = 32
MAX_NODES: Final = 10_000
"""Every member can send queries, so what they make the daemon keep is limited."""


@dataclass(slots=True)
class _Count:
    asked_at: float
    id: str = field(default_factory=lambda: secrets.token_hex(4))
    nodes: set[str] = field(default_factory=set)
    ledger: Ledger = field(default_factory=Ledger)
    services: dict[str, Batches] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class ReleaseWatches:
    """The running watches. HAProxy is read only when one of them is asked for."""

    socket: HAProxySocket
    report: Callable[[], Report]
    _counts: dict[str, _Count] = field(default_factory=dict, init=False)

    async def answer(self, payload: bytes) -> bytes:
        watch_id, nodes = asked_in(payload)
        report = self.report()
        if report.not_ready or report.running is None:
            return refusal_of("; ".join(report.not_ready))
        self._counts = {key: each for key, each in self._counts.items() if report.now < each.asked_at + FORGET_AFTER_S}
        count = self._counts.get(watch_id) or _Count(report.now)
        if len(self._counts.keys() - {watch_id}) >= MAX_WATCHES or len(count.nodes) > MAX_NODES:
            return refusal_of(f"it has {MAX_WATCHES} other watches, or this one has over {MAX_NODES} nodes")
        self._counts[watch_id], count.asked_at = count, report.now
        count.nodes.update(nodes)

        new = frozenset(_servers_of(report, count.nodes))
        pools = _pools(report, {service for service, _ in new})
        try:
            reading = await read_counters(self.socket, report.running.backends.keys() & set().union(*pools.values()))
        except ProxyError as error:
            return refusal_of(str(error))
        count.ledger = count.ledger.after(*reading)
        for service, pool in pools.items():
            sides = _sides(count.ledger.ended, new, service, pool)
            count.services[service] = count.services.get(service, Batches()).after(*sides)
        found = {service: batches.comparison for service, batches in count.services.items()}
        figures = {name: Figures(*one.new, *one.old, one.compared, one.evidence) for name, one in found.items()}
        return answer_of(Counted(count.id, figures))


def _servers_of(report: Report, paths: Collection[str]) -> Iterator[ServerKey]:
    """Yield the servers that these nodes have in HTTP services, or are about to get."""
    asked: dict[str, set[str]] = {}
    for node, *services in (path.split("/") for path in paths):
        asked.setdefault(node, set()).update(services)
    for name, entry in report.table.entries.items():
        only = asked.get(name, asked.get(entry.node))
        if only is not None and isinstance(member := entry.subject, Member):
            meant = (each for each in report.services if each.mode == "http" and (not only or each.name in only))
            yield from ((each.name, name) for each in meant if each.matches(member.tags))


def _pools(report: Report, services: Collection[str]) -> Mapping[str, set[str]]:
    """Return, for each service, the services whose other servers it is compared with: a canary has its main one."""
    return {each.name: {each.name, each.canary_of or each.name} for each in report.services if each.name in services}


def _sides(
    ended: Mapping[ServerKey, Sample], new: Collection[ServerKey], service: str, pool: Collection[str]
) -> tuple[Sample, Sample]:
    return (
        total(sample for key, sample in ended.items() if key in new and key[0] == service),
        total(sample for key, sample in ended.items() if key not in new and key[0] in pool),
    )
