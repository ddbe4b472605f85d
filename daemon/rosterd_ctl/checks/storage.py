"""Checks that each service keeps its volumes and folders, and takes no other project's. Pure."""

from collections.abc import Collection, Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.network import has_same_driver
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.planning.definitions import Definitions, lenders
from rosterd_ctl.planning.missing_data import missing_data
from rosterd_ctl.planning.placement import shipped_path
from rosterd_ctl.planning.plan import Step
from rosterd_ctl.project.model import Kind, Project, Service, Storage
from rosterd_ctl.remote.removals import Removal
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.endpoints import Neighbours


def findings(proposal: Proposal) -> Iterator[Finding]:
    for step in proposal.plan.all_steps:
        yield from _missing_data(proposal, step)
    for service, host in proposal.creations():
        yield from _newer_data(service, host)
        yield from _changed_mounts(proposal.definitions, service, host)
        yield from _volume_conflicts(proposal.project, service, host)
        yield from _foreign_data(proposal, service, host)
        yield from _shipped_over_data(proposal.definitions, service, host)
    for service in proposal.created:
        for host in proposal.hosts:
            yield from _dropped_mounts(service, host)
    for service in proposal.project.services.values():
        yield from _abandoned_data(proposal, service)
        for host in proposal.hosts_of(service):
            yield from _home_paths(service, host)
            yield from _locations(proposal, service, host)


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


def _missing_data(proposal: Proposal, step: Step) -> Iterator[Finding]:
    service = step.service
    for host in proposal.hosts_of(service):
        for fact, remedy in missing_data(proposal.started_mounts(step, host), host):
            yield Finding(Check.MISSING_DATA, service.name, fact, remedy)


def _newer_data(service: Service, host: HostState) -> Iterator[Finding]:
    has_other_image = host.data_images.get(service.name) not in (None, service.image.fingerprint)
    if service.kind is Kind.DATA and has_other_image:
        fact = "it is gone, and another image has run on its data"
        yield Finding(Check.NEWER_DATA, service.name, fact, f"run {rosterctl('deploy', service.name)}")


