"""`/v1/balancers`: what each balancer serves, and how they differ.

Balancers that see the same members have the same servers once gossip has converged. A lasting difference has
another cause: a network partition, other settings or another template, or a manual override. Their rules are compared
apart from that, since a site is as open as the balancer with the weakest ones.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import blake2b

from rosterd.api import schema
from rosterd.api.acme import differing_accounts
from rosterd.api.wording import duration, timestamp
from rosterd.escaping import first_few
from rosterd.members.table import BALANCER_ROLE, lost_balancers
from rosterd.model import Address, Member, Status
from rosterd.model.member import Applied, BalancerState
from rosterd.report import Report
from rosterd.serf.queries.rules_query import UNKNOWN, RuleList
from rosterd.services.declared.claims import Claims
from rosterd.services.rule_digests import digest_of, digest_of_service

LASTS_S = 5.0
"""A difference of this age is not explained by gossip delay."""

MAX_SERVICES = 5
"""Maximum number of services that a sentence names."""

MAX_LISTED = 100


@dataclass(frozen=True, slots=True)
class _Asked:
    """`state` is None if the balancer did not respond."""

    name: str
    address: Address
    state: BalancerState | None
    is_lost: bool = False


@dataclass(frozen=True, slots=True)
class _Group:
    """Balancers that serve the same servers and declared routes, with the state of the first."""

    state: BalancerState
    names: list[str]


def own_state(report: Report, applied: Applied | None = None) -> BalancerState:
    runs = report.runs if report.running else None
    return BalancerState(
        version=report.version,
        haproxy=report.running.version if report.running else "",
        is_ready=report.ready,
        members=sum(entry.status is Status.ALIVE for entry in report.table.entries.values()),
        servers_digest=runs.servers_digest if runs else "",
        digests=runs.service_digests if runs else {},
        serving_for_s=max(0.0, report.now - runs.since) if runs else 0.0,
        routes_digest="" if report.claims is None else _routes_digest(report.claims),
        acme_thumbprint=report.acme.thumbprint if report.acme else "",
        rules_digest=digest_of(own_rules(report)) if report.complete else "",
        settings_digest=report.settings_digest,
        missing_sets=tuple(sorted({name for each in report.service_table.errors for name in each.missing_sets})),
        applied=applied,
        has_rejected_edit=bool(report.revision_error),
    )


def own_rules(report: Report) -> Mapping[str, str]:
    """Return the digest of each service that has rules, without the declared ones that have no members."""
    vacant = {role for role, claim in (report.claims or {}).items() if claim.vacant_since is not None}
    digests = {each.name: digest_of_service(each) for each in report.services if each.name not in vacant}
    return {name: digest for name, digest in digests.items() if digest}


def _routes_digest(claims: Claims) -> str:
    """Services without members are left out: a balancer that is newer than their last member does not know them."""
    in_use = sorted(
        (role, sorted(each.routes), each.options) for role, each in claims.items() if each.vacant_since is None
    )
    return blake2b(repr(in_use).encode(), digest_size=4).hexdigest()


def alive_balancers(report: Report) -> Mapping[str, Address]:
    """Return the balancers that are alive, by their Serf names, in the order of these."""
    members = (entry.subject for entry in report.table.entries.values() if entry.status is Status.ALIVE)
    found = {each.name: each.address for each in members if isinstance(each, Member) and each.role == BALANCER_ROLE}
    return dict(sorted(found.items()))


def balancers_answer(
    report: Report, states: Mapping[str, BalancerState], rules: Sequence[schema.RuleDifference] = ()
) -> schema.Balancers:
    """`states` are the balancers' responses, by Serf name."""
    found = [_Asked(name, address, states.get(name)) for name, address in alive_balancers(report).items()]
    found += _lost(report)
    differences = [*_rejected_edits(found), *_missing_sets(found), *_differences(found), *_other_settings(found)]
    differences += differing_accounts(states)
    differences += _other_files(states)
    differences += ({"balancers": each["balancers"], "text": each["text"], "for_s": None} for each in rules)
    return {
        "agree": not differences,
        "differences": differences,
        "balancers": [_row(each, is_self=_is_self(each, report)) for each in found],
        "kept": kept_answer(report) or [],
    }


