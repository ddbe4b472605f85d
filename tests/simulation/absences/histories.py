"""The faults of a history, and its law. The same seed always leads to the same history."""

import asyncio
import itertools
import random
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from rosterd.members.missing import DAY_S, SHOWN_S
from rosterd_node.agent_settings import read_settings
from rosterd_node.serf_agent import agent_config
from tests.simulation.absences.gossip import Agent, Gossip, Timeouts
from tests.simulation.absences.machines import Balancer, Host, Node
from tests.simulation.laws import LawBroken, serving
from tests.simulation.world import START_S, AtOnce

HEALED_WITHIN_S = 60.0
FAULTS = 8
PAUSES_S = (3.0, 20.0, 300.0, 2 * 3600.0, 9 * 3600.0, 21 * DAY_S)
EXACT_FOR_S = 60.0
"""For so long after a fault, time passes in seconds. Later steps grow, since little is left to happen."""


@dataclass(frozen=True, slots=True)
class Setup:
    """How the machines of a history were set up."""

    name: str
    key: str = "key"
    rejoins: bool = True
    hosts: int = 0


KEYED = Setup("with a gossip key")
KEYLESS = Setup("without a gossip key", key="")
UPGRADED = Setup("with agents that run since 0.6.0", rejoins=False)
WITH_HOSTS = Setup("with Docker hosts", hosts=2)
SETUPS = (KEYED, KEYLESS, UPGRADED, WITH_HOSTS)


def shipped_timeouts() -> Timeouts:
    config = agent_config(read_settings({"NODE": "a", "NODE_RUN": "/", "SERF_ROLE": "a"}), "a", ())
    texts = str(config["reconnect_timeout"]), str(config["tombstone_timeout"])
    return Timeouts(*(float(text[:-1]) * {"m": 60, "h": 3600}[text[-1]] for text in texts))


