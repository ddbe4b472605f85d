"""What the reconciler remembers between passes, in one class for each owner. Pure."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from rosterd.escaping import shown_name
from rosterd.members.flap_damping import DampedMembers, DampingLimits, Penalties, Service, updated_penalties
from rosterd.members.table import EMPTY, ROLE, Table, advance, advance_some, inherit
from rosterd.members.validation import NO_RULES, TaggedService, TagRules, names_a_service
from rosterd.model import (
    Address,
    AdminState,
    Change,
    Entry,
    Member,
    MemberRecord,
    Running,
    RunningServer,
    ServerKey,
    Snapshot,
    Status,
)
from rosterd.model.fingerprint import Generation, of_running
from rosterd.model.layered import between_common_ends, changed_keys, plain, with_changes
from rosterd.model.member import MissingNode
from rosterd.model.members_only import MembersOnly
from rosterd.policy import answer_of
from rosterd.policy.inputs import counts_as_down
from rosterd.proxy.runtime_api.master import Processes
from rosterd.reconcile.manual_notes import ManualNotes

STARTS_WITHIN_S = 10.0
"""How long the agent and HAProxy may take to start beside the daemon before their silence is worth a warning."""


@dataclass(slots=True)
class Reachability:
    """Whether the agent or HAProxy responds: `error` is empty while it does, `since` is the start of that state."""

    since: float
    error: str = "not reached yet"
    has_answered: bool = False

    def may_still_start(self, now: float) -> bool:
        """True if it has never responded, and the daemon has not waited long."""
        return not self.has_answered and now < self.since + STARTS_WITHIN_S

    def answers(self, now: float) -> None:
        self.has_answered = True
        if self.error:
            self.since, self.error = now, ""

    def fails(self, now: float, error: str) -> bool:
        """Note a failure, and return whether the error is new."""
        is_news = self.error != error
        if not self.error:
            self.since = now
        self.error = error
        return is_news


class AgentState:
    """The agent's newest reply, whether it responds, and this machine's addresses. Written by `AgentListener`."""

    def __init__(self, now: float) -> None:
        self.reachability = Reachability(now)
        self.snapshot: Snapshot | None = None
        self.machine: frozenset[Address] = frozenset()
        self.joins = False
        """Whether the agent was seen to join other members, so that its table may lack them for a while."""
        self.missing_nodes: tuple[MissingNode, ...] = ()
        """What the status shows of the machines that failed without leaving. `MissingSearch` decides it."""

    @property
    def health_score(self) -> int:
        """The local agent's health score, 0 (healthy) to 7; 0 before its first reply."""
        return self.snapshot.health_score if self.snapshot else 0

    def stale_at(self, limit_s: float) -> float | None:
        """Return when the member table becomes stale, or became so; None while the agent answers."""
        return self.reachability.since + limit_s if self.reachability.error else None


