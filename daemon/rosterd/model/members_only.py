"""What HAProxy runs without the static servers, which the loop neither adds nor removes."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple, TypeAlias

from rosterd.model.layered import changed_keys, with_changes
from rosterd.model.running import Running, RunningServer
from rosterd.model.server import ServerKey

_Backends: TypeAlias = Mapping[str, Mapping[str, RunningServer]]


class _Filtered(NamedTuple):
    """The last observation, and what was derived from it."""

    static: frozenset[ServerKey]
    static_by_service: Mapping[str, list[str]]
    observed: _Backends
    of_members: _Backends


class MembersOnly:
    """Filters a series of observations. Each of a thousand services may have a backup server.

    So only the changed services are visited, and the others keep their identity, by which later stages skip them.
    """

    def __init__(self) -> None:
        self._last = _Filtered(static=frozenset(), static_by_service={}, observed={}, of_members={})

    def of(self, running: Running, static: Iterable[ServerKey]) -> Running:
        if not (keys := frozenset(static)):
            return running
        last = self._last
        observed = running.backends
        if keys is last.static and observed is last.observed:
            return replace(running, backends=last.of_members)
        static_by_service = last.static_by_service
        of_members = dict(last.of_members)
        changed = changed_keys(last.observed, observed)
        if keys is not last.static and keys != last.static:
            changed |= {service for service, _ in keys ^ last.static}
            static_by_service = defaultdict(list)
            for service, name in keys:
                static_by_service[service].append(name)
        for service in changed:
            if service in observed:
                of_members[service] = with_changes(observed[service], {}, static_by_service.get(service, ()))
            else:
                of_members.pop(service, None)
        self._last = _Filtered(keys, static_by_service, observed, of_members)
        return replace(running, backends=of_members)
