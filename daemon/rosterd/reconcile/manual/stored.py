"""The stored manual states, by which a machine that reboots stays out. Pure.

HAProxy loses a manual state with its server. The stored state applies again when the member returns with its Serf name
and address. That needs stable addresses: otherwise the same name and address may be another machine. Without them, a
stored state only passes from a machine's ports on to its new ports.
"""

from collections.abc import Callable, Collection, Container, Mapping
from dataclasses import dataclass, replace
from typing import Final

from rosterd.members.table import Table
from rosterd.model import Address, AdminState, Entry, Running, ServerKey, Status, member_of, port_name
from rosterd.policy import ServersByBackend
from rosterd.policy.candidates import Ports, wanted_names
from rosterd_node.shared.tags import MAX_PORTS

MAX_AWAY: Final = 1000
"""Maximum number of stored states for members without a server. Beyond it, the oldest ones end."""


@dataclass(frozen=True, slots=True)
class StoredState:
    """The manual state of a member's server, with the address and the node that the member had."""

    state: AdminState
    address: Address
    node: str
    is_pending: bool = False
    """True from the decision that removes the server until the member is back, and HAProxy shows the state."""
    is_of_machine: bool = True
    """False if another port of the machine is in the service without a manual state."""
    awaits_return: bool = False
    """The member has left or failed with this state."""
    returned_at: float | None = None
    """When the member came back with this state, in Unix time."""
    worker: str | None = None
    """The last worker of HAProxy that has had this state; None if that is not known."""


