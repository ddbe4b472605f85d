"""Finds the servers that differ from the desired state, at a cost that follows the number of changes. Pure."""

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

_NO_SERVERS: Final[Mapping[str, RunningServer]] = {}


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
        """Return the set for these two sides."""
        wanted = desired.lines
        found = running.backends
        to_visit = changed_keys(self.wanted, wanted).union(changed_keys(self.found, found), self.names)
        names = {}
        for service in sorted(to_visit):
            if service in wanted and (dirty := frozenset(self._dirty_in(service, wanted[service], found))):
                names[service] = dirty
        return DirtySet(names, wanted, found)

    @property
    def running(self) -> Iterator[tuple[ServerKey, Server | None, RunningServer]]:
        """Each dirty server that HAProxy runs, with its desired line: None if it is to be removed."""
        for service, names in self.names.items():
            wanted = self.wanted[service]
            found = self.found.get(service, _NO_SERVERS)
            for name in sorted(names):
                if (server := found.get(name)) is not None:
                    yield (service, name), wanted.get(name), server

    def _dirty_in(
        self, service: str, wanted: Mapping[str, Server], backends: Mapping[str, Mapping[str, RunningServer]]
    ) -> Iterator[str]:
        found = backends.get(service, _NO_SERVERS)
        was_found = self.found.get(service, _NO_SERVERS) if service in self.wanted else _NO_SERVERS
        changed = changed_keys(self.wanted.get(service, {}), wanted) | changed_keys(was_found, found)
        for name in changed.union(self.names.get(service, ())):
            line = wanted.get(name)
            server = found.get(name)
            is_settled = _is_settled(line, server) if line and server else not (line or server)
            if not is_settled:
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
