"""Our calls leave no error in the log of a real agent."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from rosterd.serf.rpc import ask_balancers
from serf_rpc import CommandRefused, Deadlines, QueryEvent, connect
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent
from tests.support.waiting import WITHIN_S

PATIENT = Deadlines(reply_s=WITHIN_S)
QUERIES_S = (2.0, 8.0, 32.0)
"""A query ends by the agent's clock, and the test waits for that. A longer one follows only if the answer was late."""


async def ask_and_answer(serf: SerfAgent, query_s: float) -> Mapping[str, bytes]:
    """Send a query that lasts so long, answer it at once, and return the responses."""
    async with (
        asyncio.timeout(WITHIN_S),
        connect(serf.rpc_address, deadlines=PATIENT) as agent,
        agent.stream("query:ping") as queries,
    ):
        asking = asyncio.create_task(ask_balancers(serf.rpc_address, None, "ping", b"", ["lb1"], query_s))
        query = await anext(aiter(queries))
        assert isinstance(query, QueryEvent)
        with suppress(CommandRefused):  # the query has ended, so there are no responses
            await agent.respond(query, b"pong")
        return await asking


async def test_last_answer_ends_the_wait_before_the_query_ends(tmp_path: Path) -> None:
    with SerfAgent(free_address(), tmp_path, "lb1", tags={"role": "balancer"}) as serf:
        assert await ask_and_answer(serf, 10 * WITHIN_S) == {"lb1": b"pong"}


async def test_early_answers_and_hang_ups_are_no_errors(tmp_path: Path) -> None:
    for query_s in QUERIES_S:
        with SerfAgent(free_address(), tmp_path / str(query_s), "lb1", tags={"role": "balancer"}) as serf:
            if responses := await ask_and_answer(serf, query_s):
                await asyncio.sleep(query_s + 0.5)  # the agent would log its error at the end of the query
                assert [line for line in serf.log.splitlines() if "[ERR]" in line] == []
                break
    assert responses == {"lb1": b"pong"}
