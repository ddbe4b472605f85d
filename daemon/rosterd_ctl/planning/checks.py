"""The refusals of a plan: what stands in the way of starting a service on a host. Pure.

Each check yields its obstacles as texts with a remedy, and `--yes` overrides none. `Planner._obstacles` calls them.
Those in `obstacles` hold for rollbacks and restarts too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.planning import reachability, snapshot_checks
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.questions import lost_protections
from rosterd_ctl.project.graphs import inverted
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Document, Kind, Mount, Port, Project, Service, Storage, project_index
from rosterd_ctl.remote.running import PROJECT, Container, HostState
from rosterd_node.registrar import admission, findings
from rosterd_node.registrar.labels import PREFIX
from rosterd_node.tag_names import protection_in_label
from rosterd_node.tags import switch

_RUN_BY_COMPOSE: Final = ("pre_start", "post_start", "pre_stop", "models", "provider", "use_api_socket")
"""These need Compose to start and stop the container, and a release has it only create one."""
_BALANCER_PORTS: Final = (Port("", 80), Port("", 443))


def label_errors(project: str, service: Service) -> list[str]:
    """Return what the registrar would refuse, and the slips for which a site would be missing or lack a name."""
    container = service.to_container(project)
    found = findings.of_labels(container, service.offered_ports)
    slips = [each.reason for each in found if each.event in ("label.misspelt", "label.split")]
    return slips or admission.objections(container, service.offered_ports)


def label_warnings(project: str, service: Service) -> list[str]:
    """Return what the registrar would log about the labels."""
    return [each.reason for each in findings.of_labels(service.to_container(project), service.offered_ports)]


def obstacles(definitions: Definitions, service: Service, host: HostState, started: Collection[str]) -> Iterator[str]:
    """Yield what would fail, or harm data. `started` has all services that get new containers."""
    for key in _RUN_BY_COMPOSE:
        if service.definition.get(key):
            yield f"a release does not apply `{key}`: do that in the image's entrypoint, or in a migration"
    yield from _moved_mounts(definitions, service, host)
    yield from reachability.obstacles(definitions, service, host, started)
    yield from _broken_attachments(definitions, service, host)
    yield from _taken_names_and_ports(service, host)
    for other, problem in shared_routes(definitions.project, service):
        if Kind.MIGRATION not in (service.kind, other.kind) and not _already_share_route(definitions, service, other):
            yield problem
    yield from _network_conflicts(definitions, service, host)
    yield from _volume_conflicts(definitions, service, host)
    yield from snapshot_checks.obstacles(definitions, service, host)


def lost_variables(service: Service, hosts: Collection[HostState], released: Service | None) -> Iterator[str]:
    """Yield the optional variables that have had a value, and have none now.

    Such a value is more likely missing from this machine than meant to go.
    """
    had = {name for name, value in released.environment.items() if value} if released else set()
    for host in hosts:
        for container in host.present(service.name):
            image_variables = host.image_environments.get(container.image_id, {})
            had.update(name for name, value in container.environment.items() - image_variables.items() if value)
    if released:  # Docker's client sets a proxy's variables by itself
        had.difference_update(released.unset_variables)
    for name in sorted(had.intersection(service.unset_variables)):
        yield (
            f"the variable {name} is not set, and would lose its value: set it, name its file with --env-file, "
            "or remove it from `environment`"
        )


def unapplied_protections(service: Service, hosts: Collection[HostState]) -> Iterator[str]:
    """Yield an obstacle if the file closes the route of a data service further than its container has it."""
    for host in hosts:
        for container in host.present(service.name):
            if has_route(container.labels) and _is_stricter(service, container):
                yield (
                    f"{service.name}: its labels now admit fewer clients, but it is data, and would stay as open as "
                    f"it is: run {rosterctl('deploy', service.name)} first"
                )


def _is_stricter(service: Service, container: Container) -> bool:
    """Return whether a service's labels may keep out a client that its container admits."""
    if not has_route(service.labels) or any(lost_protections(before=service.labels, after=container.labels)):
        return True
    for label in service.labels.keys() - container.labels.keys():
        if label.startswith(PREFIX) and protection_in_label(label.removeprefix(PREFIX), service.labels[label]):
            return True
    return False


def missing_data(mounts: Iterable[Mount], host: HostState) -> Iterator[str]:
    """Yield the volumes and folders that are recorded, but gone.

    Docker would create it empty, and the app would start as if it were new.
    """
    for mount in mounts:
        if mount.source in host.missing:
            yield (
                f"its data {mount.source} is gone from {host.name}: restore it there, or begin without it "
                f"by {rosterctl('deploy', '--new-data')}"
            )


