"""Members and servers indexed by state, and pagination over these indexes.

Rows are ordered by name and a page starts after a name, so a row that stays is on exactly one page, whichever
others come and go between two requests.
"""

import re
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import count
from typing import Any, Final, TypeAlias

from rosterd.api.same_cookies import CookieIndex, SharedCookies
from rosterd.api.schema import RuleDifference
from rosterd.api.wording import shown_state
from rosterd.members.table import BALANCER_ROLE
from rosterd.model import AdminState, Backend, Entry, Member, Quarantined, RunningServer, Server, Status
from rosterd.model.layered import changed_keys
from rosterd.model.running import WAIT_SERVER
from rosterd.policy import Held
from rosterd.policy.candidates import Ports
from rosterd.policy.hold import LEFT
from rosterd.releases.degradation import Errors
from rosterd.report import Report
from rosterd.settings import ServiceSettings

Labels: TypeAlias = frozenset[Hashable]

Names: TypeAlias = Mapping[Hashable, Sequence[str]]
"""The names that have a label, in order."""


class NameIndex:
    """The keys of some mappings by label.

    `labels_of` gets the values that a key has in each of the mappings, None where it has none; without any, the key has
    no label. `versions` are numbers that no index has used before.
    """

    def __init__(self, labels_of: Callable[..., Labels], versions: Iterator[int]) -> None:
        self.names: Names = {}
        self.version = next(versions)
        """This number differs whenever a value in one of the mappings has changed."""
        self._labels_of = labels_of
        self._versions = versions
        self._sources: tuple[Mapping[str, Any], ...] = ()

    def follow(self, *sources: Mapping[str, Any]) -> Iterator[None]:
        """Update the index incrementally. Yields often, because the first pass over thousands of names is slow.

        The result is committed in the last step, so two updates may overlap and either may be abandoned.
        """
        before = self._sources or tuple({} for _ in sources)
        names = dict(self.names)
        version = self.version
        gone: dict[Hashable, set[str]] = {}
        new: dict[Hashable, list[str]] = {}
        has_changed = False
        for name in frozenset[str]().union(*map(changed_keys, before, sources)):
            old_values, values = ([each.get(name) for each in mappings] for mappings in (before, sources))
            if old_values != values:
                has_changed = True
                old_labels = self._labels_of(*old_values)
                labels = self._labels_of(*values)
                for label in old_labels - labels:
                    gone.setdefault(label, set()).add(name)
                for label in labels - old_labels:
                    new.setdefault(label, []).append(name)
            yield
        for label in gone.keys() | new.keys():
            leaving = gone.get(label, ())
            staying = [name for name in names.get(label, ()) if name not in leaving]
            names[label] = sorted(staying + new.get(label, []))
            yield
        self.names = names
        self.version = next(self._versions) if has_changed else version
        self._sources = sources


ALL: Final = ""
"""The label of all members of a service or in a state, and of all desired servers."""

QUARANTINED: Final = "quarantined"
"""The state of invalid members, whatever their Serf status."""

UNMATCHED: Final = "unmatched"
"""The state of members that are alive and match no service; balancers and registrars are not meant to."""

UNTAGGED: Final = "untagged"
"""The further state of unmatched members that have no tag at all."""

STRAY: Final = "stray"
"""The state of members that are alive and serve, and are drained or in maintenance in a service that does not exist."""


UNHEALTHY: Final = "unhealthy"
"""The label of servers that are not up, and of those that serve although their member or an operator says otherwise."""

SUSPECT: Final = "suspect"
"""The label of servers that may have a problem: those that are down, kept, or in a state that was set manually."""

HEALTHY: Final = "healthy"
PASSING: Final = "passing"
"""The label of servers in HAProxy whose health check passes, static ones included."""

