"""Members: the agent's records, the validated entries of the member table, and what balancers report."""

from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import IPv4Address, IPv6Address
from typing import Final, NamedTuple, TypeAlias

Address: TypeAlias = IPv4Address | IPv6Address

Endpoint: TypeAlias = tuple[Address, int]
"""An address and a port."""


class MemberRecord(NamedTuple):
    """One member as the agent's `members` reply gives it: raw, untrusted, possibly not UTF-8.

    A tuple, since ten thousand of them may be made at once, in a fourth of the time that other values take.

    Source: Serf RPC `members`. `address` is 4 or 16 bytes, `port` the gossip port (not the service's).
    """

    name: bytes
    address: bytes
    port: int
    tags: Mapping[bytes, bytes]
    status: bytes

    @property
    def is_listed(self) -> bool:
        """True for a container from a host's list, which has no agent of its own: see `members/hosts.py`."""
        return self.port == 0 and b"registrar.host" in self.tags


class HostProblem(NamedTuple):
    """What is wrong on a Docker host; `container` is empty if it concerns the whole host."""

    host: str
    text: str
    container: str = ""
    crashes: int = 0
    """How often the container has crashed, if that is the problem."""


class MissingNode(NamedTuple):
    """A machine that failed without leaving, at the Unix time `since`, and is neither back nor replaced.

    It `refuses` if its gossip port takes connections, but a join fails.
    """

    node: str
    address: Address
    since: float
    refuses: bool
    is_warning: bool


@dataclass(frozen=True, slots=True)
class BlockedUdp:
    """The members that the local agent reaches by TCP alone, and the gossip ports of both sides."""

    members: tuple[str, ...]
    ports: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The agent's whole member table at one moment, with the agent's own health.

    `health_score` is 0 (healthy) to 7, the worst. `agent` is the name of the agent's own member. `encrypted` is whether
    gossip is encrypted, None if the agent does not report it. Source: `members` and `stats` over RPC.

    `expects_no_server` is true if the cluster's only Docker host has said that no container is meant to run.
    """

    records: tuple[MemberRecord, ...]
    health_score: int
    agent: bytes = b""
    encrypted: bool | None = None
    expects_no_server: bool = False
    host_problems: tuple[HostProblem, ...] = ()
    blocked_udp: BlockedUdp | None = None


class Status(Enum):
    """The status of a member. The first four are Serf's, `unseen` is rosterd's own."""

    ALIVE = "alive"
    LEAVING = "leaving"
    LEFT = "left"
    FAILED = "failed"
    UNSEEN = "unseen"
    """The agent does not list the member, although HAProxy serves it or it was alive a moment ago. An agent that has
    just restarted lists only itself, so this is no reason to remove a server: it is held like that of a failed one."""


class AdminState(Enum):
    """The state that an operator sets, with the tag `state` or on HAProxy; also the configured state of a server."""

    READY = "ready"
    DRAIN = "drain"
    MAINT = "maint"


_FURTHER_OUT: Final = (AdminState.READY, AdminState.DRAIN, AdminState.MAINT)
"""The states, from least to most restrictive."""


def _further_out(one: AdminState, other: AdminState) -> AdminState:
    return max(one, other, key=_FURTHER_OUT.index)


@dataclass(frozen=True, slots=True)
class ServiceTags:
    """Port, weight and state of a member in one service; None if the member leaves a value to the service."""

    port: int | None
    weight: int | None
    state: AdminState
    port_count: int | None = None


@dataclass(frozen=True, slots=True)
class Member:
    """A member whose fields have all been validated.

    `node` is the name that people use. `role` is the tag by which a service usually matches members. `port` and
    `weight` are None if the member leaves them to the service. `service_tags` has the tags for single services, such as
    `port.shop`, by the name of the service. `is_listed` is that of its record.
    """

    name: str
    node: str
    address: Address
    role: str | None
    port: int | None
    weight: int | None
    state: AdminState
    tags: Mapping[str, str]
    service_tags: Mapping[str, ServiceTags] = field(default_factory=dict)
    is_listed: bool = False
    port_count: int | None = None
    """How many ports it serves on, beginning with `port`; None without that tag, and for a container."""

    def tags_for(self, *names: str) -> ServiceTags:
        """Return the values for one service: the tags for its names take precedence, in order, over the plain ones.

        Of two states the more restrictive counts: a drained node drains in all services.
        """
        tags = ServiceTags(self.port, self.weight, self.state)
        for name in reversed(names):
            if own := self.service_tags.get(name):
                tags = ServiceTags(
                    tags.port if own.port is None else own.port,
                    tags.weight if own.weight is None else own.weight,
                    _further_out(own.state, tags.state),
                )
        return tags

    def stray_states(self, services: Container[str]) -> list[str]:
        """Return the `state.NAME=STATE` tags that have no effect because NAME is not a service, as after a rename."""
        found = self.service_tags.items() if self.state is AdminState.READY else ()
        out = ((name, tags.state) for name, tags in found if tags.state is not AdminState.READY)
        return [f"state.{name}={state.value}" for name, state in out if name not in services]


@dataclass(frozen=True, slots=True)
class Balancer:
    name: str
    address: Address
    is_alive: bool = True
    """False for one that the template keeps although it has left or failed."""


@dataclass(frozen=True, slots=True)
class Balancers:
    """This balancer, and the others ordered by name."""

    this: Balancer
    others: tuple[Balancer, ...]


@dataclass(frozen=True, slots=True)
class Quarantined:
    """A member that does not parse: `name` is printable, `reason` names the field and the cause.

    `address` is None if that is what does not parse, and `node` is empty without a valid tag `node`. `states` has the
    valid tags `state.SERVICE` by the name of the service, and the plain one, for all services, by an empty name.
    """

    name: str
    reason: str
    address: Address | None = None
    node: str = ""
    states: Mapping[str, AdminState] = field(default_factory=dict)

    def state_for(self, service: str) -> AdminState:
        """Return the state in a service, as for a valid member."""
        return _further_out(self.states.get(service, AdminState.READY), self.states.get("", AdminState.READY))


@dataclass(frozen=True, slots=True)
class Entry:
    """One row of the member table.

    `since` is when `status` was first seen. `subject` is the parsed `record`; both are None for an inherited server, of
    which only the name is known. `unfit_since` is when the member ceased to parse, None while it parses.
    """

    name: str
    status: Status
    since: float
    record: MemberRecord | None
    subject: Member | Quarantined | None
    unfit_since: float | None = None

    @property
    def node(self) -> str:
        """The name that people use: the tag `node` if it is valid, else the member's own name."""
        return (self.subject.node if self.subject else "") or self.name


