"""What HAProxy runs without the static servers, which the loop neither adds nor removes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import TypeAlias

from rosterd.model.layered import changed_keys, with_changes
from rosterd.model.running import Running, RunningServer
from rosterd.model.server import ServerKey

_Backends: TypeAlias = Mapping[str, Mapping[str, RunningServer]]


class MembersOnly:
    """Filters a series of observations. Each of a thousand services may have a backup server.

    So only the changed services are visited, and the others keep their identity, by which later stages skip them.
    """

    def __init__(self) -> None:
        self._last: tuple[frozenset[ServerKey], Mapping[str, list[str]], _Backends, _Backends] = frozenset(), {}, {}, {}

    def of(self, running: Running, static: Iterable[ServerKey]) -> Running:
        if not (keys := frozenset(static)):
            return running
        last_keys, names, last_backends, last = self._last
        if keys is last_keys and running.backends is last_backends:
            return replace(running, backends=last)
        backends, found = running.backends, dict(last)
        changed = changed_keys(last_backends, backends)
        if keys is not last_keys and keys != last_keys:
            changed |= {service for service, _ in keys ^ last_keys}
            names = defaultdict(list)
            for service, name in keys:
                names[service].append(name)
        for service in changed:
            if service in backends:
                found[service] = with_changes(backends[service], {}, names.get(service, ()))
            else:
                found.pop(service, None)
        self._last = keys, names, backends, found
        return replace(running, backends=found)
