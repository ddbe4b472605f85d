"""The Serf cluster for the contenders: real agents with one address each.

A web node is an agent with `role=backend` and a site of the web farm. It stops like a node under supervisord: the agent
leaves, and a second later the web server stops in order. Names and addresses are never reused.
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Self

from testbed.loopback import free_address
from testbed.serf_agent import AgentFailed, SerfAgent
from tools.bench.children import WEB_PORT, WebFarm
from tools.bench.waiting import until
from tools.bench.watcher import SerfQuestions

if TYPE_CHECKING:
    from pathlib import Path

WEB_STOPS_AFTER_S = 1.0
_STARTERS = 8
_LEAVE_S = 15.0


@dataclass
class Node:
    """A web node. `started_at` and `left_at` are the times at which its agent was started and asked to leave."""

    agent: SerfAgent
    farm: WebFarm
    started_at: float = 0.0
    left_at: float = 0.0
    departure: threading.Thread | None = field(default=None, init=False)

    @property
    def name(self) -> str:
        """Its Serf name."""
        return self.agent.name

    @property
    def address(self) -> str:
        """The address on which it listens, and which its responses have in `x-backend-ip`."""
        return self.agent.address

    def start(self) -> None:
        """Start the agent. The web server answers already."""
        self.started_at = time.monotonic()
        self.agent.spawn()

    def wait_joined(self) -> None:
        """Wait until the agent has completed its join. Serf loses a leave that is sent earlier."""
        until(self.agent.has_joined, f"{self.name} to have joined")

    def wait_announced(self) -> None:
        """Wait until the agent has gossiped its join. A leave would queue behind that, and is cut after 3 s."""
        with closing(SerfQuestions(self.agent.rpc_address)) as questions:
            until(lambda: questions.ask("stats")[b"serf"][b"intent_queue"] == b"0", f"{self.name} to gossip its join")

    def leave(self) -> None:
        """Ask the agent to leave, and return at once. The web server stops later by itself."""
        self.left_at = time.monotonic()
        self.agent.interrupt()
        self.departure = threading.Thread(target=self._follow, daemon=True)
        self.departure.start()

    def _follow(self) -> None:
        try:
            self.agent.wait(_LEAVE_S)
        except AgentFailed:
            self.agent.close()
        time.sleep(WEB_STOPS_AFTER_S)
        self.farm.close_site(self.address)

    def wait_gone(self) -> None:
        """Wait until the agent and the web server have stopped."""
        if self.departure is not None:
            self.departure.join(_LEAVE_S + 2 * WEB_STOPS_AFTER_S)


class Cluster:
    """Connected agents. `anchor` is the first one, which serves nothing and stays."""

    def __init__(self, directory: Path, farm: WebFarm) -> None:
        self._directory = directory
        self._farm = farm
        self._agents: list[SerfAgent] = []
        self.anchor = self._agent({"role": "spare"}, joins=())

    def __enter__(self) -> Self:
        self.anchor.start()
        return self

    def __exit__(self, *_: object) -> None:
        for agent in self._agents:
            agent.close()

    def seed(self) -> str:
        """Return the address that a new agent joins."""
        return self.anchor.address

    def node(self, farm: WebFarm | None = None) -> Node:
        """Create a web node whose web server answers and whose agent is not started yet."""
        farm = farm or self._farm
        agent = self._agent({"role": "backend", "port": str(WEB_PORT)}, joins=(self.seed(),))
        farm.open(agent.address)
        return Node(agent, farm)

    def start_nodes(self, count: int) -> list[Node]:
        """Start web nodes, and wait until they have joined."""
        nodes = [self.node() for _ in range(count)]
        self.start_all([node.agent for node in nodes])
        return nodes

    def start_spares(self, count: int) -> None:
        """Enlarge the cluster by agents that serve nothing."""
        self.start_all([self._agent({"role": "spare"}, joins=(self.seed(),)) for _ in range(count)])

    def start_all(self, agents: list[SerfAgent]) -> None:
        """Start agents, several at a time, and wait until they have joined."""
        with ThreadPoolExecutor(_STARTERS) as pool:
            list(pool.map(SerfAgent.start, agents))
        for agent in agents:
            until(agent.has_joined, f"{agent.name} to have joined")

    def _agent(self, tags: dict[str, str], joins: tuple[str, ...]) -> SerfAgent:
        address = free_address(WEB_PORT)
        agent = SerfAgent(address, self._directory / f"agent-{address}", tags=tags, join=joins)
        self._agents.append(agent)
        return agent
