"""Finds the servers that differ from the desired state, at a cost that follows the number of changes. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from rosterd.model import (
    AdminState,
    AgentCheck,
    Desired,
    Running,
    RunningServer,
    Server,
    ServerKey,
)
from rosterd.model.layered import changed_keys

NOTHING: Final[Mapping[str, RunningServer]] = {}


@dataclass(frozen=True, slots=True)
class DirtySet:
    """The servers that HAProxy may not run as desired, and the two sides that were compared.

    The next comparison visits only these and the changed ones. Its result does not depend on which one came before.
    `names` has only the services with such servers.
    """

    names: Mapping[str, frozenset[str]] = field(default_factory=dict)
    wanted: Mapping[str, Mapping[str, Server]] = field(default_factory=dict)
    found: Mapping[str, Mapping[str, RunningServer]] = field(default_factory=dict)

    def after(self, desired: Desired, running: Running) -> DirtySet:
        wanted, found, names = desired.lines, running.backends, {}
        for service in sorted(changed_keys(self.wanted, wanted).union(changed_keys(self.found, found), self.names)):
            if service in wanted and (dirty := frozenset(self._of_service(service, wanted[service], found))):
                names[service] = dirty
        return DirtySet(names, wanted, found)

    @property
    def running(self) -> Iterator[tuple[ServerKey, Server | None, RunningServer]]:
        """Each dirty server that HAProxy runs, with its desired line: None if it is to be removed."""
        for service, names in self.names.items():
            wanted, found = self.wanted[service], self.found.get(service, NOTHING)
            for name in sorted(names):
                if (server := found.get(name)) is not None:
                    yield (service, name), wanted.get(name), server

    def _of_service(
        self, service: str, wanted: Mapping[str, Server], backends: Mapping[str, Mapping[str, RunningServer]]
    ) -> Iterator[str]:
        found = backends.get(service, NOTHING)
        was_found = self.found.get(service, NOTHING) if service in self.wanted else NOTHING
        changed = changed_keys(self.wanted.get(service, {}), wanted) | changed_keys(was_found, found)
        for name in changed.union(self.names.get(service, ())):
            server, runs = wanted.get(name), found.get(name)
            if (server or runs) and not (server and runs and _is_settled(server, runs)):
                yield name


def awaits_check(server: RunningServer) -> bool:
    """Return whether the first check of a server without traffic is due and has not begun."""
    is_out = server.weight == 0 or server.is_untried
    return is_out and server.state is AdminState.READY and not (server.checked or server.checking)


def _is_settled(server: Server, found: RunningServer) -> bool:
    """True if a server in traffic certainly needs no action."""
    return (
        found.state is server.state is AdminState.READY
        and (found.weight, found.port, found.id) == (server.weight, server.port, server.id)
        and found.agent is AgentCheck.NONE
        and not found.check_off
        and not (awaits_check(found) or found.is_untried)
        and found.address == server.address
    )
