"""Remembers the manual states of members, so that a machine that reboots stays out. Pure.

HAProxy loses a manual state with its server, which `away_servers` keeps only for a time. The note of it applies again
when the member returns with its Serf name and address. That needs stable addresses: otherwise the same name and address
may be another machine. Without them, notes only pass the state of a machine on to its new ports.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Mapping
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from rosterd.members.table import Table
from rosterd.model import Address, AdminState, Entry, Running, ServerKey, Status, member_of, port_name
from rosterd.policy import ServersByBackend
from rosterd.policy.candidates import Ports, wanted_names
from rosterd.reconcile.away_servers import Absence, AwayServers
from rosterd.settings import Settings
from rosterd_node.shared.tags import MAX_PORTS

MAX_AWAY: Final = 1000
"""Maximum number of notes for members without a server. Beyond it, the oldest ones end."""


@dataclass(frozen=True, slots=True)
class ManualNote:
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


class Lasting(NamedTuple):
    """What the next daemon needs, as the arguments of `ManualNotes.restore`."""

    notes: Mapping[ServerKey, ManualNote]
    kept: Mapping[ServerKey, Absence]
    enabled: Mapping[ServerKey, float]


class ManualNotes:
    """The notes by service and server, oldest first."""

    def __init__(self) -> None:
        self.all: Mapping[ServerKey, ManualNote] = {}
        self.pending: Mapping[ServerKey, AdminState] = {}
        """The states that only a note holds."""
        self.on_change: Callable[[], object] = lambda: None
        self.servers = AwayServers(lambda: self.on_change())  # noqa: PLW0108  `on_change` is set later
        """The lines that HAProxy keeps for some of the notes."""
        self._ended: frozenset[ServerKey] = frozenset()
        """Notes that have ended while HAProxy still has the leaving server with its state."""

    @property
    def lasting(self) -> Lasting:
        return Lasting(self.all, self.servers.kept, self.servers.enabled)

    def restore(
        self,
        stored: Mapping[ServerKey, ManualNote],
        kept: Mapping[ServerKey, Absence] | None = None,
        enabled: Mapping[ServerKey, float] | None = None,
    ) -> None:
        """Take the notes of an earlier daemon. HAProxy may have restarted too, so all of them are pending."""
        self.servers.restore(kept or {}, enabled or {})
        self._set({key: replace(note, is_pending=True) for key, note in stored.items()})

    def end_outdated(self, table: Table, running: Running | None) -> None:
        """End the pending notes that must not enter the next decision; `servers` sees which of its own are enabled."""
        skipped = self.never_held_by(running).union(self.servers.kept) if running else frozenset()
        enabled = [key for key in self.pending if _is_enabled(key, running) and key not in skipped]
        moved = [key for key in self.pending if _has_moved(key, self.all[key], table)]
        self._end([*enabled, *moved])

    def end_lifted(self, running: Running, kept: Container[ServerKey]) -> None:
        """End the notes of the servers that an operator has enabled, but not the `kept` ones.

        `follow` would end them too, but not if the next decision removes the server.
        """
        held = (key for key in self.all if key not in self.pending and key not in kept)
        if lifted := {key for key in held if _is_enabled(key, running)}:
            self._set({key: note for key, note in self.all.items() if key not in lifted})

    def see_worker(self, worker: str, shown: Container[ServerKey]) -> None:
        """Note that this worker has the states of the `shown` servers, and those of new notes."""
        held = (key for key, note in self.all.items() if note.worker != worker and (key in shown or not note.worker))
        if changes := {key: replace(self.all[key], worker=worker) for key in held}:
            self._set({**self.all, **changes})

    def never_held_by(self, running: Running) -> frozenset[ServerKey]:
        """Return the servers whose state this worker never had, since it has started from an outdated file.

        If such a server is ready, no operator has enabled it.
        """
        of_others = (key for key, note in self.all.items() if note.worker not in (None, running.worker))
        servers = ((key, running.backends.get(key[0], {}).get(key[1])) for key in of_others)
        return frozenset(key for key, server in servers if server is not None and not server.began_out)

    def follow_ranges(self, table: Table, ports: Ports, lines: ServersByBackend) -> None:
        """Give the new ports of a machine that is out its state, and end the notes of ports that it has given up."""
        added: dict[ServerKey, ManualNote] = {}
        given_up: list[ServerKey] = []
        for (service, member), notes in _by_machine(self.all).items():
            entry = table.entries.get(member)
            is_alive = entry is not None and entry.status is Status.ALIVE
            wanted = [key for key in wanted_names(entry, ports) if key[0] == service] if is_alive else []
            given_up += (key for key in notes if wanted and key not in wanted and _is_away(key, lines))
            if all(note.is_of_machine for note in notes.values()):
                new = (key for key in wanted if key not in notes and _is_away(key, lines))
                added |= dict.fromkeys(new, replace(next(iter(notes.values())), is_pending=True))
        self._set({**self.all, **added})
        self._end(given_up)

    def follow(
        self, states: Mapping[ServerKey, AdminState], lines: ServersByBackend, table: Table, time_of_day: float
    ) -> None:
        """Update the notes after a decision for these `lines`; `states` are the manual states that HAProxy holds."""
        if not (states or self.all or self._ended):
            return
        self._ended = frozenset(key for key in self._ended if key in states and _is_away(key, lines))
        notes = {}
        for key in dict.fromkeys((*self.all, *states)):
            if key[0] not in lines or key in self._ended:
                continue
            if note := _next_note(key, self.all.get(key), states.get(key), lines, table):
                notes[key] = _with_return(note, table.entry_of(key[1]), time_of_day)
        for key in [key for key in notes if _is_away(key, lines)][:-MAX_AWAY]:
            del notes[key]
        self._set(_with_extent(notes, lines))

    def add(self, key: ServerKey, state: AdminState, table: Table) -> None:
        """Note a state that was found only while its server was being removed."""
        if note := _new_note(key, state, None, table):
            self._set({**self.all, key: replace(note, is_pending=True)})

    def end(self, name: str, services: Collection[str] = ()) -> bool:
        """End the pending notes of a member or node, in these services or in all. Returns whether it had any."""
        of_node = (key for key in self.pending if name in (member_of(key[1]), self.all[key].node))
        keys = [key for key in of_node if not services or key[0] in services]
        self._end(keys)
        return bool(keys)

    def end_of_servers(self, keys: Collection[ServerKey]) -> None:
        """End the pending notes of these servers."""
        self._end([key for key in keys if key in self.pending])

    def end_absent(self, lines: ServersByBackend) -> None:
        """End the notes of the machines that have no server with a note among these `lines`."""
        absent = (own for own in _by_machine(self.all).values() if all(_is_away(key, lines) for key in own))
        self._end([key for own in absent for key in own])

    def away(self, lines: ServersByBackend) -> Mapping[ServerKey, ManualNote]:
        """Return the notes of the members that have no server among these `lines`."""
        return {key: self.all[key] for key in self.pending if _is_away(key, lines)}

    def returned(self, lines: ServersByBackend) -> Mapping[ServerKey, ManualNote]:
        """Return the notes of the servers among these `lines` whose members have come back with their state."""
        return {
            key: note for key, note in self.all.items() if note.returned_at is not None and not _is_away(key, lines)
        }

    def _end(self, keys: Collection[ServerKey]) -> None:
        if ended := frozenset(keys):
            self._ended |= ended
            self._set({key: note for key, note in self.all.items() if key not in ended})

    def _set(self, notes: Mapping[ServerKey, ManualNote]) -> None:
        if notes != self.all:
            self.all = notes
            self.pending = {key: note.state for key, note in notes.items() if note.is_pending}
            self.on_change()


def lasting_states(states: Mapping[ServerKey, AdminState], settings: Settings) -> Mapping[ServerKey, AdminState]:
    """Return the manual states that get a note. In reload mode a drain has none, since no file can express it."""
    is_by_reload = settings.proxy.apply_mode == "reload"
    return {key: state for key, state in states.items() if state is AdminState.MAINT or not is_by_reload}


def _by_machine(notes: Mapping[ServerKey, ManualNote]) -> Mapping[tuple[str, str], Mapping[ServerKey, ManualNote]]:
    """Group the notes by service and member."""
    found: dict[tuple[str, str], dict[ServerKey, ManualNote]] = {}
    for (service, name), note in notes.items():
        found.setdefault((service, member_of(name)), {})[service, name] = note
    return found


def _with_extent(notes: Mapping[ServerKey, ManualNote], lines: ServersByBackend) -> Mapping[ServerKey, ManualNote]:
    """Mark the notes that cover all servers of their machine. While a server is away, its mark stays."""
    marked = dict(notes)
    for (service, member), own in _by_machine(notes).items():
        servers = lines[service]
        present = [key for key in own if key[1] != member and key[1] in servers]
        if not present:
            continue
        port = servers[present[0][1]].port
        near = (port_name(member, each) for each in range(port - MAX_PORTS, port + MAX_PORTS))
        is_whole = all((service, name) in own for name in near if name in servers)
        marked |= {key: replace(own[key], is_of_machine=is_whole) for key in present}
    return marked


def _next_note(
    key: ServerKey, note: ManualNote | None, state: AdminState | None, lines: ServersByBackend, table: Table
) -> ManualNote | None:
    server = lines[key[0]].get(key[1])
    if server is not None and state is not None:
        shown = _new_note(key, state, server.address, table)
        if shown and note and note.state is state:
            return replace(shown, awaits_return=note.awaits_return, returned_at=note.returned_at, worker=note.worker)
        return shown
    if server is not None:
        # Unless the note is pending, HAProxy has held the state, and an operator or a tag has ended it there.
        return note if note is not None and note.is_pending else None
    if note is None and state is not None:
        note = _new_note(key, state, None, table)
    if note is None:
        return None
    return replace(note, state=state or note.state, is_pending=True)


def _with_return(note: ManualNote, entry: Entry | None, time_of_day: float) -> ManualNote:
    """Follow the member's absence and return. That the local agent does not list a member shows neither."""
    if entry is None or entry.status is Status.UNSEEN:
        return note
    if entry.status is Status.ALIVE:
        return replace(note, awaits_return=False, returned_at=time_of_day) if note.awaits_return else note
    return note if note.awaits_return else replace(note, awaits_return=True, returned_at=None)