class ManualStates:
    """The manual overrides: drain and maintenance states that an operator has set on HAProxy.

    An override is restored on a new worker until it is seen there or the server is no longer desired, so neither a
    reload nor a crash clears it. A server that a new worker has in maintenance only because its file says `disabled` (a
    `default-server disabled`, or an outdated file) is not an override. `notes` keep the overrides of members that
    are away, and `away` keeps their servers. The maintenance in which a drained server waits there counts as its drain.
    """

    def __init__(self) -> None:
        self.shown: Mapping[ServerKey, AdminState] = {}
        self.notes = ManualNotes()
        self.away = self.notes.servers
        self._drains_in_maintenance: frozenset[ServerKey] = frozenset()
        self._restoring: Mapping[ServerKey, AdminState] = {}
        self._not_overrides: frozenset[ServerKey] = frozenset()
        self._pid = 0

    @property
    def all(self) -> Mapping[ServerKey, AdminState]:
        """The overrides that the worker shows, or that are yet to be restored on it."""
        return {**self._restoring, **self.shown}

    def see(
        self, pid: int, shown: Mapping[ServerKey, AdminState], disabled: frozenset[ServerKey] = frozenset()
    ) -> None:
        """Take the states that the worker `pid` shows; `disabled` are the servers that its file disables."""
        drains = self._drains_in_maintenance | self.away.drains_in_maintenance
        self._drains_in_maintenance = frozenset(key for key in drains if shown.get(key) is AdminState.MAINT)
        shown = {**shown, **dict.fromkeys(self._drains_in_maintenance, AdminState.DRAIN)}
        is_new = pid != self._pid
        if is_new and self._pid:
            self._not_overrides = disabled - self.all.keys() - self.notes.pending.keys()
        self._not_overrides &= shown.keys()
        if self._not_overrides:
            shown = {key: state for key, state in shown.items() if key not in self._not_overrides}
        waiting = self.all if is_new else self._restoring
        self._restoring = {key: state for key, state in waiting.items() if key not in shown}
        self.shown, self._pid = shown, pid

    def see_enabled(self, running: Running) -> None:
        """End the notes of the servers that an operator has enabled, also while their members are away."""
        restoring = self.notes.never_held_by(running).union(self._restoring)
        self.notes.end_of_servers(self.away.see(running.backends, restoring))
        self.notes.end_lifted(running, restoring)

    def end_unnoted(self) -> None:
        """Give up the away servers whose notes have ended. What HAProxy still shows of them is no override."""
        if keys := frozenset(self.away.end_unnoted(self.notes.all)):
            self._not_overrides |= keys
            self.shown = {key: state for key, state in self.shown.items() if key not in keys}
            self._restoring = {key: state for key, state in self._restoring.items() if key not in keys}

    def restore_only(self, desired: Iterable[ServerKey]) -> None:
        """Forget the pending overrides of all servers but these."""
        if self._restoring:
            wanted = frozenset(desired)
            self._restoring = {key: state for key, state in self._restoring.items() if key in wanted}


MAX_ANSWERED = 40_000
"""Maximum number of servers remembered as having passed a check, removed ones included."""


