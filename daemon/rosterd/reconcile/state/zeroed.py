"""Shows a member's server that an operator has given weight 0 as a manual drain, with its former weight. Pure.

It ends with another weight from the socket, with a 0 of the daemon's own, and with the server. It is never stored, nor
restored as a state of HAProxy, since a script's next weight would end neither.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import replace

from rosterd.model import Action, AddServer, AdminState, AgentCheck, RemoveServer, Running, Server, ServerKey, SetWeight
from rosterd.model.layered import changed_keys, with_changes
from rosterd.model.running import WAIT_SERVER, RunningServer


class Zeroed:
    def __init__(self) -> None:
        self.weights: dict[ServerKey, int] = {}
        """The weight that each such server would have otherwise."""
        self._ours: set[ServerKey] = set()
        """The servers to which the daemon has sent weight 0, and that were not seen with it yet."""
        self._last: Running | None = None

    @classmethod
    def among(cls, lines: Mapping[str, Mapping[str, Server]], running: Running) -> Zeroed:
        """Return those that a daemon with these lines has, for another process."""
        found = cls()
        for service, servers in lines.items():
            drained = (each for each in servers.values() if each.is_by_hand and each.state is AdminState.DRAIN)
            seen = ((each, _server_of(running, (service, each.name))) for each in drained)
            found.weights |= {(service, line.name): line.weight for line, server in seen if _is_at_zero(server)}
        return found

    def without_new_weights(self, actions: Iterable[Action]) -> tuple[Action, ...]:
        """Return the actions to send. A new weight of such a server is only noted."""
        return tuple(each for each in actions if self._is_to_send(each))

    def _is_to_send(self, action: Action) -> bool:
        if not isinstance(action, SetWeight | AddServer | RemoveServer):
            return True
        key = action.service, action.name
        if isinstance(action, SetWeight) and action.weight and key in self.weights:
            self.weights[key] = action.weight
            return False
        self.weights.pop(key, None)
        if isinstance(action, SetWeight) and not action.weight:
            self._ours.add(key)
        elif not isinstance(action, RemoveServer):  # a busy server stays, with our 0
            self._ours.discard(key)
        return True

    def note_lines(self, lines: Mapping[str, Mapping[str, Server]]) -> None:
        """Take the weights of the file that a new worker has loaded."""
        of_lines = ((key, lines.get(key[0], {}).get(key[1])) for key in self.weights)
        self.weights = {key: line.weight for key, line in of_lines if line and line.weight}

    def update(self, running: Running, static: Container[ServerKey]) -> None:
        """Compare an observation with the last one. A poll of some servers has the others as they were marked."""
        last, self._last = self._last, running
        self.weights = {key: weight for key, weight in self.weights.items() if _is_at_zero(_server_of(running, key))}
        for key, before, after in _changed(last, running) if last else ():
            is_by_line = last is not None and last.pid != running.pid and after.began_out
            has_lost_weight = before.weight and not (before.zeroed_in or after.weight or is_by_line)
            is_of_member = key not in static and key[1] != WAIT_SERVER
            if has_lost_weight and is_of_member and key not in self._ours and after.agent is AgentCheck.NONE:
                self.weights[key] = before.weight
        self._ours = {key for key in self._ours if (server := _server_of(running, key)) and server.weight}

    def marked(self, running: Running) -> Running:
        changes: dict[str, dict[str, RunningServer]] = {}
        for key, weight in self.weights.items():
            server = _server_of(running, key)
            if server and _is_at_zero(server):
                changes.setdefault(key[0], {})[key[1]] = _as_drained(server, weight)
        marked = {service: with_changes(running.backends[service], servers) for service, servers in changes.items()}
        return replace(running, backends={**running.backends, **marked}) if marked else running


def _as_drained(server: RunningServer, weight: int) -> RunningServer:
    """A state of HAProxy stays as it is, and the weight makes that a manual one."""
    own = server.zeroed_in or server.state
    return replace(server, weight=weight, state=AdminState.DRAIN if own is AdminState.READY else own, zeroed_in=own)


def _is_at_zero(server: RunningServer | None) -> bool:
    return server is not None and (not server.weight or server.zeroed_in is not None)


def _server_of(running: Running, key: ServerKey) -> RunningServer | None:
    return running.backends.get(key[0], {}).get(key[1])


def _changed(last: Running, running: Running) -> Iterator[tuple[ServerKey, RunningServer, RunningServer]]:
    for service in changed_keys(last.backends, running.backends):
        before, after = last.backends.get(service, {}), running.backends.get(service, {})
        for name in changed_keys(before, after):
            if name in before and name in after:
                yield (service, name), before[name], after[name]
