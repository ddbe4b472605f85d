"""Finds out before the first step what Compose or a host would refuse in the middle of a release."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rosterd_ctl.console import say
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project import client
from rosterd_ctl.project.model import Service
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import HostState


def require_creatable(wanted: Definitions, services: Sequence[Service], hosts: Sequence[Host]) -> None:
    """Raises Refused."""
    states = {state.name: state for service in services for state in wanted.placement.hosts[service.name]}

    def problems_on(host: Host) -> list[str]:
        state = states[host.name]
        required = dict(_required_paths(wanted, services, state))
        problems = [required[path] for path in sorted(host.missing_among(required))]
        if objection := host.engine.objection(wanted.document(state, release=0)):
            problems.append(f"Compose refuses the services of {host.name}: change the key that it names: {objection}")
        return problems

    found = in_parallel(problems_on, [host for host in hosts if host.name in states])
    if problems := [problem for of_host in found for problem in of_host]:
        raise Refused("\n".join(problems))
    new = [service.name for service in services if not any(state.of(service.name) for state in states.values())]
    if new and client.has_proxy(hosts[0].engine.environ):
        say(f"note: the proxy of Docker's client is not given to {', '.join(new)}: if needed, set it in `environment`")


def _required_paths(wanted: Definitions, services: Sequence[Service], host: HostState) -> Iterator[tuple[str, str]]:
    """Yield each path that nothing will create, with what to say if it is missing."""
    for service in (service for service in services if host in wanted.placement.hosts[service.name]):
        lacks = f"{service.name}: {host.name} lacks"
        for mount in wanted.mounts(service, host):
            if mount.target in service.required_mounts:
                yield mount.source, f"{lacks} {mount.source} for {mount.target}: mount its disk, or create it there"
            elif (device := wanted.project.device_of(mount)) and not wanted.new_device(mount, host):
                remedy = "mount its disk, or create it there. If that path is wrong, remove the volume"
                yield device, f"{lacks} {device}, the device of the volume {mount.source}: {remedy}"
