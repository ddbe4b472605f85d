"""A cluster and its balancers, each with a loop of the daemon and a fake HAProxy, on one clock."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from pathlib import Path
from typing import cast

from rosterd.errors import SerfUnreachable
from rosterd.model import MemberRecord, Nothing, Running, Server, member_of
from rosterd.reconcile.state.outcome import Outcome
from rosterd.settings import ServiceSettings
from rosterd.telemetry.metrics import Metrics
from rosterd.weights.ejection import Ejection, Outliers
from testbed.members import record
from tests.simulation.direct_socket import directly
from tests.simulation.haproxy import DaemonDied, SimulatedHAProxy
from tests.simulation.manner import Manner
from tests.support.haproxy_fake import Mood
from tests.support.loop import Loop

START_S = 1000.0
SHORTEST_STEP_S = 0.001
"""The minimum time of a turn, because the loop may request the next one at once."""

UPDATE_S = 0.5
"""File updates are completed only in pauses of the loop that last at least this long."""

MISBEHAVES_S = 12.0
"""The duration of HAProxy's faults. It is longer than the silence that the daemon expects during a reload."""

MAX_TURNS_OF_A_STEP = 5_000

EJECTION = Ejection(10.0, 0.0, 1.0)

ZONES = "a", "b", "c"
"""The zones of balancers and members, by their numbers."""

MIN_SERVERS = 3
"""The minimum number of servers for incremental texts. It is low, so that small clusters behave like large ones."""


@dataclass(frozen=True, slots=True)
class Node:
    """The actual state of a member."""

    name: str
    address: str
    status: str = "alive"
    tags: tuple[tuple[str, str], ...] = ()


PORTS = range(3000, 3003)
"""The longest range of a member."""


def possible_servers(member: str) -> list[str]:
    """Return the names that a member's servers may have: without a range, and for each port."""
    return [member, *(f"{member}:{port}" for port in PORTS)]


def by_server(nodes: Mapping[str, Node]) -> dict[str, Node]:
    """Return the servers that these members' tags ask for, each with its member."""
    found: dict[str, Node] = {}
    for node in nodes.values():
        plain, *of_ports = possible_servers(node.name)
        count = int(dict(node.tags).get("port_count", 0))
        found |= dict.fromkeys(of_ports[:count] or [plain], node)
    return found


@lru_cache(maxsize=1000)
def record_of(node: Node) -> MemberRecord:
    """Return the member as an agent reports it."""
    return record(node.name, node.address, node.status, **dict(node.tags))


@dataclass
class Cluster:
    """All members by name, as gossip would finally report them."""

    nodes: dict[str, Node] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)
    """The members or servers that fail their health checks, each with HAProxy's status for the failure."""
    outliers: set[str] = field(default_factory=set)
    """The servers that fail far more requests than their peers."""
    declares: bool = False

    def change(self, name: str, **changes: object) -> None:
        """Change a member."""
        self.nodes[name] = replace(self.nodes[name], **changes)  # type: ignore[arg-type]


