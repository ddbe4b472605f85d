"""One deploy on this balancer: finds its servers, steers their traffic, and collects the evidence.

A balancer returns to the old version by itself as soon as its own requests show that the new one is worse. That is
faster than asking, and works after `rosterd-deploy` has died.
"""

import contextlib
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from rosterd.members.table import Table
from rosterd.model import (
    AdminState,
    Member,
    ParsedConfig,
    Running,
    RunningServer,
    ServerKey,
    Status,
    member_of,
    members_of,
)
from rosterd.model.counters import NOTHING, Counters, Reading, Tally, increases, total
from rosterd.proxy.config_text.steering_lines import why_no_fallback
from rosterd.proxy.running_requests import RunningRequest
from rosterd.releases.containers import names_in
from rosterd.releases.evidence import Evidence, History, Usual, baseline_of
from rosterd.releases.findings import Notes
from rosterd.releases.pause import Cost
from rosterd.releases.rehearsal import Visit
from rosterd.releases.routes import HISTORY, TRIAL, Route
from rosterd.releases.standing import LEASE_S, Standing
from rosterd.releases.switch import (
    ON_TRIAL,
    Phase,
    Seat,
    Side,
    Switch,
    bring_back,
    count_routes,
    fall_back,
    hold,
    identity_of,
    keep_aside,
    mark_of,
    own_checks,
    set_aside,
)
from rosterd.releases.verdict import Verdict, judge
from rosterd.services.declared.blocks import DeclaredService
from rosterd.services.steering import NO_STEERING, Steering
from rosterd.settings import CheckSettings, ServiceSettings, Settings
from rosterd_node.shared.route_syntax import check_path
from rosterd_node.shared.sites import tags_in
from rosterd_node.shared.tags import CONTAINER
from rosterd_node.shared.tags import switch as switch_in

JUDGE_FOR_S: Final = 600.0
"""After `rosterd-deploy` has died, the old version's error rate is a measure for this long."""

_EVIDENCE_LOST: Final = Verdict(notes=Notes(doubt="a balancer has started during the watch"))


@dataclass(frozen=True, slots=True)
class Scene:
    """What a pass of the loop knows. `config` is the desired configuration of the pass before."""

    table: Table
    services: Sequence[ServiceSettings]
    settings: Settings
    running: Running | None
    config: ParsedConfig | None


def members_in(scene: Scene, service: ServiceSettings) -> Iterator[Member]:
    """Yield the members that have a server in a service, or are about to get one."""
    served = members_of(scene.running.backends.get(service.name, ()) if scene.running else ())
    for name, entry in scene.table.entries.items():
        is_present = entry.status is Status.ALIVE or (entry.status is not Status.LEFT and name in served)
        if is_present and isinstance(entry.subject, Member) and service.matches(entry.subject.tags):
            yield entry.subject


def containers_in(scene: Scene) -> dict[tuple[str, int], str]:
    """Return the container behind each service and server id."""
    containers = {}
    for service, servers in scene.running.backends.items() if scene.running else ():
        for name, server in servers.items():
            entry = scene.table.entries.get(name)
            if entry and isinstance(entry.subject, Member) and CONTAINER in entry.subject.tags:
                containers[service, server.id] = entry.subject.tags[CONTAINER]
    return containers


def services_of(scene: Scene, identities: frozenset[str]) -> frozenset[str]:
    members = [each for each in scene.table.members() if identity_of(each) in identities]
    return frozenset(each.name for each in scene.services if any(each.matches(member.tags) for member in members))