class HAProxyState:
    """What HAProxy runs, and whether it responds. Written by `Observer`."""

    def __init__(self, now: float) -> None:
        self.reachability = Reachability(now)
        self.running: Running | None = None
        """What HAProxy runs; None while that is not known."""
        self.generation: Generation | None = None
        """Identifies what HAProxy was last seen to run, apart from health."""
        self.manual = ManualStates()
        self.answered: Mapping[ServerKey, None] = {}
        """The servers whose check has ever passed, in the order in which that was seen."""
        self._servers = _SeenServers()
        self._standby = _Standby()
        self._passed = _PassedOwnCheck()
        self._members_only = MembersOnly()
        self._generation_of: Running | None = None
        self._has_seen = False
        self._newest: tuple[object, ...] = ()

    @property
    def answering(self) -> Mapping[ServerKey, bool]:
        """Whether the health check of a (service, server) passes; absent where that is not known.

        While HAProxy is unreachable, servers last seen up are reported up; servers last seen down are unknown.
        """
        if self.running is not None:
            return self._servers.answers
        return {key: True for key, answers in self._servers.answers.items() if answers}

    @property
    def down(self) -> Mapping[ServerKey, None]:
        """The servers that the isolation guard takes for dead; none while HAProxy is unreachable."""
        return {} if self.running is None else self._servers.down

    def see(
        self,
        running: Running,
        now: float,
        template_servers: frozenset[ServerKey] = frozenset(),
        own_weights: frozenset[str] = frozenset(),
    ) -> None:
        self.reachability.answers(now)
        self.running = running = self._passed.marked(self._standby.marked(running))
        newest = running.pid, running.structure, running.backends, template_servers, own_weights
        if newest == self._newest:
            return
        of_members = self._members_only.of(running, template_servers)
        self.generation = of_running(of_members, now, self.generation, self._generation_of, own_weights)
        self._generation_of = of_members
        self._see_servers(running, template_servers)
        self._newest = newest

    def see_by_master(self, running: Running, template_servers: frozenset[ServerKey] = frozenset()) -> None:
        """Take the servers as read through the master, while no command reaches the worker."""
        self._see_servers(self._passed.marked(self._standby.marked(running)), template_servers)
        self.running = None

    def see_last(
        self, backends: Mapping[str, Mapping[str, RunningServer]], template_servers: frozenset[ServerKey]
    ) -> None:
        """Take the overrides that a worker had just before the reload that replaces it."""
        self._newest = ()
        if self.running is not None:
            self.manual.see_enabled(replace(self.running, backends=backends))
            overridden = {
                (service, name): server
                for service, servers in self._standby.marked(replace(self.running, backends=backends)).backends.items()
                for name, server in servers.items()
                if _is_override(server)
            }
            self._see_manual_states(self.running.pid, overridden, template_servers)

    def note_parked(self, parked: Mapping[str, Mapping[str, None]]) -> None:
        """Note the servers of each service that are on standby with weight 0, for the next observation."""
        self._standby.parked = parked

    def note_passed(self, keys: Iterable[ServerKey], pid: int) -> None:
        """Note the servers that worker `pid` got after they had passed the daemon's check, for the next observation."""
        self._passed.add(keys, pid)

    def forget(self) -> None:
        self.running = None

    def _see_servers(self, running: Running, template_servers: frozenset[ServerKey]) -> None:
        self._newest = ()
        newly_answering = self._servers.take(running.backends)
        self._see_manual_states(running.pid, self._servers.out_of_traffic, template_servers)
        self.manual.notes.see_worker(running.worker, self.manual.shown)
        self._note_answered(newly_answering)
        if not self._has_seen:  # a server gets requests after its first check, in the time before this process too
            self._has_seen = True
            found = self._members_only.of(running, template_servers).backends.items()
            self._note_answered(
                (service, name)
                for service, servers in found
                for name, server in servers.items()
                if server.weight > 0 and not server.is_untried
            )

    def _see_manual_states(
        self, pid: int, out: Mapping[ServerKey, RunningServer], template_servers: frozenset[ServerKey]
    ) -> None:
        out = {key: server for key, server in out.items() if key not in template_servers}
        disabled = frozenset(key for key, server in out.items() if server.disabled_in_file)
        self.manual.see(pid, {key: server.state for key, server in out.items()}, disabled)

    def _note_answered(self, keys: Iterable[ServerKey]) -> None:
        """Note servers whose check has passed; above the maximum, those noted first are forgotten."""
        if new := dict.fromkeys(key for key in keys if key not in self.answered):
            self.answered = with_changes(self.answered, new)
            if (excess := len(self.answered) - MAX_ANSWERED) > 0:
                silent = [key for key in self.answered if not self._servers.answers.get(key)]
                self.answered = with_changes(self.answered, {}, silent[:excess])


class _Standby:
    """Marks the servers whose weight 0 is standby: HAProxy shows them like drained ones."""

    def __init__(self) -> None:
        self.parked: Mapping[str, Mapping[str, None]] = {}
        self._last: dict[str, tuple[Mapping[str, None], Mapping[str, RunningServer], Mapping[str, RunningServer]]] = {}
        """For each service that ever had such servers: the parked ones, what was observed, and the result."""

    def marked(self, running: Running) -> Running:
        """Return the observation with `standby` set; only servers that have changed are visited."""
        last, self._last = self._last, {}
        for service in running.backends.keys() & (self.parked.keys() | last.keys()) if last or self.parked else ():
            parked, seen = self.parked.get(service, {}), running.backends[service]
            was_parked, was_seen, result = last.get(service, ({}, {}, {}))
            names = changed_keys(was_parked, parked) | changed_keys(was_seen, seen)
            found = {name: _marked(seen[name], is_parked=name in parked) for name in names if name in seen}
            changes = {name: server for name, server in found.items() if server != result.get(name)}
            gone = [name for name in names if name in result and name not in seen]
            self._last[service] = parked, seen, with_changes(result, changes, gone)
        marked = {service: result for service, (_, _, result) in self._last.items()}
        return replace(running, backends={**running.backends, **marked}) if marked else running


