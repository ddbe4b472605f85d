"""The machines of a history: plain nodes, Docker hosts and balancers. Each looks for the cluster in its own way."""

import re
from dataclasses import dataclass, field
from pathlib import Path

from rosterd.members.hosts import HostList, hosts_in, superseded_hosts, with_containers, with_superseded_marked
from rosterd.members.missing import DialResult, MissingMachines
from rosterd.model import MemberRecord, Snapshot
from rosterd.serf.host_lists import KEPT_S
from rosterd.settings import SerfSettings
from rosterd_node.hosts import listing, twins
from rosterd_node.hosts.agent import CHECK_INTERVAL_S
from rosterd_node.hosts.peers import Peers
from rosterd_node.member.membership import Member
from rosterd_node.serf_agent import REJOIN
from testbed.members import record
from tests.simulation.absences.gossip import Agent, Gossip
from tests.simulation.manner import PLAIN
from tests.simulation.world import Cluster, new_balancer

FIRST_PAUSE_S, LONGEST_PAUSE_S = map(float, re.findall(r"^\w+_PAUSE_S=(\d+)$", REJOIN.read_text(), re.MULTILINE))
SILENT_JOIN_S = 10.0
"""How long Serf waits for an address that does not answer."""
SEARCH_INTERVAL_S = SerfSettings().seed_interval_s


@dataclass(eq=False)
class Node:
    """A machine with a plain agent. One that does not `rejoin` has an agent that was started by 0.6.0."""

    name: str
    address: str
    key: str
    seeds: tuple[str, ...]
    rejoins: bool = True
    agent: Agent | None = None
    is_scrapped: bool = False
    _starts: int = 0
    _remembered: tuple[str, ...] = ()
    _next_at: float = 0.0
    _backoff_s: float = FIRST_PAUSE_S
    _untried: list[str] = field(default_factory=list)

    @property
    def tags(self) -> dict[str, str]:
        return {"node": self.name, "role": "backend"}

    @property
    def answers_checks(self) -> bool:
        return self.agent is not None

    def boot(self, gossip: Gossip) -> None:
        self._starts += 1
        contacts = (*self.seeds, *self._remembered) if self.key else self.seeds
        others = tuple(address for address in contacts if address != self.address)
        self.agent = Agent(f"{self.name}-{self.address}-{self._starts}", self.address, self.tags, self.key, others)
        self._next_at, self._untried = gossip.now + LONGEST_PAUSE_S, []
        gossip.start(self.agent)

    def stop(self, gossip: Gossip, *, is_graceful: bool) -> None:
        if self.agent is not None:
            self._remembered = tuple(each.address for each in self.agent.listed("alive") if each is not self.agent)
            (gossip.leave if is_graceful else gossip.kill)(self.agent)
            self.agent = None

    def search(self, gossip: Gossip, agent: Agent) -> None:
        """Do what `rejoin.sh` does now."""
        if not self.rejoins or gossip.now < self._next_at:
            return
        alive = agent.listed("alive")
        sees_balancer = any(each.tags["role"] == "balancer" for each in alive)
        if not self._untried and (agent.tags["role"] == "balancer" or not sees_balancer):
            self._untried = [seed for seed in self.seeds if all(each.address != seed for each in alive)]
        if not self._untried:
            self._next_at, self._backoff_s = gossip.now + LONGEST_PAUSE_S, FIRST_PAUSE_S
            return
        has_joined = gossip.join(agent, self._untried.pop(0))
        self._next_at = gossip.now + (0.0 if has_joined else SILENT_JOIN_S)
        if not self._untried:
            self._next_at += self._backoff_s
            self._backoff_s = min(2 * self._backoff_s, LONGEST_PAUSE_S)


@dataclass(eq=False)
class Host(Node):
    """A Docker host with one container."""

    admission: int = 1
    _peers: Peers = field(default_factory=lambda: Peers({}, 0.0))

    @property
    def tags(self) -> dict[str, str]:
        own = {listing.HOST: self.name, listing.LIST_PORT: "7948", twins.ADMISSION: str(self.admission)}
        return {"node": f"{self.name}-agent", "role": "registrar", **own}

    @property
    def answers_checks(self) -> bool:
        """A superseded host closes its ports. That counts where a balancer has kept a server longer than its list."""
        if self.agent is None:
            return False
        own = twins.Admission(self.admission, self.address)
        namesakes = (each for each in self.agent.listed("alive") if each.tags.get(listing.HOST) == self.name)
        return not any(twins.Admission(twins.number_in(each.tags), each.address).supersedes(own) for each in namesakes)

    def boot(self, gossip: Gossip) -> None:
        self._peers = Peers(self._peers.kinds, gossip.now)
        super().boot(gossip)
        assert self.agent is not None
        self.agent.retry_join, self._next_at = (), gossip.now

    def search(self, gossip: Gossip, agent: Agent) -> None:
        """Join the seeds and peers that are not alive, as a host's agent does."""
        if gossip.now < self._next_at:
            return
        self._next_at = gossip.now + CHECK_INTERVAL_S
        listed = agent.members.items()
        members = [Member(name, f"{each.agent.address}:7946", each.status, each.agent.tags) for name, each in listed]
        self._peers.see(members, gossip.now)
        peers = {endpoint.partition(":")[0] for endpoint in self._peers.kinds}
        for address in sorted({*self.seeds, *peers} - {each.address for each in agent.listed("alive")}):
            gossip.join(agent, address)


