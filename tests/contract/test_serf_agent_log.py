"""Our calls leave no error in the log of a real agent."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from rosterd.serf.rpc import ask_balancers
from serf_rpc import QueryEvent, connect
from tests.support.loopback import free_address
from tests.support.serf_agent import SerfAgent

QUERY_S = 2.0


async def test_early_answers_and_hang_ups_are_no_errors(tmp_path: Path) -> None:
    with SerfAgent(free_address(), tmp_path, "lb1", tags={"role": "balancer"}) as serf:
        async with connect(serf.rpc_address) as agent, agent.stream("query:ping") as queries:
            began_at = time.monotonic()
            asking = asyncio.create_task(ask_balancers(serf.rpc_address, None, "ping", b"", ["lb1"], QUERY_S))
            query = await anext(aiter(queries))
            assert isinstance(query, QueryEvent)
            await agent.respond(query, b"pong")
            assert await asking == {"lb1": b"pong"}
            assert time.monotonic() - began_at < QUERY_S
        await asyncio.sleep(QUERY_S + 0.5)  # the agent would log its error at the end of the query
        assert [line for line in serf.log.splitlines() if "[ERR]" in line] == []