def _marked(server: RunningServer, *, is_parked: bool) -> RunningServer:
    standby = is_parked and server.weight == 0
    return server if standby == server.standby else replace(server, standby=standby)


class _PassedOwnCheck:
    """Marks the servers as checked that have passed the daemon's first check, until HAProxy has a result of its own.

    That takes a whole interval, during which deploys, holds and the status would take them for servers without a check.
    """

    def __init__(self) -> None:
        self._pid = 0
        self._servers: dict[ServerKey, RunningServer | None] = {}
        """Each one as it was last marked. Later stages skip a server that is the same object."""

    def add(self, keys: Iterable[ServerKey], pid: int) -> None:
        if pid != self._pid:
            self._pid, self._servers = pid, {}
        self._servers.update(dict.fromkeys(keys))

    def marked(self, running: Running) -> Running:
        """Return the observation with these servers marked, and forget those that need it no more."""
        last, self._servers = self._servers, {}
        if not last or running.pid != self._pid:
            return running
        changes: dict[str, dict[str, RunningServer]] = {}
        for (service, name), before in last.items():
            seen = running.backends.get(service, {}).get(name)
            if seen is None:
                continue
            if seen.checked_by_daemon:  # a poll of some servers takes the others from the last observation
                self._servers[service, name] = seen
            elif not seen.checked:
                server = replace(seen, checked=True, checking=False, checked_by_daemon=True)
                if before is not None and before == server:
                    server = before
                self._servers[service, name] = changes.setdefault(service, {})[name] = server
        marked = {service: with_changes(running.backends[service], servers) for service, servers in changes.items()}
        return replace(running, backends={**running.backends, **marked}) if marked else running


class _SeenServers:
    """The health and the manual states of the servers that HAProxy runs, updated only for servers that have changed."""

    def __init__(self) -> None:
        self.answers: Mapping[ServerKey, bool] = {}
        self.down: Mapping[ServerKey, None] = {}
        self.out_of_traffic: Mapping[ServerKey, RunningServer] = {}
        """The servers that an operator or the file has taken out."""
        self._backends: Mapping[str, Mapping[str, RunningServer]] = {}

    def take(self, backends: Mapping[str, Mapping[str, RunningServer]]) -> list[ServerKey]:
        """Take the observed servers, and return those whose check has begun to pass."""
        answers, out, gone, newly_answering = dict[ServerKey, bool](), dict(self.out_of_traffic), [], []
        down, not_down = dict[ServerKey, None](), list[ServerKey]()
        for service in changed_keys(self._backends, backends):
            before, after = self._backends.get(service, {}), backends.get(service, {})
            for name in changed_keys(before, after):
                key, server = (service, name), after.get(name)
                out.pop(key, None)
                is_up = None if server is None else answer_of(server)
                if is_up is None:
                    gone.append(key)
                else:
                    answers[key] = is_up
                    if is_up and not self.answers.get(key):
                        newly_answering.append(key)
                if server is not None and counts_as_down(server):
                    down[key] = None
                elif key in self.down:
                    not_down.append(key)
                if server is not None and _is_override(server):
                    out[key] = server
        self.down = with_changes(self.down, down, not_down)
        self.answers = with_changes(self.answers, answers, gone)
        self.out_of_traffic, self._backends = out, backends
        return newly_answering


def _is_override(server: RunningServer) -> bool:
    """Tell an operator's state from ours: our drain is weight 0, and our maintenance has weight 0 too.

    A server that was just added is in maintenance with its weight until the next command, its check still off.
    """
    if server.state is AdminState.MAINT:
        return server.has_weight and not (server.check_off and not server.checked)
    return server.state is AdminState.DRAIN


