"""The sizes that rosterd counts, against a real agent. Serf applies its limits after encoding."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.serf.queries import act_event, balancer_query
from rosterd_node.shared.tags import MAX_BYTES, encoded_size, fitting
from serf_rpc import CommandRefused, Deadlines, QueryAnswer, QueryEvent, connect
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent

PATIENT = Deadlines(reply_s=60.0)
LONGEST_NAME = "n" * 128
CLOCK_BYTES = 8
"""How much longer Serf's clock can get than it is in a new cluster."""


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[SerfAgent]:
    with SerfAgent(free_address(), tmp_path, LONGEST_NAME, settings={"tags_file": str(tmp_path / "tags")}) as started:
        yield started


async def test_largest_audit_event_fits_whatever_the_clock(agent: SerfAgent) -> None:
    async with connect(agent.rpc_address, deadlines=PATIENT) as rpc:
        await rpc.send_event(act_event.EVENT, b"x" * (act_event.MAX_PAYLOAD + CLOCK_BYTES))
        with pytest.raises(CommandRefused, match="512 bytes"):
            await rpc.send_event(act_event.EVENT, b"x" * (act_event.MAX_PAYLOAD + CLOCK_BYTES + 1))


async def test_largest_response_of_a_balancer_fits_beside_the_longest_name(agent: SerfAgent) -> None:
    payload = b"x" * (balancer_query.MAX_PAYLOAD + CLOCK_BYTES)
    async with connect(agent.rpc_address, deadlines=PATIENT) as rpc:
        queries = aiter(rpc.stream("query:size"))
        waiting = asyncio.ensure_future(anext(queries))
        await rpc.stats()
        await rpc.stats()  # the agent handles requests in order, so the stream is open now
        async for record in rpc.query("size", within=30):
            if isinstance(record, QueryAnswer):
                assert record.payload == payload
                return
            query = await waiting
            assert isinstance(query, QueryEvent)
            await rpc.respond(query, payload)
    pytest.fail("no response")


@pytest.mark.parametrize("others", [{}, {"a" * 31: "é" * 16}, {f"k{number}": "v" for number in range(15)}], ids=len)
async def test_tags_are_counted_as_serf_counts_them(agent: SerfAgent, others: dict[str, str]) -> None:
    full = others | {"pad": "x" * (MAX_BYTES - encoded_size(others | {"pad": "x" * 32}) + 32)}
    async with connect(agent.rpc_address, deadlines=PATIENT) as rpc:
        await rpc.set_tags(full)
        with pytest.raises(CommandRefused, match="512 bytes"):
            await rpc.set_tags({"pad": full["pad"] + "x"})
    left_behind = json.loads((agent.directory / "tags").read_text(encoding="utf-8"))
    assert encoded_size(left_behind) == MAX_BYTES + 1
    assert encoded_size(fitting(left_behind, {})) <= MAX_BYTES