def kept_answer(report: Report) -> list[schema.KeptBalancer] | None:
    """Return the absent balancers that the template still gets; None if it names no balancers."""
    if report.kept_balancers is None:
        return None
    return [{"name": each.name, "address": str(each.address)} for each in report.kept_balancers]


def _is_self(balancer: _Asked, report: Report) -> bool:
    """Two instances on one machine have the same address."""
    return balancer.address == report.own_address and report.own_name in ("", balancer.name)


def _lost(report: Report) -> Iterator[_Asked]:
    entries = report.table.entries.values()
    lost = lost_balancers(entry.record for entry in entries if entry.record)
    for entry in entries if lost else ():
        if entry.record in lost and isinstance(entry.subject, Member):
            yield _Asked(entry.name, entry.subject.address, None, is_lost=True)


def _row(balancer: _Asked, *, is_self: bool) -> schema.Balancer:
    state = balancer.state
    return {
        "name": balancer.name,
        "address": str(balancer.address),
        "is_self": is_self,
        "answers": state is not None,
        "ready": state.is_ready if state else None,
        "version": state.version if state else None,
        "haproxy": (state.haproxy or None) if state else None,
        "members": state.members if state else None,
        "servers_digest": (state.servers_digest or None) if state else None,
        "rules_digest": (state.rules_digest or None) if state else None,
        "settings_digest": (state.settings_digest or None) if state else None,
        "serving_for_s": state.serving_for_s if state and state.servers_digest else None,
        "acme_thumbprint": (state.acme_thumbprint or None) if state else None,
        "applied": _applied(state.applied) if state and state.applied else None,
    }


def _applied(applied: Applied) -> schema.Applied:
    return {"digest": applied.digest, "at": timestamp(applied.at), "by": applied.by}


def lasting(answer: schema.Balancers) -> list[str]:
    """Return the differences that have lasted longer than gossip takes."""
    return [each["text"] for each in answer["differences"] if each["for_s"] is not None and each["for_s"] >= LASTS_S]


def _differences(balancers: Sequence[_Asked]) -> Iterator[schema.Difference]:
    """Yield each group that differs from the largest one, and each balancer whose servers are unknown."""
    groups: dict[tuple[str, str], _Group] = {}
    for each in balancers:
        if each.is_lost:
            yield _unknown(each, "has failed: its Serf agent is unreachable, and its HAProxy may still serve")
        elif each.state is None:
            yield _unknown(each, "is unreachable: its rosterd is not running, or cannot reach its agent")
        elif each.state.servers_digest:
            digests = each.state.servers_digest, each.state.routes_digest
            groups.setdefault(digests, _Group(each.state, [])).names.append(each.name)
        else:
            yield _unknown(each, "has unknown servers: its HAProxy is unreachable")
    by_size = sorted(groups.values(), key=lambda group: len(group.names), reverse=True)
    for group in by_size[1:]:
        yield _difference(group, by_size[0])


def _other_settings(balancers: Sequence[_Asked]) -> Iterator[schema.Difference]:
    """Compare the balancers of each version, since another version may have other keys and ship other values."""
    by_version: dict[str, dict[str, list[str]]] = {}
    for each in balancers:
        if each.state and each.state.settings_digest:
            groups = by_version.setdefault(each.state.version, {})
            groups.setdefault(each.state.settings_digest, []).append(each.name)
    for groups in by_version.values():
        most, *others = sorted(groups.values(), key=len, reverse=True)
        for names in others:
            verb = "differs" if len(names) == 1 else "differ"
            text = f"{_listed(names)} {verb} from {_listed(most)} in settings such as timeouts: compare rosterd.toml"
            yield {"balancers": names, "text": text, "for_s": None}


