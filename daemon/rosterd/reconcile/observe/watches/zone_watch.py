"""Feeds `weights.zones` with the agent's round-trip times."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Final, TypeAlias

from rosterd.errors import SerfError
from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.membership import Membership
from rosterd.settings import ServiceSettings
from rosterd.system.event_loop import pause
from rosterd.weights.zones import Distances, Priorities, distances_after, nodes_to_ask

ASK_EVERY_S: Final = 60.0
SETTLES_WITHIN_S: Final = 30.0
"""The round-trip times of an agent that has just started are wrong."""

MAX_ASKED: Final = 1_000
"""Maximum number of nodes that the agent is asked for at a time: any number of members may name zones of their own."""

RoundTrips: TypeAlias = Callable[[Iterable[str]], Awaitable[Mapping[str, float]]]
"""Returns the round-trip times to members, in seconds, without those that the agent does not know."""


@dataclass(slots=True, kw_only=True, eq=False)
class ZoneWatch:
    """Asks the agent how far the other zones are, by each tag that a service prefers. `changed` wakes the loop."""

    agent: AgentState
    membership: Membership
    services: Callable[[], tuple[ServiceSettings, ...]]
    round_trips: RoundTrips
    clock: Callable[[], float]
    changed: Callable[[], object]
    found: Mapping[str, Distances] = field(default_factory=dict, init=False)
    """The distances of the zones, by the tag that names them."""

    def priorities_for(self, service: ServiceSettings) -> Priorities:
        """Return the order of the zones for a service; empty while none is known."""
        return self.found.get(service.prefer or "", Distances()).priorities

    async def run(self) -> None:
        while True:
            await pause(ASK_EVERY_S)
            await self.ask()

    async def ask(self) -> None:
        """Ask once, if a service needs it; an agent that does not answer changes nothing."""
        reachability = self.agent.reachability
        if reachability.error or self.clock() < reachability.since + SETTLES_WITHIN_S:
            return
        own_tags = self.membership.tags_of(self.agent.snapshot.agent) if self.agent.snapshot else {}
        zone_tags = {each.prefer for each in self.services() if each.prefer in own_tags and not each.spill_priority}
        entries = self.membership.table.entries.values()
        before = self.found
        nodes = {tag: nodes_to_ask(entries, tag, own_tags[tag]) for tag in zone_tags if tag is not None}
        names = chain.from_iterable(in_zone for zones in nodes.values() for in_zone in zones.values())
        try:
            times = await self.round_trips(islice(names, MAX_ASKED)) if nodes else {}
        except SerfError:
            return
        self.found = {tag: distances_after(before.get(tag, Distances()), zones, times) for tag, zones in nodes.items()}
        if self.found != before:
            self.changed()
