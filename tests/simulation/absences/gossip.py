"""Serf's membership in virtual time: who lists whom, and when an agent forgets a member.

It follows Serf's `reconnect`, `reap` and `retryJoin`. `tests/contract/test_forgetting.py` has real agents too.
Gossip itself takes no time: agents that list each other and can reach each other have the same alive members.
"""

import random
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

FAILS_AFTER_S = 8.0
REAP_INTERVAL_S = 15.0
RECONNECT_INTERVAL_S = 30.0


class Timeouts(NamedTuple):
    """How long an agent lists a member that has failed, and one that has left."""

    reconnect_s: float
    tombstone_s: float


@dataclass
class Listed:
    """A member in the list of one agent."""

    agent: Agent
    status: str
    since: float
    heard_at: float


@dataclass(eq=False)
class Agent:
    """One run of an agent. `retry_join` is emptied by its first success."""

    name: str
    address: str
    tags: Mapping[str, str]
    key: str = ""
    retry_join: tuple[str, ...] = ()
    members: dict[str, Listed] = field(default_factory=dict)
    reap_at: float = 0.0
    reconnect_at: float = 0.0

    def listed(self, status: str) -> list[Agent]:
        """Return the members with this status, which may include the agent itself."""
        return [each.agent for each in self.members.values() if each.status == status]


class Gossip:
    """The running agents by address. Two addresses reach each other if they have the same number in `sides`."""

    def __init__(self, timeouts: Timeouts, rng: random.Random, now: float = 0.0) -> None:
        self.now = now
        self.running: dict[str, Agent] = {}
        self.sides: dict[str, int] = {}
        self._timeouts = timeouts
        self._rng = rng

    def start(self, agent: Agent) -> None:
        self.running[agent.address] = agent
        agent.reap_at, agent.reconnect_at = self.now + REAP_INTERVAL_S, self.now + RECONNECT_INTERVAL_S
        self._hear(agent, agent)

    def kill(self, agent: Agent) -> None:
        del self.running[agent.address]

    def leave(self, agent: Agent) -> None:
        """End an agent gracefully. Only the members that it reaches learn of that."""
        group = next(group for group in self._groups() if agent in group)
        for other in group:
            other.members[agent.name] = Listed(agent, "left", self.now, self.now)
        self.kill(agent)

    def reaches(self, source: str, target: str) -> bool:
        return self.sides.get(source, 0) == self.sides.get(target, 0)

    def answering(self, agent: Agent, address: str) -> Agent | None:
        """Return the agent that takes a connection from `agent` at this address."""
        return self.running.get(address) if self.reaches(agent.address, address) else None

    def join(self, agent: Agent, address: str) -> bool:
        """Join whichever agent has the address now, and return whether that succeeds."""
        other = self.answering(agent, address)
        if other is None or other.key != agent.key:
            return False
        self._hear(agent, other)
        self._hear(other, agent)
        return True

    def advance(self, now: float) -> None:
        """Move the clock, and let each agent do what is due."""
        self.now = now
        for agent in self.running.values():
            joined = [address for address in agent.retry_join if self.join(agent, address)]
            if joined:
                agent.retry_join = ()
            if now >= agent.reconnect_at:
                self._reconnect(agent)
        for group in self._groups():
            self._spread(group)
        for agent in self.running.values():
            self._detect_failures(agent)
            if now >= agent.reap_at:
                self._reap(agent)

    def _groups(self) -> list[list[Agent]]:
        """Return the sets of agents among which gossip flows."""
        group_of = {agent: [agent] for agent in self.running.values()}
        for agent in self.running.values():
            for other in agent.listed("alive"):
                if self.answering(agent, other.address) is other and group_of[other] is not group_of[agent]:
                    merged = group_of[agent] + group_of[other]
                    group_of |= dict.fromkeys(merged, merged)
        return [group for agent, group in group_of.items() if group[0] is agent]

    def _spread(self, group: list[Agent]) -> None:
        left = {other for agent in group for other in agent.listed("left")}
        for agent in group:
            for other in group:
                self._hear(agent, other)
            for other in left.intersection(agent.listed("failed")):
                agent.members[other.name].status = "left"

    def _hear(self, agent: Agent, other: Agent) -> None:
        agent.members[other.name] = Listed(other, "alive", self.now, self.now)

    def _detect_failures(self, agent: Agent) -> None:
        for member in agent.members.values():
            if member.status == "alive" and self.now >= member.heard_at + FAILS_AFTER_S:
                member.status, member.since = "failed", self.now

    def _reconnect(self, agent: Agent) -> None:
        """Try one failed member, and only so often that the whole cluster tries each once in an interval."""
        agent.reconnect_at = self.now + RECONNECT_INTERVAL_S
        failed = agent.listed("failed")
        if failed and self._rng.random() <= len(failed) / len(agent.listed("alive")):
            self.join(agent, self._rng.choice(failed).address)

    def _reap(self, agent: Agent) -> None:
        agent.reap_at = self.now + REAP_INTERVAL_S
        kept_s = {"failed": self._timeouts.reconnect_s, "left": self._timeouts.tombstone_s}
        for name, member in list(agent.members.items()):
            if member.status != "alive" and self.now > member.since + kept_s[member.status]:
                del agent.members[name]
