"""Logs the differences between two decisions: holds, exclusions, the guard, manual states and check intervals.

Event names and fields are literals, because a test compares them with docs/reference/log-events.md.
"""

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Final, TypeAlias

import structlog

from rosterd.hold_reasons import REASONS
from rosterd.members.table import Table
from rosterd.model import AdminState, Backend, Member, ServerKey, members_of
from rosterd.model.layered import between_common_ends
from rosterd.policy import NO_DECISION, Category, Decision, Exclusion, Held
from rosterd.reconcile.state.reachability import Reachability
from rosterd.settings import ServiceSettings
from rosterd.telemetry.events import MAX_LISTED, split_groups

log = structlog.get_logger(__name__)

MAX_REASONS: Final = 5
"""Maximum number of different reasons in one event: each may name an address."""

_AboutServer: TypeAlias = Held | Exclusion


def log_manual_states(before: Mapping[ServerKey, AdminState], after: Mapping[ServerKey, AdminState]) -> None:
    new = sorted(after.keys() - before.keys())
    many, single = split_groups(new, partial(_service_and_state, after))
    for (service, state), keys in many.items():
        log.warning(
            "servers.manual_state_set",
            service=service,
            state=state,
            servers_total=len(keys),
            names=[name for _, name in keys[:MAX_LISTED]],
            effect="the servers stay in this state",
        )
    for service, server in single:
        log.warning(
            "server.manual_state_set",
            service=service,
            server=server,
            state=after[service, server].value,
            effect="the server stays in this state",
        )
    ended = sorted(before.keys() - after.keys())
    many, single = split_groups(ended, partial(_service_and_state, before))
    for (service, was), keys in many.items():
        names = [name for _, name in keys[:MAX_LISTED]]
        log.info("servers.manual_state_cleared", service=service, was=was, servers_total=len(keys), names=names)
    for service, server in single:
        log.info("server.manual_state_cleared", service=service, server=server, was=before[service, server].value)


def _service_and_state(states: Mapping[ServerKey, AdminState], key: ServerKey) -> tuple[str, str]:
    service, _ = key
    return service, states[key].value


def log_away(before: Container[ServerKey], after: Iterable[ServerKey]) -> None:
    """Log the servers that begin to stay only for their manual state."""
    new: dict[str, list[str]] = {}
    for service, name in after:
        if (service, name) not in before:
            new.setdefault(service, []).append(name)
    for service, names in new.items():
        log.info(
            "servers.away",
            service=service,
            servers_total=len(names),
            names=names[:MAX_LISTED],
            effect="HAProxy keeps them in maintenance for up to an hour, so that `enable server` works",
        )


def log_staleness(agent: Reachability, now: float) -> None:
    """Log that the member table has become stale, or fresh again."""
    if agent.error:
        members_age_s = round(now - agent.since, 3)
        log.warning(
            "members.went_stale",
            members_age_s=members_age_s,
            error=agent.error,
            effect="all servers stay in service; the balancer is not ready",
        )
    else:
        log.info("members.refreshed")


def log_decision(old: Decision | None, new: Decision, kept_for_s: Callable[[Held], float | None]) -> None:
    """Log what has changed. `kept_for_s` gives the seconds until a held server is removed, None if unlimited."""
    old = old or NO_DECISION
    _log_guard(old, new)
    _log_holds(old.held, new.held, kept_for_s)
    if old.exclusions is not new.exclusions:
        before = old.excluded
        after = new.excluded
        _log_barred(before[Category.BARRED], after[Category.BARRED])
        _log_full(old.left_out, new.left_out)
        _log_damped(before[Category.DAMPED], after[Category.DAMPED])
        _log_displaced(before[Category.DISPLACED], after[Category.DISPLACED])


def log_stray_states(old: Decision | None, new: Decision, table: Table) -> None:
    """At the start and when a service is removed, warn of `state.NAME` tags that name no service."""
    services = new.lines.keys()
    if old is not None and old.lines.keys() <= services:
        return
    served = members_of(name for servers in new.lines.values() for name in servers)
    members = (entry.subject for name, entry in table.entries.items() if name in served)
    stray = {each.node: tags for each in members if isinstance(each, Member) and (tags := each.stray_states(services))}
    if stray:
        log.warning(
            "members.state_ignored",
            members_total=len(stray),
            names=sorted(stray)[:MAX_LISTED],
            tags=sorted({tag for tags in stray.values() for tag in tags})[:MAX_LISTED],
            effect="there is no such service, so the tags have no effect",
        )


def _log_holds(before: Iterable[Held], after: Iterable[Held], kept_for_s: Callable[[Held], float | None]) -> None:
    if before is after:
        return  # there may be thousands
    were = _by_server(before)
    are = _by_server(after)
    new = [are[key] for key in sorted(are) if key not in were or were[key].why != are[key].why]
    many, single = split_groups(new, _service_and_reason)
    for (service, why), holds in many.items():
        log.warning(
            "servers.kept",
            service=service,
            why=why,
            reason=REASONS[why],
            servers_total=len(holds),
            names=_names(holds),
        )
    for hold in single:
        log.warning(
            "server.kept",
            service=hold.service,
            server=hold.name,
            why=hold.why,
            reason=REASONS[hold.why],
            removed_in_s=kept_for_s(hold),
        )
    ended = [were[key] for key in sorted(were.keys() - are.keys())]
    many, single = split_groups(ended, _service_and_reason)
    for (service, why), holds in many.items():
        log.info("servers.released", service=service, was=why, servers_total=len(holds), names=_names(holds))
    for hold in single:
        log.info("server.released", service=hold.service, server=hold.name, was=hold.why)


