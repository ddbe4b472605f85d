"""Web nodes that fail, leave and return, or seem to."""

import asyncio
from signal import SIGCONT, SIGINT, SIGKILL, SIGSTOP
from typing import TYPE_CHECKING, ClassVar

from testbed.serf_agent import SerfAgent
from tools.soak.census import AGENT, APP, WORKER
from tools.soak.faults.fault import Fault, Replaced
from tools.soak.health import SERVICE, USUAL_WEIGHT
from tools.soak.place import WEB_NODES
from tools.soak.schedule import Part

if TYPE_CHECKING:
    from collections.abc import Collection

    from rosterd.model import Running, RunningServer

_NODES = frozenset({Part.NODES})
_SOME_SECONDS = (0.5, 8.0)
_FLAPS = 4
_CUT = "a response in transfer is truncated when its server is killed"
_SECOND_PORTS = (7956, 7383)


class NodeKilled(Fault):
    """Web nodes crash, and return as new members with the same address."""

    name = "node-killed"
    what = "a web node gets SIGKILL, all its processes at once; it is back after some seconds"
    parts = _NODES
    nodes = 1
    cut = _CUT
    lasts: ClassVar[tuple[float, float]] = _SOME_SECONDS

    async def inject(self) -> None:
        """Kill the nodes."""
        begin = self.place.now()
        for node in self.victims:
            self.place.cluster.kill(node)
        self.cut_since(begin)

    async def heal(self) -> None:
        """Start the nodes again."""
        for node in self.victims:
            self.place.cluster.start(node)


class HalfKilled(NodeKilled):
    """Half of the web nodes crash at once."""

    name = "half-killed"
    what = "half of the web nodes get SIGKILL at once"
    nodes = WEB_NODES // 2


class AllButOneKilled(NodeKilled):
    """One web node remains."""

    name = "all-but-one-killed"
    what = "all web nodes but one get SIGKILL at once"
    nodes = WEB_NODES - 1


class AllKilled(NodeKilled):
    """No web node remains until the first one has returned."""

    name = "all-killed"
    what = "all web nodes get SIGKILL at once"
    nodes = WEB_NODES
    excuse = "no web node can answer until one has returned; an old worker does not notice the return"
    lasts: ClassVar[tuple[float, float]] = (0.5, 3.0)

    async def inject(self) -> None:
        """Kill the nodes."""
        self.begin = self.place.now()
        await super().inject()

    async def heal(self) -> None:
        """Start the nodes again, and wait until one answers.

        An old worker no longer checks its servers. For it, all of them stay down until its last connection is closed.
        """
        await super().heal()
        old = self.place.pids(WORKER)[:-1]
        try:
            await self.place.until(self._any_server_is_up, "a server that is up")
            await self.place.until(lambda: self._have_ended(old), "the end of old workers")
        finally:
            self.excused_since(self.begin)

    async def _have_ended(self, pids: Collection[int]) -> bool:
        return not set(pids) & set(self.place.pids(WORKER))

    async def _any_server_is_up(self) -> bool:
        running = await self.place.running()
        servers = running.backends.get(SERVICE, {}).values() if running else ()
        return any(server.up and server.checked and server.weight for server in servers)


class NodeLeft(Fault):
    """Web nodes are stopped in order, and started again."""

    name = "node-left"
    what = "a web node is stopped in order; it is back after some seconds"
    parts = _NODES
    nodes = 1
    lasts: ClassVar[tuple[float, float]] = _SOME_SECONDS

    async def inject(self) -> None:
        """Stop the nodes at the same time."""
        await asyncio.gather(*map(self.place.cluster.stop, self.victims))

    async def heal(self) -> None:
        """Start the nodes again."""
        for node in self.victims:
            if not self.place.cluster.is_running(node):
                self.place.cluster.start(node)


class HalfLeft(NodeLeft):
    """Half of the web nodes leave at once. Serf loses some of their messages."""

    name = "half-left"
    what = "half of the web nodes are stopped in order at once"
    nodes = WEB_NODES // 2


class NodeFlaps(Fault):
    """The agent of a web node leaves and joins repeatedly."""

    name = "node-flaps"
    what = f"a web node's agent leaves and joins {_FLAPS} times in a row"
    parts = _NODES
    nodes = 1

    async def inject(self) -> None:
        """Restart the agent."""
        for _ in range(_FLAPS):
            await self.place.supervisorctl("restart", "serf", node=self.victims[0])


