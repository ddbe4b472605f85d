"""Failures of the balancer's own Serf agent."""

import base64
import os
from signal import SIGCONT, SIGKILL, SIGSTOP
from typing import ClassVar

from tools.soak.census import AGENT
from tools.soak.faults.fault import Fault, Replaced
from tools.soak.schedule import Part


class AgentKilled(Fault):
    """The agent crashes. supervisord starts another one, which knows no members at first."""

    name = "agent-killed"
    what = "the balancer's agent gets SIGKILL"
    parts = frozenset({Part.AGENT})

    async def inject(self) -> None:
        """Kill the agent."""
        self.agent = Replaced(AGENT, lambda: self.place.pids(AGENT))
        self.place.signal(self.agent.before, SIGKILL)

    async def remaining_effect(self) -> str:
        """Report a missing successor."""
        return self.agent.remaining_effect()


class AgentStopped(Fault):
    """The agent hangs: its sockets are open, but it does not answer."""

    name = "agent-stopped"
    what = "the balancer's agent is stopped (SIGSTOP) for 3 to 20 s"
    parts = frozenset({Part.AGENT})
    lasts: ClassVar[tuple[float, float]] = (3.0, 20.0)

    async def inject(self) -> None:
        """Stop the agent."""
        self.pids = await self.place.pids_to_signal(AGENT)
        self.place.signal(self.pids, SIGSTOP)

    async def heal(self) -> None:
        """Continue the agent."""
        self.place.signal(self.pids, SIGCONT)


class AgentRestarted(Fault):
    """The agent leaves the cluster in order, and its successor joins."""

    name = "agent-restarted"
    what = "supervisord restarts the balancer's agent"
    parts = frozenset({Part.AGENT})

    async def inject(self) -> None:
        """Restart the agent."""
        self.agent = Replaced(AGENT, lambda: self.place.pids(AGENT))
        await self.place.supervisorctl("restart", "serf")

    async def remaining_effect(self) -> str:
        """Report a missing successor."""
        return self.agent.remaining_effect()


class AgentWithWrongKey(Fault):
    """The agent cannot reach the other members, whose state does not change.

    A web node that started meanwhile would have the wrong key too.
    """

    name = "agent-with-wrong-key"
    what = "the balancer's agent is restarted with another gossip key, for 3 to 10 s"
    parts = frozenset({Part.AGENT, Part.NODES})
    lasts: ClassVar[tuple[float, float]] = (3.0, 10.0)

    async def inject(self) -> None:
        """Restart the agent with a key that no other agent has."""
        self.file = self.place.secret("encrypt_key")
        self.key = self.file.read_text(encoding="utf-8")
        self.file.write_text(base64.b64encode(os.urandom(32)).decode(), encoding="utf-8")
        await self.place.supervisorctl("restart", "serf")

    async def heal(self) -> None:
        """Restart the agent with the right key."""
        self.file.write_text(self.key, encoding="utf-8")
        await self.place.supervisorctl("restart", "serf")