SERVING: Final = "serving"
"""The label of servers in HAProxy that take new requests, static ones included."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Overview:
    """A report, and the names of its members and servers by label.

    The labels of a member are pairs of a service and a state; a member that matches no service has None in its place.
    Those of the servers of a service are the words above, its state, and the `AdminState` that is wanted. The versions
    differ whenever an entry has changed.
    """

    report: Report
    members: Names
    members_version: int
    servers: Mapping[str, Names]
    servers_version: tuple[int, ...]
    degraded: Mapping[str, Errors] = field(default_factory=dict)
    """The services with too many 5xx responses. The control loop neither knows them nor acts on them."""
    rule_differences: Sequence[RuleDifference] = ()
    shared_cookies: SharedCookies = field(default_factory=dict)

    @property
    def backends(self) -> tuple[Backend, ...]:
        """The desired servers of each service; empty before the first decision."""
        return self.report.decided.backends

    @property
    def serving(self) -> Mapping[str, int]:
        """The number of servers of each service that take new requests; empty while HAProxy is unreachable."""
        if self.report.running is None:
            return {}
        return {service.name: len(self.servers_in(service.name, SERVING)) for service in self.report.services}

    @property
    def idle(self) -> Collection[str]:
        """The services that may be empty, and are. A server that is only kept after its member has left is none."""
        return {each.name for each in self.report.services if each.may_be_empty and self._have_all_left(each.name)}

    def _have_all_left(self, service: str) -> bool:
        holds = self.report.decided.holds.get(service, {})
        return all(name in holds and holds[name].why == LEFT for name in self.servers_in(service, ALL))

    def servers_in(self, service: str, label: str | AdminState) -> Sequence[str]:
        return self.servers.get(service, {}).get(label, ())


def overview_of(report: Report) -> Overview:
    """Build an overview from scratch."""
    follower = Follower()
    deque(follower.follow(report), maxlen=0)
    return follower.overview


class Follower:
    """Builds each report's overview incrementally from the previous one."""

    overview: Overview

    def __init__(self) -> None:
        self._versions = count()
        self._members = _members_by(self._versions, ())
        self._services: tuple[ServiceSettings, ...] = ()
        self._servers: dict[str, NameIndex] = {}
        self._cookies = CookieIndex()

    def follow(self, report: Report) -> Iterator[None]:
        """Update `overview`, yielding between steps."""
        if report.services != self._services:
            self._services = report.services
            self._members = _members_by(self._versions, report.services)
        members = self._members
        yield from members.follow(report.table.entries)
        entries = members.names, members.version
        servers: dict[str, tuple[Names, int]] = {}
        wanted = {each.service: each.by_name for each in report.decided.backends}
        running = report.running.backends if report.running else {}
        holds = report.decided.holds
        for service in {**wanted, **running}:
            index = self._servers.setdefault(service, NameIndex(_server_labels, self._versions))
            yield from index.follow(wanted.get(service, {}), running.get(service, {}), holds.get(service, {}))
            servers[service] = index.names, index.version
        for service in self._servers.keys() - servers.keys():
            del self._servers[service]
        yield from self._cookies.follow(report.server_options)
        self.overview = Overview(
            report=report,
            members=entries[0],
            members_version=entries[1],
            servers={service: names for service, (names, _) in servers.items()},
            servers_version=tuple(version for _, version in servers.values()),
            shared_cookies=self._cookies.shared,
        )


def _members_by(versions: Iterator[int], services: tuple[ServiceSettings, ...]) -> NameIndex:
    ports = Ports(services)
    names = {service.name for service in services}

    def labels_of(entry: Entry | None) -> Labels:
        if entry is None:
            return frozenset()
        subject = entry.subject
        found = ports.matching.services_of(subject.tags) if isinstance(subject, Member) else ()
        is_member = isinstance(subject, Member) and subject.role not in (BALANCER_ROLE, "registrar")
        is_unmatched = entry.status is Status.ALIVE and is_member and not found
        if is_unmatched and isinstance(subject, Member) and not subject.tags:
            return _member_labels((), entry.status.value, UNMATCHED, UNTAGGED)
        other = QUARANTINED if isinstance(subject, Quarantined) else UNMATCHED if is_unmatched else ALL
        if isinstance(subject, Member) and entry.status is Status.ALIVE and found and subject.stray_states(names):
            other = STRAY
        return _member_labels(tuple(service.name for service in found), entry.status.value, other)

    return NameIndex(labels_of, versions)


@lru_cache(maxsize=1024)
def _member_labels(services: tuple[str, ...], *states: str) -> Labels:
    """Cached, because thousands of members share a few combinations."""
    return frozenset((service, state) for service in (ALL, *(services or (None,))) for state in (ALL, *states))


def _server_labels(server: Server | None, seen: RunningServer | None, hold: Held | None) -> Labels:
    if seen is not None and seen.name == WAIT_SERVER:
        return frozenset()
    is_up = None if seen is None or seen.is_untried else seen.up
    return _labels(
        None if server is None else (server.state, hold is not None, server.is_by_hand),
        is_up,
        None if seen is None else (_taken_out(seen), seen.up, seen.serves),
    )