@dataclass(slots=True, eq=False)
class DeployWatch:
    """`services` are those of its members; `present_before` has the identities that were in them at its start."""

    switch: Switch
    heard_at: float
    services: frozenset[str] = frozenset()
    present_before: frozenset[str] = frozenset()
    removed_before: frozenset[ServerKey] = frozenset()
    """The servers that earlier deploys have removed. Their members may not have left yet."""
    steering: Steering = NO_STEERING
    seats: Mapping[str, Sequence[Seat]] = field(default_factory=dict)
    evidence: dict[str, Evidence] = field(default_factory=dict)
    names: dict[ServerKey, Sequence[str]] = field(default_factory=dict)
    """The host names that each server declares."""
    is_fallback_over: bool = False
    may_have_visits: bool = True
    """False only if this process has known the deploy since before its hold, and has held each new server."""
    cost: Cost | None = None
    """Counted from the first held request."""
    old_visits: dict[tuple[str, str], Visit] = field(default_factory=dict)
    """By service and path, what the old version gave before it was stopped."""
    awaited: Sequence[RunningRequest] | None = None
    """None until the switch `awaits_requests`."""
    is_relieved: bool = False
    """A deploy in place judges the site instead. Both versions here use what that changes, so neither is to blame."""
    _served_before: frozenset[str] = frozenset()
    """In place: the services that were up before the change. Any other cannot get worse."""
    _counted_phase: Phase | None = None
    _has_held: bool = False
    _phase_since: float | None = None
    _settings: Mapping[str, ServiceSettings] = field(default_factory=dict)
    _steered_phase: Phase | None = None
    _removed: Mapping[ServerKey, AdminState] = field(default_factory=dict)
    """By the names of servers, since the next deploy's containers may get the same identities."""
    _no_fallback: dict[str, str] = field(default_factory=dict)
    _check_paths: dict[ServerKey, str] = field(default_factory=dict)
    _check_https: dict[ServerKey, bool] = field(default_factory=dict)
    _verdicts: dict[str, Verdict] = field(default_factory=dict)
    _tally: Tally = field(default_factory=Tally)
    _table: Mapping[str, int] = field(default_factory=dict)
    _resumed_at: float | None = None
    """When this balancer started in the middle of the watch, until it has seen a whole one. Evidence is not stored."""

    def __post_init__(self) -> None:
        if self.switch.phase is Phase.SWITCHED:
            self._resumed_at = self.heard_at

    @property
    def is_unvisited(self) -> bool:
        """A client takes the site's data back on the strength of this."""
        return self._has_held and not self.may_have_visits

    @property
    def removed(self) -> Collection[ServerKey]:
        """The servers whose containers this deploy has removed, once it is over."""
        return self._removed.keys()

    def is_abandoned(self, now: float) -> bool:
        return not self.switch.holder or now >= self.heard_at + LEASE_S

    def is_past_its_limit(self, now: float) -> bool:
        """True if the script has died, and would have ended the watch by now."""
        length_s = self.verdict.watch_length_s(self.switch.watch_s or None)
        return self.is_abandoned(now) and now >= (self._phase_since or self.heard_at) + length_s

    def awaits(self, request: RunningRequest) -> bool:
        """A stop would cut a write. In place, a request without a response may still fail for the gap."""
        return not request.has_response if self.switch.is_in_place else request.is_write

    def hear(self, switch: Switch, scene: Scene, now: float) -> None:
        """Take the newest message of the deploy."""
        if (switch.old, switch.new) != (self.switch.old, self.switch.new) or not self.services:
            added = services_of(scene, switch.old | switch.new) - self.services
            members = (one for each in scene.services if each.name in added for one in members_in(scene, each))
            self.present_before = self.present_before.union(map(identity_of, members))
            self.services |= added
            if added and self._has_held:  # nothing has held their requests so far
                self.may_have_visits = True
        self._has_held |= switch.holds_requests
        if switch.phase is Phase.OVER and self.switch.phase in (Phase.KEPT, Phase.DROPPED) and self.switch.new:
            self._removed = self.steering.aside
        if switch.holds_requests and not self.switch.holds_requests and not switch.new:
            self.cost = self.cost or Cost()
        if (switch.old, switch.holds_requests) != (self.switch.old, self.switch.holds_requests):
            self._steered_phase = None
        if switch.is_in_place and switch.new != self.switch.new:
            self._steered_phase = None
        if switch.phase > self.switch.phase:
            self._phase_since = now
            self.is_fallback_over = False
        self.switch = replace(switch, phase=max(switch.phase, self.switch.phase), new=switch.new or self.switch.new)
        self.heard_at = now

    # --- steering --------------------------------------------------------------------------------------------------

    def steer(self, scene: Scene) -> Steering:
        """Return what this deploy asks of HAProxy, with these members and this health."""
        self._settings = {each.name: each for each in scene.services if each.name in self.services}
        members = {name: list(members_in(scene, each)) for name, each in self._settings.items()}
        self.seats = {name: list(self._seats(scene, name, found)) for name, found in members.items()}
        phase = self.switch.phase
        parts: list[Steering] = []
        for name, service in self._settings.items():
            if not self.switch.is_in_place:
                parts += self._move_requests(name, service)
            self._note_checks(scene, service, members[name])
            self._note_names(service, members[name])
            if self._has_fragments(scene, service):
                parts.append(count_routes(name) if self._is_counting else NO_STEERING)
                if self.switch.falls_back and not self.switch.is_in_place:
                    parts.append(fall_back(Phase.OVER if self.is_fallback_over else phase, name, self.seats[name]))
        if not self.switch.is_in_place:
            parts.insert(0, own_checks(self._check_paths, self._check_names, self._check_https))
        self.steering = Steering.joined(parts)
        self._steered_phase = phase
        self._note_visits()
        if self.switch.is_in_place and phase is Phase.STARTING:
            self._served_before = frozenset(filter(self._is_served, self.seats))
        return self.steering

    def _move_requests(self, name: str, service: ServiceSettings) -> Iterator[Steering]:
        phase = self.switch.phase
        seats = self.seats[name]
        yield set_aside(phase, name, seats, has_cookies=service.sticky == "cookie")
        if self.switch.holds_requests:
            yield hold(phase, name, seats)
        elif phase is Phase.DROPPED and self.is_unvisited:
            yield hold(phase, name, [seat for seat in seats if seat.side is Side.NEW])
        yield keep_aside(self._removed, name, seats)
        yield bring_back(phase, name, seats)

    def _is_served(self, service: str) -> bool:
        return any(seat.is_up for seat in self.seats.get(service, ()) if seat.side is not Side.OTHER)

    @property
    def servers(self) -> set[ServerKey]:
        """Those of both versions."""
        return {key for service in self.seats for side in (Side.OLD, Side.NEW) for key in self._keys(service, side)}

    def _note_visits(self) -> None:
        new = {(name, seat.name) for name, seats in self.seats.items() for seat in seats if seat.side is not Side.OLD}
        if self._has_held and (not self.services or new - self.steering.aside.keys()):
            self.may_have_visits = True

    def _side_of(self, member: Member) -> Side:
        return self.switch.side_of(identity_of(member), self.present_before)

    def _seats(self, scene: Scene, service: str, members: Sequence[Member]) -> Iterator[Seat]:
        """Yield a seat for each server of these members, and for each of them that has none yet."""
        servers: dict[str, list[RunningServer | None]] = {}
        for name, server in scene.running.backends.get(service, {}).items() if scene.running else ():
            servers.setdefault(member_of(name), []).append(server)
        for member in members:
            yield from (self._seat(service, member, each) for each in servers.get(member.name, [None]))

    def _seat(self, service: str, member: Member, server: RunningServer | None) -> Seat:
        tags = member.tags_for(service)
        is_overridden = server is not None and server.weight > 0 and server.state is not AdminState.READY
        is_ready = tags.state is AdminState.READY and tags.weight != 0 and not is_overridden
        return Seat(server.name if server else member.name, self._side_of(member), server, is_ready)

    def _has_fragments(self, scene: Scene, service: ServiceSettings) -> bool:
        if service.mode != "http" or scene.config is None:
            return False
        if scene.settings.proxy.deploy_fallback:
            self._no_fallback[service.name] = why_no_fallback(scene.config, service.name)
        else:
            self._no_fallback[service.name] = "set `proxy.deploy_fallback = true` on each balancer"
        return not self._no_fallback[service.name]

    def _note_checks(self, scene: Scene, service: ServiceSettings, members: Sequence[Member]) -> None:
        """Give new members the check that they declare. It outlasts the old ones, until HAProxy is reloaded."""
        if not isinstance(service, DeclaredService) or service.check.type != "request":
            return
        of_block = scene.settings.declared[service.block].check
        present = service.check
        for member in members:
            if self._side_of(member) is not Side.NEW:
                continue
            key = (service.name, member.name)
            tags = tags_in(member.tags, service.declared_as)
            path = tags.get("check", of_block.path or "/").strip()
            if path != (present.path or "/"):
                with contextlib.suppress(ValueError):  # the member is refused for it
                    self._check_paths[key] = check_path(path)
            https = switch_in(tags["check.https"].strip()) if "check.https" in tags else of_block.https
            if https is not None and https != present.https:
                self._check_https[key] = https

    def _note_names(self, service: ServiceSettings, members: Sequence[Member]) -> None:
        if not isinstance(service, DeclaredService) or self.switch.phase is Phase.OVER:
            return
        for member in members:
            if names := names_in(tags_in(member.tags, service.declared_as)):
                self.names[service.name, member.name] = names

    @property
    def _check_names(self) -> dict[ServerKey, Sequence[str]]:
        """While a release changes the names of a site, each version may accept only its own."""
        free = {name for name, each in self._settings.items() if not each.check.host}
        variants = Counter(service for service, _ in {(key[0], tuple(names)) for key, names in self.names.items()})
        return {key: names for key, names in self.names.items() if key[0] in free and variants[key[0]] > 1}

    def _drops_a_name(self, service: str) -> bool:
        declared = {name for key, names in self.names.items() if key[0] == service for name in names}
        return any(declared.difference(self.names.get(key, declared)) for key in self._keys(service, Side.NEW))

    def check_of(self, service: ServiceSettings, server: str) -> CheckSettings:
        """Return the health check of one server's version; `service` has its effective values."""
        key = (service.name, server)
        usual = service.check
        own = {
            "path": self._check_paths.get(key, usual.path),
            "host": next(iter(self._check_names.get(key, ())), usual.host),
            "https": self._check_https.get(key, usual.https),
        }
        return usual.model_copy(update=own)

    def _is_settled(self, running: Running | None, hosts: Mapping[str, str]) -> bool:
        """Return whether HAProxy, which has these entries in its map, runs what the present phase asks for."""
        phase = self.switch.phase
        if running is None or self._steered_phase is not phase:
            return False
        if hosts and any(hosts.get(key) != value for key, value in self.steering.entries):
            return False
        if self.switch.is_in_place:
            is_in_gap = phase is Phase.READY and not self.switch.new
            return is_in_gap or all(map(self._is_served, self._served_before))
        for service, seats in self.seats.items():
            serving = {name for name, server in running.backends.get(service, {}).items() if server.serves}
            if any((service, name) in self.steering.aside for name in serving):
                return False
            new = {seat.name for seat in seats if seat.side is Side.NEW and seat.is_ready}
            if Phase.WARMING <= phase <= Phase.KEPT and new and new.isdisjoint(serving):
                return False
        return True

    # --- evidence --------------------------------------------------------------------------------------------------

    @property
    def _is_counting(self) -> bool:
        if self.switch.is_in_place:  # so that the gap of an undo stays out of the history too
            return self.switch.phase is not Phase.OVER
        return self.switch.phase <= (Phase.DROPPED if self.cost else Phase.SWITCHED)

    @property
    def counted_services(self) -> list[str]:
        if not self._is_counting:
            return []
        return [name for name, each in self._settings.items() if each.mode == "http"]

    @property
    def lacks_history(self) -> bool:
        return any(service not in self.evidence for service in self.counted_services)

    def count(self, reading: Reading, usual: Mapping[str, Usual], history: History, now: float) -> None:
        is_same_worker = reading.pid == self._tally.pid
        table = reading.tables.get(TRIAL, {})
        gains = increases(self._table if is_same_worker else {}, table)
        self._tally = self._tally.after(reading.pid, reading.counters)
        self._table = table
        if self.cost and reading.of_services:
            for service in self.counted_services:
                self.cost.note_routes(_of_service(gains, service))
            rows = {**reading.counters, **reading.of_services}
            own = {key: row for key, row in rows.items() if key[0] in self.services}
            self.cost.note_counters(own, is_same_worker=is_same_worker)
        for service in self.counted_services:
            if service in self.evidence:
                if not is_same_worker:
                    self.evidence[service].forget_waiting()
                self._count(service, _of_service(gains, service), now)
            elif HISTORY in reading.tables or TRIAL not in reading.tables:
                self.evidence[service] = self._history(service, reading, usual.get(service, Usual()), history)
        self._counted_phase = self.switch.phase
        if self._resumed_at is not None:
            length_s = Verdict.sum_of(self._verdicts.values()).watch_length_s(self.switch.watch_s or None)
            if now >= self._resumed_at + length_s:
                self._resumed_at = None

    def _history(self, service: str, reading: Reading, usual: Usual, history: History) -> Evidence:
        """Return what the old version has done before this deploy."""
        seats = [seat for seat in self.seats[service] if self._stands_for_old(service, seat)]
        keys = [(service, seat.name) for seat in seats]
        lifetime = total(reading.counters[key].since(Counters()) for key in keys if key in reading.counters)
        evidence = Evidence(baseline_of(usual.sample, lifetime), usual)
        old = history.with_earlier_runs(service, {seat.server.id for seat in seats if seat.server})
        tables = list(reading.tables.values())
        if self.switch.is_in_place:  # the table TRIAL has the gaps and the failed versions of earlier ones
            old |= history.with_earlier_runs(service, self._ids(service, Side.NEW))
            tables = [history.as_of_now(service, old)]
        for table in tables:
            evidence.note_old(NOTHING, _of_service(table, service), old)
        return evidence

    def _stands_for_old(self, service: str, seat: Seat) -> bool:
        """Return whether a server's past is that of the old version.

        The old servers are not always named yet, so the others count too. But the faults of a version that has just
        been rejected would excuse the same faults in the next one.
        """
        if seat.side is Side.OTHER:
            return (service, seat.name) not in self.removed_before
        return seat.side is Side.OLD

    def take_measure_from(self, deploy: DeployWatch) -> None:
        """Compare with what a site's own deploy has seen, since its new servers have no history yet."""
        for service in self.evidence.keys() & deploy.evidence.keys():
            self.evidence[service].note_earlier_deploy(deploy.evidence[service])

    def update_history(self, history: History) -> None:
        """Drop the counts that a kept change in place has outdated. Its servers stay, and with them their history."""
        for service, evidence in self.evidence.items():
            ids = {seat.server.id for seat in self.seats.get(service, ()) if seat.server}
            history.forget(service, history.with_earlier_runs(service, ids), partial(self._has_changed, evidence))

    def _has_changed(self, evidence: Evidence, route: Route) -> bool:
        if self.switch.allows(route.path, 404):
            return True
        record = evidence.routes.get(route)
        if record is None:
            return False
        is_repaired = record.new.works and not record.old.works
        return is_repaired or (record.misses > 0 and not record.new.served)

    def _count(self, service: str, gains: Mapping[str, int], now: float) -> None:
        evidence = self.evidence[service]
        ended = self._tally.ended
        switch = self.switch
        if switch.phase > Phase.SWITCHED or self.is_relieved:
            return
        reaches_into_gap = switch.phase is Phase.READY or switch.phase is not self._counted_phase
        if switch.is_in_place and reaches_into_gap:
            return
        side = Side.OLD if switch.phase < Phase.WARMING else Side.NEW
        sample = total(ended[key] for key in self._keys(service, side) if key in ended)
        if side is Side.OLD:
            evidence.note_old(sample, gains, self._ids(service, side))
            return
        if switch.phase is Phase.SWITCHED and not self._keys(service, Side.OTHER):
            evidence.switched_at = evidence.switched_at or now
        evidence.note_new(sample, gains, self._ids(service, side), now)
        if self._drops_a_name(service):  # it leads here until the old version is gone, and may be refused
            switch = replace(switch, closes=frozenset({mark_of("/")}))
        self._verdicts[service] = judge(evidence, switch, now)

    def _keys(self, service: str, side: Side) -> list[ServerKey]:
        return [(service, seat.name) for seat in self.seats[service] if seat.side is side]

    def _ids(self, service: str, side: Side) -> set[int]:
        return {seat.server.id for seat in self.seats[service] if seat.side is side and seat.server}

    @property
    def verdict(self) -> Verdict:
        if self._resumed_at is not None and self.counted_services:
            return Verdict.sum_of((_EVIDENCE_LOST, *self._verdicts.values()))
        return Verdict.sum_of(self._verdicts.values())

    def why_worse(self, now: float) -> str:
        """Return why this balancer should return to the old version; empty if it should not."""
        if self.switch.phase not in ON_TRIAL or not self.switch.is_watched or now > self.heard_at + JUDGE_FOR_S:
            return ""
        if self.is_relieved:
            return ""
        for service, seats in self.seats.items():
            new = [seat for seat in seats if seat.side is Side.NEW and seat.is_ready]
            should_be_up = not self.switch.is_in_place or service in self._served_before
            if new and should_be_up and not any(seat.may_be_up for seat in new):
                return f"{service}: no new server passes its health check"
            if service in self._verdicts and (reason := self._verdicts[service].why_worse):
                return f"{service}: {reason}"
        return ""

    def standing(self, running: Running | None, hosts: Mapping[str, str]) -> Standing:
        seats = [seat for each in self.seats.values() for seat in each]
        counts_routes = bool(self._no_fallback) and not any(self._no_fallback.values())
        cost = self.cost if counts_routes else None
        slow_start_s = max((each.slow_start_s for each in self._settings.values()), default=0.0)
        if self.switch.is_in_place:
            seats = [seat for seat in seats if seat.side is not Side.OTHER]
            slow_start_s = 0.0
        return Standing(
            phase=self.switch.phase,
            is_settled=self._is_settled(running, hosts),
            old_up=sum(seat.is_up for seat in seats if seat.side is not Side.NEW),
            new_up=sum(seat.is_up for seat in seats if seat.side is Side.NEW),
            slow_start_s=slow_start_s,
            no_fallback=next(filter(None, self._no_fallback.values()), "") if self.switch.falls_back else "",
            verdict=replace(self.verdict, got=cost.got) if cost else self.verdict,
            held=cost.held if cost and cost.is_complete else None,
            waiting=cost.waiting if cost else 0,
        )


def _of_service(table: Mapping[str, int], service: str) -> dict[str, int]:
    prefix = f"{service}/"
    return {key.removeprefix(prefix): number for key, number in table.items() if key.startswith(prefix)}
