"""Finds out before the first step what Compose or a host would refuse in the middle of a release."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project import client
from rosterd_ctl.project.model import Service
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import HostState


def require_creatable(definitions: Definitions, services: Sequence[Service], hosts: Sequence[Host]) -> None:
    """Raise Refused if a host lacks a path of these services, or if Compose rejects its file."""
    states = {state.name: state for service in services for state in definitions.placement.hosts[service.name]}

    def problems_on(host: Host) -> list[str]:
        state = states[host.name]
        required = dict(_required_paths(definitions, services, state))
        problems = [required[path] for path in sorted(host.missing_among(required))]
        if error := host.engine.validation_error(definitions.document(state, release=0)):
            problems.append(f"Compose refuses the services of {host.name}: change the key that it names: {error}")
        return problems

    found = in_parallel(problems_on, [host for host in hosts if host.name in states])
    if problems := [problem for host_problems in found for problem in host_problems]:
        raise Refused("\n".join(problems))
    new = [service.name for service in services if not any(state.of(service.name) for state in states.values())]
    if new and client.has_proxy(hosts[0].engine.environ):
        print_message(
            f"note: the proxy of Docker's client is not given to {', '.join(new)}: if needed, set it in `environment`"
        )


def _required_paths(
    definitions: Definitions, services: Sequence[Service], host: HostState
) -> Iterator[tuple[str, str]]:
    """Yield each path that nothing will create, with what to say if it is missing."""
    for service in (service for service in services if host in definitions.placement.hosts[service.name]):
        lacks = f"{service.name}: {host.name} lacks"
        for mount in definitions.mounts(service, host):
            if mount.target in service.required_mounts:
                yield mount.source, f"{lacks} {mount.source} for {mount.target}: mount its disk, or create it there"
            elif (device := definitions.project.device_of(mount)) and not definitions.new_device(mount, host):
                remedy = "mount its disk, or create it there. If that path is wrong, remove the volume"
                yield device, f"{lacks} {device}, the device of the volume {mount.source}: {remedy}"
