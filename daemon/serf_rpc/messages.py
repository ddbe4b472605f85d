"""What the wire makes of the agent's bytes: a reply to a command, or a record of a subscription. No I/O, no clock."""

from dataclasses import dataclass
from typing import TypeAlias

from serf_rpc.requests import Command
from serf_rpc.values import (
    Coordinate,
    KeyReport,
    LogLine,
    Member,
    MemberEvent,
    QueryAck,
    QueryAnswer,
    QueryEvent,
    Stats,
    UserEvent,
)


@dataclass(frozen=True, slots=True)
class Accepted:
    """The agent did what `command` asked; the reply holds nothing else."""

    command: Command


@dataclass(frozen=True, slots=True)
class Refused:
    """The agent answered `command` with an error: `reason` is its text, printable and bounded.

    `keys` is what the nodes said, for a command about keys alone.
    """

    command: Command
    reason: str
    keys: KeyReport | None = None


@dataclass(frozen=True, slots=True)
class Members:
    """Members in the order of the reply, which Serf does not keep from one reply to the next."""

    records: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class Joined:
    """The agent joined; `reached` is how many of the given addresses answered."""

    reached: int


@dataclass(frozen=True, slots=True)
class Located:
    """The coordinate of a member, None where the agent knows none."""

    coordinate: Coordinate | None


@dataclass(frozen=True, slots=True)
class RecordSkipped:
    """A record whose content is of no use.

    It is an event (STREAM) or a log line (MONITOR) that was not to be read, or names no member (QUERY).
    """

    subscription: Command


@dataclass(frozen=True, slots=True)
class QueryEnded:
    """The time of a query is over; nothing more comes for it."""


Reply: TypeAlias = Accepted | Refused | Stats | Members | Joined | Located | KeyReport
Record: TypeAlias = RecordSkipped | MemberEvent | UserEvent | QueryEvent | LogLine | QueryAck | QueryAnswer | QueryEnded
Message: TypeAlias = Reply | Record
