"""Derives the next decision from the last one when few members join, leave, fail or change their tags.

A full decision passes every member through every rule. Here only the changed members pass, and those that are excluded,
a last resort or in a manual state. Of all other servers the rules know only their number, and how many are healthy.

- The result equals that of `decide`. Where that is not certain it is None, and the caller calls `decide`.
- A hold is not examined again until it expires or its server's health, its member or the guard changes: half of a
  cluster may be held.
- A member affects the services that its tags match, before or after, and those that treat it specially. All others stay
  as they are, because health matters only for servers that are held or have just been drained.
- A service that comes, goes or changes counts as a change of each of its members.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain

from rosterd.members.table import Matching, Table, alive_address, changed_names
from rosterd.model import Address, Backend, Quarantined, Server, ServerKey, Status, member_of
from rosterd.model.layered import changed_keys
from rosterd.policy.candidates import InUse, NeedsFullDecision, OtherServers, Ports, matching_members, wanted_names
from rosterd.policy.decision import Decision
from rosterd.policy.exclusions import SERVICE_FULL, Category, Exclusion
from rosterd.policy.hold import Held, can_trust_checks, isolation, next_end
from rosterd.policy.inputs import PolicyInput
from rosterd.policy.maximum import may_give_way
from rosterd.policy.rules import Rules, ServiceDecision
from rosterd.settings import PolicySettings, ServiceSettings


@dataclass(frozen=True, slots=True)
class Past:
    """A decision with its input."""

    table: Table
    view: PolicyInput
    decision: Decision
    ports: Ports


def decide_changes(
    past: Past, table: Table, ports: Ports, view: PolicyInput, limits: PolicySettings, now: float
) -> Decision | None:
    """Return the decision for all services, or None if `decide` has to make it.

    `limits` are those of the past decision.
    """
    edited = _edited_services(past.ports, ports)
    if edited is None or not _continues_past(past, view, {each.name for each in edited}):
        return None

    # Find the servers to decide again.
    changed = changed_names(past.table, table)
    if edited:
        changed = changed.union(*matching_members(table.entries, Matching(edited)).values())
    addresses = {address for name in changed if (address := alive_address(table.entries.get(name))) is not None}
    with_neighbours = changed.union(*(table.alive_at[address] for address in addresses))
    concerned = _by_service(
        chain(
            _always_examined(past, view),
            _held_at(past.decision, addresses),
            _servers_in(past.decision, edited),
            _wanted_by_changed(past, table, ports, view, with_neighbours),
        )
    )

    # A change of the guard concerns every hold.
    reason = isolation(table, view, limits, _with_held(concerned, past.decision))
    guarded = bool(reason) and not view.guard_overridden
    trusts = guarded and can_trust_checks(table, view, limits)
    is_same_guard = (guarded, trusts) == (bool(past.decision.guard), past.decision.trusts_checks)
    for service_name, name in _holds_to_review(past, view, changed, now, is_same_guard=is_same_guard):
        concerned.setdefault(service_name, set()).add(name)
    for service_name, name in list(_ports_beside_held(past.decision, concerned)):
        concerned[service_name].add(name)

    rules = Rules(table=table, view=view, limits=limits, now=now, ports=ports, guarded=guarded, trusts_checks=trusts)
    past_rules = replace(rules, table=past.table, view=past.view)
    # The minimum of a canary and of its main service depends on the servers of the other one.
    if any(rules.minimum_of(each) != past_rules.minimum_of(each) for each in ports.pairs.values()):
        return None

    backends, taken = _backends_of(past, ports)
    left_out = past.decision.left_out
    results: list[ServiceDecision] = []
    for index, service in enumerate(ports.matching.services):
        if service.name not in concerned and service.name not in left_out:
            continue
        backend = backends[index]
        in_use = taken[service.name]
        names = concerned.setdefault(service.name, set())
        try:
            result = _decide_service(rules, service, names, backend, in_use, left_out.get(service.name))
        except NeedsFullDecision:
            return None
        results.append(result)
        backends[index], taken[service.name] = _updated_backend(backend, in_use, names, result.servers)

    new_holds = tuple(hold for result in results for hold in result.held)
    held = _held_after(past.decision, backends, concerned, new_holds)
    exclusions = tuple(chain.from_iterable(result.exclusions for result in results))
    if exclusions == past.decision.exclusions:
        exclusions = past.decision.exclusions  # later stages compare by identity
    decision = replace(
        past.decision,
        backends=tuple(backends),
        held=held,
        exclusions=exclusions,
        quarantined=_quarantined(past.decision.quarantined, table, changed),
        guard=reason if guarded else "",
        guard_overridden="" if guarded else reason,
        trusts_checks=trusts,
        review_at=_review_at(past.decision, held, exclusions, limits, now),
    )
    return decision.with_caches_from(past.decision, taken)


def _edited_services(old: Ports, new: Ports) -> list[ServiceSettings] | None:
    """Return the added, removed and changed services; None if the order of the others or the canaries have changed.

    A changed service is there twice: as it was, and as it is.
    """
    if old is new:
        return []
    before = {each.name: each for each in old.matching.services}
    after = {each.name: each for each in new.matching.services}
    unchanged = {name: None for name, each in after.items() if (known := before.get(name)) is each or known == each}
    old_order = [name for name in before if name in unchanged]
    if old.pairs != new.pairs or list(unchanged) != old_order:
        return None
    return [each for side in (before, after) for name, each in side.items() if name not in unchanged]


def _servers_in(decision: Decision, services: Iterable[ServiceSettings]) -> Iterator[ServerKey]:
    """Yield the servers that these services have, or have no room for."""
    for service in services:
        for name in chain(decision.lines.get(service.name, ()), decision.left_out.get(service.name, ())):
            yield service.name, name


def _backends_of(past: Past, ports: Ports) -> tuple[list[Backend], dict[str, InUse]]:
    """Return the past backend of each present service, and its index."""
    decision = past.decision
    if ports is past.ports:
        return list(decision.backends), dict(decision.taken)
    known = {each.service: each for each in decision.backends}
    backends = [known.get(each.name) or Backend(each.name, ()) for each in ports.matching.services]
    return backends, {each.service: decision.taken.get(each.service) or InUse.of(()) for each in backends}


def _continues_past(past: Past, view: PolicyInput, edited: set[str]) -> bool:
    """Return whether the input continues the past decision, and nothing has changed that affects all servers."""
    before = past.view
    old_static = before.template_servers
    static = view.template_servers
    return (
        view.served is past.decision.lines
        and not view.tracked_services
        and not before.tracked_services
        and (view.own, view.refused) == (before.own, before.refused)
        and view.filled_in_order ^ before.filled_in_order <= edited
        and all(old_static.get(name) == static.get(name) for name in changed_keys(old_static, static) - edited)
    )


def _by_service(keys: Iterable[ServerKey]) -> dict[str, set[str]]:
    found: dict[str, set[str]] = {}
    for service, name in keys:
        found.setdefault(service, set()).add(name)
    return found


def _with_held(concerned: Mapping[str, set[str]], decision: Decision) -> Mapping[str, Iterable[str]]:
    """Return the concerned and the held servers by service: only their members can be failed or unseen."""
    services = decision.holds.keys() | concerned.keys()
    return {each: decision.holds.get(each, {}).keys() | concerned.get(each, set()) for each in services}


def _always_examined(past: Past, view: PolicyInput) -> Iterator[ServerKey]:
    """Yield the servers that each decision examines: last resorts, excluded, unreachable, or set by an operator."""
    decision = past.decision
    yield from ((hold.service, hold.name) for hold in decision.last_resort_holds)
    for category, exclusions in decision.excluded.items():
        if category is Category.FULL:
            continue  # `_decide_service` decides when to examine those again
        for each in exclusions:
            yield each.service, each.name
            if each.by:
                yield each.service, each.by
    for service, full in decision.left_out.items():  # a server that has just lost its room may be no candidate now
        yield from ((service, name) for name in past.view.served.get(service, ()) if name in full)
    yield from past.view.manual_states
    yield from view.manual_states
    yield from past.view.enabled
    yield from view.enabled
    yield from view.forgotten
    yield from past.view.unreachable
    yield from view.unreachable


def _held_at(decision: Decision, addresses: Collection[Address]) -> Iterator[ServerKey]:
    """Yield the held servers at addresses that another member may have taken over."""
    if not addresses:
        return
    for hold in decision.held:
        if decision.lines[hold.service][hold.name].address in addresses:
            yield hold.service, hold.name


def _holds_to_review(
    past: Past, view: PolicyInput, changed: Iterable[str], now: float, *, is_same_guard: bool
) -> Iterable[ServerKey]:
    """Return the held servers whose hold may have expired or changed its kind."""
    decision = past.decision
    before = past.view
    is_review_due = decision.review_at is not None and now >= decision.review_at
    if is_review_due or not is_same_guard or before.agent_answers != view.agent_answers:
        return [(hold.service, hold.name) for hold in decision.held]
    holds = decision.holds
    with_holds = [backend for backend in decision.backends if backend.service in holds] if holds else []
    of_changed = ((each.service, name) for each in with_holds for member in changed for name in each.names_of(member))
    changed_health = changed_keys(before.answering, view.answering) | changed_keys(before.down_since, view.down_since)
    return [(service, name) for service, name in chain(of_changed, changed_health) if name in holds.get(service, ())]


def _ports_beside_held(decision: Decision, concerned: Mapping[str, set[str]]) -> Iterator[ServerKey]:
    """Yield all servers of the machines with a held port among the `concerned`: `min_servers` keeps them together."""
    if not decision.held:
        return
    for backend in decision.backends:
        holds = decision.holds.get(backend.service, {})
        machines = {member_of(name) for name in concerned.get(backend.service, ()) if name in holds}
        for machine in machines.difference(holds):  # a hold under the member's own name is no port of a range
            yield from ((backend.service, name) for name in backend.names_of(machine))


def _review_at(
    past: Decision, held: tuple[Held, ...], exclusions: tuple[Exclusion, ...], limits: PolicySettings, now: float
) -> float | None:
    """Reuse the past review time while holds and exclusions are the same."""
    is_same = held is past.held and exclusions is past.exclusions and (past.review_at is None or now < past.review_at)
    return past.review_at if is_same else next_end(held, exclusions, limits, now)


def _held_after(
    past: Decision, backends: Iterable[Backend], concerned: Mapping[str, set[str]], new: tuple[Held, ...]
) -> tuple[Held, ...]:
    """Return the holds after those of the concerned members have been decided again; the same object if none has."""
    were_held = (name in past.holds.get(service, ()) for service, names in concerned.items() for name in names)
    if not new and not any(were_held):
        return past.held
    untouched = [each for each in past.held if each.name not in concerned.get(each.service, ())]
    position = {backend.service: index for index, backend in enumerate(backends)}
    return tuple(sorted([*untouched, *new], key=lambda hold: (position[hold.service], hold.name)))


def _wanted_by_changed(
    past: Past, table: Table, ports: Ports, view: PolicyInput, changed: Iterable[str]
) -> Iterator[ServerKey]:
    """Yield the servers that the members which have changed or flap ask for, before or after."""
    names = set(changed)
    for each in (past.view, view):
        names.update(each.damped_until, each.strictly_damped_until)
    for name in names:
        yield from wanted_names(past.table.entries.get(name), past.ports)
        yield from wanted_names(table.entries.get(name), ports)


def _decide_service(
    rules: Rules,
    service: ServiceSettings,
    names: set[str],
    backend: Backend,
    taken: InUse,
    full: Mapping[str, Exclusion] | None,
) -> ServiceDecision:
    """Decide about `names`. In a full service, those that may get or lose a place are added to `names`."""
    enough = max(1, service.min_servers)
    others = OtherServers.beside(frozenset(names), backend, taken, rules.view, enough)
    result = rules.apply(service, names, others)
    has_surplus = any(each.kind is SERVICE_FULL for each in result.exclusions)
    if full is None and not has_surplus:
        return result
    idle = [each.name for each in backend.servers if may_give_way(service.name, each, rules.view)]
    is_settled = not (has_surplus or idle) and others.answering >= enough
    if full is not None and is_settled and _stays_full(full, names, backend, result):
        return replace(result, exclusions=(*result.exclusions, *full.values()))
    names.update(full or (), idle)
    return rules.apply(service, names, OtherServers.beside(frozenset(names), backend, taken, rules.view, enough))


def _stays_full(full: Mapping[str, Exclusion], names: set[str], backend: Backend, result: ServiceDecision) -> bool:
    """Return whether a full service of working servers keeps them and their endpoints, and leaves out the same."""
    served = backend.by_name
    old_endpoints = {name: served[name].endpoint for name in names if name in served}
    new_endpoints = {server.name: server.endpoint for server in result.servers if server.weight}
    is_same = old_endpoints == new_endpoints and full.keys().isdisjoint(names)
    return is_same and all(math.isinf(each.until) for each in full.values())


def _updated_backend(
    backend: Backend, taken: InUse, names: Iterable[str], servers: Iterable[Server]
) -> tuple[Backend, InUse]:
    """Return the backend and its index after the members in `names` have got these servers."""
    served = backend.by_name
    lines = {server.name: server for server in servers}
    gone = [name for name in names if name in served and name not in lines]
    changes = {name: server for name, server in lines.items() if served.get(name) != server}
    if not (gone or changes):
        return backend, taken
    old_lines = [served[name] for name in (*gone, *changes) if name in served]
    return backend.with_servers(changes, gone), taken.after(old_lines, changes.values())


def _quarantined(before: tuple[Quarantined, ...], table: Table, changed: frozenset[str]) -> tuple[Quarantined, ...]:
    """Return the quarantined members, ordered by name, after some members have changed."""
    if not changed:
        return before
    found = {each.name: each for each in before if each.name not in changed}
    for name in changed:
        entry = table.entries.get(name)
        if entry is not None and isinstance(entry.subject, Quarantined) and entry.status is not Status.LEFT:
            found[name] = entry.subject
    return tuple(found[name] for name in sorted(found))