@dataclass
class Balancer:
    """A loop of the daemon, and the state of its agent."""

    name: str
    zone: str
    haproxy: SimulatedHAProxy
    begin: Callable[[float], Loop]
    """Returns the loop of a daemon that starts at this time."""
    outliers: set[str]
    loop: Loop = field(init=False)
    has_to_restart: bool = False
    has_agent: bool = True
    left: frozenset[str] = frozenset()
    """The servers of members that had left by the agent's last answer, and of ports that they had given up.

    These may be removed later, when another one answers.
    """
    misbehaves_until: float = 0.0
    """The end of HAProxy's fault. The daemon asks often until then, so a longer fault would take most turns."""
    heard: Mapping[str, Node] = field(default_factory=dict)
    """The members by the agent's last answer."""
    touched: set[str] = field(default_factory=set)
    """The servers whose state an operator has ever set."""
    forgotten: set[str] = field(default_factory=set)
    """The servers that an operator has ever had removed."""
    troubles: int = 0
    """The number of faults of HAProxy."""
    next_at: float = 0.0
    """The time of the next turn, unless an event wakes the loop earlier."""

    def __post_init__(self) -> None:
        """Start the daemon."""
        self.loop = self.begin(START_S)

    async def _restart(self, death: DaemonDied | None = None) -> None:
        """Start another daemon beside the same HAProxy. It knows the stored states, HAProxy and the agent."""
        self.has_to_restart = False
        await self.loop.parts.writer.close()
        if death:
            death.undo()
        lasting = self.loop.parts.manual.lasting
        self.loop = self.begin(self.loop.now)
        self.loop.parts.manual.restore(lasting)
        self.next_at = self.loop.now
        if self.has_agent:
            self._report_members(*map(record_of, self.heard.values()))
        else:
            self.heard = {}
            self.lose_agent()

    @property
    def served_names(self) -> set[str]:
        """The names of the servers that the balancer wants."""
        return {name for servers in self.loop.parts.decisions.served.values() for name in servers}

    @property
    def answered_names(self) -> set[str]:
        """The names of the servers that have ever passed a check."""
        return {name for _, name in self.loop.parts.haproxy.answered}

    def update_agent(self, cluster: Cluster) -> None:
        """Let the agent report the current members."""
        if self.has_agent:
            self.heard = dict(cluster.nodes)
            self._report_members(*map(record_of, cluster.nodes.values()))
            staying = {name for name, node in by_server(cluster.nodes).items() if node.status != "left"}
            self.left = frozenset(name for member in cluster.nodes for name in possible_servers(member)) - staying

    def forget(self, member: str) -> None:
        """Deliver the query of `rosterd forget`."""
        if self.has_agent and self.loop.parts.commands.forget_machine(member):
            self.forgotten.update(possible_servers(member))

    def restart_agent(self) -> None:
        """Let the agent answer after a restart, before it has joined the others."""
        if self.has_agent:
            self.heard = {}
            self._report_members()

    def _report_members(self, *others: MemberRecord) -> None:
        own = record(self.name, "10.9.9.9", role="balancer", zone=self.zone)
        self.loop.members(own, *others, agent=own.name)

    def lose_agent(self) -> None:
        """Stop the answers of the agent."""
        self.has_agent = False
        self.loop.parts.agent_listener.agent_lost(SerfUnreachable("it is gone"))

    def misbehave(self, mood: Mood) -> None:
        """Let HAProxy answer with this fault for a while."""
        self.behave()
        self.troubles += mood is not Mood.WELL
        self.haproxy.mood = mood
        self.misbehaves_until = self.loop.now + MISBEHAVES_S

    def behave(self) -> None:
        """End the fault of HAProxy. It is restarted if it did not run."""
        if self.haproxy.mood is Mood.SILENT:
            self.haproxy.restart()
        self.haproxy.mood = Mood.WELL

    async def pass_time(self, seconds: float) -> None:
        """Make the turns that are due in this time."""
        if self.has_to_restart:
            await self._restart()
        loop, parts = self.loop, self.loop.parts
        until = loop.now + seconds
        if self._note_outliers():
            parts.wakeup.wake("poll")
        for _ in range(MAX_TURNS_OF_A_STEP):
            if not parts.wakeup.is_set() and self.next_at - loop.now >= UPDATE_S:
                await parts.writer.wait_for_file()
            next_at = loop.now + SHORTEST_STEP_S if parts.wakeup.is_set() else self.next_at
            if next_at > until:
                loop.now = until
                return
            loop.now = max(loop.now, next_at)
            if loop.now >= self.misbehaves_until:
                self.behave()
            try:
                await self._turn(until)
            except DaemonDied as death:
                await self._restart(death)
                loop, parts = self.loop, self.loop.parts
        raise AssertionError(f"{self.name}: {MAX_TURNS_OF_A_STEP} turns in {seconds:g} s: the loop does not rest")

    async def _turn(self, until: float) -> None:
        """Make one turn, and find the time of the next one."""
        loop, parts = self.loop, self.loop.parts
        before, looks = self._known, loop.now >= parts.polls.due_at
        await parts.weighting.lone_servers.check()
        self._note_outliers()
        await parts.reconciler.reconcile()
        if looks and before == self._known and self._is_at_rest:
            self._skip_looks(until)
        self.next_at = loop.now + max(SHORTEST_STEP_S, parts.runner.seconds_to_next_pass())

    def _note_outliers(self) -> bool:
        """Stand in for the reading of counters, which the simulated HAProxy lacks; return whether that is news."""
        watch = self.loop.parts.weighting.outliers
        before, watch.found = watch.found, {"nodes": Outliers(out=dict.fromkeys(self.outliers, EJECTION))}
        return before != watch.found

    async def stop(self) -> None:
        """Stop the daemon gracefully; the next one starts when time passes."""
        self.has_to_restart = True
        kills_after, self.haproxy.kills_after = self.haproxy.kills_after, None
        await self.loop.parts.servers.hand_over()
        self.haproxy.kills_after = kills_after

    @property
    def _known(self) -> tuple[Running | None, Outcome | None]:
        return self.loop.parts.haproxy.running, self.loop.parts.decisions.outcome

    @property
    def _is_at_rest(self) -> bool:
        """True if the plan is empty and no weight changes with time."""
        weights, plan = self.loop.parts.weighting.weights, self.loop.parts.planner.planned.plan
        has_to_look = any(each.ramp.since or each.panic_mode.is_on for each in weights.values())
        return plan == Nothing() and not has_to_look

    def _skip_looks(self, until: float) -> None:
        """Skip regular observations of an unchanged HAProxy until the next event, except for the last one."""
        look = self.loop.parts.polls
        interval_s = max(SHORTEST_STEP_S, look.due_at - self.loop.now)
        look.due_at += max(0.0, until - look.due_at) // interval_s * interval_s


