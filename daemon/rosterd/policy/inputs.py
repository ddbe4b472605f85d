"""The input of the policy besides the member table."""

import math
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address, IPv6Address
from itertools import repeat
from operator import itemgetter
from typing import Final, TypeAlias

from rosterd.model import (
    Address,
    AdminState,
    Endpoint,
    Running,
    RunningServer,
    Server,
    ServerKey,
    members_of,
)
from rosterd.model.layered import changed_keys, plain, with_changes
from rosterd.settings import ServiceSettings

MAX_NAMES: Final = 8
MAX_PLACES: Final = 20_000

DEAD_KNOWN_S: Final = 60.0
"""A member that was dead is remembered at least this long, for its pause in a full service."""

ServersByBackend: TypeAlias = Mapping[str, Mapping[str, Server]]

Place: TypeAlias = tuple[str, Address, int]
"""Service, address and port."""


@dataclass(frozen=True, slots=True)
class EndpointUse:
    """A member that served at an endpoint; it is forgotten at `until`, which is infinite while it is still there."""

    name: str
    until: float = math.inf
    was_dead: bool = False
    """Whether its server was dead when it went."""

    def known_for_s(self, max_hold_s: float) -> float:
        """Return how long the member is remembered after its server has gone."""
        return max(max_hold_s, DEAD_KNOWN_S) if self.was_dead else max_hold_s


EndpointUses: TypeAlias = Mapping[Place, tuple[EndpointUse, ...]]


@dataclass(frozen=True, slots=True)
class EndpointHistory:
    """The members that served at each endpoint, in order, so that one that was briefly absent gets it back.

    Otherwise another member could claim the endpoint meanwhile and keep it for good. A server without traffic leaves no
    history. A former member is forgotten after `max_hold_s`, because addresses get reused. Memory is bounded: the first
    `MAX_NAMES` of an endpoint, and the `MAX_PLACES` endpoints that were used last.

    `with_former` are the endpoints that remember a former member; none of these expires before `next_end`.
    """

    uses: EndpointUses = field(default_factory=dict)
    with_former: frozenset[Place] = frozenset()
    next_end: float = math.inf

    def after(
        self,
        before: ServersByBackend,
        lines: ServersByBackend,
        max_hold_s: float,
        now: float,
        view: PolicyInput | None = None,
    ) -> EndpointHistory:
        """Return the history once `lines`, decided on `view`, are served; `before` are the lines of the last update.

        Only changed endpoints are visited, and those in `with_former` once `next_end` has passed.
        """
        holders = dict(_changed_places(before, lines))
        is_due = now >= self.next_end
        if is_due:
            for place in self.with_former - holders.keys():
                present = next((use.name for use in self.uses[place] if use.until == math.inf), "")
                holders[place] = lines.get(place[0], {}).get(present)
        updated = {
            place: _updated(self._with_deaths(place, view), holder, max_hold_s, now)
            for place, holder in holders.items()
        }
        remembered = {place: uses for place, uses in updated.items() if uses}
        first_ends = {place: min(use.until for use in uses) for place, uses in remembered.items()}
        expiring = {place: end for place, end in first_ends.items() if end < math.inf}
        with_former = expiring.keys() | (self.with_former - updated.keys())
        next_end = min((math.inf if is_due else self.next_end), *expiring.values(), math.inf)
        uses = with_changes(self.uses, remembered, updated.keys() - remembered.keys())
        if len(uses) <= MAX_PLACES:
            return EndpointHistory(uses, frozenset(with_former), next_end)
        newest_first = sorted(uses, key=lambda place: max(each.until for each in uses[place]), reverse=True)
        kept = {place: uses[place] for place in newest_first[:MAX_PLACES]}
        return EndpointHistory(kept, frozenset(with_former.intersection(kept)), next_end)

    def _with_deaths(self, place: Place, view: PolicyInput | None) -> tuple[EndpointUse, ...]:
        """Return the uses of an endpoint, with the health of the member that has served there until now."""
        return tuple(
            replace(use, was_dead=view.is_dead(place[0], use.name)) if view and use.until == math.inf else use
            for use in self.uses.get(place, ())
        )


def _changed_places(before: ServersByBackend, lines: ServersByBackend) -> Iterator[tuple[Place, Server | None]]:
    """Yield the endpoints that changed servers had, with None, and then those that they have now."""
    for service in changed_keys(before, lines):
        old = before.get(service, {})
        new = lines.get(service, {})
        changed = changed_keys(old, new)
        for servers in old, new:
            for name in changed:
                if (server := servers.get(name)) is None:
                    continue
                yield (service, server.address, server.port), server if servers is new else None


