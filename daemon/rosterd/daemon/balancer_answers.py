"""What this balancer answers to the queries of the others, and of the commands that wait for a node."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial

import structlog

from rosterd.api.balancers import own_state
from rosterd.api.node_use import CheckTiming, server_names, use_of, wanted_servers
from rosterd.errors import ProxyError
from rosterd.proxy.reload import Master
from rosterd.proxy.server_use import close_sessions, read_workers
from rosterd.reconcile.parts import Loop
from rosterd.reconcile.reporter import report_of
from rosterd.serf import balancer_query, server_use_query
from rosterd.serf.balancer_responder import Answer

log = structlog.get_logger(__name__)


def balancer_answers(loop: Loop, master: Master) -> Mapping[str, Answer]:
    """Return the function that answers each query, by the name of the query."""

    async def state(_: bytes) -> bytes:
        now = report_of(loop)  # here, since the loop changes what it reads
        # With thousands of servers the digests take a while, so a thread makes them.
        return await asyncio.to_thread(lambda: balancer_query.payload_of(own_state(now)))

    async def close(name: str, services: Sequence[str]) -> None:
        names = server_names(report_of(loop), name)
        for worker in await read_workers(master, names, services):
            wanted = wanted_servers(report_of(loop), names, services)
            busy = {(each.service, each.name): each.sessions for each in worker.servers if each.sessions}
            if servers := busy.keys() - wanted:
                await close_sessions(master, worker, servers)
                for key in sorted(servers):
                    log.warning("server.sessions_closed", service=key[0], server=key[1], sessions=busy[key])

    async def use(payload: bytes, *, closes: bool = False) -> bytes:
        name, services = server_use_query.asked_in(payload)
        if reasons := report_of(loop).not_ready:
            return server_use_query.refusal_of("; ".join(reasons))
        try:
            if closes:
                await close(name, services)
            workers = await read_workers(master, server_names(report_of(loop), name), services)
        except ProxyError as error:
            return server_use_query.refusal_of(str(error))
        contents = loop.decider.outcome.desired.contents if loop.decider.outcome else None
        proxy = loop.rollout.last_good_or_candidate.settings.proxy
        timing = CheckTiming(contents.options if contents else {}, proxy.server_timeout_s)
        return server_use_query.answer_of(use_of(report_of(loop), timing, workers, name, services))

    return {balancer_query.QUERY: state, server_use_query.QUERY: use, server_use_query.CLOSE: partial(use, closes=True)}