class StoredStates:
    """The states by service and server, oldest first. `on_change` is called when one changes."""

    def __init__(self, on_change: Callable[[], object] = tuple) -> None:
        self.all: Mapping[ServerKey, StoredState] = {}
        self.pending: Mapping[ServerKey, AdminState] = {}
        """The states that apply only because they are stored."""
        self._on_change = on_change
        self._ended: frozenset[ServerKey] = frozenset()
        """States that have ended while HAProxy still shows them on a leaving server. They must not be stored anew."""

    def restore(self, states: Mapping[ServerKey, StoredState]) -> None:
        """Start with the states of an earlier daemon. HAProxy may have restarted too, so all of them are pending."""
        self._set({key: replace(each, is_pending=True) for key, each in states.items()})

    def end_outdated(self, table: Table, running: Running | None, away: Collection[ServerKey] = ()) -> None:
        """End the pending states of servers that are enabled or have moved. `AwayServers` judges the `away` ones."""
        skipped = self.never_held_by(running).union(away) if running else frozenset()
        enabled = [key for key in self.pending if _is_enabled(key, running) and key not in skipped]
        moved = [key for key in self.pending if _has_moved(key, self.all[key], table)]
        self._end([*enabled, *moved])

    def end_enabled(self, running: Running, restoring: Container[ServerKey]) -> None:
        """End the states that HAProxy has shown and an operator has ended, but not those that it has yet to get.

        `update_from_decision` would end them too, but not if the member leaves before the next decision.
        """
        shown_before = (key for key in self.all if key not in self.pending and key not in restoring)
        if enabled := {key for key in shown_before if _is_enabled(key, running)}:
            self._set({key: each for key, each in self.all.items() if key not in enabled})

    def record_worker(self, worker: str, shown: Container[ServerKey]) -> None:
        """Record that this worker has the states of the `shown` servers, and those that were just stored."""
        changes = {
            key: replace(each, worker=worker)
            for key, each in self.all.items()
            if each.worker != worker and (key in shown or not each.worker)
        }
        if changes:
            self._set({**self.all, **changes})

    def never_held_by(self, running: Running) -> frozenset[ServerKey]:
        """Return the servers whose state this worker never had, since it has started from an outdated file.

        If such a server is ready, no operator has enabled it.
        """
        of_other_workers = (key for key, each in self.all.items() if each.worker not in (None, running.worker))
        servers = ((key, running.backends.get(key[0], {}).get(key[1])) for key in of_other_workers)
        return frozenset(key for key, server in servers if server is not None and not server.began_out)

    def update_from_ranges(self, table: Table, ports: Ports, lines: ServersByBackend) -> None:
        """Give the new ports of a machine that is out its state, and end the states of ports that it has given up."""
        added: dict[ServerKey, StoredState] = {}
        given_up: list[ServerKey] = []
        for (service, member), states in _by_machine(self.all).items():
            entry = table.entries.get(member)
            is_alive = entry is not None and entry.status is Status.ALIVE
            wanted = [key for key in wanted_names(entry, ports) if key[0] == service] if is_alive else []
            given_up += (key for key in states if wanted and key not in wanted and _lacks_line(key, lines))
            if all(each.is_of_machine for each in states.values()):
                new_ports = (key for key in wanted if key not in states and _lacks_line(key, lines))
                of_machine = next(iter(states.values()))
                added |= dict.fromkeys(new_ports, replace(of_machine, is_pending=True))
        self._set({**self.all, **added})
        self._end(given_up)

    def update_from_decision(
        self, in_haproxy: Mapping[ServerKey, AdminState], lines: ServersByBackend, table: Table, time_of_day: float
    ) -> None:
        """Store the manual states `in_haproxy`, and make those pending that have no server among these `lines`."""
        if not (in_haproxy or self.all or self._ended):
            return
        self._ended = frozenset(key for key in self._ended if key in in_haproxy and _lacks_line(key, lines))
        states = {}
        for key in dict.fromkeys((*self.all, *in_haproxy)):
            if key[0] not in lines or key in self._ended:
                continue
            if state := _next_state(key, self.all.get(key), in_haproxy.get(key), lines, table):
                states[key] = _with_return(state, table.entry_of(key[1]), time_of_day)
        without_server = [key for key in states if _lacks_line(key, lines)]
        for key in without_server[:-MAX_AWAY]:
            del states[key]
        self._set(_with_whole_machines(states, lines))

    def add(self, key: ServerKey, state: AdminState, table: Table) -> None:
        """Store a state that was found only while its server was being removed."""
        if new := _new_state(key, state, None, table):
            self._set({**self.all, key: replace(new, is_pending=True)})

    def end(self, name: str, services: Collection[str] = ()) -> bool:
        """End the pending states of a member or node, in these services or in all. Return whether it had any."""
        of_node = (key for key in self.pending if name in (member_of(key[1]), self.all[key].node))
        keys = [key for key in of_node if not services or key[0] in services]
        self._end(keys)
        return bool(keys)

    def end_of_servers(self, keys: Collection[ServerKey]) -> None:
        """End the pending states of these servers."""
        self._end([key for key in keys if key in self.pending])

    def end_absent(self, lines: ServersByBackend) -> None:
        """End the states of each machine of which no server with a state is among these `lines`."""
        machines = _by_machine(self.all).values()
        absent = (states for states in machines if all(_lacks_line(key, lines) for key in states))
        self._end([key for states in absent for key in states])

    def without_server(self, lines: ServersByBackend) -> Mapping[ServerKey, StoredState]:
        """Return the states of the members that have no server among these `lines`."""
        return {key: self.all[key] for key in self.pending if _lacks_line(key, lines)}

    def returned(self, lines: ServersByBackend) -> Mapping[ServerKey, StoredState]:
        """Return the states of the servers among these `lines` whose members have come back with them."""
        return {
            key: each for key, each in self.all.items() if each.returned_at is not None and not _lacks_line(key, lines)
        }

    def _end(self, keys: Collection[ServerKey]) -> None:
        if ended := frozenset(keys):
            self._ended |= ended
            self._set({key: each for key, each in self.all.items() if key not in ended})

    def _set(self, states: Mapping[ServerKey, StoredState]) -> None:
        if states != self.all:
            self.all = states
            self.pending = {key: each.state for key, each in states.items() if each.is_pending}
            self._on_change()