class Balancer(Node):
    """A machine with the daemon's loop and a simulated HAProxy."""

    def __init__(self, folder: Path, address: str, key: str, seeds: tuple[str, ...], *, rejoins: bool) -> None:
        super().__init__(folder.name, address, key, seeds, rejoins)
        self._checked = Cluster()
        self.daemon = new_balancer(folder, "a", self._checked, PLAIN)
        self.missing = MissingMachines()
        self._search_at = 0.0
        self._lists: dict[str, HostList] = {}
        self._host_seen_at: dict[str, float] = {}
        self._reported: Snapshot | None = None

    @property
    def tags(self) -> dict[str, str]:
        return {"node": self.name, "role": "balancer"}

    def boot(self, gossip: Gossip) -> None:
        super().boot(gossip)
        self.daemon.haproxy.restart()
        self.restart_daemon(gossip.now)

    def restart_daemon(self, now: float) -> None:
        """Start another daemon, which knows only what the last one has stored."""
        self.daemon.has_to_restart = True
        self.missing = MissingMachines(self.missing.machines.values())
        self._host_seen_at = dict.fromkeys(self._lists, now)
        self._reported = None

    def search(self, gossip: Gossip, agent: Agent) -> None:
        """Also do what the daemon's `MissingSearch` does now."""
        super().search(gossip, agent)
        if gossip.now < self._search_at:
            return
        self._search_at = gossip.now + SEARCH_INTERVAL_S
        self.missing.update_from(
            Snapshot(_records(agent), 0, agent.name.encode(), encrypted=bool(self.key)), gossip.now
        )
        for machine in self.missing.due(gossip.now):
            address = str(machine.endpoint[0])
            if gossip.answering(agent, address) is None:
                result = DialResult.SILENT
            else:
                result = DialResult.JOINED if gossip.join(agent, address) else DialResult.REFUSED
            self.missing.record_dial(machine.endpoint, result, gossip.now)

    async def follow(self, gossip: Gossip, servers_at: set[str]) -> None:
        """Bring the loop to the present time, and give it the agent's members. `servers_at` answer health checks."""
        await self.daemon.pass_time(gossip.now - self.daemon.loop.now)
        if self.agent is None:
            return
        records = self._with_containers(_records(self.agent), gossip.now)
        snapshot = Snapshot(records, 0, self.agent.name.encode())
        if snapshot != self._reported:
            self._reported = snapshot
            self.daemon.loop.members(*records, agent=snapshot.agent)
        self._checked.failures.clear()
        for name, address in self.server_addresses().items():
            if address not in servers_at or not gossip.reaches(self.address, address):
                self._checked.failures[name] = "L4CON"

    def server_addresses(self) -> dict[str, str]:
        """Return the address of each server in HAProxy."""
        return self.daemon.haproxy.addresses()

    def alive_containers(self) -> set[str]:
        """Return the addresses of the containers that are alive members, whether or not they pass their checks."""
        return {str(each.address) for each in self.daemon.loop.report().table.members() if each.is_listed}

    def _with_containers(self, records: tuple[MemberRecord, ...], now: float) -> tuple[MemberRecord, ...]:
        """Add the containers as `HostLists` does. A list arrives at once."""
        hosts = hosts_in(records)
        self._host_seen_at |= {host.key: now for host in hosts}
        kept = {key: each for key, each in self._lists.items() if now < self._host_seen_at[key] + KEPT_S}
        self._lists = with_superseded_marked(hosts, kept)
        superseded = superseded_hosts(hosts, self._lists)
        for host in hosts:
            if host.is_alive and host.key not in superseded:
                # A copy has the original's container, and a restored host a new one.
                run = "app" if host.admission_number % 2 else "restored"
                self._lists[host.key] = HostList({run: {"node": run, "role": "backend", "port": "61000"}})
        return with_containers(records, self._lists)


def _records(agent: Agent) -> tuple[MemberRecord, ...]:
    listed = agent.members.items()
    return tuple(record(name, each.agent.address, each.status, **each.agent.tags) for name, each in listed)
