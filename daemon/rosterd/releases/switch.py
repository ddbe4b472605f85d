"""Who gets the requests of a service while it is being deployed. Pure.

One version serves at a time. The other stays up with weight 0, and answers the reads that the first one fails; the
template's fragment `fallback` has the keys of the map for that. Before the switch and after a rollback, the new version
answers for missing files, since another balancer may have served one of its pages a moment ago.

A version is set aside only while the other has a server that may be up. So no state of a deploy causes an outage.
The exception is an app that may run only once: its requests are held, for as long as its deploy shows signs of life.

A deploy *in place* changes what is behind a site, and moves no request. The same servers are the old version before
that change, and the new one after it. Phase READY is the gap between the two, in which nothing counts.
"""

from base64 import urlsafe_b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum
from hashlib import blake2b
from itertools import cycle
from typing import Final

from rosterd.model import AdminState, Member, RunningServer, ServerKey
from rosterd.releases.routes import ID, NO_RESPONSE, is_error
from rosterd.services.route_map import FALLBACK, PROBE, SWITCH, TRIAL, USES, Entry
from rosterd.services.steering import NO_STEERING, Steering
from rosterd_node.shared.tags import REGISTRAR

IDENTITY_LENGTH: Final = 4
MAX_REPLICAS: Final = 64
"""The identities of both versions have to fit into one Serf query."""
MAX_CLOSED: Final = 12


class Phase(IntEnum):
    """A deploy only moves forward in this order, so a late message changes nothing."""

    STARTING = 0
    """The old version serves. Any server that joins is set aside."""
    READY = 1
    """The same, and the new version answers for missing files."""
    WARMING = 2
    """Both serve, during the slow start of the new version."""
    SWITCHED = 3
    KEPT = 4
    """The new version stays, and the old one finishes its requests."""
    UNDONE = 5
    """The old version serves again."""
    DROPPED = 6
    """The same, and the new version finishes its requests."""
    OVER = 7


_WITH_FALLBACK: Final = (Phase.READY, Phase.WARMING, Phase.SWITCHED, Phase.UNDONE)
ON_TRIAL: Final = (Phase.WARMING, Phase.SWITCHED)


class Side(Enum):
    OLD = "old"
    NEW = "new"
    OTHER = "other"
    """A server of the same service that this deploy leaves alone."""


@dataclass(frozen=True, slots=True)
class Switch:
    """A deploy as the balancers know it.

    `name` is the Compose project and service. `old` and `new` are identities of members. `holder` names the run of
    `rosterd-deploy` that has the lock, and is empty once it has given the lock up; `owner` describes it for people.
    """

    id: str
    name: str
    holder: str
    owner: str
    phase: Phase = Phase.STARTING
    old: frozenset[str] = frozenset()
    new: frozenset[str] = frozenset()
    falls_back: bool = True
    is_watched: bool = True
    holds_requests: bool = False
    """The old version stops before the new one starts, and requests wait meanwhile."""
    is_rollback: bool = False
    watch_s: int = 0
    """The limit of the watch; 0 for the default."""
    closes: frozenset[str] = frozenset()
    """The `mark_of` each path that the release closes on purpose, with all below it."""
    is_in_place: bool = False
    has_passed: bool = False
    """Its watch is over, and it only awaits the rest of its project."""
    awaits_requests: bool = False
    """The balancers note the requests that run when they first hear this, and report how many of those are left."""

    def allows(self, path: str, status: int) -> bool:
        """Return whether the user has decided that the new version may answer so."""
        if self.is_rollback:
            return NO_RESPONSE < status < 500
        if is_error(status) or not self.closes:
            return False
        segments = path.split("/")
        return any(mark_of("/".join(segments[: end + 1])) in self.closes for end in range(len(segments)))

    def side_of(self, member: str, present_before: frozenset[str]) -> Side:
        """Until the new members are known, each one counts that was not `present_before` the deploy."""
        if self.is_in_place:
            if Phase.READY <= self.phase <= Phase.UNDONE:
                return Side.NEW if member in self.new else Side.OTHER
            return Side.OLD if member in self.old else Side.OTHER
        if member in self.old:
            return Side.OLD
        is_new = member in self.new if self.new else member not in present_before
        return Side.NEW if is_new else Side.OTHER


def identity_of(member: Member) -> str:
    """Return a short name for a member that outlives restarts of its agent, and differs between hosts."""
    is_named_with_host = "@" in member.node
    host = "" if is_named_with_host else member.tags.get(REGISTRAR, "").partition("/")[0]
    return _digest(f"{member.node} {host}")


def mark_of(path: str) -> str:
    """Return a short name for the route of a path, since a query has no room for paths."""
    return _digest(ID.sub("/*", path.partition("?")[0]).rstrip("/"))


def _digest(text: str) -> str:
    return urlsafe_b64encode(blake2b(text.encode(), digest_size=3).digest()).decode()


