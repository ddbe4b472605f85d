"""The rules of one service, one after the other: from members to server lines, and why others have none. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from rosterd.members.table import Table
from rosterd.model import AdminState, Server, ServerKey
from rosterd.policy.admission import Damped, admitted
from rosterd.policy.candidate import candidates
from rosterd.policy.conflicts import Displaced, one_per_endpoint, without_replaced
from rosterd.policy.hold import Held, Holding
from rosterd.policy.ids import with_ids
from rosterd.policy.inputs import View
from rosterd.policy.max_servers import Full, Maximum
from rosterd.policy.minimum import Minimum
from rosterd.policy.networks import Barred, split_barred
from rosterd.policy.others import NO_OTHERS, Others
from rosterd.policy.ports import Ports
from rosterd.settings import PolicySettings, ServiceSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class Lineup:
    """The servers that a service has of some members, ordered by name, and the reasons that an operator should know."""

    servers: tuple[Server, ...]
    held: tuple[Held, ...]
    displaced: tuple[Displaced, ...]
    damped: tuple[Damped, ...]
    barred: tuple[Barred, ...]
    full: tuple[Full, ...]


def reasons_in(lineups: Collection[Lineup]) -> Lineup:
    """Return the reasons of all services in one lineup, without the servers."""
    return Lineup(
        servers=(),
        held=tuple(each for lineup in lineups for each in lineup.held),
        displaced=tuple(each for lineup in lineups for each in lineup.displaced),
        damped=tuple(each for lineup in lineups for each in lineup.damped),
        barred=tuple(each for lineup in lineups for each in lineup.barred),
        full=tuple(each for lineup in lineups for each in lineup.full),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Rules:
    """What the rules of all services look at. While removals are frozen, the decision is `guarded`."""

    table: Table
    view: View
    limits: PolicySettings
    now: float
    ports: Ports
    guarded: bool

    def lineup(self, service: ServiceSettings, names: Iterable[str], others: Others = NO_OTHERS) -> Lineup:
        """Return the servers that the service has of the members with these names.

        `others` are its servers of all other members, which stay as they are. Raises `OthersConcerned` if they cannot.
        """
        name, view, served = service.name, self.view, self.view.served.get(service.name, {})
        holding = Holding(name, view, self.limits, self.now, guarded=self.guarded)
        entries = (self.table.entries[each] for each in names if each in self.table.entries)
        found = candidates(entries, service, served, holding, self.ports)
        wanted, replaced = without_replaced(service, found, self.table, self.ports)
        allowed, barred = split_barred(name, wanted, view, self.limits)
        spares = [each for each in allowed if each.is_spare]
        inside, damped = admitted(name, [each for each in allowed if not each.is_spare], served, view, others)
        rivals, displaced = one_per_endpoint(name, [*inside, *spares], served, view.history, others)
        needed = Minimum(name, service.min_servers, view, others).without_unneeded_spares(rivals)
        winners, full = Maximum(name, service.max_servers, served, self.table.entries, view, others).limited(needed)
        of_template = view.template_servers.get(name, {}).values()
        reserved = frozenset(number for number in of_template if number is not None)
        numbered = with_ids((winner.server for winner in winners), served, reserved, others)
        return Lineup(
            servers=tuple(_as_set_by_hand(name, numbered, view.by_hand)),
            held=tuple(winner.hold for winner in winners if winner.hold is not None),
            displaced=(*replaced, *displaced),
            damped=tuple(damped),
            barred=tuple(barred),
            full=tuple(full),
        )


def _as_set_by_hand(
    service: str, servers: Iterable[Server], by_hand: Mapping[ServerKey, AdminState]
) -> Iterator[Server]:
    """Yield the servers with the states that an operator set on HAProxy; the state of the tags precedes these."""
    for server in servers:
        state = by_hand.get((service, server.name), AdminState.READY) if server.weight else server.state
        yield server if server.state is state else replace(server, state=state)
