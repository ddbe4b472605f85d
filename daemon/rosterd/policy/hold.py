"""Holds: servers that keep their line although their member is not alive, or has invalid tags.

Each kind of hold has its own timeout. After it the server is a last resort: it stays only if `rules.Minimum` needs it.

The isolation guard: this balancer is probably cut off while the local agent reports a bad health score or does not
respond, or while more than `guard_failed_ratio` of a service's servers (at least two) are failed or unseen. Holds of
such servers do not expire meanwhile, unless an operator overrides the guard. Only servers that once passed a health
check count.

An autoscaler that ends most machines looks the same, and their addresses get reused. So while the agent is healthy and
an alive member serves, the guard lets a server go at `max_hold_s` once it has been down for `hold_s`. Its machine is
written off: it still counts as failed, so that its removal does not end the guard for the servers that answer.
Servers with a manual state count too, but once only those are left, the guard has nothing to protect, and ends.
The same holds after `max_hold_s` for a server that something else keeps out, such as its agent check. Not sooner: while
an operator has disabled a server for a short time, the server that tracks it is still worth keeping.

Without `stable_addresses` a passing check proves nothing, since another program may have got the address. Only a member
that the agent has not listed yet is held then, for `hold_s`, and there is no guard.
"""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice

from rosterd.members.table import Table
from rosterd.model import AdminState, Entry, Status, member_of, members_of
from rosterd.model.layered import plain
from rosterd.policy.exclusions import Exclusion
from rosterd.policy.inputs import PolicyInput
from rosterd.settings import PolicySettings

LOST = (Status.FAILED, Status.UNSEEN)
"""The member is gone without having said so. A tuple: it is searched thousands of times, and an enum hashes slowly."""

QUARANTINED = "quarantined"
"""The member is alive and invalid."""

OVERDUE = "overdue"
"""The hold has expired; the server is a last resort."""

LEFT = "left"
"""The member has left, or its tags no longer match the service; the server is a last resort."""

ENABLED = "enabled"
"""The member has left with a manual state, which an operator has ended since. It is held like a failed one."""

DRAINED = "drained"
"""The member is tagged `state=drain`, and the server keeps its traffic because no other server is healthy."""


@dataclass(frozen=True, slots=True)
class Held:
    """A server that stays although its member is not alive, or that keeps its traffic although its tag drains it.

    `why` is `failed`, `unseen`, `enabled` or `quarantined` during the time of the hold, then `overdue`; `left` for a
    member that left or whose tags no longer match; `drained` for the last one of the drained servers. `guarded_until`
    is when the isolation guard lets the server go; None if the guard is off, or keeps it without a limit.
    """

    service: str
    name: str
    since: float
    why: str
    guarded_until: float | None = None

    @property
    def is_last_resort(self) -> bool:
        """True if the server stays only because too few others serve."""
        return self.why in (OVERDUE, LEFT)


@dataclass(frozen=True, slots=True)
class HoldRules:
    """The rules of holds for one service at one moment."""

    service: str
    view: PolicyInput
    limits: PolicySettings
    now: float
    guarded: bool
    trusts_checks: bool

    def is_forgotten(self, entry: Entry) -> bool:
        """Return whether the hold has been ended early: see `GuardMemory.forget`."""
        return entry.status is not Status.ALIVE and (self.service, entry.name) in self.view.forgotten

    def is_expected(self, entry: Entry) -> bool:
        """Return whether the member may return: it has not said that it leaves, or an operator has enabled it since."""
        is_enabled = entry.status is not Status.ALIVE and (self.service, entry.name) in self.view.enabled
        return entry.status in LOST or is_enabled

    def has_never_passed(self, entry: Entry) -> bool:
        """Return whether the server's check fails and never passed: then a hold has no traffic to keep."""
        return self.view.has_never_passed(self.service, entry.name)

    def may_be_reused(self, entry: Entry) -> bool:
        """Return whether the member's address may lead to another program by now."""
        if self.limits.stable_addresses or entry.status is Status.ALIVE:
            return False
        if entry.status is Status.UNSEEN:  # the local agent has restarted, which says nothing about the member
            return self.view.agent_answers and self.now >= entry.since + self.limits.hold_s
        return True

    def of_quarantined(self, entry: Entry) -> Held:
        """Return the hold of a member with invalid tags.

        It does not expire while the agent is unreachable: the tags may have been corrected meanwhile.
        """
        since = entry.since if entry.unfit_since is None else entry.unfit_since
        is_over = self.view.agent_answers and self.now >= since + self.limits.quarantine_hold_s
        return Held(self.service, entry.name, since, OVERDUE if is_over else QUARANTINED)

    def of_expected(self, entry: Entry) -> Held:
        """Return the hold of a member that may return. It begins anew when an operator enables the server."""
        enabled_at = self.view.enabled.get((self.service, entry.name), entry.since)
        since = max(entry.since, enabled_at)
        guarded_until = self._guarded_until(entry)
        has_guard_let_go = guarded_until is not None and self.now >= guarded_until
        if not self._hold_lasts(entry, since) or has_guard_let_go:
            return Held(self.service, entry.name, since, OVERDUE)
        why = entry.status.value if entry.status in LOST else ENABLED
        return Held(self.service, entry.name, since, why, guarded_until)

    def of_left(self, entry: Entry) -> Held:
        """Return the hold of a member that leaves, has left, or has tags that no longer match the service."""
        return Held(self.service, entry.name, entry.since, LEFT)

    def of_drained(self, entry: Entry) -> Held:
        return Held(self.service, entry.name, entry.since, DRAINED)

    def _guarded_until(self, entry: Entry) -> float | None:
        """Return when the guard lets a dead server go; None if it is not down, or checks are not trusted."""
        down_since = self.view.down_since.get((self.service, entry.name))
        if down_since is None or not self.trusts_checks:
            return None
        return max(entry.since + self.limits.max_hold_s, down_since + self.limits.hold_s)

    def _hold_lasts(self, entry: Entry, since: float) -> bool:
        if not self.limits.stable_addresses:
            return not self.may_be_reused(entry)
        if (self.service, entry.name) in self.view.unreachable:
            # No check keeps requests from this server, so it stays only if the fault may be this balancer's.
            return self.guarded and not self.trusts_checks
        if self.guarded or self.now < since + self.limits.hold_s:
            return True
        # Unknown health counts as answering: a HAProxy that is down or hangs proves nothing about its servers.
        answers = self.view.answering.get((self.service, entry.name), True)
        return answers and self.now < since + self.limits.max_hold_s


