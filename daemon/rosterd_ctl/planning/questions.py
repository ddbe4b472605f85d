"""The questions of a plan: changes that may be meant, and that the user has to agree to. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.definitions import Definitions, lenders
from rosterd_ctl.planning.moves import Move
from rosterd_ctl.planning.placement import shipped_path
from rosterd_ctl.project.model import Project, Service, Storage
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import Layout
from rosterd_node.registrar.labels import PREFIX
from rosterd_node.tag_names import ALLOW, RULES


def service_questions(
    project: str, service: Service, hosts: Collection[HostState], released: Service | None
) -> Iterator[str]:
    """Yield the changes that may come from the wrong checkout. No variable's value is among them.

    The service is compared with its containers, or with its last release if it has none.
    """
    variables, secrets = set[str](), set[str]()
    for host in hosts:
        for container in host.present(service.name):
            yield from lost_protections(container.labels, service.labels)
            yield from _dropped_mounts(service, container, host)
            variables |= _changed_variables(service, container, host.image_environments.get(container.image_id, {}))
            secrets |= _replaced_secrets(project, service, container)

    has_containers = any(host.present(service.name) for host in hosts)
    if released and not has_containers:
        yield from lost_protections(released.labels, service.labels)
        variables = {name for name, _ in service.environment.items() ^ released.environment.items()}
        secrets = {mount.target for mount in service.mounts if mount.is_secret and mount not in released.mounts}

    if variables:
        yield f"these variables change: {', '.join(sorted(variables))}"
    if secrets:
        yield f"these secrets are replaced: {', '.join(sorted(secrets))}"


def _dropped_mounts(service: Service, container: Container, host: HostState) -> Iterator[str]:
    """Yield the data that a container has, and that its successor would not get."""
    kept_targets = {mount.target for mount in service.mounts if mount.is_writable or not mount.digest}
    for entry in service.definition.get("volumes_from", ()):
        for lender in lenders(entry, host):
            kept_targets.update(lender.mounts)
    for mount in container.mounts.values():
        if mount.holds_data and mount.target not in kept_targets and mount.source not in host.untouched:
            yield f"no longer has {mount.source} on {host.name} at {mount.target}"


def _replaced_secrets(project: str, service: Service, container: Container) -> set[str]:
    """Return the targets of the secrets whose content differs from that in a container."""
    targets = set()
    for mount in service.mounts:
        mounted = container.mounts.get(mount.target)
        if mount.is_secret and mounted and not mounted.source.startswith(shipped_path(project, mount)):
            targets.add(mount.target)
    return targets


def lost_protections(before: Mapping[str, str], after: Mapping[str, str]) -> Iterator[str]:
    """Yield each change of labels that may open a site to more clients.

    A rollback or an old checkout brings back the labels from before a site was closed.
    """
    for label, value in sorted(before.items()):
        if not label.startswith(PREFIX):
            continue
        had, has = _items(value), _items(after.get(label, ""))
        if label.endswith(f".{RULES}") and had - has:
            yield f"{label} no longer has {', '.join(sorted(had - has))}, which may open the site"
        if label.endswith(f".{ALLOW}") and (label not in after or has - had):
            yield f"{label} may admit further clients"


def _items(value: str) -> set[str]:
    return set(value.replace(",", " ").split())


def may_take_data(project: Project, hosts: Collection[HostState]) -> bool:
    """Return whether a project is to write a volume or a path that is new to it, and that may be another project's."""
    known: set[str] = set()
    for host in hosts:
        known.update(source for sources in host.data.values() for source in sources.values())
        known.update(mount.source for container in host.containers for mount in container.mounts.values())
    for service in project.services.values():
        for mount in service.mounts:
            exists = mount.storage is Storage.PATH or any(mount.source in host.volumes for host in hosts)
            if mount.holds_data and exists and mount.source not in known:
                return True
    return False


def data_questions(
    definitions: Definitions, service: Service, host: HostState, owners: Mapping[str, str]
) -> Iterator[str]:
    """Yield the new mounts that would take another project's data, or hide this one's.

    `owners` has the data in other projects' records, which counts while these have no container.
    """
    recorded = host.data.get(service.name, {}).values()
    mounted = {mount.source for each in host.present(service.name) for mount in each.mounts.values()}
    data_paths = definitions.placement.layout.paths.get(host.name, {})
    for mount, placed in zip(service.mounts, definitions.mounts(service, host), strict=True):
        if mount.storage is Storage.SHIPPED and data_paths.get(mount.source) in mounted:
            yield f"gets {mount.source} from this checkout, and no longer what was written on {host.name}"
        if not placed.holds_data or placed.source in mounted:
            continue
        has_writer = False
        for other in host.neighbours:
            if any(each.holds_data and each.source == placed.source for each in other.mounts.values()):
                has_writer = True
                yield f"writes {placed.source} on {host.name}, as {other.name} of another project does"
        owner = owners.get(placed.source)
        if owner and not has_writer and placed.source not in recorded:
            yield f"writes {placed.source} on {host.name}, which has the data of another project, {owner}"


def abandoned_data(definitions: Definitions, service: Service, before: Layout, moves: Sequence[Move]) -> Iterator[str]:
    """Yield the data that stays on a host which its service leaves."""
    had = set(before.data_hosts.get(service.name, ()))
    placed = {host.name for host in definitions.placement.hosts[service.name]}
    if move := next((move for move in moves if move.service == service.name), None):
        for source in move.left_behind:
            yield f"{service.name} no longer mounts {source} of {move.old_host}, which is not copied"
    elif had - placed and definitions.project.data_of(service):
        remedy = f": {rosterctl('deploy', '--copy-data')} copies it" if placed - had else ""
        yield f"{service.name} leaves {min(had - placed)}, and its data there is not copied{remedy}"


def _changed_variables(service: Service, container: Container, image_variables: Mapping[str, str]) -> set[str]:
    """Return the names of the variables that a new container would have with another value, or not at all."""
    changed = {name for name, _ in service.environment.items() - container.environment.items()}
    own = {name for name, _ in container.environment.items() - image_variables.items()}
    # Docker's client adds those of its own configuration.
    removed = {name for name in own - service.environment.keys() if not name.lower().endswith("_proxy")}
    return changed | removed
