"""The rule of `max_servers`, which keeps any number of members from overloading the balancer.

A server that works keeps its place. A drained or dead one gives way to a ready member. Only a server has a health
check, so a member that was dead is tried again after a pause, in the place of another one that does not work.
While another server works, a dead one first has a moment to recover, since its sticky clients would move for good.
One to which a script has given weight 0 then keeps its place too, since the script's next weight needs that server.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum, auto
from typing import Final

from rosterd.model import Entry, Server, member_of
from rosterd.policy.candidates import NO_OTHERS, Candidate, NeedsFullDecision, OtherServers
from rosterd.policy.exclusions import Exclusion
from rosterd.policy.inputs import EndpointUse, PolicyInput
from rosterd.settings import PolicySettings

PAUSE_S: Final = 10.0
"""Dead members must not take turns at every check, and one that has recovered must not wait long."""

RECOVERY_S: Final = 10.0
"""Enough for the restart of an application."""


class _Rank(IntEnum):
    """Who gets a place first."""

    WORKING = auto()
    RECOVERING = auto()
    RETURNING = auto()
    """A ready member at an endpoint that was healthy before."""
    NEW = auto()
    DRAINED = auto()
    DEAD = auto()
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
        ranks = {each.name: self._rank(each) for each in servers}
        recovers_until: Mapping[str, float] = {}
        if self._has_working(servers, ranks):
            recovers_until = self._recovering(servers, ranks)
            ranks |= dict.fromkeys(recovers_until, _Rank.RECOVERING)
            ranks |= dict.fromkeys(self._zeroed(servers, ranks), _Rank.WORKING)
        ranked = sorted(servers, key=lambda each: (ranks[each.name], *self._turn(each)))
        inside = {each.name for each in ranked[:free]}
        surplus = sorted(ranked[free:], key=lambda each: each.name)
        if self.others.number and any(ranks[each.name] is _Rank.WORKING for each in surplus):
            raise NeedsFullDecision  # one of these may precede one of the others
        has_place_to_give = any(_Rank.DRAINED <= ranks[name] <= _Rank.NEVER_PASSED for name in inside)
        next_place_at = min(recovers_until.values(), default=math.inf)
        left_out = [
            self._exclusion(each, next_place_at, waits=has_place_to_give and ranks[each.name] is _Rank.PAUSING)
            for each in surplus
        ]
        return [each for each in candidates if each.server.name in inside], left_out

    def _has_working(self, servers: Sequence[Server], ranks: Mapping[str, _Rank]) -> bool:
        return bool(self.others.number) or any(
            ranks[each.name] is _Rank.WORKING and not may_give_way(self.service, each, self.view) for each in servers
        )

    def _zeroed(self, servers: Sequence[Server], ranks: Mapping[str, _Rank]) -> list[str]:
        drained = (each.name for each in servers if ranks[each.name] is _Rank.DRAINED)
        return [name for name in drained if (self.service, name) in self.view.zeroed]

    def _recovering(self, servers: Sequence[Server], ranks: Mapping[str, _Rank]) -> dict[str, float]:
        """Return until when each dead server keeps its place, for those that still do."""
        dead = (each.name for each in servers if ranks[each.name] is _Rank.DEAD)
        ends = {name: self.view.down_since.get((self.service, name), -math.inf) + RECOVERY_S for name in dead}
        return {name: end for name, end in ends.items() if self.now < end}

    def _exclusion(self, server: Server, next_place_at: float, *, waits: bool) -> Exclusion:
        full = Exclusion.service_full(self.service, server.name, self.max_servers)
        until = min(next_place_at, self._pause_ends_at(server) if waits else math.inf)
        return full if math.isinf(until) else replace(full, until=until)

    def _rank(self, server: Server) -> _Rank:
        if server.name in self.view.served.get(self.service, ()):
            return self._rank_of_served(server)
        if not server.weight or (self.service, server.name) in self.view.manual_states:
            return _Rank.NOT_READY
        if self.now < self._pause_ends_at(server):
            return _Rank.PAUSING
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

    def _pause_ends_at(self, server: Server) -> float:
        """Return when a member that was dead may be tried again.

        One that was only drained has no pause, since the member that took its place may be dead.
        """
        was_dead = any(each.was_dead for each in self._history(server) if each.name == server.name)
        return self._gave_way_at(server) + PAUSE_S if was_dead else -math.inf

    def _gave_way_at(self, server: Server) -> float:
        """Return when the member lost its server although it stayed; minus infinity if it has not."""
        since = self.entries[member_of(server.name)].since
        ends = (each.until - self.limits.max_hold_s for each in self._history(server) if each.name == server.name)
        return next((end for end in ends if since < end < math.inf), -math.inf)

    def _history(self, server: Server) -> Sequence[EndpointUse]:
        return self.view.history.get((self.service, server.address, server.port), ())