class NodeSeemsFailed(Fault):
    """Serf reports a web node as failed, although its app still answers."""

    name = "node-seems-failed"
    what = "a web node's agent is stopped (SIGSTOP) for 5 to 20 s, as if its packets were lost; the app still answers"
    parts = _NODES
    nodes = 1
    lasts: ClassVar[tuple[float, float]] = (5.0, 20.0)

    async def inject(self) -> None:
        """Stop the agent."""
        self.pids = await self.place.pids_to_signal(AGENT, node=self.victims[0])
        self.place.signal(self.pids, SIGSTOP)

    async def heal(self) -> None:
        """Continue the agent."""
        self.place.signal(self.pids, SIGCONT)


class AddressTakenOver(NodeKilled):
    """A new member gets the address of a failed one."""

    name = "address-taken-over"
    what = "a web node gets SIGKILL; once Serf reports it as failed, a new one gets its address"

    lasts: ClassVar[tuple[float, float]] = (0.0, 1.0)

    async def inject(self) -> None:
        """Kill the node, and wait until the agent knows. Another fault may have stopped the agent for a while."""
        await super().inject()
        with_address = self.victims[0].address

        async def member_is_not_alive() -> bool:
            rows = (await self.place.members()).get("members", [])
            return bool(rows) and not any(row["address"] == with_address and row["status"] == "alive" for row in rows)

        await self.place.until(member_is_not_alive, "the member to be reported as failed")


class AddressClaimedTwice(Fault):
    """A second member claims the address of a running web node."""

    name = "address-claimed-twice"
    what = "a second agent claims a web node's address and port, for 1 to 5 s"
    parts = _NODES
    nodes = 1
    lasts: ClassVar[tuple[float, float]] = (1.0, 5.0)

    async def inject(self) -> None:
        """Start an agent that announces the same web server."""
        node, ports = self.victims[0], self.place.cluster.ports
        self.agent = SerfAgent(
            node.address,
            node.directory / f"claim-{self.rng.getrandbits(32):x}",
            name=f"claim-{self.rng.getrandbits(32):x}",
            tags={"role": "backend", "port": str(ports.service)},
            join=(f"{node.address}:{ports.gossip}",),
            encrypt_key=self.place.secret("encrypt_key").read_text(encoding="utf-8"),
            ports=_SECOND_PORTS,
        )
        await asyncio.to_thread(self.agent.start)

    async def heal(self) -> None:
        """Let the agent leave."""
        self.place.signal([self.agent.pid], SIGINT)
        try:
            await asyncio.to_thread(self.agent.wait)
        finally:
            self.agent.close()


class AppKilled(Fault):
    """The web server crashes without the knowledge of its agent."""

    name = "app-killed"
    what = "a web node's app gets SIGKILL, its agent does not; supervisord brings the app back"
    parts = _NODES
    nodes = 1
    cut = _CUT

    async def inject(self) -> None:
        """Kill the app."""
        self.app = Replaced(APP, lambda: self.place.pids(APP, self.victims[0]))
        begin = self.place.now()
        self.place.signal(self.app.before, SIGKILL)
        self.cut_since(begin)

    async def remaining_effect(self) -> str:
        """Report a missing successor."""
        return self.app.remaining_effect()


class TagsChanged(Fault):
    """An operator takes a node out of service or reduces its weight, and restores it."""

    name = "tags-changed"
    what = "a web node's tags are changed to `weight=10`, `state=drain` or `state=maint` for a while"
    parts = _NODES
    nodes = 1
    lasts: ClassVar[tuple[float, float]] = (0.5, 4.0)

    async def inject(self) -> None:
        """Set one of the tags, and wait until HAProxy has changed."""
        self.tag, value = self.rng.choice([("weight", "10"), ("state", "drain"), ("state", "maint")])
        await self.place.set_tags(self.victims[0], {self.tag: value})

        async def shows() -> bool:
            running = await self.place.running()
            if running is None:
                return False  # without an answer, nothing is known
            server = self._server(running)
            if server is None or server.weight != USUAL_WEIGHT or server.state.value != "ready":
                return True
            return value == "drain" and await self._is_last()

        await self.place.until(shows, f"HAProxy to show {self.tag}={value}")

    async def heal(self) -> None:
        """Delete the tag."""
        await self.place.set_tags(self.victims[0], {self.tag: ""})

    async def _is_last(self) -> bool:
        """Return True if the server keeps its traffic because other faults have left no other server."""
        services = (await self.place.status()).get("services", ())
        rows = [row for service in services for row in service["servers"]]
        return any(row["kept"] == "drained" and row["address"] == self.victims[0].address for row in rows)

    def _server(self, running: Running) -> RunningServer | None:
        servers = running.backends.get(SERVICE, {}).values()
        return next((server for server in servers if str(server.address) == self.victims[0].address), None)