def _updated(
    known: tuple[EndpointUse, ...], holder: Server | None, max_hold_s: float, now: float
) -> tuple[EndpointUse, ...]:
    """Return the uses of one endpoint that `holder` has now. Those of other members expire after `max_hold_s`."""
    name = holder.name if holder else ""
    uses = tuple(
        EndpointUse(name)
        if each.name == name
        else replace(each, until=min(each.until, now + each.known_for_s(max_hold_s)))
        for each in known
        if each.name == name or each.until > now
    )
    is_new = holder is not None and holder.weight > 0 and all(each.name != name for each in uses)
    return (*uses, EndpointUse(name))[:MAX_NAMES] if is_new else uses


TemplateServers = Mapping[str, Mapping[str, int | None]]
"""The static servers, by service and name, with the id of their line (None if it has none)."""

StaticEndpoints: TypeAlias = Mapping[str, Mapping[str, Endpoint | None]]
"""The endpoints of static servers, by service and name; None for a Unix socket."""

EVERY_ADDRESS = (IPv4Address("0.0.0.0"), IPv6Address("::"))  # noqa: S104  the addresses of a bind that names none


@dataclass(frozen=True, slots=True)
class Own:
    """The endpoints on which the balancer listens. A wildcard bind covers all of its `addresses`."""

    addresses: frozenset[Address] = frozenset()
    binds: frozenset[Endpoint] = frozenset()

    def __contains__(self, endpoint: Endpoint) -> bool:
        address, port = endpoint
        is_everywhere = any((every, port) in self.binds for every in EVERY_ADDRESS)
        return endpoint in self.binds or (is_everywhere and address in self.addresses)


@dataclass(frozen=True, slots=True, kw_only=True)
class PolicyInput:
    """The state on which a decision depends, besides the member table.

    - `served`: the lines of the last decision; at the start, those that HAProxy runs.
    - `answering`: whether the health check of a (service, server) passes. A server whose health is unknown, or whose
      check has no result yet, is absent.
    - `unreachable`: each held (service, server) without a check to which the daemon cannot connect.
    - `health_score`: the local agent's, 0 (healthy) to 7.
    - `agent_answers`: whether the local agent answers at present.
    - `manual_states`: the drain or maintenance that an operator set for a (service, server) on HAProxy.
    - `zeroed`: those of them that are only a weight of 0.
    - `long_out`: each (service, server) that has been held for `max_hold_s`, and that is out of the traffic without a
      manual state; see `is_kept_out`.
    - `away`: the lines that may stay for members that are away with a manual state, oldest first.
    - `enabled`: when an operator ended the manual state of a (service, server) whose member is still away.
    - `damped_until`: the members that flap, with the time at which their damping ends.
    - `strictly_damped_until`: those that are damped even if no other member would serve.
    - `own`: the endpoints on which the balancer itself listens.
    - `template_servers`: the servers that the template itself defines.
    - `serving_static`: those of them that can take over from a drained server.
    - `tracked_services`: the service that a service's servers track, by the tracking service.
    - `filled_in_order`: the services with `balance first`.
    - `refused`: each (service, member) that has no server, because what the member declares is refused.
    - `guard_overridden`: whether an operator has overridden the isolation guard.
    - `forgotten`: each (service, server) whose hold an operator has ended.
    - `written_off`: each (service, member) that has lost its servers under the guard, and still counts for it.
    - `down_since`: since when a (service, server) has been down without interruption; see `counts_as_down`.
    - `history`: the members that served at each endpoint before.
    - `answered`: each (service, server) that has ever passed its check; None if that is unknown.

    `history` and `answered` follow from earlier decisions, so a change of these alone requires no new decision.
    A change of `down_since` requires one only while the guard is engaged, or a service is full.
    """

    served: ServersByBackend
    answering: Mapping[ServerKey, bool]
    health_score: int
    unreachable: frozenset[ServerKey] = frozenset()
    agent_answers: bool = True
    manual_states: Mapping[ServerKey, AdminState] = field(default_factory=dict)
    zeroed: frozenset[ServerKey] = frozenset()
    long_out: frozenset[ServerKey] = frozenset()
    away: Mapping[ServerKey, Server] = field(default_factory=dict)
    enabled: Mapping[ServerKey, float] = field(default_factory=dict)
    damped_until: Mapping[str, float] = field(default_factory=dict)
    strictly_damped_until: Mapping[str, float] = field(default_factory=dict)
    own: Own = Own()
    template_servers: TemplateServers = field(default_factory=dict)
    serving_static: StaticEndpoints = field(default_factory=dict)
    tracked_services: Mapping[str, str] = field(default_factory=dict)
    filled_in_order: frozenset[str] = frozenset()
    refused: frozenset[ServerKey] = frozenset()
    guard_overridden: bool = False
    forgotten: frozenset[ServerKey] = frozenset()
    written_off: frozenset[ServerKey] = frozenset()
    down_since: Mapping[ServerKey, float] = field(default_factory=dict, compare=False)
    history: EndpointUses = field(default_factory=dict, compare=False)
    answered: Container[ServerKey] | None = field(default=None, compare=False)

    def is_dead(self, service: str, name: str) -> bool:
        key = service, name
        return self.answering.get(key) is False or key in self.unreachable

    def has_answered(self, service: str, name: str) -> bool:
        return self.answered is not None and (service, name) in self.answered

    def count_for_guard(self, service: str, names: Iterable[str]) -> int:
        """Count the machines of which a server ever passed a check: any other's failure is no sign of isolation."""
        if self.answered is not None:
            names = _names_among(self.answered, service, names)
        return len(members_of(names))

    def has_never_passed(self, service: str, name: str) -> bool:
        """Return whether the server's check fails and is known never to have passed."""
        key = service, name
        return self.answered is not None and key not in self.answered and self.answering.get(key) is False


