"""Tracks from pass to pass which servers and services are up. Pure.

HAProxy's checks decide what is up. An outage needs events of its own, since no member changes while clients get errors.

- A server counts if it should get traffic: it is desired, has a weight, and is neither drained nor in maintenance.
- A server without a check result keeps its last health, as all do after a reload. So does one in a panic mode trial.
- A server that returns from maintenance as down has no health until its checks have brought it up, or one has failed.
- A service is up if any server of its backend takes new requests, static servers included, or any of the service
  that stands in for it: its canary, or a canary's main service.
- A service that was never up is down once no first check is pending and no healthy server waits for its weight.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from rosterd.model import (
    AdminState,
    Backend,
    Entry,
    Member,
    Options,
    Running,
    RunningServer,
    Server,
    ServerKey,
    member_of,
)
from rosterd.model.backend_facts import TCP_CHECK, BackendFacts
from rosterd.model.layered import changed_keys, with_changes
from rosterd.model.running import CheckFailure
from rosterd_node.shared.server_keywords import is_on, keywords_of, value_of
from rosterd_node.shared.tags import REGISTRAR

NOTHING: Final[Mapping[str, RunningServer]] = {}

NOTHING_TRIED: Final[Mapping[str, frozenset[str]]] = {}


@dataclass(frozen=True, slots=True)
class Health:
    """Whether a server or a service is up, and since when (monotonic seconds).

    `follows_drain` says that the server was out of service until then, which HAProxy's own age may not show.
    """

    is_up: bool
    since: float
    follows_drain: bool = False


@dataclass(frozen=True, slots=True)
class ServerHealthChange:
    """A server has come up or gone down. `reason` is empty for one that is up.

    `lasted_s` is how long the other state lasted, None if there was none.
    """

    service: str
    server: str
    is_up: bool
    reason: str
    lasted_s: float | None


@dataclass(frozen=True, slots=True)
class ServiceHealthChange:
    """Servers of one service have come up or gone down, or the whole service has.

    `up` of `wanted` servers are up now. `went` is None if the service is as it was; `lasted_s` is how long the other
    state lasted, None if there was none.
    """

    service: str
    servers: tuple[ServerHealthChange, ...]
    up: int
    wanted: int
    went: Health | None
    lasted_s: float | None


@dataclass(frozen=True, slots=True)
class CheckDetails:
    """The check of each service, and what is known about the failing ones."""

    facts: Mapping[str, BackendFacts] = field(default_factory=dict)
    statuses: Mapping[ServerKey, str] = field(default_factory=dict)
    overdue: frozenset[ServerKey] = frozenset()
    members: Mapping[str, Entry] = field(default_factory=dict, compare=False, repr=False)
    declared: Container[str] = field(default=(), compare=False, repr=False)
    options: Mapping[ServerKey, Options] = field(default_factory=dict, compare=False, repr=False)

    def instead_of_check(self, service: str, server: str) -> str:
        """Return what decides the health of a server without a check; empty if it has one, or may have."""
        options = self.options.get((service, server))
        if options is None or is_on("check", options) or any("$" in each for each in keywords_of(options)):
            return ""
        if tracked := value_of("track", options):
            return f"it tracks {tracked}"
        if is_on("agent-check", options):
            return "only its agent check decides"
        return "its line has no `check`, so only a command takes it out"

    def other_check(self, service: str, server: str) -> str:
        """Return the remedy if the default check fails on an application that works."""
        if service in self.facts and not self.facts[service].check_follows_settings:
            return "change the check in the template"
        entry = self.members.get(member_of(server))
        if service in self.declared and entry and isinstance(entry.subject, Member) and REGISTRAR in entry.subject.tags:
            return "set the label rosterd.check=/PATH, or rosterd.check.type=connect"
        return 'set check.path, or check.type = "connect"'

    def why_down(self, service: str, server: RunningServer, port: int | None = None) -> str:
        """Return why a server is down. `port` is that of the application, which is named if no connection was made."""
        failure = server.check_failure
        request = self.facts[service].check.label if service in self.facts else TCP_CHECK
        if reason := _why_taken_out(server):
            return reason
        if not failure and (instead := self.instead_of_check(service, server.name)):
            return f"down without a check of its own: {instead}"
        if server.rising and not failure:
            overdue = f"health check overdue: {request} has no response, while other servers respond"
            return overdue if (service, server.name) in self.overdue else "waiting for its health checks to pass"
        if failure in (CheckFailure.NONE, CheckFailure.TRAFFIC):
            return failure.value or "not by its check"
        return self._failed_check(service, server, request, port)

    def _failed_check(self, service: str, server: RunningServer, request: str, port: int | None) -> str:
        failure = server.check_failure
        if failure.is_unreachable and port and " on port " not in request:
            request += f" on port {port}"
        offer = ""
        if request == "GET /" and failure in (CheckFailure.STATUS, CheckFailure.TIMEOUT):
            offer = f" (if that is normal for the application, {self.other_check(service, server.name)})"
        has_status = failure is CheckFailure.STATUS and (service not in self.facts or self.facts[service].check.is_http)
        if has_status and (status := self.statuses.get((service, server.name))):
            return f"health check failed: {request} returned {status}{offer}"
        return f"health check failed: {request}: {failure}{offer}"


def _why_taken_out(server: RunningServer) -> str:
    """Return what has taken a server out on purpose; empty if nothing has."""
    if server.out_by_agent is not AdminState.READY:
        return f"its agent says {server.out_by_agent.value}"
    if server.out_by_tracked is not AdminState.READY:
        return f"the server that it tracks is in {server.out_by_tracked.value}"
    return "drained by its check" if server.is_drained_by_check else ""


NO_DETAILS: Final = CheckDetails()


class HealthHistory:
    """The health of all desired servers and of their services."""

    def __init__(self) -> None:
        self.servers: Mapping[ServerKey, Health] = {}
        self.services: Mapping[str, Health] = {}
        self.stand_ins: Mapping[str, str] = {}
        """The service that takes the requests of another one without a server; the owner keeps it current."""
        self._seen_stand_ins: Mapping[str, str] = {}
        self._seen: Mapping[str, Mapping[str, RunningServer]] = {}
        """With the two fields below, the input of the last update: only what differs from it is visited."""
        self._wanted: Mapping[str, Backend] = {}
        self._backends: tuple[Backend, ...] = ()
        self._in_trial: dict[str, frozenset[str]] = {}
        """The servers of each service that have changed while their checks were tried."""

    def update_from(
        self,
        running: Running,
        backends: tuple[Backend, ...],
        now: float,
        tried: Mapping[str, frozenset[str]] = NOTHING_TRIED,
        details: CheckDetails = NO_DETAILS,
    ) -> tuple[ServiceHealthChange, ...]:
        """Update the health from a poll, and return what has changed. `tried` are the servers in a panic mode trial."""
        seen = running.backends
        paired = {*self.stand_ins, *self._seen_stand_ins}
        is_same = not self._in_trial and seen is self._seen and self.stand_ins == self._seen_stand_ins
        self._seen_stand_ins = self.stand_ins
        wanted = self._wanted if backends is self._backends else {backend.service: backend for backend in backends}
        edited = changed_keys(self._wanted, wanted)
        if is_same and not edited:
            return ()
        removed = [name for name in edited if name not in wanted]
        to_visit = edited.union(changed_keys(self._seen, seen), self._in_trial, paired)
        services = dict(self.services)
        changes: list[ServiceHealthChange] = []
        for name in filter(to_visit.__contains__, wanted):  # in the order of the backends
            backend = wanted[name]
            servers = seen.get(name, NOTHING)
            of_stand_in = seen.get(self.stand_ins.get(name, ""), NOTHING)
            changed = self._changed_in(backend, servers, tried.get(name, frozenset()))
            server_changes = tuple(self._update_servers(name, sorted(changed), backend.by_name, servers, now, details))
            before = services.get(name)
            after = _service_health(backend, servers, of_stand_in, before, now)
            changes += self._service_change(backend, server_changes, before, after, now)
            if after is None:
                services.pop(name, None)
            else:
                services[name] = after
        for name in removed:
            services.pop(name, None)
        if gone := [(name, server) for name in removed for server in self._wanted[name].by_name]:
            self.servers = with_changes(self.servers, {}, gone)
        self._in_trial = {name: servers for name, servers in self._in_trial.items() if name in wanted}
        self.services = services
        self._seen = seen
        self._wanted = wanted
        self._backends = backends
        return tuple(changes)

    def _changed_in(self, backend: Backend, seen: Mapping[str, RunningServer], tried: frozenset[str]) -> frozenset[str]:
        """Return the servers of a service that have changed. Those whose checks are `tried` count after the trial."""
        name = backend.service
        before = self._wanted[name].by_name if name in self._wanted else {}
        names = changed_keys(before, backend.by_name) | changed_keys(self._seen.get(name, {}), seen)
        names |= self._in_trial.pop(name, frozenset())
        if in_trial := names & tried:
            self._in_trial[name] = in_trial
        return names - in_trial

    def _service_change(
        self,
        backend: Backend,
        servers: tuple[ServerHealthChange, ...],
        before: Health | None,
        after: Health | None,
        now: float,
    ) -> Iterator[ServiceHealthChange]:
        """Yield the change of a service, if it or any of its servers has come up or gone down."""
        turned = after if after is not None and _has_turned(before, after) else None
        if servers or turned:
            name = backend.service
            lasted_s = now - before.since if turned and before else None
            up = sum((name, each) in self.servers and self.servers[name, each].is_up for each in backend.by_name)
            yield ServiceHealthChange(name, servers, up, len(backend.servers), turned, lasted_s)

    def _update_servers(
        self,
        service: str,
        names: Iterable[str],
        wanted: Mapping[str, Server],
        seen: Mapping[str, RunningServer],
        now: float,
        details: CheckDetails,
    ) -> Iterator[ServerHealthChange]:
        """Record the health of these servers, and yield those that have come up or gone down."""
        known: dict[ServerKey, Health] = {}
        gone = []
        wanted_before = self._wanted[service].by_name if service in self._wanted else {}
        for name in names:
            key = service, name
            last = self.servers.get(key)
            health = _server_health(wanted.get(name), seen.get(name), last, now)
            if health is None:
                gone.append(key)
                continue
            was_out = name in wanted_before and not _is_wanted(wanted_before[name])
            known[key] = replace(health, follows_drain=True) if was_out else health
            if _has_turned(last, health):
                reason = "" if health.is_up else details.why_down(service, seen[name])
                yield ServerHealthChange(service, name, health.is_up, reason, now - last.since if last else None)
        if known or gone:
            self.servers = with_changes(self.servers, known, gone)


def without_unwanted(
    changes: Iterable[ServiceHealthChange], backends: Iterable[Backend]
) -> Iterator[ServiceHealthChange]:
    """Yield the changes without those of services and servers that an edit is about to remove: these are no outages."""
    wanted = {backend.service: backend for backend in backends}
    for change in changes:
        backend = wanted.get(change.service)
        if backend is None:
            continue
        servers = tuple(each for each in change.servers if each.is_up or _is_wanted(backend.by_name.get(each.server)))
        if servers or change.went is not None:
            yield replace(change, servers=servers)


def _is_wanted(server: Server | None) -> bool:
    return server is not None and server.state is AdminState.READY and server.weight > 0


def _has_turned(before: Health | None, after: Health) -> bool:
    """Return whether the health has changed. A first known state of up is no change: the server or service is new."""
    return not after.is_up if before is None else before.is_up is not after.is_up


def _server_health(
    wanted: Server | None, running: RunningServer | None, last: Health | None, now: float
) -> Health | None:
    """Return the health of a server that should get traffic; None for another one, and before its first check."""
    if wanted is None or wanted.state is not AdminState.READY or wanted.weight == 0:
        return None
    if running is None or not running.checked or (last is not None and last.is_up is running.up):
        return last
    # A deploy has set it aside, or an operator has taken it out. No check runs.
    if running.state is AdminState.MAINT and not (running.has_weight and _why_taken_out(running)):
        return last
    return None if last is None and running.may_return else Health(running.up, now)


def _service_health(
    backend: Backend,
    seen: Mapping[str, RunningServer],
    of_stand_in: Mapping[str, RunningServer],
    before: Health | None,
    now: float,
) -> Health | None:
    """Return the health of a service; None while one that was never up may still come up."""
    is_up = any(server.serves for servers in (seen, of_stand_in) for server in servers.values())
    if before is not None:
        return before if before.is_up is is_up else Health(is_up, now)
    is_pending = not backend.servers or any(_may_still_serve(each, seen.get(each.name)) for each in backend.servers)
    return Health(is_up, now) if is_up or not is_pending else None


def _may_still_serve(wanted: Server, running: RunningServer | None) -> bool:
    if running is None or not running.checked:
        return True
    return (running.up or running.rising) and wanted.state is AdminState.READY and wanted.weight > 0