@dataclass
class World:
    """A cluster, and the balancers that follow it."""

    cluster: Cluster
    balancers: list[Balancer]

    async def pass_time(self, seconds: float) -> None:
        """Let time pass for all balancers."""
        for balancer in self.balancers:
            await balancer.pass_time(seconds)


class AtOnce(ThreadPoolExecutor):
    """Runs the work of threads in the loop. That is faster, and a seed always has the same result."""

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Run the work. The loop accepts its own kind of future too, which needs no wake-up by another thread."""
        future = asyncio.get_running_loop().create_future()
        future.set_result(fn(*args, **kwargs))
        return cast("Future[T]", future)


@cache
def _metrics() -> Metrics:
    """Return metrics shared by all balancers, because creating them takes long and no law depends on them."""
    return Metrics()


@asynccontextmanager
async def world(directory: Path, balancers: int, manner: Manner) -> AsyncIterator[World]:
    """Create a world without members."""
    asyncio.get_running_loop().set_default_executor(AtOnce())
    cluster = Cluster(declares=manner.is_declared)
    found = [
        new_balancer(directory / f"lb{number}", ZONES[number % len(ZONES)], cluster, manner)
        for number in range(balancers)
    ]
    try:
        yield World(cluster, found)
    finally:
        for balancer in found:
            await balancer.loop.parts.writer.close()


def new_balancer(folder: Path, zone: str, cluster: Cluster, manner: Manner) -> Balancer:
    folder.mkdir(parents=True)
    haproxy = SimulatedHAProxy(folder, cluster.failures)

    async def own_check(server: Server, _service: ServiceSettings) -> bool:
        return cluster.failures.keys().isdisjoint((server.name, member_of(server.name)))

    def begin(now: float) -> Loop:
        loop = Loop(
            folder,
            haproxy,
            manner.settings,
            manner.blueprint,
            now,
            min_servers=MIN_SERVERS,
            connect=directly,
            metrics=_metrics(),
            own_check=own_check,
        )
        haproxy.clock = loop.clock
        return loop

    return Balancer(folder.name, zone, haproxy, begin, cluster.outliers)
