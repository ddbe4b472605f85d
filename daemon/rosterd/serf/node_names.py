"""Finds a node by its tag `node` or its Serf name.

- Only alive members are found. A node that restarts is a new member, and the old one of its name lingers for hours.
- A name that several of them have is an error: members choose names and tags freely, and a wrong guess would leave a
  server in the traffic that an operator believes drained.
- A container of a Docker host is `CONTAINER@HOST`, or `CONTAINER` while no other alive node has that name. `@HOST` is
  all alive containers of the host.
- `NODE/SERVICE` is the node in one service alone, by its tag `state.SERVICE`; further services may follow.
- A member whose Serf name does not parse is never served, and is not found. Other fields that do not parse do not
  matter here: setting a state repairs an invalid one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from rosterd.errors import NodeUnknown
from rosterd.escaping import printable
from rosterd.members.hosts import host_of, hosts_in, is_meant
from rosterd.members.validation import NAME, stripped_tags, valid_node
from rosterd.model import AdminState, MemberRecord, member_of

SHOWN: Final = 20
"""Maximum number of names that the error for an unknown name lists."""

STATE: Final = "state"
"""The tag that takes a node out of service; `state.SERVICE` does so for one service."""

_ALIVE: Final = "alive"


@dataclass(frozen=True, slots=True)
class Node:
    """`name` is the Serf name, `node` the tag `node`; `state` and `service_states` are the tags `state[.SERVICE]`.

    `services` are those that the command selects; empty for the whole node. `host_agent` is the Serf name of the member
    that lists a container, and sets its state; empty for a node with an agent of its own.
    """

    name: str
    node: str
    status: str
    state: str
    service_states: Mapping[str, str] = field(default_factory=dict, hash=False)
    services: tuple[str, ...] = ()
    host_agent: str = ""

    def __str__(self) -> str:
        return self.path if self.node == self.name else f"{self.path} ({self.name})"

    @property
    def path(self) -> str:
        """The node with its selected services, as in `web1/shop`."""
        return "/".join((self.node, *self.services))

    @property
    def tags(self) -> tuple[str, ...]:
        """The tags that hold the state for the selected services."""
        return tuple(f"{STATE}.{service}" for service in self.services) or (STATE,)

    def shows(self, state: AdminState, services: tuple[str, ...]) -> bool:
        """Return whether the tags for these services have this state; without services, the plain tag."""
        ready = AdminState.READY.value
        found = [self.service_states.get(service, ready) for service in services] or [self.state]
        return all(each == state.value for each in found)

    @property
    def is_alive(self) -> bool:
        return self.status == _ALIVE


def nodes_of(records: Iterable[MemberRecord]) -> tuple[Node, ...]:
    """Return the members whose name parses, in the order of their names."""
    records = tuple(records)
    hosts, nodes = hosts_in(records), []
    for record in records:
        if name := _name(record.name):
            host = host_of(record, hosts)
            node = Node(name, valid_node(record) or name, printable(record.status), *_states(record))
            nodes.append(replace(node, host_agent=host.agent) if host else node)
    return tuple(sorted(nodes, key=lambda node: (node.node, node.name)))


def find(nodes: Sequence[Node], wanted: Iterable[str]) -> tuple[Node, ...]:
    """Return the node of each of these names, each once, with the services that are named with it.

    Raises:
        NodeUnknown: with a line for each name that no alive node has, or several.
    """
    found: dict[str, Node] = {}
    problems: list[str] = []
    for path in spelled_out(nodes, wanted):
        name, *services = path.split("/")
        meant = [node for node in nodes if is_meant(name, node.name, node.node)]
        alive = [node for node in meant if node.is_alive]
        if len(alive) == 1:
            before = found.get(alive[0].name)
            if before is not None and bool(before.services) is not bool(services):
                problems.append(
                    f"{name} is given with a service and without: use a separate command for the whole node"
                )
            meant_before = before.services if before else ()
            found[alive[0].name] = replace(alive[0], services=tuple(dict.fromkeys((*meant_before, *services))))
        elif alive:
            are_distinct = len({node.node for node in alive}) == len(alive)
            names = [node.node if are_distinct and node.node != name else node.name for node in alive]
            problems.append(f"{name!r} is the name of {len(alive)} alive nodes; {choice_among(name, names)}")
        elif meant:
            problems.append(
                "; ".join(f"{node} is {node.status}, and only an alive node can set its state" for node in meant)
            )
        elif any(member_of(name) in (node.name, node.node) for node in nodes):
            problems.append(one_port_refusal(name))
        else:
            problems.append(f"there is no node {name!r}; alive are: {_listed(nodes)}")
    if problems:
        raise NodeUnknown("\n".join(problems))
    return tuple(found.values())


def choice_among(name: str, unique_names: Sequence[str]) -> str:
    """Return the remedy for a name that several nodes have. One of them may have no other, as beside its clone."""
    others = ", ".join(each for each in unique_names if each != name)
    if name not in unique_names:
        return f"give one of these: {others}"
    return f"give {others}, or to reach the member {name} itself, first let {others} join with another --name"


def one_port_refusal(name: str) -> str:
    """Return the error for a command that was given one server of a range."""
    return (
        f"{name!r} names one port, and the command takes a machine with all of its ports: give {member_of(name)}, "
        "or use `set server` on HAProxy's socket"
    )


def spelled_out(nodes: Sequence[Node], wanted: Iterable[str]) -> list[str]:
    """Return the names with CONTAINER@HOST in the place of `@HOST` and of a unique CONTAINER. Others stay as given."""
    names: list[str] = []
    for path in wanted:
        name, slash, services = path.partition("/")
        meant = [node for node in nodes if node.is_alive and is_meant(name, node.name, node.node)]
        is_short = all(name not in (node.name, node.node) for node in meant)
        if meant and is_short and (len(meant) == 1 or name.startswith("@")):
            names += (f"{node.node}{slash}{services}" for node in meant)
        else:
            names.append(path)
    return names


def _listed(nodes: Sequence[Node]) -> str:
    names = list(dict.fromkeys(node.node for node in nodes if node.is_alive))
    more = [f"and {len(names) - SHOWN} more"] if len(names) > SHOWN else []
    return ", ".join([*names[:SHOWN], *more])


def _name(raw: bytes) -> str:
    text = raw.decode("ascii", "replace")
    return text if NAME.fullmatch(text) else ""


def _states(record: MemberRecord) -> tuple[str, Mapping[str, str]]:
    """Return the tag `state`, and the tags for single services."""
    tags = stripped_tags(record.tags)
    states = {printable(tag): printable(value.lower()) for tag, value in tags.items() if tag.startswith(b"state")}
    of_services = {tag.removeprefix(f"{STATE}."): state for tag, state in states.items() if tag.startswith(f"{STATE}.")}
    return states.get(STATE, AdminState.READY.value), of_services
