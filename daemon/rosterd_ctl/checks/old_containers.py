"""Finds what a service lacks because an older rosterctl has created its containers. Pure."""

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.planning.definitions import Definitions, lenders
from rosterd_ctl.planning.placement import owned_path, shipped_path
from rosterd_ctl.project.model import Kind, Mount, Service, Storage
from rosterd_ctl.project.ownership import ownership_of
from rosterd_ctl.remote.running import DETAILS, PEERS, Container, HostState


def findings(proposal: Proposal) -> Iterator[Finding]:
    for service in proposal.project.services.values():
        describe = _effects if service.name in proposal.created_names else _waiting_corrections
        for host in proposal.hosts_of(service):
            for fact in describe(proposal.definitions, service, host):
                yield Finding(Check.OLD_CONTAINER, service.name, fact)


def _effects(definitions: Definitions, service: Service, host: HostState) -> Iterator[str]:
    """Yield what changes as such a container is replaced."""
    for container in host.present(service.name):
        for hiding in _hiding_volumes(definitions, service, host, container):
            yield f"{hiding.target} now comes from volumes_from, and its earlier data stays in {hiding.source}"


def _waiting_corrections(definitions: Definitions, service: Service, host: HostState) -> Iterator[str]:
    is_from_old_client = any(PEERS not in container.labels for container in host.running(service.name))
    if is_from_old_client and service.kind is not Kind.DATA and (names := definitions.further_names(service, host)):
        yield f"on {host.name} it can look up {', '.join(names)} only after its next change"
    for container in host.present(service.name):
        if container.release is not None and service.kind is not Kind.MIGRATION:
            for correction in _corrections(definitions, service, host, container):
                yield f"{correction} only after its next change, such as a new label"


def _corrections(definitions: Definitions, service: Service, host: HostState, container: Container) -> Iterator[str]:
    """Yield what a new container would have, although this one counts as current."""
    for hiding in _hiding_volumes(definitions, service, host, container):
        yield f"it has a volume of its own at {hiding.target}, and gets that of volumes_from"
    is_from_old_client = DETAILS not in container.labels
    if is_from_old_client and service.required_mounts:
        yield f"a missing source of {', '.join(service.required_mounts)} keeps it from starting"
    if is_from_old_client and "seccomp" in service.details:
        yield "an edit of its seccomp profile applies"
    for mount in service.mounts:
        mounted = container.mounts.get(mount.target)
        if not mounted or not mounted.source.startswith(shipped_path(definitions.project.name, mount)):
            continue
        is_unowned = is_from_old_client and mounted.source in host.untouched and ownership_of(service, mount)
        if is_unowned or mounted.source != owned_path(definitions.project.name, service, mount):
            yield f"{mount.target} gets its owner and mode"


def _hiding_volumes(definitions: Definitions, service: Service, host: HostState, container: Container) -> list[Mount]:
    """Return the empty volumes that 0.5.0 has put over those of `volumes_from`."""
    lending = [lender for entry in service.definition.get("volumes_from", ()) for lender in lenders(entry, host)]
    lent = {mount.source for lender in lending for mount in lender.mounts.values()}
    borrowed = definitions.borrowed(service, host)
    mounts = (mount for mount in container.mounts.values() if mount.storage is Storage.VOLUME)
    return [mount for mount in mounts if mount.target in borrowed and mount.source not in lent]