def _service_and_reason(hold: Held) -> tuple[str, str]:
    return hold.service, hold.why


def _log_barred(before: Sequence[Exclusion], after: Sequence[Exclusion]) -> None:
    many, single = split_groups(_new_in(before, after), _service_of)
    for service, found in many.items():
        log.warning(
            "servers.barred",
            service=service,
            servers_total=len(found),
            names=_names(found),
            reasons=list(dict.fromkeys(each.reason for each in found))[:MAX_REASONS],
        )
    for out in single:
        log.warning("server.barred", service=out.service, server=out.name, reason=out.reason)


def _log_displaced(before: Sequence[Exclusion], after: Sequence[Exclusion]) -> None:
    many, single = split_groups(_new_in(before, after), _service_of)
    for service, found in many.items():
        by = [each.by for each in found[:MAX_LISTED]]
        log.warning("servers.displaced", service=service, servers_total=len(found), names=_names(found), by=by)
    for lost in single:
        log.warning("server.displaced", service=lost.service, server=lost.name, by=lost.by)


def _log_full(were: Mapping[str, Mapping[str, Exclusion]], are: Mapping[str, Mapping[str, Exclusion]]) -> None:
    for service in sorted(are.keys() - were.keys()):
        left_out = are[service]
        log.warning(
            "service.filled",
            service=service,
            max_servers=next(iter(left_out.values())).max_servers,
            left_out=len(left_out),
            names=list(islice(left_out, MAX_LISTED)),
            effect="the newest members are not served",
        )
    for service in sorted(were.keys() - are.keys()):
        log.info("service.has_room", service=service)


def _log_damped(before: Sequence[Exclusion], after: Sequence[Exclusion]) -> None:
    were = {(each.service, each.name): each for each in before}
    are = {(each.service, each.name): each for each in after}
    new = [are[key] for key in sorted(are.keys() - were.keys())]
    many, single = split_groups(new, _service_of)
    for service, found in many.items():
        log.warning(
            "servers.damped",
            service=service,
            servers_total=len(found),
            names=_names(found),
            effect="each server waits until its member stops changing",
        )
    for each in single:
        log.warning(
            "server.damped",
            service=each.service,
            server=each.name,
            effect="the server waits until its member stops changing",
        )
    ended = [were[key] for key in sorted(were.keys() - are.keys())]
    many, single = split_groups(ended, _service_of)
    for service, found in many.items():
        log.info("servers.admitted", service=service, servers_total=len(found), names=_names(found))
    for each in single:
        log.info("server.admitted", service=each.service, server=each.name)


def _log_guard(old: Decision, new: Decision) -> None:
    if new.guard_overridden and not old.guard_overridden:
        log.warning(
            "guard.overridden",
            reason=new.guard_overridden,
            effect="servers of failed members are removed when their hold time is over",
        )
    elif new.guard and not old.guard:
        log.warning("guard.engaged", reason=new.guard, effect="failed members are kept")
    elif (old.guard or old.guard_overridden) and not (new.guard or new.guard_overridden):
        log.info("guard.released", was=old.guard or old.guard_overridden)


MAX_SINGLE_SERVICES = 10
"""Above this number of services whose check interval changes at once, one event has all of them."""


def log_check_intervals(
    before: Sequence[Backend], after: Sequence[Backend], services: Sequence[ServiceSettings], max_checks_per_s: float
) -> None:
    """Log the services whose servers are checked more or less often than before, because their number has changed."""
    old, new = between_common_ends(before, after)
    factors = {each.service: each.check_interval_factor for each in before[old]}
    pairs = zip(after[new], services[new], strict=True)
    changed = [
        (backend, service)
        for backend, service in pairs
        if factors.get(backend.service, 1) != backend.check_interval_factor
    ]
    if len(changed) > MAX_SINGLE_SERVICES:
        intervals_s = [service.check.interval_s * backend.check_interval_factor for backend, service in changed]
        log.info(
            "services.check_intervals_changed",
            services_total=len(changed),
            names=[backend.service for backend, _ in changed[:MAX_SINGLE_SERVICES]],
            shortest_s=min(intervals_s),
            longest_s=max(intervals_s),
            max_checks_per_s=max_checks_per_s,
        )
        return
    for backend, service in changed:
        log.info(
            "service.check_interval_changed",
            service=backend.service,
            interval_s=service.check.interval_s * backend.check_interval_factor,
            was_s=service.check.interval_s * factors.get(backend.service, 1),
            servers=len(backend.servers),
            max_checks_per_s=max_checks_per_s,
        )


def _by_server(held: Iterable[Held]) -> dict[ServerKey, Held]:
    return {(hold.service, hold.name): hold for hold in held}


def _new_in(before: Sequence[Exclusion], after: Sequence[Exclusion]) -> Sequence[Exclusion]:
    known = set(before)
    return [each for each in after if each not in known]


def _service_of(fact: _AboutServer) -> str:
    return fact.service


def _names(facts: Sequence[_AboutServer]) -> list[str]:
    return [each.name for each in facts[:MAX_LISTED]]
