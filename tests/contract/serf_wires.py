"""The two agents of the contract tests, with one interface: a real one, and the fake that must behave like it."""

import asyncio
import shlex
from dataclasses import dataclass, field, replace
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Protocol, override

from rosterd.serf.state_change import QUERY
from rosterd.serf.subscription import SerfListener
from rosterd_node import state_handler
from testbed.loopback import free_address
from testbed.polling import until
from testbed.serf_agent import SerfAgent
from testbed.serf_fake import FakeAgent, FakeMember

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from rosterd.errors import SerfError
    from rosterd.model import MemberRecord, Snapshot


class Handler(Enum):
    """The reaction of an agent to the query that sets its state."""

    SETS = "sets the tag"
    REFUSES = "answers with an error"
    LIES = "answers ok without setting the tag"
    FAILS = "ends without an answer"


class Wire(Protocol):
    """A local agent with the name `local`, and other agents of its cluster that the test controls."""

    @property
    def rpc_address(self) -> tuple[str, int]:
        """The address and port of the local agent's RPC."""

    async def start(self, auth_key: str | None = None) -> None:
        """Start the local agent, or start it again."""

    async def kill(self) -> None:
        """Crash the local agent."""

    def pause(self) -> None:
        """Stop the local agent, so that it does not answer."""

    def resume(self) -> None:
        """Continue the local agent."""

    async def add(self, name: str, tags: dict[str, str], handler: Handler | None = None) -> None:
        """Start another agent that joins the local one, without waiting for the join."""

    async def leave(self, name: str) -> None:
        """Make another agent leave gracefully, without waiting for its end."""

    async def set_tags(self, tags: dict[str, str]) -> None:
        """Change tags of the local agent."""

    async def start_separate(self, name: str) -> tuple[str, int]:
        """Start an agent that joins no other one, and return its gossip address."""

    async def close(self) -> None:
        """End all agents."""