def end_of(hold: Held, limits: PolicySettings, *, answers: bool, guarded: bool = False) -> float | None:
    """Return when the hold expires; None if it lasts until another server is healthy, or the tag changes.

    `answers` is whether the server's own health check passes, or has no result.
    """
    if guarded:
        return hold.guarded_until
    if hold.why == QUARANTINED:
        return hold.since + limits.quarantine_hold_s
    if hold.is_last_resort or hold.why == DRAINED:
        return None
    return hold.since + (limits.max_hold_s if answers and limits.stable_addresses else limits.hold_s)


def next_end(held: Sequence[Held], exclusions: Iterable[Exclusion], limits: PolicySettings, now: float) -> float | None:
    """Return the earliest future expiry, if any. Changes of health trigger a decision by themselves."""
    durations = {QUARANTINED: (limits.quarantine_hold_s,), OVERDUE: (), LEFT: (), DRAINED: ()}
    usual = (limits.hold_s, limits.max_hold_s)
    ends = [hold.since + duration for hold in held for duration in durations.get(hold.why, usual)]
    ends += [hold.guarded_until for hold in held if hold.guarded_until is not None]
    ends += [each.until for each in exclusions]
    return min((end for end in ends if now < end < math.inf), default=None)


def isolation(
    table: Table, view: PolicyInput, limits: PolicySettings, suspects: Mapping[str, Iterable[str]] | None = None
) -> str:
    """Return why this balancer is probably cut off; empty if nothing indicates that.

    `suspects` are the servers that may be failed or unseen, by service; None means all of them.
    """
    if not limits.stable_addresses:
        return ""
    if view.health_score >= limits.guard_health_score:
        return f"the local agent's health score is {view.health_score}"
    lost = _lost_servers(table, view, view.served if suspects is None else suspects)
    lost_machines = {service: view.count_for_guard(service, names) for service, names in lost.items()}
    if any(lost_machines.values()):
        if not view.agent_answers:
            return "the local agent does not answer"
        keys = ((service, name) for service in lost for name in lost[service])
        if all(key in view.manual_states or key in view.long_out for key in keys):
            return ""  # none of them gets traffic, so the guard has nothing to protect
    written_off = Counter(service for service, _ in view.written_off)
    for service in view.served if written_off else lost_machines:
        removed = written_off[service]
        number = lost_machines.get(service, 0) + removed
        if number >= 2 and _exceeds_ratio(number, removed, service, view, limits.guard_failed_ratio):
            lines = view.served[service]
            total = view.count_for_guard(service, lines) + removed
            has_ranges = len(members_of(lines)) < len(lines)
            return f"{number} of {total} {'machines' if has_ranges else 'servers'} of {service} are failed or unseen"
    return ""


def can_trust_checks(table: Table, view: PolicyInput, limits: PolicySettings) -> bool:
    """Return whether a failing check shows a dead server: the agent is healthy, and some alive member serves."""
    if not view.agent_answers or view.health_score >= limits.guard_health_score:
        return False
    for service, servers in view.served.items():
        for name, server in servers.items():
            if view.answering.get((service, name)) and server.weight > 0 and server.state is AdminState.READY:
                entry = table.entry_of(name)
                if entry is not None and entry.status is Status.ALIVE:
                    return True
    return False


def _lost_servers(table: Table, view: PolicyInput, suspects: Mapping[str, Iterable[str]]) -> Mapping[str, list[str]]:
    """Return the servers of each service whose members are failed or unseen."""
    entries = plain(table.entries)
    found: dict[str, list[str]] = {}
    for service in filter(suspects.__contains__, view.served):
        served = plain(view.served[service])
        with_entries = ((name, entries.get(member_of(name))) for name in suspects[service] if name in served)
        found[service] = [name for name, entry in with_entries if entry is not None and entry.status in LOST]
    return found


def _exceeds_ratio(number: int, removed: int, service: str, view: PolicyInput, ratio: float) -> bool:
    """Return whether `number` machines are more than `ratio` of a service, whose `removed` ones count too."""
    lines = view.served[service]
    # Among thousands, counting the first few usually shows that the ratio is not exceeded.
    first = islice(lines, int(number / ratio) + 1) if ratio else lines
    return all(number > ratio * (view.count_for_guard(service, names) + removed) for names in (first, lines))
