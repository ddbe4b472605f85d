"""The order in which a project's containers go, and what has to be remembered of them. Pure."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rosterd_ctl.commands.down.resources import Inventory, anonymous_volumes
from rosterd_ctl.project.graphs import dependencies_first
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History
from rosterd_ctl.state.ledger import Data, Ledger
from rosterd_node.registrar.labels import PREFIX

_ORDER: Final = (Kind.SITE, Kind.WORKER, Kind.MIGRATION, Kind.DATA)

Wave = list[tuple[str, Container]]
"""Containers that stop together, each with the name of its host."""


def waves(inventories: Sequence[Inventory], history: History) -> list[Wave]:
    """Return the containers in the order in which they stop: by kind, and each before those that it depends on."""
    depths = _depths(history)
    by_turn: dict[tuple[int, int], Wave] = defaultdict(list)
    for inventory in inventories:
        for container in inventory.containers:
            turn = _ORDER.index(kind_of(container, history)), -depths.get(container.service, 0)
            by_turn[turn].append((inventory.state.name, container))
    return [by_turn[turn] for turn in sorted(by_turn)]


def kind_of(container: Container, history: History) -> Kind:
    """Return a container's kind. It is guessed if an undone release has left the container without a definition."""
    if project := history.project_with(container.service, container.release):
        return project.services[container.service].kind
    if any(label.startswith(PREFIX) for label in container.labels):
        return Kind.SITE
    return Kind.DATA if any(mount.holds_data for mount in container.mounts.values()) else Kind.WORKER


def _depths(history: History) -> dict[str, int]:
    """Return the length of each service's longest chain of dependencies."""
    needs = {name: service.needs for name, service in history.services.items()}
    depths: dict[str, int] = {}
    for name in dependencies_first(needs):
        depths[name] = max((1 + depths.get(needed, 0) for needed in needs[name]), default=0)
    return depths


def ledger_after_down(ledger: Ledger, inventories: Sequence[Inventory], history: History) -> Ledger:
    """Return the ledger with all that only the containers know. It is stored before the first one goes."""
    ledger = ledger.with_hosts([inventory.state for inventory in inventories])
    data = dict(ledger.data)
    anonymous = dict(ledger.anonymous_volumes)
    for inventory in inventories:
        host = inventory.state
        data[host.name] = _with_unrecorded(data[host.name], host, history)
        anonymous[host.name] = tuple(sorted(anonymous_volumes(inventory, history, ledger)))
    return replace(ledger, data=data, anonymous_volumes=anonymous, down_after=len(history.releases))


def _with_unrecorded(recorded: dict[str, Data], host: HostState, history: History) -> dict[str, Data]:
    """Add the data of stopped containers. A release records only that of running ones."""
    data = dict(recorded)
    for container in sorted(host.containers, key=lambda container: container.started_at, reverse=True):
        if container in host.present(container.service) and kind_of(container, history) is not Kind.MIGRATION:
            found = Data.of(container, host)
            known = data.get(container.service, found)
            with_image = known if known.image else found
            data[container.service] = replace(with_image, sources=found.sources | known.sources)
    return data