def require_data(mounts: Iterable[Mount], host: HostState) -> None:
    """Raise Refused if any of these mounts has lost its data."""
    if cause := next(missing_data(mounts, host), ""):
        raise Refused(cause)


def renaming_obstacles(
    definitions: Definitions, service: Service, departing: Sequence[tuple[HostState, Container]]
) -> Iterator[str]:
    """Yield how a new service collides with one that has left the file, and may be its earlier name."""
    for there, container in departing:
        if shared := _routes(service.labels) & _routes(container.labels):
            yield (
                f"{min(shared)} belongs to {container.service}: keep that name, or remove the container "
                f"{container.name} on {there.name} first, which interrupts the site: "
                f"{_removal_command(container, there)}"
            )
    for host in definitions.placement.hosts[service.name]:
        for mount in definitions.mounts(service, host):
            for there, container in departing:
                before = container.mounts.get(mount.target)
                if not mount.holds_data or not before or not before.holds_data:
                    continue
                if (there.name, before.source) != (host.name, mount.source):
                    yield (
                        f"it would not get the data of {container.service}, {before.source} on {there.name}: keep "
                        f"the name {container.service} for this deploy, or run {_removal_command(container, there)}"
                    )
                elif container.is_running:
                    stop = docker_on(host.url, "stop", container.name)
                    yield f"it would write {mount.source} beside {container.name}: first run {stop}"


def _removal_command(container: Container, host: HostState) -> str:
    """Return the commands that remove a container. They stop it first, since `rm --force` would kill a database."""
    remove = docker_on(host.url, "rm", container.name)
    if container.is_running:
        return f"{docker_on(host.url, 'stop', container.name)} and {remove}"
    return str(remove)


def _moved_mounts(definitions: Definitions, service: Service, host: HostState) -> Iterator[str]:
    """Yield the targets at which a new container would find other data than the present one."""
    for container in host.present(service.name):
        for mount in definitions.mounts(service, host):
            present = container.mounts.get(mount.target)
            if not present or not present.holds_data or not mount.is_writable or present.source in host.untouched:
                continue
            if present.source != mount.source:
                yield (
                    f"{mount.target} is {present.source} on {host.name}, and would become {mount.source}: undo that "
                    f"change. To leave the old data behind, run {rosterctl('down', '--keep-names')}, and then "
                    f"{rosterctl('deploy')}. For a new major version of a database, follow docs/guide/data.md"
                )


def _broken_attachments(definitions: Definitions, service: Service, host: HostState) -> Iterator[str]:
    """Yield the uses of another container, as by `network_mode` or `links`, that a release would break."""
    linked = {each.partition(":")[0] for each in service.definition.get("links", ())}
    project, used = definitions.project, service.attached_to | linked
    for other in project.services_named([*used, *project.attachers_of(service)]):
        if other.name in used and host not in definitions.placement.hosts[other.name]:
            yield f"it uses the container of {other.name}, on another host: give both the same x-rosterd.hosts"
        if service.name in other.attached_to and host.running(other.name):
            stop = docker_on(host.url, "stop", *(container.name for container in host.running(other.name)))
            yield f"{other.name} uses its container, and would lose it: stop {other.name} first, with {stop}"


def _taken_names_and_ports(service: Service, host: HostState) -> Iterator[str]:
    """Yield the container name, the ports and the routes that something else on the host has."""
    if host.has_balancer and any(port.collides_with(own) for port in service.fixed_ports for own in _BALANCER_PORTS):
        yield f"the balancer on {host.name} has the ports 80 and 443: remove `ports`, since a site needs none"
    holders = host.holders_of(service.definition.get("container_name", ""), service.fixed_ports)
    siblings = sorted((each for each in holders if each.service != service.name), key=host.containers.index)
    for other in (*host.neighbours, *siblings):
        if other.name == service.definition.get("container_name"):
            yield (
                f"another container on {host.name} is called {other.name}: change container_name, "
                f"or run {_removal_command(other, host)}"
            )
        for port in service.fixed_ports:
            if other.is_running and any(map(port.collides_with, other.ports)):
                stop = docker_on(host.url, "stop", other.name)
                yield f"{other.name} on {host.name} has the port {port.number}: publish another port, or run {stop}"
    for other in host.neighbours:
        if other.is_running and (shared := _routes(service.labels) & _routes(other.labels)):
            owner = other.labels.get(PROJECT, other.name)
            yield f"{owner} on {host.name} serves {min(shared)} already: give this site another name in {PREFIX}hosts"