def _changed_mounts(definitions: Definitions, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the targets at which a new container would find other data than the present one."""
    for container in host.present(service.name):
        for mount in definitions.mounts(service, host):
            present = container.mounts.get(mount.target)
            if not present or not present.holds_data or not mount.is_writable or present.source in host.untouched:
                continue
            if present.source != mount.source:
                fact = f"{mount.target} is {present.source} on {host.name}, and would become {mount.source}"
                remedy = (
                    f"undo that change. To leave the old data behind, run {rosterctl('down', '--keep-names')}, and "
                    f"then {rosterctl('deploy')}. For a new major version of a database, follow docs/guide/data.md"
                )
                yield Finding(Check.CHANGED_MOUNT, service.name, fact, remedy)


def _volume_conflicts(project: Project, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the volumes that a host lacks, or has with another driver."""
    for name in (mount.source for mount in service.mounts if mount.storage is Storage.VOLUME and mount.source):
        volume = project.volumes[name]
        present = host.volumes.get(name)
        if volume.get("external"):
            if present is None:
                fact = f"{host.name} lacks the external volume {name}"
                remedy = f"create it with {docker_on(host.url, 'volume', 'create', name)}"
                yield Finding(Check.MISSING_VOLUME, service.name, fact, remedy)
        elif present is not None and not has_same_driver(volume, present):
            users = [user for user in host.containers if any(mount.source == name for mount in user.mounts.values())]
            removals = [Removal(host, user) for user in users]
            steps = [*(removal.command for removal in removals), str(docker_on(host.url, "volume", "rm", name))]
            fact = f"the driver of the volume {name} has changed, which would empty it"
            remedy = (
                f"undo that change, or remove the volume on {host.name} if it has no data, with {', then '.join(steps)}"
            )
            yield Finding(Check.CHANGED_VOLUME, service.name, fact, remedy, removals=removals)


def _mounted_sources(service: Service, host: HostState) -> set[str]:
    return {mount.source for container in host.present(service.name) for mount in container.mounts.values()}


def _foreign_data(proposal: Proposal, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the new mounts that would take another project's data. Its records count while it has no container."""
    owners = proposal.request.neighbours.get(host.name, Neighbours()).data_owners
    recorded = host.data.get(service.name, {}).values()
    mounted = _mounted_sources(service, host)
    for mount in proposal.definitions.mounts(service, host):
        if not mount.holds_data or mount.source in mounted:
            continue
        writes = f"writes {mount.source} on {host.name}"
        has_writer = False
        for other in host.neighbours:
            if any(theirs.holds_data and theirs.source == mount.source for theirs in other.mounts.values()):
                has_writer = True
                yield Finding(Check.FOREIGN_DATA, service.name, f"{writes}, as {other.name} of another project does")
        owner = owners.get(mount.source)
        if owner and not has_writer and mount.source not in recorded:
            yield Finding(Check.FOREIGN_DATA, service.name, f"{writes}, which has the data of another project, {owner}")


def _shipped_over_data(definitions: Definitions, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the relative sources that have been data, and now come from the checkout."""
    data_paths = definitions.placement.layout.paths.get(host.name, {})
    for mount in service.mounts:
        if mount.storage is Storage.SHIPPED and data_paths.get(mount.source) in _mounted_sources(service, host):
            fact = f"gets {mount.source} from this checkout, and no longer what was written on {host.name}"
            yield Finding(Check.DROPPED_MOUNT, service.name, fact)


def _dropped_mounts(service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the data that a container has, and that its successor would not get."""
    kept_targets = {mount.target for mount in service.mounts if mount.is_writable or not mount.digest}
    for entry in service.definition.get("volumes_from", ()):
        for lender in lenders(entry, host):
            kept_targets.update(lender.mounts)
    for container in host.present(service.name):
        for mount in container.mounts.values():
            if mount.holds_data and mount.target not in kept_targets and mount.source not in host.untouched:
                fact = f"no longer has {mount.source} on {host.name} at {mount.target}"
                yield Finding(Check.DROPPED_MOUNT, service.name, fact)


def _abandoned_data(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield the data that stays on a host which its service leaves."""
    # The history takes the new host of a service that is down, also if this release does not start it.
    if service.name not in proposal.created_names and proposal.has_containers(service):
        return
    had = set(proposal.history.layout.data_hosts.get(service.name, ()))
    placed = {host.name for host in proposal.hosts_of(service)}
    if move := next((move for move in proposal.request.moves if move.service == service.name), None):
        for source in move.left_behind:
            fact = f"no longer mounts {source} of {move.old_host}, which is not copied"
            yield Finding(Check.ABANDONED_DATA, service.name, fact)
    elif had - placed and proposal.project.data_of(service):
        fact = f"leaves {min(had - placed)}, and its data there is not copied"
        remedy = f"{rosterctl('deploy', '--copy-data')} copies it" if placed - had else ""
        yield Finding(Check.ABANDONED_DATA, service.name, fact, remedy)


def _home_paths(service: Service, host: HostState) -> Iterator[Finding]:
    """Yield the paths that a service has from the machine that once deployed it."""
    for mount in service.mounts:
        if mount.in_home and host.url:
            fact = f"{mount.target} is {mount.source} of {host.name}, and empty if that is missing"
            remedy = "write that path without ${HOME}"
            if not mount.is_writable:
                remedy += f", or {mount.in_home} to send your own copy"
            yield Finding(Check.HOME_PATH, service.name, fact, remedy)


def _locations(proposal: Proposal, service: Service, host: HostState) -> Iterator[Finding]:
    """Yield where a service's data lies on a host, if that is not obvious from the file."""
    is_created = service.name in proposal.created_names
    for mount, placed in zip(service.mounts, proposal.definitions.mounts(service, host), strict=True):
        where = f"{placed.source} on {host.name}"
        recorded = host.data.get(service.name, {}).get(mount.target, placed.source)
        if is_created and placed.holds_data and recorded != placed.source:
            fact = f"{service.name} gets {where} at {mount.target}, and its earlier data stays in {recorded}"
            yield Finding(Check.DATA_LOCATION, "", fact)
        elif is_created and (device := proposal.project.device_of(mount)):
            yield Finding(Check.DATA_LOCATION, "", f"the volume {mount.source} lies at {device} on {host.name}")
        elif is_created and mount.storage is Storage.DATA:
            yield Finding(Check.DATA_LOCATION, "", f"the path {mount.source!r} is data, and lies at {where}")
        elif mount.storage is Storage.SEEDED and placed.source != shipped_path(proposal.project.name, mount):
            fact = f"{mount.source} is not sent, since an app may have written {where}"
            remedy = "to send it, add :ro" if mount.is_named_as_configuration else ""
            yield Finding(Check.DATA_LOCATION, "", fact, remedy)