def _by_machine(states: Mapping[ServerKey, StoredState]) -> Mapping[tuple[str, str], Mapping[ServerKey, StoredState]]:
    """Group the states by service and member."""
    found: dict[tuple[str, str], dict[ServerKey, StoredState]] = {}
    for (service, name), state in states.items():
        found.setdefault((service, member_of(name)), {})[service, name] = state
    return found


def _with_whole_machines(
    states: Mapping[ServerKey, StoredState], lines: ServersByBackend
) -> Mapping[ServerKey, StoredState]:
    """Set `is_of_machine` for the servers of ranges. While a server is away, its value stays."""
    marked = dict(states)
    for (service, member), own in _by_machine(states).items():
        servers = lines[service]
        present = [name for _, name in own if name != member and name in servers]
        if not present:
            continue
        # Trying the ports around one of them is cheaper than a search among thousands of servers.
        port = servers[present[0]].port
        possible = (port_name(member, each) for each in range(port - MAX_PORTS, port + MAX_PORTS))
        is_whole = all((service, name) in own for name in possible if name in servers)
        marked |= {(service, name): replace(own[service, name], is_of_machine=is_whole) for name in present}
    return marked


def _next_state(
    key: ServerKey, stored: StoredState | None, in_haproxy: AdminState | None, lines: ServersByBackend, table: Table
) -> StoredState | None:
    """Return what to store for a server after a decision; None if it has no manual state any more."""
    server = lines[key[0]].get(key[1])
    if server is None:
        if stored is None and in_haproxy is not None:
            stored = _new_state(key, in_haproxy, None, table)
        return stored and replace(stored, state=in_haproxy or stored.state, is_pending=True)
    if in_haproxy is None:
        # Unless the state is pending, HAProxy has held it, and an operator or a tag has ended it there.
        return stored if stored is not None and stored.is_pending else None
    new = _new_state(key, in_haproxy, server.address, table)
    if new and stored and stored.state is in_haproxy:
        return replace(new, awaits_return=stored.awaits_return, returned_at=stored.returned_at, worker=stored.worker)
    return new


def _with_return(stored: StoredState, entry: Entry | None, time_of_day: float) -> StoredState:
    """Record that the member has gone or has returned. That the local agent does not list it shows neither."""
    if entry is None or entry.status is Status.UNSEEN:
        return stored
    if entry.status is Status.ALIVE:
        return replace(stored, awaits_return=False, returned_at=time_of_day) if stored.awaits_return else stored
    return stored if stored.awaits_return else replace(stored, awaits_return=True, returned_at=None)


def _new_state(key: ServerKey, state: AdminState, address: Address | None, table: Table) -> StoredState | None:
    """Return what to store; None without a member, and for a Docker host's container, whose name a deploy ends."""
    entry = table.entry_of(key[1])
    if entry is None or (entry.record is not None and entry.record.is_listed):
        return None
    if address is None and entry.subject is not None:
        address = entry.subject.address
    return None if address is None else StoredState(state, address, entry.node, is_of_machine=key[1] == entry.name)


def _lacks_line(key: ServerKey, lines: ServersByBackend) -> bool:
    return key[1] not in lines.get(key[0], {})


def _is_enabled(key: ServerKey, running: Running | None) -> bool:
    """True if HAProxy has the server in the traffic, as after an `enable server` while no daemon ran."""
    server = running.backends.get(key[0], {}).get(key[1]) if running else None
    return server is not None and server.state is AdminState.READY and server.weight > 0


def _has_moved(key: ServerKey, stored: StoredState, table: Table) -> bool:
    """True if the member is back at another address, or its node at the same address under another Serf name."""
    entry = table.entry_of(key[1])
    if entry is not None and entry.status is Status.ALIVE and entry.subject is not None:
        return entry.subject.address not in (None, stored.address)
    return any(table.entries[name].node == stored.node for name in table.alive_at.get(stored.address, ()))
