"""The decision: which servers each service should have."""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from rosterd.members.table import Table
from rosterd.model import Backend, Quarantined, Server, ServerKey, Status
from rosterd.policy.candidates import InUse, Ports, wanted_names
from rosterd.policy.exclusions import TRACKS_ABSENT, Category, Exclusion
from rosterd.policy.hold import DRAINED, Held, can_trust_checks, isolation, next_end
from rosterd.policy.inputs import PolicyInput, ServersByBackend
from rosterd.policy.rules import Rules
from rosterd.settings import PolicySettings, ServiceSettings


def untracked(backends: Iterable[Backend], tracked_services: Mapping[str, str]) -> Iterator[ServerKey]:
    """Yield the servers that would `track` a server that is not configured.

    HAProxy rejects such a configuration, so one of them would block every later change. `tracked_services` has the
    service that each service tracks; there may be chains.
    """
    if not tracked_services:
        return
    names = {backend.service: {server.name for server in backend.servers} for backend in backends}
    is_stable = False
    while not is_stable:
        is_stable = True
        for service, tracked in tracked_services.items():
            for name in sorted(names.get(service, set()) - names.get(tracked, set())):
                names[service].remove(name)
                is_stable = False
                yield service, name


@dataclass(frozen=True)
class Decision:
    """The servers of each service, with the holds and exclusions.

    `guard` is why the isolation guard is engaged, empty if it is not. `guard_overridden` is why it would be without the
    operator's override. `review_at` is when time alone may change the decision, None if it cannot.
    `trusts_checks` is whether the engaged guard lets dead servers go; see `hold.can_trust_checks`.
    """

    backends: tuple[Backend, ...]
    held: tuple[Held, ...]
    exclusions: tuple[Exclusion, ...]
    quarantined: tuple[Quarantined, ...]
    guard: str
    guard_overridden: str
    review_at: float | None
    trusts_checks: bool = False

    @cached_property
    def lines(self) -> ServersByBackend:
        """The servers by service and name: the next decision's `PolicyInput.served`."""
        return {backend.service: backend.by_name for backend in self.backends}

    @cached_property
    def holds(self) -> Mapping[str, Mapping[str, Held]]:
        """`held`, by service and name."""
        found: dict[str, dict[str, Held]] = {}
        for hold in self.held:
            found.setdefault(hold.service, {})[hold.name] = hold
        return found

    @cached_property
    def excluded(self) -> Mapping[Category, Sequence[Exclusion]]:
        return {key: [each for each in self.exclusions if each.kind.category is key] for key in Category}

    @cached_property
    def left_out(self) -> Mapping[str, Mapping[str, Exclusion]]:
        """The members that each full service has no room for."""
        found: dict[str, dict[str, Exclusion]] = {}
        for each in self.excluded[Category.FULL]:
            found.setdefault(each.service, {})[each.name] = each
        return found

    @cached_property
    def taken(self) -> Mapping[str, InUse]:
        """The endpoints and ids in use in each service."""
        return {backend.service: InUse.of(backend.servers) for backend in self.backends}

    @cached_property
    def last_resort_holds(self) -> tuple[Held, ...]:
        """The holds that last only while too few other servers serve."""
        return tuple(hold for hold in self.held if hold.is_last_resort or hold.why == DRAINED)

    def servers_of(self, service: str, member: str) -> list[Server]:
        """Return a member's servers in a service."""
        backend = self._by_service.get(service)
        return [backend.by_name[name] for name in backend.names_of(member)] if backend else []

    @cached_property
    def _by_service(self) -> Mapping[str, Backend]:
        return {backend.service: backend for backend in self.backends}

    def with_caches_from(self, past: Decision, taken: Mapping[str, InUse]) -> Decision:
        """Fill the cached properties from the past decision, since computing them would visit all servers."""
        vars(self)["taken"] = taken
        if self.held is past.held:
            vars(self).update(holds=past.holds, last_resort_holds=past.last_resort_holds)
        if self.exclusions is past.exclusions:
            vars(self).update(excluded=past.excluded, left_out=past.left_out)
        return self


NO_DECISION: Final = Decision((), (), (), (), guard="", guard_overridden="", review_at=None)


def decide(
    table: Table, services: Iterable[ServiceSettings], view: PolicyInput, limits: PolicySettings, now: float
) -> Decision:
    """Make a full decision: pass every member through the rules of every service that it matches."""
    ports = Ports(services)
    reason = isolation(table, view, limits)
    guarded = bool(reason) and not view.guard_overridden
    trusts = guarded and can_trust_checks(table, view, limits)
    rules = Rules(table=table, view=view, limits=limits, now=now, ports=ports, guarded=guarded, trusts_checks=trusts)
    wanted = _wanted_by_service(table, ports)
    backends: list[Backend] = []
    held: list[Held] = []
    exclusions: list[Exclusion] = []
    for service in ports.matching.services:
        served = view.served.get(service.name, ())
        names = dict.fromkeys((*wanted.get(service.name, ()), *served))
        result = rules.apply(service, names)
        backends.append(Backend(service.name, result.servers))
        held += result.held
        exclusions += result.exclusions
    decision = Decision(
        backends=tuple(backends),
        held=tuple(held),
        exclusions=tuple(exclusions),
        quarantined=_quarantined(table),
        guard=reason if guarded else "",
        guard_overridden="" if guarded else reason,
        trusts_checks=trusts,
        review_at=next_end(held, exclusions, limits, now),
    )
    return _without_untracked(decision, rules) if view.tracked_services else decision


def _wanted_by_service(table: Table, ports: Ports) -> Mapping[str, Sequence[str]]:
    """Return the names of the servers that the alive members ask for."""
    found: dict[str, list[str]] = {}
    for entry in table.entries.values():
        if entry.status is Status.ALIVE:
            for service, name in wanted_names(entry, ports):
                found.setdefault(service, []).append(name)
    return found


def _without_untracked(decision: Decision, rules: Rules) -> Decision:
    """Return the decision without the servers that would track one that is not served."""
    view = rules.view
    tracking_nothing = frozenset(untracked(decision.backends, view.tracked_services))
    if not tracking_nothing:
        return decision
    were_held = {(hold.service, hold.name) for hold in decision.held}
    held = tuple(hold for hold in decision.held if (hold.service, hold.name) not in tracking_nothing)
    barred = [_barred_by_tracking(key, view) for key in sorted(tracking_nothing - were_held)]
    return replace(
        decision,
        backends=tuple(_without(backend, tracking_nothing) for backend in decision.backends),
        held=held,
        exclusions=(*decision.exclusions, *barred),
        review_at=next_end(held, decision.exclusions, rules.limits, rules.now),
    )


def _barred_by_tracking(key: ServerKey, view: PolicyInput) -> Exclusion:
    service, name = key
    tracked = f"{view.tracked_services[service]}/{name}"
    return Exclusion(TRACKS_ABSENT, service, name, f"the template has it track {tracked}, which is not served")


def _without(backend: Backend, keys: Container[ServerKey]) -> Backend:
    return replace(backend, servers=tuple(each for each in backend.servers if (backend.service, each.name) not in keys))


def _quarantined(table: Table) -> tuple[Quarantined, ...]:
    entries = (table.entries[name] for name in sorted(table.entries))
    not_left = (entry for entry in entries if entry.status is not Status.LEFT)
    return tuple(entry.subject for entry in not_left if isinstance(entry.subject, Quarantined))
