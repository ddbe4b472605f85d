"""Gives a new data folder to the user who writes it. Docker would create it for root."""

from collections import defaultdict
from collections.abc import Sequence

from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project.model import Service, Storage
from rosterd_ctl.remote import images
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import HostState, project_folder


def prepare_folders(definitions: Definitions, services: Sequence[Service], hosts: Sequence[Host]) -> None:
    """Create the data folders of these services, with their owners. The hosts must have the images already."""
    for host in hosts:
        writers: dict[str, list[tuple[int, int]]] = defaultdict(list)
        for service in services:
            for device in _new_devices(definitions, service, host):
                host.give_folder(device, (0, 0), 0o755)
            if paths := _written_folders(definitions, service, host):
                image = service.image.release_tag(definitions.project.name)
                uid, gid = images.ids_of_user(host.engine, image, service.definition.get("user", ""))
                for path in paths if uid else ():
                    writers[path].append((uid, gid))
        for path, users in sorted(writers.items()):
            # On the host, only root can enter the project's folder.
            mode = 0o777 if len({uid for uid, _ in users}) > 1 else 0o755
            host.give_folder(path, users[0], mode)


def _new_devices(definitions: Definitions, service: Service, host: Host) -> list[str]:
    """Return the folders behind a service's new volumes, which Docker does not create."""
    state = _state_if_placed(definitions, service, host)
    if state is None:
        return []
    devices = [definitions.new_device(mount, state) for mount in service.mounts]
    return [device for device in devices if device]


def _written_folders(definitions: Definitions, service: Service, host: Host) -> list[str]:
    """Return the project's own folders that a service writes: none that plain Compose has made, or that is lost."""
    state = _state_if_placed(definitions, service, host)
    if state is None:
        return []
    data_folder = f"{project_folder(definitions.project.name)}/{Storage.DATA}/"
    paths = []
    for mount in definitions.mounts(service, state):
        is_own = mount.source.startswith(data_folder) and mount.source not in state.missing
        if mount.holds_data and is_own:
            paths.append(mount.source)
    devices = [definitions.new_device(mount, state) for mount in service.mounts if mount.holds_data]
    return paths + [device for device in devices if device]


def _state_if_placed(definitions: Definitions, service: Service, host: Host) -> HostState | None:
    for state in definitions.placement.hosts[service.name]:
        if state.name == host.name:
            return state
    return None
