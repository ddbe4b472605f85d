"""A report with its members and servers by their states, without a look at all of them for each answer. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import count
from typing import Final

from rosterd.api.name_index import Labels, NameIndex, Names
from rosterd.api.wording import state_of
from rosterd.members.balancers import ROLE as BALANCER_ROLE
from rosterd.members.matching import Matching
from rosterd.model import AdminState, Backend, Entry, Member, Quarantined, RunningServer, Server, Status
from rosterd.model.running import WAIT_SERVER
from rosterd.policy import Held
from rosterd.reconcile.report import Report
from rosterd.settings import ServiceSettings

ALL: Final = ""
"""The label of all members of a service, or in a state; and of all servers that are wanted."""

QUARANTINED: Final = "quarantined"
"""The state of members that do not parse, whatever their status."""

UNMATCHED: Final = "unmatched"
"""The state of members that are alive and match no service; balancers and registrars are not meant to."""

STRAY: Final = "stray"
"""The state of members that are alive and serve, and are drained or in maintenance in a service that does not exist."""

UNHEALTHY: Final = "unhealthy"
"""The label of servers that are not up, and of those that serve although their member or an operator says otherwise."""

HEALTHY: Final = "healthy"
PASSING: Final = "passing"
"""The label of servers in HAProxy whose health check passes, the template's own included."""

SERVING: Final = "serving"
"""The label of servers in HAProxy that take new requests, the template's own included."""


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

    @property
    def backends(self) -> tuple[Backend, ...]:
        """The wanted servers of each service; nothing before the first decision."""
        return self.report.decided.backends

    @property
    def serving(self) -> Mapping[str, int]:
        """The number of servers of each service that take new requests; empty while HAProxy does not answer."""
        if self.report.running is None:
            return {}
        return {service.name: len(self.servers_in(service.name, SERVING)) for service in self.report.services}

    def servers_in(self, service: str, label: str | AdminState) -> Sequence[str]:
        """Return the servers of a service that have a label, in order."""
        return self.servers.get(service, {}).get(label, ())


def overview_of(report: Report) -> Overview:
    """Return the overview of one report, for which all members and servers are looked at."""
    follower = Follower()
    deque(follower.follow(report), maxlen=0)
    return follower.overview


class Follower:
    """Makes the overview of each next report from the last one."""

    overview: Overview

    def __init__(self) -> None:
        """Start without a report."""
        self._versions = count()
        self._members = _members_by(self._versions, ())
        self._services: tuple[ServiceSettings, ...] = ()
        self._servers: dict[str, NameIndex] = {}

    def follow(self, report: Report) -> Iterator[None]:
        """Make the overview of a report, in steps; it is there after the last one."""
        if report.services != self._services:
            self._services, self._members = report.services, _members_by(self._versions, report.services)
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
        self.overview = Overview(
            report=report,
            members=entries[0],
            members_version=entries[1],
            servers={service: names for service, (names, _) in servers.items()},
            servers_version=tuple(version for _, version in servers.values()),
        )


def _members_by(versions: Iterator[int], services: tuple[ServiceSettings, ...]) -> NameIndex:
    matching, names = Matching(services), {service.name for service in services}

    def labels_of(entry: Entry | None) -> Labels:
        if entry is None:
            return frozenset()
        subject = entry.subject
        found = matching.services_of(subject.tags) if isinstance(subject, Member) else ()
        is_member = isinstance(subject, Member) and subject.role not in (BALANCER_ROLE, "registrar")
        is_unmatched = entry.status is Status.ALIVE and is_member and not found
        other = QUARANTINED if isinstance(subject, Quarantined) else UNMATCHED if is_unmatched else ALL
        if isinstance(subject, Member) and entry.status is Status.ALIVE and found and subject.stray_states(names):
            other = STRAY
        return _member_labels(tuple(service.name for service in found), entry.status.value, other)

    return NameIndex(labels_of, versions)


@lru_cache(maxsize=1024)
def _member_labels(services: tuple[str, ...], *states: str) -> Labels:
    """Return the labels for one of the few combinations that thousands of members have; empty states are none."""
    return frozenset((service, state) for service in (ALL, *(services or (None,))) for state in (ALL, *states))


def _server_labels(server: Server | None, seen: RunningServer | None, hold: Held | None) -> Labels:
    if seen is not None and seen.name == WAIT_SERVER:
        return frozenset()
    is_up = None if seen is None or seen.is_untried else seen.up
    return _labels(
        None if server is None else (server.state, hold is not None),
        is_up,
        None if seen is None else (seen.out_by_agent, seen.out_by_tracked, seen.up, seen.serves),
    )


@lru_cache(maxsize=1024)
def _labels(
    wanted: tuple[AdminState, bool] | None,
    is_up: bool | None,  # noqa: FBT001  as in a row
    seen: tuple[AdminState, AdminState, bool, bool] | None,
) -> Labels:
    """Return the labels for one of the few combinations that thousands of servers have."""
    by_agent, by_tracked, passes, serves = seen or (AdminState.READY, AdminState.READY, False, False)
    found: set[str | AdminState] = {label for label, has in ((PASSING, passes), (SERVING, serves)) if has}
    if wanted is not None:
        state, is_held = wanted
        out = next((each.value for each in (by_agent, by_tracked) if each is not AdminState.READY), None)
        shown, _ = state_of({"state": state.value, "out_by_agent": out, "up": is_up})
        found |= {ALL, state, shown, HEALTHY if shown == "up" and not is_held else UNHEALTHY}
    return frozenset(found)
