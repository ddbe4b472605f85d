"""Checks that no two copies of a store write the same volume or folder: neither replicas, nor twins. Pure.

Twins are two data services with one source, one database port and one command, as a YAML anchor makes them. Any other
two writers, such as a database and its backup, are usually meant.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.guesses import database_ports
from rosterd_ctl.project.model import Kind, Mount, Service
from rosterd_ctl.remote.running import NUMBER, Container, HostState
from rosterd_ctl.state.rivals import written_sources

_BESIDE_THE_DATA: Final = re.compile(r"initdb|backup|dump|cert|ssl|tls|^(/var)?/(run|log|tmp)(/|$)")
"""Two databases with data of their own may share such a target."""


def findings(proposal: Proposal) -> Iterator[Finding]:
    writers = {host.name: proposal.definitions.writers_on(host) for host in proposal.hosts}
    for step in proposal.plan.all_steps:
        if step.service.kind is Kind.DATA:
            for host in proposal.hosts_of(step.service):
                yield from _replicas(proposal, step, host)
                yield from _twins(proposal, step, host, writers[host.name])


def _replicas(proposal: Proposal, step: Step, host: HostState) -> Iterator[Finding]:
    """Yield the sources that get more writers than they have, or new containers of a database."""
    name = step.service.name
    count = step.replicas[host.name]
    if count < 2:
        return
    keeps_containers = step.action.keeps_container
    before = _writers_among(host.present(name))
    after = _writers_among(host.of(name)) if keeps_containers else _new_writers(proposal, step, host)
    starts_databases = not keeps_containers and bool(database_ports(step.service))
    for source, replicas in after.items():
        *others, last = replicas
        if others and (starts_databases or min(count, len(replicas)) > len(before.get(source, ()))):
            fact = f"{', '.join(others)} and {last} on {host.name} would write {source} together"
            remedy = "Two databases on one volume destroy its data: give it `scale: 1`, and deploy it by its name"
            yield Finding(Check.SHARED_DATA, name, fact, remedy)


def _writers_among(containers: Sequence[Container]) -> dict[str, list[str]]:
    writers: dict[str, list[str]] = {}
    for container in sorted(containers, key=lambda container: container.name):
        for source in set(written_sources(container.mounts.values())):
            writers.setdefault(source, []).append(container.name)
    return writers


def _new_writers(proposal: Proposal, step: Step, host: HostState) -> dict[str, list[str]]:
    """Return the names of the new containers for each source. Compose numbers them after the present ones."""
    numbers = (container.labels.get(NUMBER, "") for container in host.all_of(step.service.name))
    first = max((int(number) for number in numbers if number.isdecimal()), default=0) + 1
    prefix = f"{proposal.project.name}-{step.service.name}"
    names = [f"{prefix}-{number}" for number in range(first, first + step.replicas[host.name])]
    return dict.fromkeys(written_sources(proposal.started_mounts(step, host)), names)


def _twins(
    proposal: Proposal, step: Step, host: HostState, writers: Mapping[str, Collection[str]]
) -> Iterator[Finding]:
    """Yield the twins beside which a service would start. `writers` has the services that get each source."""
    service = step.service
    if not database_ports(service):
        return
    for source, subpath in sorted(_stores(proposal.definitions.mounts(service, host))):
        for other in proposal.project.services_named(writers[source]):
            is_twin = other.name != service.name and _is_same_program(service, other)
            if not is_twin or (source, subpath) not in _stores(proposal.definitions.mounts(other, host)):
                continue
            if not _shares_already(service, other, source, host):
                fact = f"it would write {source} on {host.name} beside {other.name}, which is the same database"
                remedy = "Two databases on one volume destroy its data: give each a volume of its own"
                yield Finding(Check.SHARED_DATA, service.name, fact, remedy)


def _stores(mounts: Sequence[Mount]) -> set[tuple[str, str]]:
    """Return the sources that may have a database's own files, each with its `subpath`."""
    stores: set[tuple[str, str]] = set()
    for mount in mounts:
        if not _BESIDE_THE_DATA.search(mount.target):
            stores.update((source, mount.options.get("subpath", "")) for source in written_sources([mount]))
    return stores


def _is_same_program(service: Service, other: Service) -> bool:
    has_same_command = all(
        service.definition.get(key) == other.definition.get(key) for key in ("entrypoint", "command")
    )
    return other.kind is Kind.DATA and has_same_command and bool(database_ports(service) & database_ports(other))


def _shares_already(service: Service, other: Service, source: str, host: HostState) -> bool:
    """Return whether both have a source today. One that alone is stopped may have been stopped to save the data."""
    have_source = all(source in _writers_among(host.present(each.name)) for each in (service, other))
    return have_source and (bool(host.running(service.name)) or not host.running(other.name))
