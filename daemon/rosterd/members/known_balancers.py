"""The balancers that a template names, which include those that have left or failed. Pure.

A balancer that restarts gets its stick tables back only from peers that still name it, so an absent one is kept. It
goes when an operator forgets it, or when another member takes its place.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Final

from rosterd.members.table import BALANCER_ROLE, UNKNOWN_BALANCERS, Table, recency
from rosterd.model import Address, Balancer, Balancers, Entry, Member, Status

MAX_KEPT: Final = 16
"""Bounds what a member can add by joining under ever new names. The one that has been absent longest goes first."""


@dataclass(frozen=True, slots=True)
class Agent:
    """A balancer's agent. `member` is its Serf name, which may have a new suffix at each start."""

    node: str
    member: str
    address: Address
    gossip_port: int


@dataclass(frozen=True, slots=True)
class KnownBalancers:
    this: Agent | None = None
    alive: tuple[Agent, ...] = ()
    """The other balancers that are alive."""
    kept: tuple[Agent, ...] = ()
    """The absent ones, the latest first."""
    failed: frozenset[str] = frozenset()
    """The Serf names that were listed as failed. Serf lists them for a day, and a dropped one must not return."""

    def for_template(self) -> Balancers:
        """Return the values of the variables `balancer` and `balancers`."""
        this = Balancer(self.this.node, self.this.address) if self.this else UNKNOWN_BALANCERS.this
        alive = (Balancer(each.node, each.address) for each in self.alive)
        return Balancers(this, _by_name([*alive, *self.absent]))

    @property
    def absent(self) -> tuple[Balancer, ...]:
        """The kept balancers as a template gets them."""
        return _by_name(Balancer(each.node, each.address, is_alive=False) for each in self.kept)

    def without(self, name: str) -> KnownBalancers:
        """Return these balancers without the absent one that has this name, as a node or in Serf."""
        return replace(self, kept=tuple(each for each in self.kept if name not in (each.node, each.member)))


def updated(known: KnownBalancers, entries: Iterable[Entry], table: Table, own: Entry | None) -> KnownBalancers:
    """Return the balancers after a reply of the agent, whose own member is `own`.

    `entries` include all balancers of the `table`. One that had left before it was known is not added.
    """
    newest_first = sorted(entries, key=recency, reverse=True)
    alive = list(_agents(each for each in newest_first if each.status is Status.ALIVE))
    failed = list(_agents(each for each in newest_first if each.status is Status.FAILED))
    this = _this(own, alive)
    present = [this, *alive] if this else alive
    newly_failed = [each for each in failed if each.member not in known.failed]
    candidates = _first_of_each_node([*known.alive, *known.kept, *newly_failed])
    kept = [each for each in candidates if not _is_replaced(each, present, table)]
    others = [each for each in _first_of_each_node(present) if each is not this]
    return KnownBalancers(this, tuple(others), tuple(kept[:MAX_KEPT]), frozenset(each.member for each in failed))


def with_absent(balancers: Balancers, absent: Iterable[Balancer]) -> Balancers:
    """Return the alive balancers with these absent ones."""
    alive = (each for each in balancers.others if each.is_alive)
    by_name = {each.name: each for each in (*absent, *alive)}
    return replace(balancers, others=_by_name(by_name.values()))


def _agents(entries: Iterable[Entry]) -> Iterator[Agent]:
    for entry in entries:
        if isinstance(entry.subject, Member) and entry.subject.role == BALANCER_ROLE and entry.record:
            yield Agent(entry.node, entry.name, entry.subject.address, entry.record.port)


def _this(own: Entry | None, alive: Iterable[Agent]) -> Agent | None:
    """Return the local agent, even while it leaves. If that is no balancer, return one at its address."""
    if own is None or not isinstance(own.subject, Member):
        return None
    neighbours = (each for each in alive if each.address == own.subject.address)
    return next(_agents([own]), None) or next(neighbours, None)


def _first_of_each_node(agents: Iterable[Agent]) -> list[Agent]:
    by_node: dict[str, Agent] = {}
    for agent in agents:
        by_node.setdefault(agent.node, agent)
    return list(by_node.values())


def _is_replaced(agent: Agent, present: Iterable[Agent], table: Table) -> bool:
    """Return whether a balancer has the agent's name or address, or any member its address and gossip port.

    The port counts since a balancer's machine may run other agents, as each Docker host does.
    """
    if any(each.node == agent.node or each.address == agent.address for each in present):
        return True
    records = (table.entries[name].record for name in table.alive_at.get(agent.address, ()))
    return any(each and not each.is_listed and each.port == agent.gossip_port for each in records)


def _by_name(balancers: Iterable[Balancer]) -> tuple[Balancer, ...]:
    return tuple(sorted(balancers, key=attrgetter("name")))
