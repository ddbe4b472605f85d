"""The moves that no kept release has ended, and that a user may give up. Pure.

The history names a service's new host before anything starts there, since that host may take writes from then on. The
ledger remembers the old one, which still has the original.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from rosterd_ctl.planning.moves import Place, sources_on
from rosterd_ctl.project.model import Project, Service
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History, Layout, Outcome
from rosterd_ctl.state.ledger import Ledger


@dataclass(frozen=True, slots=True)
class FailedMove:
    """A failed move whose old host still has the originals. Places are by the target of their mount."""

    service: str
    old_host: str
    new_host: str
    originals: Mapping[str, Place]
    copies: Mapping[str, Place] | None
    """None if the new host does not respond."""
    has_lost_copy: bool
    containers: Sequence[Container]
    """Those that the failed releases have left on the new host."""
    is_reversed: bool
    """The Compose file leads to the old host again."""


def _open_origins(history: History, ledger: Ledger) -> Mapping[str, tuple[str, ...]]:
    since = (release for release in history.releases if release.number >= ledger.attempt.release)
    return {} if any(release.outcome is Outcome.KEPT for release in since) else ledger.attempt.origins


def origins_after(history: History, ledger: Ledger, layout: Layout) -> dict[str, tuple[str, ...]]:
    """Return the `Attempt.origins` of a release with this layout."""
    origins = {**history.layout.data_hosts, **_open_origins(history, ledger)}
    return {name: hosts for name, hosts in origins.items() if set(hosts) != set(layout.data_hosts.get(name, hosts))}


def open_moves(history: History, ledger: Ledger) -> Iterator[tuple[str, str, str]]:
    """Yield each service whose move no kept release has ended, with its old host and its new one."""
    for name, origins in _open_origins(history, ledger).items():
        present = set(history.layout.data_hosts.get(name, ()))
        left = set(origins) - present
        entered = present - set(origins)
        if len(left) == len(entered) == 1:
            yield name, left.pop(), entered.pop()


def failed_moves(
    project: Project, urls: Sequence[str], hosts: Sequence[HostState], history: History, ledger: Ledger
) -> Iterator[FailedMove]:
    """Yield the moves from which there is a way back. `urls` are the project's hosts."""
    by_name = {host.name: host for host in hosts}
    layout = history.layout
    live = {None, *(release.number for release in history.live_releases)}
    for name, old_host, new_host in open_moves(history, ledger):
        if name not in project.services or old_host not in by_name:
            continue
        service = project.services[name]
        old = by_name[old_host]
        new = by_name.get(new_host)
        originals = _places(old, service, layout)
        containers = new.all_of(name) if new else []
        if _lacks_any(old, originals) or any(container.release in live for container in containers):
            continue
        copies = _places(new, service, layout) if new else None
        yield FailedMove(
            service=name,
            old_host=old.name,
            new_host=new_host,
            originals=originals,
            copies=copies,
            has_lost_copy=bool(new and copies and _lacks_any(new, copies)),
            containers=containers,
            is_reversed=old.url in (service.hosts or urls) and not (new and new.url in service.hosts),
        )


def _places(host: HostState, service: Service, layout: Layout) -> dict[str, Place]:
    """Return the places that a service writes on a host."""
    only_read = {mount.target for mount in service.mounts if not mount.is_writable}
    sources = sources_on(host, service, layout)
    return {target: Place(host.name, source) for target, source in sources.items() if target not in only_read}


def _lacks_any(host: HostState, places: Mapping[str, Place]) -> bool:
    return any(place.name in host.missing for place in places.values())


def history_before(moves: Sequence[FailedMove], history: History) -> History:
    """Return the history with the data of these services on their old hosts."""
    data_hosts = dict(history.layout.data_hosts)
    for move in moves:
        others = (name for name in data_hosts[move.service] if name != move.new_host)
        data_hosts[move.service] = (*others, move.old_host)
    return replace(history, layout=replace(history.layout, data_hosts=data_hosts))


def hosts_before(moves: Sequence[FailedMove], hosts: Sequence[HostState]) -> list[HostState]:
    """Return the hosts without the containers that these moves have left."""
    ids = {container.id for move in moves for container in move.containers}
    return [replace(host, containers=tuple(each for each in host.containers if each.id not in ids)) for host in hosts]