def _taken_out(seen: RunningServer) -> str | None:
    """Return the state that the server's agent, a tracked server or its check has set."""
    for state in (seen.out_by_agent, seen.out_by_tracked):
        if state is not AdminState.READY:
            return str(state.value)
    return AdminState.DRAIN.value if seen.is_drained_by_check else None


@lru_cache(maxsize=1024)
def _labels(
    wanted: tuple[AdminState, bool, bool] | None,
    is_up: bool | None,  # noqa: FBT001  as in a row
    seen: tuple[str | None, bool, bool] | None,
) -> Labels:
    """Cached, because thousands of servers share a few combinations."""
    out, passes, serves = seen or (None, False, False)
    found: set[str | AdminState] = {label for label, has in ((PASSING, passes), (SERVING, serves)) if has}
    if wanted is not None:
        state, is_held, is_by_hand = wanted
        shown, _ = shown_state(state.value, out, is_up=is_up)
        found |= {ALL, state, shown, HEALTHY if shown == "up" and not is_held else UNHEALTHY}
        if shown == "down" or is_held or is_by_hand:
            found.add(SUSPECT)
    return frozenset(found)


# --- pagination -------------------------------------------------------------------------------------------------

MAX_LIMIT: Final = 20_000

MAX_SHOWN: Final = 100
"""Maximum number of characters of a wrong value that the error repeats."""

_LIMIT = re.compile(r"[0-9]{1,5}")


class WrongParameter(ValueError):
    """The value of a parameter is not valid; the text names the parameter."""


@dataclass(frozen=True, slots=True)
class Selection:
    """The rows of a service and in a state, and of these at most `limit` that follow the one named `after`."""

    limit: int | None = None
    after: str = ""
    service: str = ""
    state: str = ""


EVERYTHING: Final = Selection()


def selection_of(query: Mapping[str, str], states: Collection[str], services: Collection[str]) -> Selection:
    """Parse a request's query. Raises WrongParameter."""
    limit = query.get("limit")
    if limit is not None and not (_LIMIT.fullmatch(limit) and 1 <= int(limit) <= MAX_LIMIT):
        raise WrongParameter(f"limit: should be a number from 1 to {MAX_LIMIT}, and is {limit[:MAX_SHOWN]!a}")
    return Selection(
        limit=None if limit is None else int(limit),
        after=query.get("after", ""),
        service=_one_of("service", query, services),
        state=_one_of("state", query, states),
    )


def _one_of(name: str, query: Mapping[str, str], known: Collection[str]) -> str:
    value = query.get(name, "")
    if value and value not in known:
        raise WrongParameter(f"{name}: should be one of {', '.join(known)}, and is {value[:MAX_SHOWN]!a}")
    return value


Position: TypeAlias = tuple[str, str]
"""The name of a row's group, and the name of the row."""


@dataclass(frozen=True, slots=True)
class Cut:
    """One page: the names of its rows by group, the number of rows on all pages, and the last one if others follow."""

    groups: Mapping[str, Sequence[str]]
    total: int
    last: Position | None


def cut(groups: Mapping[str, Sequence[str]], limit: int | None, after: Position | None = None) -> Cut:
    """Return at most `limit` rows that follow `after`; the names of each group are in order.

    `after` may name a row that has gone meanwhile. Raises WrongParameter if its group does not exist.
    """
    total = sum(map(len, groups.values()))
    room = total if limit is None else limit
    if after is not None and after[0] not in groups:
        raise WrongParameter("after: should be what `next` of another page says")
    found: dict[str, Sequence[str]] = dict.fromkeys(groups, ())
    last: Position | None = None
    has_begun = after is None
    for group, rows in groups.items():
        if not has_begun and after is not None:
            if group != after[0]:
                continue
            has_begun = True
            rows = rows[bisect_right(rows, after[1]) :]  # noqa: PLW2901  what is left
        if rows and not room:
            return Cut(found, total, last)
        found[group] = rows[:room]
        room -= len(found[group])
        last = (group, found[group][-1]) if found[group] else last
        if len(found[group]) < len(rows):
            return Cut(found, total, last)
    return Cut(found, total, None)
