"""Remembers the servers of members that are away with a manual state, for `policy/away.py`. Pure.

- An absence begins when a server has a manual state and its member is not alive, and begins anew with another state.
- Once no rule keeps that server, its line stays in maintenance, until the absence has lasted `KEEP_S`. It gets
  there by the steps of a removal, so its requests finish first: see `planning/diff.py`.
- The line goes with the note of its state, and when the member's tags no longer ask for it.
- `enable server` ends the absence, and begins a hold.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from rosterd.members.table import Table
from rosterd.model import AdminState, Entry, Member, RunningServer, Server, ServerKey, Status
from rosterd.model.layered import changed_keys
from rosterd.policy import ServersByBackend
from rosterd.policy.candidates import Ports, wanted_names

KEEP_S: Final = 3600.0

LATE_STATE_S: Final = 120.0
"""How long the line of a removed server is remembered: a reload may yet show that it had a manual state."""


@dataclass(frozen=True, slots=True)
class Absence:
    """`line` is what HAProxy should have, `state` is the operator's, and `since` is in monotonic seconds."""

    line: Server
    state: AdminState
    since: float

    @property
    def until(self) -> float:
        return self.since + KEEP_S


class AwayServers:
    def __init__(self, on_change: Callable[[], object]) -> None:
        self.kept: Mapping[ServerKey, Absence] = {}
        """The absences whose lines HAProxy has only for this reason."""
        self.enabled: Mapping[ServerKey, float] = {}
        """When an operator enabled each server whose member has not returned since."""
        self._on_change = on_change
        self._all: dict[ServerKey, Absence] = {}
        """With those of servers that are still held; oldest first."""
        self._just_enabled: dict[ServerKey, Server] = {}
        self._removed: dict[ServerKey, tuple[Server, float]] = {}

    def restore(self, kept: Mapping[ServerKey, Absence], enabled: Mapping[ServerKey, float]) -> None:
        self.kept, self.enabled, self._all = kept, enabled, dict(kept)

    def lines(self, now: float) -> Mapping[ServerKey, Server]:
        """Return `PolicyInput.away`."""
        return {key: each.line for key, each in self._all.items() if now < each.until}

    @property
    def drains_in_maintenance(self) -> frozenset[ServerKey]:
        return frozenset(key for key, each in self.kept.items() if each.line.state is not each.state)

    def see(
        self, backends: Mapping[str, Mapping[str, RunningServer]], restoring: Container[ServerKey]
    ) -> list[ServerKey]:
        """End the absences of the servers that an operator has enabled, and return their keys.

        A new worker has yet to get the states of the servers that are `restoring`.
        """
        shown = {key: backends.get(key[0], {}).get(key[1]) for key in self._all if key not in restoring}
        keys = [key for key, each in shown.items() if each and each.state is AdminState.READY and each.has_weight]
        for key in keys:
            self._just_enabled[key] = replace(self._all.pop(key).line, state=AdminState.READY)
        return keys

    def begin_holds(self, served: ServersByBackend, table: Table, now: float) -> Mapping[ServerKey, Server]:
        """Update `enabled`, and return the enabled lines that `served` lacks."""
        lines, self._just_enabled = self._just_enabled, {}
        lasting = {key: since for key, since in self.enabled.items() if _line_in(served, key)}
        enabled = lasting | dict.fromkeys(lines, now)
        self._set(self.kept, {key: since for key, since in enabled.items() if not _is_alive(table.entry_of(key[1]))})
        return {key: line for key, line in lines.items() if not _line_in(served, key)}

    def end_unnoted(self, noted: Container[ServerKey]) -> list[ServerKey]:
        """End the kept absences whose notes have ended, and return their keys."""
        keys = [key for key in self.kept if key in self._all and key not in noted]
        for key in keys:
            del self._all[key]
        return keys

    def review(
        self, states: Mapping[ServerKey, AdminState], served: ServersByBackend, table: Table, ports: Ports, now: float
    ) -> None:
        """Begin and end absences before a decision. `states` are the manual states that may outlast a leave."""
        absences = {}
        for key, state in states.items():
            entry, known = table.entry_of(key[1]), self._all.get(key)
            still_waits = known is not None and not _line_in(served, key)  # it may be back, and damped
            if _is_alive(entry) and not still_waits:
                continue
            line = _line_in(served, key) or self._last_line(key)
            if line is None or line.weight == 0 or not _may_return_to(key, entry, ports):
                continue
            if known is None or known.state is not state:
                known = Absence(replace(line, state=AdminState.MAINT), state, now)
            absences[key] = known
        self._all = dict(sorted(absences.items(), key=lambda item: item[1].since))

    def follow(self, before: ServersByBackend, lines: ServersByBackend, away: Container[ServerKey], now: float) -> None:
        """Take a decision that has replaced the lines `before`, and has these `away` servers beside it."""
        self._removed = {key: each for key, each in self._removed.items() if now < each[1] and key not in self._all}
        for key, line in _removed_lines(before, lines):
            if key not in self._all:
                self._removed[key] = line, now + LATE_STATE_S
        self._all = {key: each for key, each in self._all.items() if key in away or _line_in(lines, key)}
        self._set({key: each for key, each in self._all.items() if key in away}, self.enabled)

    def _last_line(self, key: ServerKey) -> Server | None:
        if key in self._all:
            return self._all[key].line
        return self._removed[key][0] if key in self._removed else None

    def _set(self, kept: Mapping[ServerKey, Absence], enabled: Mapping[ServerKey, float]) -> None:
        if (kept, enabled) != (self.kept, self.enabled):
            self.kept, self.enabled = kept, enabled
            self._on_change()


def has_gone_with_state(states: Iterable[ServerKey], before: Table, after: Table) -> bool:
    """Return whether the member of a server with a manual state is alive in one table, and no longer in the next."""
    if after is before:
        return False
    return any(_is_alive(before.entry_of(name)) and not _is_alive(after.entry_of(name)) for _, name in states)


def _removed_lines(before: ServersByBackend, lines: ServersByBackend) -> Iterator[tuple[ServerKey, Server]]:
    for service in changed_keys(before, lines):
        old, new = before.get(service, {}), lines.get(service, {})
        yield from (((service, name), old[name]) for name in changed_keys(old, new) if name not in new)


def _line_in(lines: ServersByBackend, key: ServerKey) -> Server | None:
    return lines.get(key[0], {}).get(key[1])


def _is_alive(entry: Entry | None) -> bool:
    return entry is not None and entry.status is Status.ALIVE


def _may_return_to(key: ServerKey, entry: Entry | None, ports: Ports) -> bool:
    """False if the member's tags ask for other servers, and for a Docker host's container, whose name a deploy ends."""
    if entry is None or not isinstance(entry.subject, Member):
        return True
    return not entry.subject.is_listed and key in wanted_names(entry, ports)