def _new_note(key: ServerKey, state: AdminState, address: Address | None, table: Table) -> ManualNote | None:
    """Return None for a server without a member, and for a Docker host's container, whose name a deploy ends."""
    entry = table.entry_of(key[1])
    if entry is None or (entry.record is not None and entry.record.is_listed):
        return None
    if address is None and entry.subject is not None:
        address = entry.subject.address
    return None if address is None else ManualNote(state, address, entry.node, is_of_machine=key[1] == entry.name)


def _is_away(key: ServerKey, lines: ServersByBackend) -> bool:
    return key[1] not in lines.get(key[0], {})


def _is_enabled(key: ServerKey, running: Running | None) -> bool:
    """True if HAProxy has the server in the traffic, as after an `enable server` while no daemon ran."""
    server = running.backends.get(key[0], {}).get(key[1]) if running else None
    return server is not None and server.state is AdminState.READY and server.weight > 0


def _has_moved(key: ServerKey, note: ManualNote, table: Table) -> bool:
    """True if the member is back at another address, or its node at the same address under another Serf name."""
    entry = table.entry_of(key[1])
    if entry is not None and entry.status is Status.ALIVE and entry.subject is not None:
        return entry.subject.address not in (None, note.address)
    return any(table.entries[name].node == note.node for name in table.alive_at.get(note.address, ()))