@dataclass(frozen=True, slots=True)
class Seat:
    """A member in a service. `server` is None until HAProxy has it; `is_ready` is false if it is drained."""

    name: str
    side: Side
    server: RunningServer | None
    is_ready: bool = True

    @property
    def is_up(self) -> bool:
        return self.is_ready and self.server is not None and self.server.up and self.server.checked

    @property
    def may_be_up(self) -> bool:
        return self.is_ready and (self.server is None or self.server.up or self.server.is_untried)

    @property
    def can_stand_in(self) -> bool:
        """No check runs in maintenance, which is how a service with sticky cookies sets a server aside."""
        return self.is_ready and self.server is not None and (self.server.up or self.server.may_return)


def idle_side(phase: Phase) -> Side | None:
    """Return the version that gets no requests of its own in a phase."""
    if phase in (Phase.WARMING, Phase.OVER):
        return None
    return Side.OLD if phase in (Phase.SWITCHED, Phase.KEPT) else Side.NEW


def set_aside(phase: Phase, service: str, seats: Sequence[Seat], *, has_cookies: bool) -> Steering:
    """Return the servers of a service that get no requests of their own."""
    idle = idle_side(phase)
    if not any(seat.may_be_up for seat in seats if seat.side is not idle):
        return NO_STEERING
    # A cookie reaches a server with weight 0. No client has that of a new one yet, which needs its checks.
    state = AdminState.MAINT if has_cookies and phase > Phase.READY else AdminState.DRAIN
    return Steering({(service, seat.name): state for seat in seats if seat.side is idle})


def hold(phase: Phase, service: str, seats: Sequence[Seat]) -> Steering:
    """Return the servers that get no requests although no other one can take them, which makes the requests wait."""
    if phase not in (Phase.STARTING, Phase.READY, Phase.UNDONE, Phase.DROPPED):
        return NO_STEERING
    return Steering({(service, seat.name): AdminState.DRAIN for seat in seats if seat.side is not Side.OTHER})


def keep_aside(removed: Mapping[ServerKey, AdminState], service: str, seats: Sequence[Seat]) -> Steering:
    """Return the servers whose containers a finished deploy has removed. Their members leave a moment later."""
    if not any(seat.may_be_up for seat in seats if (service, seat.name) not in removed):
        return NO_STEERING
    return Steering({key: state for key, state in removed.items() if key[0] == service})


def bring_back(phase: Phase, service: str, seats: Sequence[Seat]) -> Steering:
    """Return the servers of a service that a rollback gives their requests again."""
    if phase not in (Phase.UNDONE, Phase.DROPPED):
        return NO_STEERING
    return Steering(returning=frozenset((service, seat.name) for seat in seats if seat.side is Side.OLD))


def fall_back(phase: Phase, service: str, seats: Sequence[Seat]) -> Steering:
    """Return the entries of the map by which each version answers in place of the other."""
    if phase is Phase.STARTING:
        return NO_STEERING
    if phase not in _WITH_FALLBACK:
        return Steering(entries=((f"{service}{SWITCH}", "/off"),))
    old = [seat for seat in seats if seat.side is not Side.NEW]
    new = [seat for seat in seats if seat.side is Side.NEW]
    entries = (
        *_stand_ins(service, [0, *_ids(new)], "old", [seat for seat in old if seat.side is Side.OLD]),
        *_stand_ins(service, _ids(old), "new", new),
        (f"{USES}switch", "/"),
        (f"{service}{SWITCH}", "/on"),
    )
    return Steering(entries=entries)


def count_routes(service: str) -> Steering:
    """Return the entries of the map by which all requests of a service are counted for its verdict."""
    return Steering(entries=((f"{USES}switch", "/"), (f"{service}{TRIAL}", "/")))


def own_checks(
    paths: Mapping[ServerKey, str], names: Mapping[ServerKey, Sequence[str]], https: Mapping[ServerKey, bool]
) -> Steering:
    """Return the entries of the map by which servers get the health check, and the host name, that they declare."""
    of_paths = ((f"{server}{PROBE}/{service}", path) for (service, server), path in paths.items())
    of_names = ((f"{server}{PROBE}:HOST/{service}", f"/{own[0]}") for (service, server), own in names.items())
    of_schemes = (
        (f"{server}{PROBE}:PROTO/{service}", "/https" if is_on else "/") for (service, server), is_on in https.items()
    )
    return Steering(entries=(*of_paths, *of_names, *of_schemes))


def _ids(seats: Iterable[Seat]) -> list[int]:
    return [seat.server.id for seat in seats if seat.server is not None]


def _stand_ins(service: str, ids: Sequence[int], version: str, others: Iterable[Seat]) -> Iterator[Entry]:
    """Pair each id with a server of the other version, in turn, so that these share the load."""
    for number, other in zip(ids, cycle(seat for seat in others if seat.can_stand_in)):
        yield f"{number}{FALLBACK}/{service}", f"/{version}/{other.name}"