class Transition(Enum):
    """The change of a member between two tables: Serf's events, `leaving`, and rosterd's own.

    `returned`: alive again. `unseen`: no longer listed, without having left. `quarantined`: does not parse.
    """

    JOINED = "joined"
    RETURNED = "returned"
    LEAVING = "leaving"
    LEFT = "left"
    FAILED = "failed"
    UNSEEN = "unseen"
    UPDATED = "updated"
    REAPED = "reaped"
    QUARANTINED = "quarantined"


@dataclass(frozen=True, slots=True)
class Change:
    """One difference between two member tables; `detail` is for people (`weight 100 to 10`) and may be empty."""

    transition: Transition
    name: str
    node: str
    detail: str


@dataclass(frozen=True, slots=True)
class Applied:
    """The last whole folder of `rosterd apply`: the digest of its files, the Unix time, and the user."""

    digest: str
    at: int
    by: str


@dataclass(frozen=True, slots=True)
class BalancerState:
    """The state of one balancer. Source: the `Report` of its daemon, or its answer to a Serf query.

    `haproxy` is HAProxy's version, empty while it does not answer. `members` is the number of members that are alive.
    `servers_digest` is equal on balancers that serve the same servers, and `digests` has one for each service; both
    are empty while they are not known. `serving_for_s` is the time since the last change. `is_cut` is true if the
    answer had no room for the digests of the last services, in the order of their names.
    """

    version: str
    haproxy: str
    is_ready: bool
    members: int
    servers_digest: str
    digests: Mapping[str, str]
    serving_for_s: float
    is_cut: bool = False
    routes_digest: str = ""
    """Equal on balancers that give each declared route in use to the same service; empty if none can be declared."""
    acme_thumbprint: str = ""
    rules_digest: str = ""
    """Equal on balancers whose services have the same rules; empty while it starts."""
    missing_sets: tuple[str, ...] = ()
    """The first of the rule sets that members name, and that its settings lack."""
    settings_digest: str = ""
    applied: Applied | None = None
    has_rejected_edit: bool = False

    def covers(self, service: str) -> bool:
        """Return whether `digests` is authoritative for this service, even if it has no entry."""
        return not self.is_cut or service <= max(self.digests, default="")


@dataclass(frozen=True, slots=True)
class ServerUse:
    """The verdicts of one balancer on one node. `serf/queries/server_use_query.py` has the meaning of each field."""

    serves: bool
    sessions: int
    not_idle: str = ""
    unhealthy: str = ""
    not_back: str = ""
    checked_s: float = 0.0
    services: int = 0
    slow_start_s: float = 0.0
    check_status: int = 0
    uncounted: bool = False
