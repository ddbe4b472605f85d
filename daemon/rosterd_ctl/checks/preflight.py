"""Finds out before the first step what Compose or a host would refuse in the middle of a release."""

from collections.abc import Iterator, Sequence

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import HostState


def findings(proposal: Proposal, hosts: Sequence[Host]) -> Iterator[Finding]:
    """Yield the paths that a host lacks, and the keys for which Compose rejects a host's file."""
    states = {state.name: state for _, state in proposal.creations()}

    def find_on(host: Host) -> list[Finding]:
        state = states[host.name]
        required = dict(_required_paths(proposal, state))
        found = [required[path] for path in sorted(host.missing_among(required))]
        if error := host.engine.validation_error(proposal.definitions.document(state, release=0)):
            fact = f"Compose refuses the services of {host.name}"
            found.append(Finding(Check.UNSUPPORTED_KEY, "", fact, f"change the key that it names: {error}"))
        return found

    for found in in_parallel(find_on, [host for host in hosts if host.name in states]):
        yield from found


def _required_paths(proposal: Proposal, host: HostState) -> Iterator[tuple[str, Finding]]:
    """Yield each path that nothing will create, with the finding if it is missing."""
    definitions = proposal.definitions
    create = "mount its disk, or create it there"
    for service in (service for service in proposal.created if host in proposal.hosts_of(service)):
        for mount in definitions.mounts(service, host):
            if mount.target in service.required_mounts:
                fact = f"{host.name} lacks {mount.source} for {mount.target}"
                yield mount.source, Finding(Check.MISSING_PATH, service.name, fact, create)
            elif (device := definitions.project.device_of(mount)) and not definitions.new_device(mount, host):
                fact = f"{host.name} lacks {device}, the device of the volume {mount.source}"
                remedy = f"{create}. If that path is wrong, remove the volume"
                yield device, Finding(Check.MISSING_PATH, service.name, fact, remedy)
