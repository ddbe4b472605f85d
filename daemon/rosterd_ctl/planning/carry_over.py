"""What a service takes over from its last release, so that it makes no difference whose machine deploys. Pure."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rosterd_ctl.project.model import Mount, Project, Service
from rosterd_ctl.project.normalize import normalized
from rosterd_ctl.project.ownership import ownership_of, stays_readable
from rosterd_ctl.remote.running import DETAILS, Container, HostState
from rosterd_ctl.state.history import History

_PROXY_VARIABLES: Final = frozenset(("http_proxy", "https_proxy", "ftp_proxy", "all_proxy", "no_proxy"))


def carry_over(project: Project, hosts: Sequence[HostState], history: History) -> Project:
    """Return the project with what its services keep from their last release."""
    services = {}
    for name, service in project.services.items():
        carried = _keep_released_notation(service, history.services.get(name))
        proxy = _client_proxy(service, hosts, history)
        services[name] = carried.with_options({"proxy": proxy}) if proxy else carried
    return replace(project, services=services)


def _keep_released_notation(service: Service, released: Service | None) -> Service:
    """Return a service with its released keys, if the new ones mean the same.

    A container's digest covers the spelling of the Compose version that has read the file.
    """
    if released is None or normalized(_own_keys(service)) != normalized(_own_keys(released)):
        return service
    others = {key: value for key, value in service.definition.items() if key not in _own_keys(service)}
    return replace(service, definition=_own_keys(released) | others)


def _own_keys(service: Service) -> dict[str, object]:
    return {key: value for key, value in service.container_definition.items() if key != "depends_on"}


def _client_proxy(service: Service, hosts: Sequence[HostState], history: History) -> dict[str, dict[str, str]]:
    """Return, by host, the variables that Docker's client once gave to a service. It may depend on them."""
    found = {
        host.name: _added_variables(container, host, history)
        for host in hosts
        for container in host.present(service.name)
    }
    if not found and service.name in history.services:
        found = history.services[service.name].options.get("proxy", {})
    proxy = {}
    for host_name, variables in found.items():
        if kept := {name: value for name, value in variables.items() if name not in service.environment}:
            proxy[host_name] = kept
    return proxy


def _added_variables(container: Container, host: HostState, history: History) -> dict[str, str]:
    """Return a container's proxy variables that come neither from its image nor from the file."""
    origin = history.project_with(container.service, container.release)
    file_variables = origin.services[container.service].environment if origin else {}
    own = container.environment.items() - host.image_environments.get(container.image_id, {}).items()
    return {
        name: value for name, value in sorted(own) if name.lower() in _PROXY_VARIABLES and name not in file_variables
    }


def predates_details(service: str, hosts: Sequence[HostState]) -> bool:
    """Return whether a service has containers, and none of them was made with its `details`."""
    containers = [container for host in hosts for container in host.present(service)]
    return bool(containers) and not any(DETAILS in container.labels for container in containers)


def has_been_open(hosts: Sequence[HostState], history: History, service: Service, mount: Mount) -> bool:
    """Return whether all users could read a secret or a config so far, in spite of the same `uid` and `mode`."""
    if predates_details(service.name, hosts):
        return any(mount.target in container.mounts for host in hosts for container in host.present(service.name))
    released = history.services.get(service.name)
    if released is None or released.details.get("access", {}).get(mount.target) != mount.access:
        return False
    return stays_readable(released, mount)


def keep_private_modes(project: Project, history: History) -> Project:
    """Return the project with no file more readable than in the last release.

    Git does not store who may read a file, so a colleague's clone would open a key to all users. A file of root's
    is the exception, since its reader may need the `chmod`. The plan asks before it opens one.
    """
    services = dict(project.services)
    for name in services.keys() & history.services.keys():
        mounts = tuple(_keep_private(mount, history.services[name]) for mount in services[name].mounts)
        services[name] = replace(services[name], mounts=mounts)
    return replace(project, services=services)


def _keep_private(mount: Mount, released: Service) -> Mount:
    owned = ownership_of(released, mount)
    if owned is None or not owned.uid or mount.target in released.details.get("access", {}):
        return mount
    modes = {name: mode & (0o700 | owned.modes.get(name, mode)) for name, mode in mount.modes.items()}
    return replace(mount, modes=modes)