class RealWire(Wire):
    """Real agents, each on an address of its own."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._local = SerfAgent(free_address(), directory / "local", name="local")
        self._others: dict[str, SerfAgent] = {}

    @property
    @override
    def rpc_address(self) -> tuple[str, int]:
        return self._local.rpc_address

    @override
    async def start(self, auth_key: str | None = None) -> None:
        self._local.auth_key = auth_key
        await asyncio.to_thread(self._local.start)

    @override
    async def kill(self) -> None:
        self._local.kill()

    @override
    def pause(self) -> None:
        self._local.pause()

    @override
    def resume(self) -> None:
        self._local.resume()

    @override
    async def add(self, name: str, tags: dict[str, str], handler: Handler | None = None) -> None:
        agent = self._new(name, tags, (self._local.gossip,))
        if handler is not None:
            agent.settings = {"event_handlers": [f"query:{QUERY}={_script(handler, agent)}"]}
        agent.spawn()

    @override
    async def leave(self, name: str) -> None:
        agent = self._others[name]
        # The local agent may list it earlier. Until its own join has ended, it knows nobody to tell of a leave.
        await asyncio.to_thread(until, agent.has_joined, f"the join of {name}")
        agent.interrupt()

    @override
    async def set_tags(self, tags: dict[str, str]) -> None:
        await asyncio.to_thread(lambda: self._local.set_tags(**tags))

    @override
    async def start_separate(self, name: str) -> tuple[str, int]:
        agent = self._new(name, {}, ())
        await asyncio.to_thread(agent.start)
        return agent.address, 7946

    @override
    async def close(self) -> None:
        for agent in (*self._others.values(), self._local):
            agent.close()

    def _new(self, name: str, tags: dict[str, str], join: tuple[str, ...]) -> SerfAgent:
        directory = self._directory / f"agent{len(self._others)}"
        agent = SerfAgent(free_address(), directory, name=name, tags=tags, join=join)
        self._others[name] = agent
        return agent


def _script(handler: Handler, agent: SerfAgent) -> str:
    """Return the shell command of a handler: the shipped one, or a broken one."""
    program = shlex.quote(state_handler.__file__)  # the file itself, as in the documentation
    rpc = f"--rpc-addr={agent.address}:{agent.rpc_address[1]}"
    return {
        Handler.SETS: f"{program} {rpc}",
        Handler.REFUSES: f"{program} {rpc} --rpc-auth-file=/no/such/file",
        Handler.LIES: "echo ok",
        Handler.FAILS: "exit 3",
    }[handler]


class FakeWire(Wire):
    """The fake agent, with rows of its table as the other agents."""

    def __init__(self) -> None:
        self._agent = FakeAgent()
        self._agent.own_name = "local"
        self._agent.members["local"] = FakeMember("local", "127.77.0.1")

    @property
    @override
    def rpc_address(self) -> tuple[str, int]:
        return self._agent.rpc_address

    @override
    async def start(self, auth_key: str | None = None) -> None:
        self._agent.auth_key = auth_key
        await self._agent.start()

    @override
    async def kill(self) -> None:
        self._agent.kill()

    @override
    def pause(self) -> None:
        self._agent.pause()

    @override
    def resume(self) -> None:
        self._agent.resume()

    @override
    async def add(self, name: str, tags: dict[str, str], handler: Handler | None = None) -> None:
        self._agent.put(FakeMember(name, "127.77.0.2", tags=tags))
        if handler is not None:
            self._agent.handlers[name] = partial(self._answer, handler, name)

    @override
    async def leave(self, name: str) -> None:
        member = self._agent.members[name]
        self._agent.put(replace(member, status="leaving"))
        asyncio.get_running_loop().call_later(0.3, self._agent.put, replace(member, status="left"))

    @override
    async def set_tags(self, tags: dict[str, str]) -> None:
        self._agent.set_tags("local", tags)

    def _answer(self, handler: Handler, name: str, payload: bytes) -> bytes | None:
        if handler is Handler.SETS:
            state, _, path = payload.decode().strip().partition(" ")
            node, *services = path.split("/")
            assert node == name
            changed = {f"state.{service}" for service in services} or {"state"}
            tags = {key: value for key, value in self._agent.members[name].tags.items() if key not in changed}
            self._agent.set_tags(name, tags if state == "ready" else tags | dict.fromkeys(changed, state))
        words = {Handler.REFUSES: b"error: [Errno 2] No such file or directory: '/no/such/file'", Handler.FAILS: None}
        return words.get(handler, b"ok")

    @override
    async def start_separate(self, name: str) -> tuple[str, int]:
        self._agent.joinable["127.77.0.3:7946"] = FakeMember(name, "127.77.0.3")
        return "127.77.0.3", 7946

    @override
    async def close(self) -> None:
        await self._agent.close()


@dataclass
class RecordingListener(SerfListener):
    """A listener that records its calls, and on which a test can wait."""

    snapshots: list[Snapshot] = field(default_factory=list)
    calls: list[str] = field(default_factory=list)
    errors: list[SerfError] = field(default_factory=list)
    _news: asyncio.Event = field(default_factory=asyncio.Event)

    @override
    def snapshot_read(self, snapshot: Snapshot) -> None:
        self.snapshots.append(snapshot)
        self._record("snapshot")

    @override
    def agent_reached(self) -> None:
        self._record("reached")

    @override
    def agent_joins(self) -> None:
        self._record("joins")

    @override
    def agent_lost(self, error: SerfError) -> None:
        self.errors.append(error)
        self._record("lost")

    @property
    def latest(self) -> Snapshot | None:
        """The newest snapshot."""
        return self.snapshots[-1] if self.snapshots else None

    def record(self, name: str) -> MemberRecord | None:
        """Return the newest row of that name."""
        rows = self.latest.records if self.latest else ()
        return next((row for row in rows if row.name == name.encode(errors="surrogateescape")), None)

    def status(self, name: str) -> str:
        """Return the newest status of the member of that name; `absent` if there is none."""
        row = self.record(name)
        return "absent" if row is None else row.status.decode()

    async def until[Seen](self, seen: Callable[[], Seen | None], within: float) -> Seen:
        """Wait until `seen` returns a true value, and return it; TimeoutError after `within` seconds."""
        async with asyncio.timeout(within):
            while not (what := seen()):
                self._news.clear()
                await self._news.wait()
            return what

    def _record(self, what: str) -> None:
        if not (what == "snapshot" and self.calls[-1:] == ["snapshot"]):
            self.calls.append(what)
        self._news.set()
