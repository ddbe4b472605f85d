"""Which answers to a query between balancers are accepted. Any member can send answers, and any number of them."""

from collections.abc import AsyncIterator

import pytest

from rosterd.serf.queries.balancer_query import QUERY
from rosterd.serf.rpc import ask_balancers
from testbed.serf_fake import Body, FakeAgent, FakeMember

WITHIN_S = 20.0


class FakeCluster(FakeAgent):
    """Two balancers answer, and `stranger` sends answers under these names before them."""

    forged: tuple[str, ...] = ()

    def query(self, name: str, payload: bytes) -> list[Body]:
        """Return the answers of a member."""
        if name == "stranger":
            return [{"Type": "response", "From": each, "Payload": b"forged"} for each in self.forged]
        return super().query(name, payload)


@pytest.fixture
async def agent() -> AsyncIterator[FakeCluster]:
    """Return a started agent with these members."""
    agent = FakeCluster()
    agent.members["stranger"] = FakeMember("stranger", tags={"role": "balancer"})
    for name in ("lb1", "lb2"):
        agent.members[name] = FakeMember(name, tags={"role": "balancer"})
        agent.handlers[name] = lambda _: b"own"
    await agent.start()
    yield agent
    await agent.close()


async def ask(agent: FakeCluster) -> dict[str, bytes]:
    return {**await ask_balancers(agent.rpc_address, None, QUERY, b"", ("lb1", "lb2"), WITHIN_S)}


async def test_thousand_answers_under_other_names_are_ignored(agent: FakeCluster) -> None:
    agent.forged = tuple(f"lb{number}" for number in range(3, 1003))
    assert await ask(agent) == {"lb1": b"own", "lb2": b"own"}


async def test_second_answer_under_one_name_is_ignored(agent: FakeCluster) -> None:
    """The forged answer was the first one. It is only shown, and no decision depends on it."""
    agent.forged = ("lb1", "lb1")
    assert await ask(agent) == {"lb1": b"forged", "lb2": b"own"}