def shared_routes(project: Project, service: Service) -> Iterator[tuple[Service, str]]:
    """Yield the other services with a route of this one, as when they inherit its labels through a YAML anchor."""
    routes = _enabled_routes(service.labels)
    with_route = {name for route in routes for name in _services_by_route(project).get(route, ())}
    sharers = project.services_named(with_route - {service.name})
    names = ", ".join(sharer.name for sharer in sharers)
    remedy = f"give each service that is not the site `labels: []`, or the label {PREFIX}enable=false"
    for sharer in sharers:
        route = min(routes & _enabled_routes(sharer.labels))
        yield sharer, f"it shares the route {route} with {names}: {remedy}"


@project_index
def _services_by_route(project: Project) -> dict[str, list[str]]:
    return inverted({name: _enabled_routes(service.labels) for name, service in project.services.items()})


def _already_share_route(definitions: Definitions, one: Service, other: Service) -> bool:
    """Return whether two services run with a common route today, so that a release makes nothing worse."""

    def running_routes(service: Service) -> set[str]:
        routes = set()
        for host in definitions.placement.hosts[service.name]:
            for container in host.running(service.name):
                routes |= _enabled_routes(container.labels)
        return routes

    return bool(running_routes(one) & running_routes(other))


def _enabled_routes(labels: Mapping[str, str]) -> set[str]:
    """Return the routes of a container, unless its labels turn it off."""
    others = dict(labels)
    return set() if switch(others.pop(f"{PREFIX}enable", "true")) is False else _routes(others)


def _routes(labels: Mapping[str, str]) -> set[str]:
    """Return the routes that a container needs for itself. With these labels it may share them, or have none."""
    if labels.keys() & {f"{PREFIX}{key}" for key in ("role", "canary", "enable")}:
        return set()
    names, paths = (labels.get(f"{PREFIX}{key}", "").replace(",", " ").split() for key in ("hosts", "paths"))
    return {f"{name}{path}" for name in names for path in paths or [""]}


def _network_conflicts(definitions: Definitions, service: Service, host: HostState) -> Iterator[str]:
    """Yield the networks that a host lacks, or has with other settings."""
    for key in service.definition.get("networks", ()):
        network = definitions.project.networks[key]
        name, present = network["name"], host.networks.get(network["name"])
        if network.get("external"):
            if present is None:
                create = docker_on(host.url, "network", "create", name)
                yield f"{host.name} lacks the external network {name}: create it with {create}"
        elif present is not None and not _is_same_network(network, present):
            yield f"the network {name} has changed, and Docker cannot change one that is in use: give it a new name"


def _volume_conflicts(definitions: Definitions, service: Service, host: HostState) -> Iterator[str]:
    """Yield the volumes that a host lacks, or has with another driver."""
    for name in (mount.source for mount in service.mounts if mount.storage is Storage.VOLUME and mount.source):
        volume, present = definitions.project.volumes[name], host.volumes.get(name)
        if volume.get("external"):
            if present is None:
                create = docker_on(host.url, "volume", "create", name)
                yield f"{host.name} lacks the external volume {name}: create it with {create}"
        elif present is not None and not _has_same_driver(volume, present):
            users = [user for user in host.containers if any(mount.source == name for mount in user.mounts.values())]
            steps = [*(_removal_command(user, host) for user in users), str(docker_on(host.url, "volume", "rm", name))]
            yield (
                f"the driver of the volume {name} has changed, which would empty it: undo that change, "
                f"or remove the volume on {host.name} if it has no data, with {', then '.join(steps)}"
            )


def _is_same_network(network: Document, present: Document) -> bool:
    subnets = {each["subnet"] for each in network.get("ipam", {}).get("config", ()) if "subnet" in each}
    return (
        _has_same_driver(network, present)
        and network.get("internal", False) == present["Internal"]
        and network.get("enable_ipv6", present["EnableIPv6"]) == present["EnableIPv6"]
        and subnets <= {each.get("Subnet") for each in present["IPAM"]["Config"] or ()}
    )


def _has_same_driver(defined: Document, present: Document) -> bool:
    has_options = defined.get("driver_opts", {}).items() <= (present["Options"] or {}).items()
    return bool(has_options and defined.get("driver", present["Driver"]) == present["Driver"])
