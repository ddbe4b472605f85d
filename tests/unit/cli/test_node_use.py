"""How the verdicts of the balancers add up."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from rosterd.cli.cluster import AgentAccess, Cluster
from rosterd.model.member import ServerUse
from rosterd.serf.queries.server_use_query import response_of
from rosterd_node.shared.verdicts import Waiter, WaitError
from testbed.serf_fake import FakeAgent, FakeMember

IDLE = ServerUse(serves=False, sessions=0)


@pytest.fixture
async def serf() -> AsyncIterator[FakeAgent]:
    agent = FakeAgent()
    agent.members["web1"] = FakeMember("web1")
    await agent.start()
    yield agent
    await agent.close()


def add_balancer(serf: FakeAgent, name: str, answer: ServerUse | bytes, node: str = "", status: str = "alive") -> None:
    tags = {"role": "balancer", "node": node or name}
    serf.members[name] = FakeMember(name, f"127.77.0.{len(serf.members)}", tags=tags, status=status)
    serf.handlers[name] = lambda _: answer if isinstance(answer, bytes) else response_of(answer)


def waiter(serf: FakeAgent, *skipped: str) -> Waiter:
    return Cluster(AgentAccess(serf.rpc_address, None), lambda _: None, skipped).waiter


async def test_requests_are_unknown_without_a_balancer(serf: FakeAgent) -> None:
    with pytest.raises(WaitError, match="role=balancer"):
        await waiter(serf).idle(["web1"], 0)


async def test_progress_is_shown_once_while_it_stays_the_same(serf: FakeAgent) -> None:
    reasons = iter(["2 in progress", "2 in progress", ""])
    add_balancer(serf, "lb1", IDLE)
    serf.handlers["lb1"] = lambda _: response_of(ServerUse(False, 0, next(reasons)))
    lines: list[str] = []
    await Cluster(AgentAccess(serf.rpc_address, None), lines.append).waiter.idle(["web1"], 60)
    assert lines == ["web1: lb1: 2 in progress"]


async def test_failed_balancer_counts_until_its_agent_has_restarted(serf: FakeAgent) -> None:
    add_balancer(serf, "lb1", IDLE)
    add_balancer(serf, "lb2-a", IDLE, "lb2", "failed")
    add_balancer(serf, "lb3", IDLE, status="left")
    with pytest.raises(WaitError, match=r"^web1: lb2: unknown, [^;]*--skip-balancer lb2\)$"):
        await waiter(serf).idle(["web1"], 0)
    await waiter(serf, "lb2").idle(["web1"], 0)
    add_balancer(serf, "lb2-b", IDLE, "lb2")
    await waiter(serf).idle(["web1"], 0)


async def test_timeout_is_told_before_its_cause(serf: FakeAgent) -> None:
    add_balancer(serf, "lb1", ServerUse(False, 0, "2 in progress"))
    lines: list[str] = []
    with pytest.raises(WaitError, match=r"^web1: lb1: 2 in progress$"):
        await Cluster(AgentAccess(serf.rpc_address, None), lines.append).waiter.idle(["web1"], 0.01)
    assert "timed out" in lines[-1]


async def test_back_needs_a_service_and_a_check_that_began_after_the_command(serf: FakeAgent) -> None:
    now = asyncio.get_running_loop().time()
    add_balancer(serf, "lb1", IDLE)
    with pytest.raises(WaitError, match="no balancer has a service"):
        await waiter(serf).back(["web1"], now, 0)
    add_balancer(serf, "lb2", ServerUse(True, 0, checked_s=1000, services=1))
    with pytest.raises(WaitError, match="lb2: waiting for a new health check"):
        await waiter(serf).back(["web1"], now, 0)
    await waiter(serf).back(["web1"], now - 1000, 0)


async def test_slow_start_lengthens_the_wait_only_for_a_healthy_node(serf: FakeAgent) -> None:
    ramping = ServerUse(True, 0, not_back="slow start is not over", services=1, slow_start_s=600)
    answers = iter([ramping, ServerUse(True, 0, services=1)])
    add_balancer(serf, "lb1", IDLE)
    serf.handlers["lb1"] = lambda _: response_of(next(answers))
    await waiter(serf).back(["web1"], 0, 0)
    add_balancer(serf, "lb1", ServerUse(False, 0, "", "down", "down", services=1, slow_start_s=600))
    with pytest.raises(WaitError, match="down"):
        await waiter(serf).back(["web1"], 0, 0)
