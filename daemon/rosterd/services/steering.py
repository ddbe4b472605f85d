"""The temporary changes to servers and routing that deploys, canaries and watches ask of the control loop. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Final

from rosterd.model import AdminState, Backend, ServerKey
from rosterd.services.route_map import Entry


@dataclass(frozen=True, slots=True)
class Steering:
    """What releases ask of HAProxy for the time being: servers without weight, in a state each, and map entries."""

    aside: Mapping[ServerKey, AdminState] = field(default_factory=dict)
    entries: tuple[Entry, ...] = ()
    returning: frozenset[ServerKey] = frozenset()
    """Old servers that a rollback needs at once. They have answered all along, so they await no new check."""

    @classmethod
    def joined(cls, parts: Iterable[Steering]) -> Steering:
        parts = tuple(parts)
        aside = {key: state for part in parts for key, state in part.aside.items()}
        entries = dict(chain.from_iterable(part.entries for part in parts))
        return cls(aside, tuple(entries.items()), frozenset().union(*(part.returning for part in parts)))

    def applied_to(self, backends: tuple[Backend, ...]) -> tuple[Backend, ...]:
        """Return the backends with the servers set aside. One that takes no traffic anyway stays as it is."""
        if not self.aside:
            return backends
        return tuple(map(self._applied_to, backends))

    def _applied_to(self, backend: Backend) -> Backend:
        changes = {}
        for (service, name), state in self.aside.items():
            server = backend.by_name.get(name) if service == backend.service else None
            if server is not None and server.state is AdminState.READY:
                changes[name] = replace(server, weight=0, state=state)
        return backend.with_servers(changes, ()) if changes else backend


NO_STEERING: Final = Steering()
