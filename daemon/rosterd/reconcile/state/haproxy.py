"""What HAProxy runs, by its own answers. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from rosterd.model import AdminState, Running, RunningServer, ServerKey
from rosterd.model.fingerprint import Generation, of_running
from rosterd.model.layered import changed_keys, with_changes
from rosterd.policy import answer_of
from rosterd.reconcile.state.manual_states import ManualStates
from rosterd.reconcile.state.reachability import Reachability

MAX_ANSWERED = 40_000
"""Maximum number of servers remembered as having passed a check, removed ones included."""


class HAProxyState:
    """What HAProxy runs, and whether it answers. The observer is the owner."""

    def __init__(self, now: float) -> None:
        """Start without an answer."""
        self.reachability = Reachability(now)
        self.running: Running | None = None
        """What HAProxy runs; None while that is not known."""
        self.generation: Generation | None = None
        """What HAProxy was last seen to run, apart from health, and since when; None before the first look."""
        self.manual = ManualStates()
        self.answered: Mapping[ServerKey, None] = {}
        """The servers whose check has ever passed, in the order in which that was seen."""
        self._servers = _SeenServers()
        self._standby = _Standby()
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

    def see(
        self,
        running: Running,
        now: float,
        template_servers: frozenset[ServerKey] = frozenset(),
        own_weights: frozenset[str] = frozenset(),
    ) -> None:
        """Take what HAProxy runs, by its own answer."""
        self.reachability.answers(now)
        self.running = running = self._standby.marked(running)
        newest = running.pid, running.structure, running.backends, template_servers, own_weights
        if newest == self._newest:
            return
        of_members = running.without(template_servers)
        self.generation = of_running(of_members, now, self.generation, self._generation_of, own_weights)
        self._generation_of = of_members
        self._see_servers(running, template_servers)
        self._newest = newest

    def see_by_master(self, running: Running, template_servers: frozenset[ServerKey] = frozenset()) -> None:
        """Take the servers that HAProxy has by its master's word: no command reaches them."""
        self._see_servers(self._standby.marked(running), template_servers)
        self.running = None

    def see_last(
        self, backends: Mapping[str, Mapping[str, RunningServer]], template_servers: frozenset[ServerKey]
    ) -> None:
        """Take the manual states of the servers that the worker had just before the reload that replaces it."""
        self._newest = ()
        if self.running is not None:
            servers = _SeenServers()
            servers.take(self._standby.marked(replace(self.running, backends=backends)).backends)
            self._see_manual_states(self.running.pid, servers.out_of_traffic, template_servers)

    def note_parked(self, parked: Mapping[str, Mapping[str, None]]) -> None:
        """Note the servers of each service that are on standby with weight 0, for the next observation."""
        self._standby.parked = parked

    def forget(self) -> None:
        """Note that it is not known what HAProxy runs."""
        self.running = None

    def _see_servers(self, running: Running, template_servers: frozenset[ServerKey]) -> None:
        self._newest = ()
        newly_answering = self._servers.take(running.backends)
        self._see_manual_states(running.pid, self._servers.out_of_traffic, template_servers)
        self._note_answered(newly_answering)
        if not self._has_seen:  # a server gets requests after its first check, in the time before this process too
            self._has_seen = True
            found = running.without(template_servers).backends.items()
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


class _SeenServers:
    """The health and the manual states of the servers that HAProxy runs, updated only for servers that have changed."""

    def __init__(self) -> None:
        self.answers: Mapping[ServerKey, bool] = {}
        """Whether the health check of a server passes; absent where that is not known."""
        self.out_of_traffic: Mapping[ServerKey, RunningServer] = {}
        """The servers that an operator or the text has taken out of the traffic."""
        self._backends: Mapping[str, Mapping[str, RunningServer]] = {}

    def take(self, backends: Mapping[str, Mapping[str, RunningServer]]) -> list[ServerKey]:
        """Take the observed servers; return those that answer and were not known to answer before."""
        answers, out, gone, newly_answering = dict[ServerKey, bool](), dict(self.out_of_traffic), [], []
        for service in self._backends.keys() | backends.keys():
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
                if server is None:
                    continue
                if _is_by_hand(server):
                    out[key] = server
        self.answers = with_changes(self.answers, answers, gone)
        self.out_of_traffic, self._backends = out, backends
        return newly_answering


def _is_by_hand(server: RunningServer) -> bool:
    """Our own drain is weight 0, and our own maintenance has weight 0 too.

    A server that HAProxy has just added is in maintenance with its weight until the next command, its check still off.
    """
    if server.state is AdminState.MAINT:
        return server.has_weight and not (server.check_off and not server.checked)
    return server.state is AdminState.DRAIN