def _names_among(keys: Container[ServerKey], service: str, names: Iterable[str]) -> Iterator[str]:
    """Yield the names whose (service, name) is in `keys`. The loop runs in C: half of a cluster may have failed."""
    if isinstance(keys, Mapping):
        keys = plain(keys)
    return map(itemgetter(1), filter(keys.__contains__, zip(repeat(service), names)))


def inherited_lines(
    running: Running, services: Iterable[ServiceSettings], template_servers: TemplateServers
) -> Mapping[str, dict[str, Server]]:
    """Return the members' server lines that HAProxy runs already, as the first decision's `PolicyInput.served`."""
    lines: dict[str, dict[str, Server]] = {}
    for service in services:
        static = template_servers.get(service.name, {})
        lines[service.name] = {
            each.name: Server(
                name=each.name,
                id=each.id,
                address=each.address,
                port=each.port,
                weight=_inherited_weight(each, service),
                state=each.state,
            )
            for each in running.backends.get(service.name, {}).values()
            if each.address is not None and each.name not in static
        }
    return lines


def with_nodes(lines: ServersByBackend, nodes: Mapping[str, str]) -> ServersByBackend:
    """Return inherited lines with their nodes, which HAProxy does not know; `nodes` has them by server."""
    if not nodes:
        return lines
    return {
        service: {name: replace(server, node_tag=nodes.get(name, "")) for name, server in servers.items()}
        for service, servers in lines.items()
    }


def _inherited_weight(server: RunningServer, service: ServiceSettings) -> int:
    """Return the weight of an inherited line; HAProxy's own says nothing about it where weights are adjusted.

    A manual drain has weight 0 in a worker that has read it from the state file, and would look like one by a tag.
    """
    if server.state is AdminState.DRAIN and not server.weight:
        return service.weight
    return service.weight if service.has_own_weights and server.weight else server.weight


def answer_of(server: RunningServer) -> bool | None:
    """Return whether the server's health check passes; None for a new server, before the first result."""
    return None if server.is_untried or (server.up and not server.checked) else server.up


def counts_as_down(server: RunningServer) -> bool:
    """Return whether the isolation guard takes a server for dead: its check fails, or its tags keep it out.

    Manual maintenance, the state that an agent or a tracked server has, and `disable-on-404` are no failed check.
    """
    if answer_of(server) is not False:
        return False
    if not server.has_weight:
        return True
    if server.state is AdminState.MAINT:
        return False  # no check runs
    is_asked_out = server.stopping or not (server.out_by_agent is server.out_by_tracked is AdminState.READY)
    return bool(server.check_failure) or not is_asked_out


def is_kept_out(line: Server, running: RunningServer | None) -> bool:
    """Return whether a server's tags, its agent check's `maint` or the server that it tracks keep it out.

    An agent check's drain does not count: a busy machine may ask for that at any moment.
    """
    if line.weight == 0:
        return True
    if running is None:
        return False
    return running.out_by_agent is AdminState.MAINT or running.out_by_tracked is not AdminState.READY


def serving_static(running: Running, checked: Iterable[ServerKey]) -> StaticEndpoints:
    """Return those of the `checked` static servers that pass their check, and get requests."""
    found: dict[str, dict[str, Endpoint | None]] = {}
    for service, name in checked:
        server = running.backends.get(service, {}).get(name)
        if server is None or not server.serves:
            continue
        passes_check = server.checked and not (server.check_off or server.check_failure)
        if passes_check:
            found.setdefault(service, {})[name] = None if server.address is None else (server.address, server.port)
    return found


def answers_in(running: Running) -> Mapping[ServerKey, bool]:
    """Return whether the health check of each (service, server) passes, as `PolicyInput.answering`.

    HAProxy reports a new server as up before the first result of its check; such a server is absent.
    """
    return {
        (service, server.name): is_up
        for service, servers in running.backends.items()
        for server in servers.values()
        if (is_up := answer_of(server)) is not None
    }