def _other_files(states: Mapping[str, BalancerState]) -> Iterator[schema.Difference]:
    """Yield the balancers that lack the folder that was applied last. That is normal during a rollout."""
    applied = {name: state.applied for name, state in sorted(states.items()) if state.applied}
    newest = max(applied, key=lambda name: applied[name].at, default="")
    for name, each in applied.items():
        if each.digest != applied[newest].digest:
            text = f"{name} ({_origin(each)}) has other files than {newest} ({_origin(applied[newest])})"
            yield {"balancers": [name], "text": text, "for_s": None}


def _origin(applied: Applied) -> str:
    return f"applied by {applied.by} at {timestamp(applied.at)}"


def _rejected_edits(balancers: Sequence[_Asked]) -> Iterator[schema.Difference]:
    """Yield each balancer whose newest edit is rejected. The error may quote a secret, so it is not gossiped."""
    for each in balancers:
        if each.state and each.state.has_rejected_edit:
            yield _unknown(each, "has rejected an edit of its settings or template: its status says why")


def _missing_sets(balancers: Sequence[_Asked]) -> Iterator[schema.Difference]:
    for each in balancers:
        if each.state and each.state.missing_sets:
            sets = _listed([f"[rules.{name}]" for name in each.state.missing_sets])
            yield _unknown(each, f"lacks {sets}, and sends no requests to the members whose tag rules asks for that")


def _unknown(balancer: _Asked, why: str) -> schema.Difference:
    return {"balancers": [balancer.name], "text": f"{balancer.name} {why}", "for_s": None}


def _difference(group: _Group, most: _Group) -> schema.Difference:
    one = group.state
    other = most.state
    known = (name for name in one.digests.keys() | other.digests.keys() if one.covers(name) and other.covers(name))
    services = sorted(name for name in known if one.digests.get(name) != other.digests.get(name))
    for_s = min(one.serving_for_s, other.serving_for_s)
    verb = "differs" if len(group.names) == 1 else "differ"
    what = f"the servers of {_listed(services)}" if services else "the servers"
    if one.routes_digest != other.routes_digest:
        what = "the declared routes" + ("" if one.servers_digest == other.servers_digest else f" and {what}")
    text = f"{_listed(group.names)} {verb} from {_listed(most.names)} in {what}, for {duration(for_s)}"
    return {"balancers": group.names, "text": text, "for_s": for_s}


def rule_groups(states: Mapping[str, BalancerState]) -> Sequence[Sequence[str]]:
    """Return the names of the balancers with equal rules, the largest group first; no group if all have the same.

    A declared site brings its rules, so a difference does not count while gossip may still be spreading one.
    """
    known = {name: state for name, state in sorted(states.items()) if state.rules_digest}
    groups: dict[str, list[str]] = {}
    for name, state in known.items():
        groups.setdefault(state.rules_digest, []).append(name)
    has_other_routes = len({state.routes_digest for state in known.values()}) > 1
    has_just_changed = any(state.servers_digest and state.serving_for_s < LASTS_S for state in known.values())
    if len(groups) < 2 or (has_other_routes and has_just_changed):
        return []
    return sorted(groups.values(), key=len, reverse=True)


def rule_differences(groups: Sequence[Sequence[str]], lists: Mapping[str, RuleList]) -> Iterator[schema.RuleDifference]:
    """Yield how each group differs from the first. `lists` has the rules of the first balancer of each group."""
    for group in groups[1:]:
        one = lists.get(group[0], UNKNOWN)
        other = lists.get(groups[0][0], UNKNOWN)
        known = (name for name in {*one.digests, *other.digests} if one.covers(name) and other.covers(name))
        services = sorted(name for name in known if one.digests.get(name) != other.digests.get(name))
        verb = "differs" if len(group) == 1 else "differ"
        text = f"{_listed(group)} {verb} from {_listed(groups[0])} in the rules of {_listed(services or ['a service'])}"
        yield {"balancers": list(group), "services": services[:MAX_LISTED], "text": text}


def _listed(names: Sequence[str]) -> str:
    if 1 < len(names) <= MAX_SERVICES:
        return f"{', '.join(names[:-1])} and {names[-1]}"
    return first_few(names, MAX_SERVICES)
