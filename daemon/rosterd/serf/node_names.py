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

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, TypeAlias

from rosterd.errors import NodeUnknown
from rosterd.escaping import printable
from rosterd.members.hosts import host_of, hosts_in, matches_name
from rosterd.members.node_entries import STATE, WEIGHT, tag_of
from rosterd.members.validation import NAME, stripped_tags, valid_node
from rosterd.model import AdminState, MemberRecord, member_of

MAX_NAMES_SHOWN: Final = 20
"""Maximum number of names that the error for an unknown name lists."""

_ALIVE: Final = "alive"


@dataclass(frozen=True, slots=True)
class Weight:
    """The tag `weight` that a command asks for; None for no tag."""

    number: int | None

    @property
    def value(self) -> str:
        """Its word in a query, as that of a state."""
        return f"{WEIGHT}={self.text}"

    @property
    def text(self) -> str:
        return "" if self.number is None else str(self.number)


Wanted: TypeAlias = AdminState | Weight


@dataclass(frozen=True, slots=True)
class Node:
    """A member as the target of a command."""

    name: str
    """The Serf name."""
    node: str
    """The tag `node`, or else the Serf name."""
    status: str
    state: str
    """The tag `state`."""
    service_states: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The tags `state.SERVICE`, by service."""
    services: tuple[str, ...] = ()
    """The services that the command selects; empty for the whole node."""
    host_agent: str = ""
    """For a container, the Serf name of its host, which sets its state; empty for a node with an agent of its own."""
    weights: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The tags `weight` and `weight.SERVICE`."""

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

    @property
    def weight_tags(self) -> tuple[str, ...]:
        """The tags that hold the weight for the selected services."""
        return tuple(tag_of(WEIGHT, service) for service in self.services or [""])

    def shows(self, state: Wanted, services: tuple[str, ...]) -> bool:
        """Return whether the tags for these services have this state or weight; without services, the plain tag."""
        if isinstance(state, Weight):
            return all(self.weights.get(tag_of(WEIGHT, service), "") == state.text for service in services or [""])
        if not services:
            return self.state == state.value
        return all(self.service_states.get(service, AdminState.READY.value) == state.value for service in services)

    @property
    def is_alive(self) -> bool:
        return self.status == _ALIVE


def nodes_of(records: Iterable[MemberRecord]) -> tuple[Node, ...]:
    """Return the members whose name parses, in the order of their names."""
    records = tuple(records)
    hosts = hosts_in(records)
    nodes = []
    for record in records:
        name = _valid_name(record.name)
        if not name:
            continue
        host = host_of(record, hosts)
        state, service_states = _states(record)
        node = Node(
            name=name,
            node=valid_node(record) or name,
            status=printable(record.status),
            state=state,
            service_states=service_states,
            host_agent=host.agent if host else "",
            weights=_weights(record),
        )
        nodes.append(node)
    return tuple(sorted(nodes, key=lambda node: (node.node, node.name)))


def find(nodes: Sequence[Node], wanted: Iterable[str]) -> tuple[Node, ...]:
    """Return the node of each of these names, each once, with the services that are named with it.

    Raises:
        NodeUnknown: with a line for each name that no alive node has, or several.
    """
    found: dict[str, Node] = {}
    problems: list[str] = []
    for path in expand_short_names(nodes, wanted):
        name, *services = path.split("/")
        matching = [node for node in nodes if matches_name(name, node.name, node.node)]
        alive = [node for node in matching if node.is_alive]
        if len(alive) != 1:
            problems.append(_ambiguous(name, alive) if alive else _not_alive(name, matching, nodes))
            continue
        (node,) = alive
        if earlier := found.get(node.name):  # as in `drain web1/shop web1/blog`
            if bool(earlier.services) is not bool(services):
                problems.append(
                    f"{name} is given with a service and without: use a separate command for the whole node"
                )
            services = [*earlier.services, *services]
        found[node.name] = replace(node, services=tuple(dict.fromkeys(services)))
    if problems:
        raise NodeUnknown("\n".join(problems))
    return tuple(found.values())


def _ambiguous(name: str, alive: Sequence[Node]) -> str:
    """Return the error for a name that several alive nodes have, with a name for each that tells them apart."""
    are_nodes_distinct = len({node.node for node in alive}) == len(alive)
    unique_names = [node.node if are_nodes_distinct and node.node != name else node.name for node in alive]
    return f"{name!r} is the name of {len(alive)} alive nodes; {ambiguity_remedy(name, unique_names)}"


def _not_alive(name: str, matching: Sequence[Node], nodes: Sequence[Node]) -> str:
    """Return the error for a name that no alive node has; `matching` are the members that have it."""
    if matching:
        return "; ".join(f"{node} is {node.status}, and only an alive node can set its state" for node in matching)
    if any(member_of(name) in (node.name, node.node) for node in nodes):
        return one_port_refusal(name)
    return f"there is no node {name!r}; alive are: {_alive_names(nodes)}"


def ambiguity_remedy(name: str, unique_names: Sequence[str]) -> str:
    """Return the remedy for a name that several nodes have.

    One of them may have no other name, such as a machine whose clone has joined with the same tag `node`.
    """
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


def expand_short_names(nodes: Sequence[Node], wanted: Iterable[str]) -> list[str]:
    """Return the names with CONTAINER@HOST in the place of `@HOST` and of a unique CONTAINER. Others stay as given."""
    names: list[str] = []
    for path in wanted:
        name, slash, services = path.partition("/")
        matching = [node for node in nodes if node.is_alive and matches_name(name, node.name, node.node)]
        is_short = all(name not in (node.name, node.node) for node in matching)
        is_unambiguous = len(matching) == 1 or name.startswith("@")
        if matching and is_short and is_unambiguous:
            names += (f"{node.node}{slash}{services}" for node in matching)
        else:
            names.append(path)
    return names


def _alive_names(nodes: Sequence[Node]) -> str:
    names = list(dict.fromkeys(node.node for node in nodes if node.is_alive))
    shown = names[:MAX_NAMES_SHOWN]
    if len(names) > MAX_NAMES_SHOWN:
        shown.append(f"and {len(names) - MAX_NAMES_SHOWN} more")
    return ", ".join(shown)


def _valid_name(raw: bytes) -> str:
    text = raw.decode("ascii", "replace")
    return text if NAME.fullmatch(text) else ""


def _states(record: MemberRecord) -> tuple[str, Mapping[str, str]]:
    """Return the tag `state`, and the tags for single services."""
    tags = stripped_tags(record.tags)
    states = {printable(tag): printable(value.lower()) for tag, value in tags.items() if tag.startswith(b"state")}
    prefix = f"{STATE}."
    by_service = {tag.removeprefix(prefix): state for tag, state in states.items() if tag.startswith(prefix)}
    return states.get(STATE, AdminState.READY.value), by_service


def _weights(record: MemberRecord) -> Mapping[str, str]:
    tags = stripped_tags(record.tags).items()
    return {printable(tag): printable(value) for tag, value in tags if tag.startswith(WEIGHT.encode())}