class History:
    """A cluster to which faults happen. `log` says which."""

    def __init__(self, directory: Path, setup: Setup, rng: random.Random, balancers: int) -> None:
        self.log: list[str] = []
        self.gossip = Gossip(shipped_timeouts(), rng, START_S)
        self._setup, self._rng = setup, rng
        self._addresses = (f"10.0.1.{number}" for number in itertools.count(1))
        self._seeds: tuple[str, ...] = ()
        self.balancers: list[Balancer] = []
        for number in range(balancers):  # each has the earlier ones as its seeds, as from a token
            folder, address = directory / f"lb{number}", f"10.0.0.{number + 1}"
            self.balancers.append(Balancer(folder, address, setup.key, self._seeds, rejoins=setup.rejoins))
            self._seeds += (address,)
        self.servers: list[Node] = [self._node(f"web{number}") for number in range(3)]
        for number in range(setup.hosts):
            self.servers.append(Host(f"host{number}", next(self._addresses), setup.key, self._seeds))
        for machine in self.machines:
            machine.boot(self.gossip)

    @property
    def machines(self) -> list[Node]:
        return [machine for machine in (*self.balancers, *self.servers) if not machine.is_scrapped]

    def _node(self, name: str) -> Node:
        return Node(name, next(self._addresses), self._setup.key, self._seeds, self._setup.rejoins)

    async def pass_time(self, seconds: float) -> None:
        began_at = self.gossip.now
        while (passed_s := self.gossip.now - began_at) < seconds:
            step_s = 1.0 if passed_s < EXACT_FOR_S else passed_s / 2
            self.gossip.advance(min(self.gossip.now + step_s, began_at + seconds))
            for machine in self.machines:
                if machine.agent is not None:
                    machine.search(self.gossip, machine.agent)
            running = {machine.address for machine in self.servers if machine.answers_checks}
            for balancer in self.balancers:
                await balancer.follow(self.gossip, running)

    # --- faults: each returns what it did -----------------------------------------------------------------------

    def cut(self) -> str:
        machine = self._rng.choice(self.machines)
        self.gossip.sides[machine.address] = len(self.log) + 2
        return f"{machine.name} loses its link"

    def split(self) -> str:
        half = self._rng.sample(self.machines, len(self.machines) // 2)
        self.gossip.sides = {machine.address: 1 for machine in half}
        return f"the network splits off {[machine.name for machine in half]}"

    def heal(self) -> str:
        self.gossip.sides = {}
        return "all links return"

    def stop(self) -> str:
        # No other machine looks for an agent of 0.6.0 that a balancer forgets in its own reboot.
        machine = self._rng.choice(self.machines if self._setup.rejoins else self.servers)
        is_graceful = self._rng.random() < 0.5
        machine.stop(self.gossip, is_graceful=is_graceful)
        return f"{machine.name} {'shuts down' if is_graceful else 'crashes'}"

    def boot(self) -> str:
        stopped = [machine for machine in self.machines if machine.agent is None]
        for machine in stopped:
            machine.rejoins = True  # the package was upgraded
            machine.boot(self.gossip)
        return f"{[machine.name for machine in stopped]} boot"

    def move(self) -> str:
        """A node reboots with a new address. A host is admitted there by `setup`."""
        machine = self._rng.choice([each for each in self.servers if not each.is_scrapped])
        machine.stop(self.gossip, is_graceful=self._rng.random() < 0.5)
        machine.address, machine.rejoins = next(self._addresses), True
        if isinstance(machine, Host):
            machine.admission = self._next_admission()
        machine.boot(self.gossip)
        return f"{machine.name} reboots at {machine.address}"

    def autoscale(self) -> str:
        """A node is scrapped without a leave, and another one starts."""
        old = self._rng.choice([each for each in self.servers if not (each.is_scrapped or isinstance(each, Host))])
        old.stop(self.gossip, is_graceful=False)
        old.is_scrapped = True
        new = self._node(f"web{len(self.servers)}")
        new.rejoins = True
        self.servers.append(new)
        new.boot(self.gossip)
        return f"{old.name} is scrapped, and {new.name} starts"

    def reuse_addresses(self) -> str:
        """Agents of another cluster get the addresses of scrapped machines that Serf has forgotten."""
        in_use = {each.agent.address for agent in self.gossip.running.values() for each in agent.members.values()}
        free = [each.address for each in self.servers if each.is_scrapped and each.address not in in_use]
        for address in free:
            key = self._setup.key and "another key"
            self.gossip.start(Agent(f"stranger-{address}", address, {"role": "backend"}, key))
        return f"strangers get {free}"

    def twin(self) -> str:
        """A host is restored or copied to a new address, whatever the old one does."""
        hosts = [each for each in self.servers if isinstance(each, Host)]
        if not hosts:
            return self.cut()
        name = self._rng.choice(hosts).name
        new = Host(name, next(self._addresses), self._setup.key, self._seeds, admission=self._next_admission())
        self.servers.append(new)
        new.boot(self.gossip)
        return f"a twin of {name} is admitted at {new.address}"

    def restart_daemon(self) -> str:
        balancer = self._rng.choice(self.balancers)
        balancer.restart_daemon(self.gossip.now)
        return f"the daemon of {balancer.name} restarts"

    def _next_admission(self) -> int:
        return 1 + max(each.admission for each in self.servers if isinstance(each, Host))

    def random_fault(self) -> Callable[[], str]:
        of_network = self.cut, self.cut, self.split, self.split, self.heal
        of_machines = self.stop, self.stop, self.boot, self.move, self.autoscale, self.reuse_addresses, self.twin
        return self._rng.choice((*of_network, *of_machines, self.restart_daemon))

    # --- the law ------------------------------------------------------------------------------------------------

    def living(self) -> set[str]:
        """Return the addresses that must serve. Of the hosts with one name, that is the one admitted last."""
        alive = [each for each in self.servers if each.agent is not None]
        alive.sort(key=lambda machine: machine.admission if isinstance(machine, Host) else 0)
        return set({machine.name: machine.address for machine in alive}.values())

    def check_living_serve(self) -> None:
        for balancer in self.balancers:
            addresses = balancer.server_addresses()
            served = {addresses[name] for name in serving(balancer.daemon)}
            if served != self.living():
                raise LawBroken(f"{balancer.name}: serves {sorted(served)} instead of {sorted(self.living())}")
            if superseded := balancer.alive_containers() - self.living():
                raise LawBroken(f"{balancer.name}: takes the containers at {sorted(superseded)} for members")
            assert balancer.agent is not None
            if strangers := [name for name in balancer.agent.members if name.startswith("stranger")]:
                raise LawBroken(f"{balancer.name}: has joined another cluster: {strangers}")
            shown = {each.node for each in balancer.missing.shown(self.gossip.now, DAY_S)}
            if back := shown & {machine.name for machine in self.machines}:
                raise LawBroken(f"{balancer.name}: calls living machines missing: {sorted(back)}")

    def check_warnings_have_ended(self) -> None:
        for balancer in self.balancers:
            if warned := [each.node for each in balancer.missing.shown(self.gossip.now, DAY_S) if each.is_warning]:
                raise LawBroken(f"{balancer.name}: still warns of {warned}")


def setup_of(seed: int) -> Setup:
    return SETUPS[seed % len(SETUPS)]


async def run_history(directory: Path, seed: int) -> float:
    """Run the history of a seed, and return its simulated seconds. LawBroken has the faults that led to it."""
    asyncio.get_running_loop().set_default_executor(AtOnce())
    rng = random.Random(seed)  # noqa: S311  no secret
    history = History(directory, setup_of(seed), rng, balancers=rng.randint(1, 3))
    try:
        await history.pass_time(10.0)
        for _ in range(FAULTS):
            fault, pause_s = history.random_fault(), rng.choice(PAUSES_S)
            history.log.append(f"{fault()}; {pause_s:g} s pass")
            await history.pass_time(pause_s)
        history.log += history.heal(), history.boot()
        await history.pass_time(HEALED_WITHIN_S)
        history.check_living_serve()
        await history.pass_time(SHOWN_S + DAY_S)
        history.check_living_serve()
        history.check_warnings_have_ended()
    except LawBroken as error:
        faults = "".join(f"\n  {line}" for line in history.log)
        raise LawBroken(f"history {seed}, {setup_of(seed).name}: {error}{faults}") from None
    finally:
        for balancer in history.balancers:
            await balancer.daemon.loop.parts.writer.close()
    return history.gossip.now - START_S