class Membership:
    """The member table, and the penalties of flapping members. Written by `Decider`."""

    def __init__(self, template_servers: Iterable[ServerKey] = ()) -> None:
        self.table = EMPTY
        self.penalties: Penalties = {}
        self.template_servers = frozenset(template_servers)
        """Static servers: the template defines them, and the loop neither adds nor removes them."""
        self.own_weights: frozenset[str] = frozenset()
        """The services in which each balancer has weights of its own."""
        self._taken: Snapshot | None = None
        self._compared: tuple[Snapshot, Sequence[MemberRecord] | None] | None = None
        """A reply that is about to be taken, with the records in which it differs from the last one."""
        self._damped = DampedMembers()
        self._rules: tuple[Iterable[TaggedService], TagRules] = (), NO_RULES
        self._balancers = self._searched = EMPTY

    @property
    def balancers(self) -> Table:
        """The table of the balancers alone. Every pass needs it, so only changed members are visited."""
        entries, known = self.table.entries, self._balancers.entries
        changed = changed_keys(self._searched.entries, entries)
        found = {name: entries[name] for name in changed if name in entries and _is_balancer(entries[name])}
        if found or not changed.isdisjoint(known):
            self._balancers = replace(EMPTY, entries={name: known[name] for name in known.keys() - changed} | found)
        self._searched = self.table
        return self._balancers

    def address_of(self, raw_name: bytes) -> Address | None:
        """Return the address of the member with this name, as the agent sends it; None while that is not known."""
        entry = self.table.entries.get(shown_name(raw_name))
        return entry.subject.address if entry and isinstance(entry.subject, Member) else None

    def tags_of(self, raw_name: bytes) -> Mapping[str, str]:
        """Return the tags of the member with this name, as the agent sends it; none while it is not known."""
        entry = self.table.entries.get(shown_name(raw_name))
        return entry.subject.tags if entry and isinstance(entry.subject, Member) else {}

    def inherit(self, names: Iterable[str], now: float) -> None:
        """Add servers that HAProxy already runs and that the agent has not reported."""
        inherited, known = inherit(names, now), self.table
        unlisted = inherited.entries.keys() - known.entries.keys()
        entries = plain(inherited.entries) | plain(known.entries)
        self.table = Table(entries, known.rules, known.unlisted | unlisted)

    def number_of_news(self, snapshot: Snapshot | None, services: Iterable[TaggedService]) -> int:
        """Return how many records `advance` has to visit."""
        is_same_validation = self._rules_of(services) == self.table.rules
        if snapshot is None or (snapshot is self._taken and is_same_validation):
            return 0
        records = self._changed_records(snapshot) if is_same_validation else None
        return len(snapshot.records if records is None else records)

    def advance(
        self,
        snapshot: Snapshot | None,
        now: float,
        limits: DampingLimits,
        *,
        served: Container[str],
        services: Iterable[Service],
    ) -> tuple[Change, ...]:
        """Update the table from the agent's newest reply; returns the changes.

        A reply that was taken before changes nothing, except that a member that is `unseen` and no longer `served` is
        forgotten, and that other service names or `services.tags` have the members validated again.
        """
        rules = self._rules_of(services)
        is_old = snapshot is self._taken and rules == self.table.rules
        if snapshot is None or (is_old and not self._forgets(served)):
            return ()
        before, some = self.table, self._changed_records(snapshot)
        following = None
        if some is not None and rules.tagged == before.rules.tagged:
            named = () if rules == before.rules else filter(names_a_service, snapshot.records)
            following = advance_some(
                before, {each.name: each for each in (*some, *named)}.values(), now, served=served, rules=rules
            )
        table, changes = following or advance(before, snapshot.records, now, served=served, services=services)
        self.penalties = updated_penalties(self.penalties, before, table, served, limits, now, services=services)
        # Last: after an error before this line, the next pass takes the reply again.
        self.table, self._taken, self._compared = table, snapshot, None
        return changes

    def damped_until(self, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return the alive members that are damped, each with the time at which that ends."""
        return self._damped_members.until(self.penalties, limits, now) if self.penalties else {}

    def strictly_damped_until(self, limits: DampingLimits, now: float) -> Mapping[str, float]:
        """Return the members that are damped even if no other would serve, each with the time at which that ends."""
        return self._damped_members.strictly_until(self.penalties, limits, now) if self.penalties else {}

    @property
    def _damped_members(self) -> DampedMembers:
        self._damped.follow(self.table)
        return self._damped

    def take_template_servers(self, keys: Iterable[ServerKey]) -> None:
        if (found := frozenset(keys)) is not self.template_servers and found != self.template_servers:
            self.template_servers = found  # later stages compare by identity

    def take_own_weights(self, services: frozenset[str]) -> None:
        self.own_weights = services

    def _rules_of(self, services: Iterable[TaggedService]) -> TagRules:
        if services is not self._rules[0]:
            self._rules = services, TagRules.of(services)
        return self._rules[1]

    def _forgets(self, served: Container[str]) -> bool:
        table = self.table
        return any(table.entries[name].status is Status.UNSEEN and name not in served for name in table.unlisted)

    def _changed_records(self, snapshot: Snapshot) -> Sequence[MemberRecord] | None:
        """Return the records that may differ from those of the last reply; None if a member is not there any more."""
        if self._compared is None or self._compared[0] is not snapshot:
            self._compared = snapshot, self._records_since_last(snapshot)
        return self._compared[1]

    def _records_since_last(self, snapshot: Snapshot) -> Sequence[MemberRecord] | None:
        if self._taken is None:
            return None
        before, after = between_common_ends(self._taken.records, snapshot.records)
        records = snapshot.records[after]
        gone = {each.name for each in self._taken.records[before]}.difference(each.name for each in records)
        return None if gone else records


def _is_balancer(entry: Entry) -> bool:
    return isinstance(entry.subject, Member) and entry.subject.role == ROLE


UNRESPONSIVE_AFTER_S = 10.0
"""How long a HAProxy whose master says that it runs may be silent on its runtime socket."""

GONE_AFTER_S = 1.0
"""How long its runtime socket may be missing."""

IDLE_AFTER_S = 0.5
"""How long a master may have no current worker while it waits for an old one that does not exit."""

_HANGS: Final = "HAProxy runs, but it does not answer on proxy.runtime_socket"
_SOCKET_LOST: Final = "HAProxy runs, but there is nothing at proxy.runtime_socket: it is made anew"


@dataclass(frozen=True, slots=True)
class Silence:
    """A period in which HAProxy's master responds and its worker does not.

    `reason` says why only a reload can end it: HAProxy listens elsewhere, or the worker hangs or is gone. It is empty
    at first, since a HAProxy that has just started needs a moment.
    """

    since: float | None = None
    reason: str = ""

    @property
    def has_lost_socket(self) -> bool:
        """True if the reason is that the file of the runtime socket is gone, or has no listener any more.

        From HAProxy 3.1 on, a new worker puts its own socket in the place before it may fail.
        """
        return self.reason == _SOCKET_LOST

    def after(self, processes: Processes | None, now: float, *, is_gone: bool) -> Silence:
        """Return the silence after another failed poll. `processes` is None if the master is silent too."""
        if processes is None:
            return Silence()
        since = now if self.since is None else self.since
        if not processes.workers:
            return Silence(since, _HANGS if now >= since + IDLE_AFTER_S else "")
        patience_s, reason = (GONE_AFTER_S, _SOCKET_LOST) if is_gone else (UNRESPONSIVE_AFTER_S, _HANGS)
        return Silence(since, reason if now >= since + patience_s else "")


@dataclass(frozen=True, slots=True)
class LastReload:
    """The last reload that was tried. `error` is empty when it was proven; times are monotonic seconds."""

    at: float
    reasons: tuple[str, ...]
    error: str


class SharedState:
    """The state that several stages read, and that the features beside the loop may read too."""

    def __init__(self, now: float) -> None:
        self.agent = AgentState(now)
        self.haproxy = HAProxyState(now)
        self.membership = Membership()
