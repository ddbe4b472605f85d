"""All balancers at a glance: what each serves, and how they differ. Pure.

Balancers that see the same members serve the same servers, apart from the moment that gossip takes. A difference that
lasts has a cause: a split network, other settings or another template, a server that was changed by hand.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from rosterd.api import schema
from rosterd.api.wording import duration
from rosterd.members.table import ROLE, lost_balancers
from rosterd.model import Address, Member, Status
from rosterd.model.member import BalancerState
from rosterd.reconcile.report import Report

LASTS_S = 5.0
"""From this age on a difference has another cause than the moment that gossip takes."""

MAX_SERVICES = 5
"""Maximum number of services that a sentence names."""


@dataclass(frozen=True, slots=True)
class _Asked:
    """A balancer that was asked for its state; `state` is None if it did not answer."""

    name: str
    address: Address
    state: BalancerState | None
    is_lost: bool = False


@dataclass(frozen=True, slots=True)
class _Group:
    """Balancers that serve the same servers, with the state of the first."""

    state: BalancerState
    names: list[str]


def own_state(report: Report) -> BalancerState:
    """Return what this balancer says of itself."""
    runs = report.runs if report.running else None
    return BalancerState(
        version=report.version,
        haproxy=report.running.version if report.running else "",
        is_ready=report.ready,
        members=sum(entry.status is Status.ALIVE for entry in report.table.entries.values()),
        servers_digest=runs.servers_digest if runs else "",
        digests=runs.service_digests if runs else {},
        serving_for_s=max(0.0, report.now - runs.since) if runs else 0.0,
    )


def alive_balancers(report: Report) -> Mapping[str, Address]:
    """Return the balancers that are alive, by their Serf names, in the order of these."""
    members = (entry.subject for entry in report.table.entries.values() if entry.status is Status.ALIVE)
    found = {each.name: each.address for each in members if isinstance(each, Member) and each.role == ROLE}
    return dict(sorted(found.items()))


def balancers_answer(report: Report, states: Mapping[str, BalancerState]) -> schema.Balancers:
    """Return the answer of `/v1/balancers`; `states` are the answers of the balancers, by their Serf names."""
    found = [_Asked(name, address, states.get(name)) for name, address in alive_balancers(report).items()]
    found += _lost(report)
    differences = [*_differences(found)]
    return {
        "agree": not differences,
        "differences": differences,
        "balancers": [_row(each, is_self=each.address == report.own_address) for each in found],
    }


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
        "serving_for_s": state.serving_for_s if state and state.servers_digest else None,
    }


def lasting(answer: schema.Balancers) -> list[str]:
    """Return the differences between servers that have lasted for longer than gossip takes, in words."""
    return [each["text"] for each in answer["differences"] if each["for_s"] is not None and each["for_s"] >= LASTS_S]


def _differences(balancers: Sequence[_Asked]) -> Iterator[schema.Difference]:
    """Yield each group that serves other servers than most, and each balancer of which that is not known."""
    groups: dict[str, _Group] = {}
    for each in balancers:
        if each.is_lost:
            yield _unknown(each, "has failed: its Serf agent does not answer, and its HAProxy may still serve")
        elif each.state is None:
            yield _unknown(each, "does not answer: its rosterd does not run, or cannot reach its agent")
        elif each.state.servers_digest:
            groups.setdefault(each.state.servers_digest, _Group(each.state, [])).names.append(each.name)
        else:
            yield _unknown(each, "does not know what it serves: its HAProxy does not answer")
    by_size = sorted(groups.values(), key=lambda group: len(group.names), reverse=True)
    for group in by_size[1:]:
        yield _difference(group, by_size[0])


def _unknown(balancer: _Asked, why: str) -> schema.Difference:
    return {"balancers": [balancer.name], "text": f"{balancer.name} {why}", "for_s": None}


def _difference(group: _Group, most: _Group) -> schema.Difference:
    one, other = group.state, most.state
    known = (name for name in one.digests.keys() | other.digests.keys() if one.covers(name) and other.covers(name))
    services = sorted(name for name in known if one.digests.get(name) != other.digests.get(name))
    for_s = min(one.serving_for_s, other.serving_for_s)
    verb = "serves" if len(group.names) == 1 else "serve"
    what = f"other servers of {_listed(services)}" if services else "other servers"
    text = f"{_listed(group.names)} {verb} {what} than {_listed(most.names)}, for {duration(for_s)}"
    return {"balancers": group.names, "text": text, "for_s": for_s}


def _listed(names: Sequence[str]) -> str:
    """Return some names as one phrase, with the number of those that are left out."""
    shown = [*names[:MAX_SERVICES], *([f"{len(names) - MAX_SERVICES} more"] if len(names) > MAX_SERVICES else [])]
    return shown[0] if len(shown) == 1 else f"{', '.join(shown[:-1])} and {shown[-1]}"
