"""What the agent answers and sends, as frozen values. No I/O, no clock.

Names, tags, statuses and log lines are chosen by members and need not be UTF-8. Fields called `raw_…` hold the bytes as
they came; the properties beside them give text, in which a byte that is not UTF-8 is a lone surrogate
(`surrogateescape`). Such text can be given back to every command, and the agent gets the same bytes.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple, TypeAlias

Raw: TypeAlias = Mapping[object, object]


def text_of(raw: bytes) -> str:
    """Return bytes as text, without loss."""
    return raw.decode("utf-8", "surrogateescape")


@dataclass(frozen=True, slots=True)
class Versions:
    """The versions of gossip (`protocol`) and of Serf's messages (`delegate`) that a member speaks."""

    protocol_min: int
    protocol_max: int
    protocol: int
    delegate_min: int
    delegate_max: int
    delegate: int


NO_VERSIONS = Versions(0, 0, 0, 0, 0, 0)


class Member(NamedTuple):
    """One member of the cluster. A tuple, as ten thousand of them are made at a time, four times as fast.

    `raw_address` has 4 or 16 bytes and is empty where the agent has none; `port` is the gossip port.
    """

    raw_name: bytes
    raw_address: bytes
    port: int
    raw_tags: Mapping[bytes, bytes]
    raw_status: bytes
    versions: Versions = NO_VERSIONS

    @property
    def name(self) -> str:
        """The name, unique in the cluster."""
        return text_of(self.raw_name)

    @property
    def address(self) -> IPv4Address | IPv6Address | None:
        """Where the member gossips; None where the agent does not say."""
        if len(self.raw_address) == 4:
            return IPv4Address(self.raw_address)
        return IPv6Address(self.raw_address) if len(self.raw_address) == 16 else None

    @property
    def tags(self) -> dict[str, str]:
        """The tags."""
        return {text_of(key): text_of(value) for key, value in self.raw_tags.items()}

    @property
    def status(self) -> str:
        """One of `alive`, `leaving`, `left`, `failed`; `none` is possible too."""
        return text_of(self.raw_status)


@dataclass(frozen=True, slots=True)
class Stats:
    """The agent's counters.

    `mark` differs whenever the member table may differ: compare it, nothing else. `counts` are, as text, the numbers of
    all members, of failed ones and of those that have left. `health_score` is 0 (healthy) to 7.
    `raw_agent` is the name of the agent's own member. `encrypted` is None where the agent does not say whether gossip
    is encrypted.
    """

    mark: tuple[bytes, ...]
    health_score: int
    raw_agent: bytes
    encrypted: bool | None
    raw_sections: Raw = field(default_factory=dict, compare=False, repr=False)

    @property
    def counts(self) -> tuple[bytes, ...]:
        """The counters of members, as text."""
        return self.mark[1:4]

    @property
    def agent(self) -> str:
        """The name of the agent's own member."""
        return text_of(self.raw_agent)

    @property
    def sections(self) -> dict[str, dict[str, str]]:
        """All counters: `agent`, `runtime`, `serf`, `tags`, `event_queue`, `query_queue`, each with its own keys."""
        return {
            text_of(name): {text_of(key): text_of(value) for key, value in section.items() if isinstance(value, bytes)}
            for name, section in self.raw_sections.items()
            if isinstance(name, bytes) and isinstance(section, dict)
        }


@dataclass(frozen=True, slots=True)
class Coordinate:
    """A place in the network, in seconds: the distance of two is close to their round-trip time."""

    vector: tuple[float, ...]
    error: float
    adjustment: float
    height: float

    def distance_to(self, other: Coordinate) -> float:
        """Return the estimated round-trip time in seconds, as Serf's own `rtt` command does.

        Raises:
            ValueError: the coordinates have different dimensions.
        """
        raw = math.dist(self.vector, other.vector) + self.height + other.height
        adjusted = raw + self.adjustment + other.adjustment
        return adjusted if adjusted > 0.0 else raw


@dataclass(frozen=True, slots=True)
class KeyReport:
    """What the nodes of the cluster answered to a command about gossip keys.

    `keys` has each installed key with the number of nodes that have it, for `list-keys` alone. `messages` has the words
    of nodes that said something, by their names. Of `nodes` nodes `responses` answered, `errors` of them with an error.
    """

    keys: Mapping[str, int]
    messages: Mapping[str, str]
    nodes: int
    responses: int
    errors: int


# --- events ------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class MemberEvent:
    """Members joined, left, failed, changed their tags or were forgotten.

    `event` is `member-join`, `member-leave`, `member-failed`, `member-update` or `member-reap`. The agent collects such
    events for a second or longer, drops what cancels out, and loses events of a slow reader: `members` is the truth.
    """

    event: str
    members: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class UserEvent:
    """A user event. `ltime` is its Lamport time; `coalesce` is True where the newest of a name replaces older ones."""

    name: str
    payload: bytes
    coalesce: bool
    ltime: int


@dataclass(frozen=True, slots=True)
class QueryEvent:
    """A query that came to the agent. `id` is for the answer; the agent does not say which node sent the query."""

    id: int
    name: str
    payload: bytes
    ltime: int


Event: TypeAlias = MemberEvent | UserEvent | QueryEvent


@dataclass(frozen=True, slots=True)
class LogLine:
    """A line of the agent's log, without its newline. It quotes names that every member may choose."""

    text: str


@dataclass(frozen=True, slots=True)
class QueryAck:
    """A query reached the member `raw_sender`, which says so before any handler sees the query."""

    raw_sender: bytes

    @property
    def sender(self) -> str:
        """The member's name."""
        return text_of(self.raw_sender)


@dataclass(frozen=True, slots=True)
class QueryAnswer:
    """A handler of the member `raw_sender` answered a query. Every member can forge this: compare with `members`."""

    raw_sender: bytes
    payload: bytes

    @property
    def sender(self) -> str:
        """The member's name."""
        return text_of(self.raw_sender)
