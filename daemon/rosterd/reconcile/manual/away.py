"""The servers that HAProxy keeps for members that are away with a manual state. Pure.

- A line is remembered from when its server has a manual state and its member is not alive. Another state restarts it.
- Once no hold keeps that server, the line stays in maintenance until `KEEP_S` have passed: see `policy/away.py`. It
  gets there by the steps of a removal, so its requests finish first: see `plan/diff.py`.
- The line goes with its stored state, and when the member's tags no longer ask for it.
- `enable server` turns it into a held server.
"""

from collections.abc import Callable, Container, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from rosterd.members.table import Table
from rosterd.model import AdminState, Entry, Member, RunningServer, Server, ServerKey, Status
from rosterd.model.layered import changed_keys
from rosterd.policy import ServersByBackend
from rosterd.policy.candidates import Ports, wanted_names

KEEP_S: Final = 3600.0

LATE_STATE_S: Final = 120.0
"""How long the line of a removed server is remembered: a reload may yet show that it had a manual state."""


@dataclass(frozen=True, slots=True)
class AwayLine:
    """`line` is in maintenance, `state` is what the operator has set, and `since` is in monotonic seconds."""

    line: Server
    state: AdminState
    since: float

    @property
    def until(self) -> float:
        return self.since + KEEP_S


class _RemovedLine(NamedTuple):
    line: Server
    until: float


class AwayServers:
    """`on_change` is called when `kept` or `enabled` changes."""

    def __init__(self, on_change: Callable[[], object]) -> None:
        self.kept: Mapping[ServerKey, AwayLine] = {}
        """The lines that HAProxy has only for their manual state."""
        self.enabled: Mapping[ServerKey, float] = {}
        """When an operator enabled each server whose member has not returned since."""
        self._on_change = on_change
        self._all: dict[ServerKey, AwayLine] = {}
        """The kept lines, and those of servers that are still held; oldest first."""
        self._just_enabled: dict[ServerKey, Server] = {}
        self._removed: dict[ServerKey, _RemovedLine] = {}

    def restore(self, kept: Mapping[ServerKey, AwayLine], enabled: Mapping[ServerKey, float]) -> None:
        self.kept = kept
        self.enabled = enabled
        self._all = dict(kept)

    def lines(self, now: float) -> Mapping[ServerKey, Server]:
        """Return the lines that may stay, as `PolicyInput.away`."""
        return {key: each.line for key, each in self._all.items() if now < each.until}

    @property
    def drains(self) -> frozenset[ServerKey]:
        """The kept servers that an operator has only drained. They return as drained, not in maintenance."""
        return frozenset(key for key, each in self.kept.items() if each.state is AdminState.DRAIN)

    def end_enabled(
        self, backends: Mapping[str, Mapping[str, RunningServer]], restoring: Container[ServerKey]
    ) -> list[ServerKey]:
        """Give up the lines that an operator has enabled, and return their keys.

        A server that is `restoring` is ready only because a new worker has yet to get its state.
        """
        enabled = []
        for service, name in self._all:
            server = backends.get(service, {}).get(name)
            is_ready = server is not None and server.state is AdminState.READY and server.has_weight
            if is_ready and (service, name) not in restoring:
                enabled.append((service, name))
        for key in enabled:
            self._just_enabled[key] = replace(self._all.pop(key).line, state=AdminState.READY)
        return enabled

    def begin_holds(self, served: ServersByBackend, table: Table, now: float) -> Mapping[ServerKey, Server]:
        """Update `enabled`, and return the lines that were just enabled and that `served` lacks."""
        lines = self._just_enabled
        self._just_enabled = {}
        still_held = {key: since for key, since in self.enabled.items() if _line_in(served, key)}
        enabled = still_held | dict.fromkeys(lines, now)
        self._set(self.kept, {key: since for key, since in enabled.items() if not _is_alive(table.entry_of(key[1]))})
        return {key: line for key, line in lines.items() if not _line_in(served, key)}

    def end_all_but(self, stored: Container[ServerKey]) -> list[ServerKey]:
        """Give up the kept lines that no longer have a `stored` state, and return their keys."""
        keys = [key for key in self.kept if key in self._all and key not in stored]
        for key in keys:
            del self._all[key]
        return keys

    def update_from_members(
        self, states: Mapping[ServerKey, AdminState], served: ServersByBackend, table: Table, ports: Ports, now: float
    ) -> None:
        """Remember exactly the lines of the absent members. `states` are the manual states that may outlast a leave."""
        found = {}
        for key, state in states.items():
            entry = table.entry_of(key[1])
            known = self._all.get(key)
            # A member that returns damped gets no server yet, and `enable server` still has to find its line.
            awaits_server = known is not None and not _line_in(served, key)
            if _is_alive(entry) and not awaits_server:
                continue
            line = _line_in(served, key) or self._last_line(key)
            if line is None or line.weight == 0 or not _may_return_to(key, entry, ports):
                continue
            if known is None or known.state is not state:
                known = AwayLine(replace(line, state=AdminState.MAINT), state, now)
            found[key] = known
        self._all = dict(sorted(found.items(), key=lambda item: item[1].since))

    def update_from_decision(
        self, before: ServersByBackend, lines: ServersByBackend, away: Container[ServerKey], now: float
    ) -> None:
        """Record that a decision has replaced the lines `before`, and keeps these `away` servers beside its own."""
        self._removed = {key: each for key, each in self._removed.items() if now < each.until and key not in self._all}
        for key, line in _removed_lines(before, lines):
            if key not in self._all:
                self._removed[key] = _RemovedLine(line, now + LATE_STATE_S)
        self._all = {key: each for key, each in self._all.items() if key in away or _line_in(lines, key)}
        self._set({key: each for key, each in self._all.items() if key in away}, self.enabled)

    def _last_line(self, key: ServerKey) -> Server | None:
        known = self._all.get(key) or self._removed.get(key)
        return known.line if known else None

    def _set(self, kept: Mapping[ServerKey, AwayLine], enabled: Mapping[ServerKey, float]) -> None:
        if kept != self.kept or enabled != self.enabled:
            self.kept = kept
            self.enabled = enabled
            self._on_change()


def _removed_lines(before: ServersByBackend, lines: ServersByBackend) -> Iterator[tuple[ServerKey, Server]]:
    for service in changed_keys(before, lines):
        old = before.get(service, {})
        new = lines.get(service, {})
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
