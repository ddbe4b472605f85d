"""The rule of `max_servers`, which keeps any number of members from overloading the balancer.

A server that works keeps its place. A drained or dead one gives way to a ready member. A dead one first has a moment to
recover, since its sticky clients would move for good, and since other balancers may choose another member.

Only a server has a health check, so a member that was dead is tried again after a pause, in the place of another one
that does not work. If the waiting members have never worked, the former server returns at once.

While another server works, one to which a script has given weight 0 keeps its place: the script's next weight needs it.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum, auto
from typing import Final

from rosterd.model import Entry, Server, Status, member_of
from rosterd.policy.candidates import NO_OTHERS, Candidate, NeedsFullDecision, OtherServers
from rosterd.policy.exclusions import Exclusion
from rosterd.policy.inputs import DEAD_KNOWN_S, EndpointUse, PolicyInput
from rosterd.settings import PolicySettings

PAUSE_S: Final = DEAD_KNOWN_S
"""Dead members must take turns seldom. With a cookie, a turn may be a reload, and an outage may end during one."""

OUTAGE_PAUSE_S: Final = 10.0
"""While no server works, the members that are most likely to recover must not wait long."""

RECOVERY_S: Final = 10.0
"""Enough for the restart of an application."""

SCRIPTED_RECOVERY_S: Final = 300.0
"""Enough for a script that sends weight 0, and then upgrades the application."""


class _Rank(IntEnum):
    """Who gets a place first."""

    WORKING = auto()
    RECOVERING = auto()
    RETURNING = auto()
    """A ready member at an endpoint that was healthy before."""
    NEW = auto()
    DRAINED = auto()
    DEAD = auto()
    FORMER = auto()
    """A pausing member that has worked before."""
    NEVER_PASSED = auto()
    PAUSING = auto()
    NOT_READY = auto()


def may_give_way(service: str, server: Server, view: PolicyInput) -> bool:
    """Return whether a server is drained or dead."""
    key = service, server.name
    return not server.weight or key in view.manual_states or view.is_dead(*key)


@dataclass(frozen=True, slots=True)
class Maximum:
    service: str
    max_servers: int
    entries: Mapping[str, Entry]
    view: PolicyInput
    limits: PolicySettings
    now: float
    others: OtherServers = NO_OTHERS
    """They count as working: the caller names each server that may give way."""

    def limited(self, candidates: Sequence[Candidate]) -> tuple[Sequence[Candidate], list[Exclusion]]:
        """Return the candidates within the maximum, in their order, and those that are left out.

        Raises `NeedsFullDecision` if one of the others may have to go instead.
        """
        free = self.max_servers - self.others.number
        if len(candidates) <= free:
            return candidates, []
        servers = [each.server for each in candidates]
        has_working = self._has_working(servers)
        paused_until = self._pausing(servers, has_working=has_working)
        ranks = {each.name: self._rank(each, is_pausing=each.name in paused_until) for each in servers}
        recovers_until = self._recovering(ranks, has_working=has_working)
        ranks |= dict.fromkeys(recovers_until, _Rank.RECOVERING)
        if has_working:
            ranks |= dict.fromkeys(self._zeroed_and_healthy(ranks), _Rank.WORKING)
        ranked = sorted(servers, key=lambda each: (ranks[each.name], *self._turn(each)))
        inside = {each.name for each in ranked[:free]}
        surplus = sorted(ranked[free:], key=lambda each: each.name)
        if self.others.number and any(ranks[each.name] is _Rank.WORKING for each in surplus):
            raise NeedsFullDecision  # one of these may precede one of the others
        has_place_to_give = any(_Rank.DRAINED <= ranks[name] <= _Rank.NEVER_PASSED for name in inside)
        next_place_at = min(recovers_until.values(), default=math.inf)
        waiting = (each.name for each in surplus if ranks[each.name] in {_Rank.FORMER, _Rank.PAUSING})
        turn_at = {name: paused_until[name] for name in waiting} if has_place_to_give else {}
        left_out = [self._exclusion(each, min(next_place_at, turn_at.get(each.name, math.inf))) for each in surplus]
        return [each for each in candidates if each.server.name in inside], left_out

    def _has_working(self, servers: Sequence[Server]) -> bool:
        served = self.view.served.get(self.service, ())
        return bool(self.others.number) or any(
            each.name in served and not may_give_way(self.service, each, self.view) for each in servers
        )

    def _zeroed_and_healthy(self, ranks: Mapping[str, _Rank]) -> list[str]:
        drained = ((self.service, name) for name, rank in ranks.items() if rank is _Rank.DRAINED)
        return [key[1] for key in drained if key in self.view.zeroed and key not in self.view.down_since]

    def _recovering(self, ranks: Mapping[str, _Rank], *, has_working: bool) -> dict[str, float]:
        """Return until when each dead server keeps its place, for those that still do."""
        ends = {}
        for name, rank in ranks.items():
            key = self.service, name
            down_since = self.view.down_since.get(key)
            if down_since is None or self.entries[member_of(name)].status is not Status.ALIVE:
                continue
            if rank is _Rank.DEAD:
                ends[name] = down_since + RECOVERY_S
            elif rank is _Rank.DRAINED and has_working and key in self.view.zeroed:
                ends[name] = down_since + SCRIPTED_RECOVERY_S
        return {name: end for name, end in ends.items() if self.now < end}

    def _exclusion(self, server: Server, until: float) -> Exclusion:
        full = Exclusion.service_full(self.service, server.name, self.max_servers)
        return full if math.isinf(until) else replace(full, until=until)

    def _rank(self, server: Server, *, is_pausing: bool) -> _Rank:
        if server.name in self.view.served.get(self.service, ()):
            return self._rank_of_served(server)
        if not server.weight or (self.service, server.name) in self.view.manual_states:
            return _Rank.NOT_READY
        if is_pausing:
            return _Rank.FORMER if self.view.has_answered(self.service, server.name) else _Rank.PAUSING
        if self._was_dead(server):
            return _Rank.NEW  # or two dead members would pass the place to each other for good
        was_healthy = any(self.view.has_answered(self.service, each.name) for each in self._history(server))
        return _Rank.RETURNING if was_healthy else _Rank.NEW

    def _rank_of_served(self, server: Server) -> _Rank:
        key = self.service, server.name
        has_manual_state = key in self.view.manual_states
        if has_manual_state and key not in self.view.zeroed and not self.limits.stable_addresses:
            return _Rank.WORKING  # the state would end with the server, and the member would come back as ready
        if has_manual_state or not server.weight:
            return _Rank.DRAINED
        if self.view.has_never_passed(self.service, server.name):
            return _Rank.NEVER_PASSED
        return _Rank.DEAD if self.view.is_dead(*key) else _Rank.WORKING

    def _turn(self, server: Server) -> tuple[float, float, str]:
        """Return a sort key within a rank: who has waited longest for a place, or else has been known longest."""
        return self._gave_way_at(server), self.entries[member_of(server.name)].since, server.name

    def _pausing(self, servers: Sequence[Server], *, has_working: bool) -> dict[str, float]:
        """Return when each member that was dead may be tried again, for those that may not yet.

        One that was only drained has no pause, since the member that took its place may be dead.
        """
        have_worked = {each.name for each in servers if self.view.has_answered(self.service, each.name)}
        ends = {}
        for server in filter(self._was_dead, servers):
            is_likely = server.name in have_worked or not have_worked
            pause_s = OUTAGE_PAUSE_S if is_likely and not has_working else PAUSE_S
            ends[server.name] = self._gave_way_at(server) + pause_s
        return {name: end for name, end in ends.items() if self.now < end}

    def _was_dead(self, server: Server) -> bool:
        """Return whether the member was dead when it gave way, and has stayed since."""
        has_given_way = self._gave_way_at(server) > -math.inf
        return has_given_way and any(each.was_dead for each in self._history(server) if each.name == server.name)

    def _gave_way_at(self, server: Server) -> float:
        """Return when the member lost its server although it stayed; minus infinity if it has not."""
        since = self.entries[member_of(server.name)].since
        uses = (each for each in self._history(server) if each.name == server.name)
        ends = (each.until - each.known_for_s(self.limits.max_hold_s) for each in uses)
        return next((end for end in ends if since < end < math.inf), -math.inf)

    def _history(self, server: Server) -> Sequence[EndpointUse]:
        return self.view.history.get((self.service, server.address, server.port), ())
