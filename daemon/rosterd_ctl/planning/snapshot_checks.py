"""What a site's snapshot covers, and what stands in its way. Pure."""

from collections.abc import Collection, Iterable, Iterator

from rosterd_ctl.hints import Hint, stop_job
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project import units
from rosterd_ctl.project.model import Kind, Mount, Project, Service, Storage
from rosterd_ctl.remote.running import ONE_OFF, PROJECT, Container, HostState, lock_name


def unit_of(project: Project, site: Service) -> list[Service]:
    """Return the services whose data is copied together."""
    return [*units.apps_of(project, site), site]


def sources_of(mounts: Iterable[Mount]) -> list[str]:
    """Return the volumes and paths to copy. One that lies in another is copied with that."""
    sources = {mount.source for mount in mounts if mount.holds_data and mount.source}
    return sorted(source for source in sources if not _lies_in(source, sources - {source}))


def planned_sources(definitions: Definitions, site: Service, host: HostState) -> list[str]:
    """Return the volumes and paths that a site's next snapshot on this host would copy."""
    mounts = []
    for part in _placed_on(definitions, unit_of(definitions.project, site), host):
        mounts += definitions.mounts(part, host)
    return sources_of(mounts)


def has_mounted(container: Container, sources: Collection[str]) -> bool:
    return any(_lies_in(mount.source, sources) for mount in container.mounts.values())


def writers(project: str, containers: Iterable[Container], sources: Collection[str]) -> list[Container]:
    """Return the running containers that may write to these sources, apart from the project's lock."""
    running = (container for container in containers if container.is_running and container.name != lock_name(project))
    return [container for container in running if may_write(container.mounts.values(), sources)]


def command_to_stop(project: str, job: Container, url: str) -> Hint:
    """Return the command that ends a container of `run`, which may be another project's."""
    owner = job.labels.get(PROJECT, project)
    return stop_job(url, job.name, "" if owner == project else owner)


def hindrances(definitions: Definitions, site: Service, host: HostState) -> Iterator[tuple[str, str]]:
    """Yield why a site could not have a snapshot, whether or not it asks for one, each with the remedy."""
    unit = unit_of(definitions.project, site)
    causes = [cause for part in unit for cause in _foreign_mounts(definitions.project, part, host)]
    yield from causes or _other_writers(definitions, unit, planned_sources(definitions, site, host), host)


def bypass(project: Project, site: Service) -> str:
    """Return how a write can reach a site while the balancers hold its requests; empty if none can."""
    unit = unit_of(project, site)
    for part in unit:
        if part.definition.get("ports"):
            return f"{part.name} publishes a port"
        has_external = any(project.networks[key].get("external") for key in part.definition.get("networks", ()))
        if has_external or part.definition.get("network_mode", "none") != "none":
            return f"{part.name} is on a network that is not the project's own"
        for other in project.services_named([*project.users_of(part), *project.attachers_of(part)]):
            if other not in unit and other.kind is not Kind.MIGRATION:
                return f"{other.name} uses {part.name} directly"
    return ""


def _foreign_mounts(project: Project, service: Service, host: HostState) -> Iterator[tuple[str, str]]:
    """Yield the mounts that a snapshot cannot cover, since programs that no release sees may write them."""
    if service.definition.get("volumes_from"):
        yield "a snapshot does not cover `volumes_from`", "name those volumes under `volumes`"
    for mount in (mount for mount in service.mounts if mount.holds_data):
        remedy = "mount it with :ro, move its data into a plain volume of the project"
        if mount.storage is Storage.PATH:
            yield f"a snapshot cannot take back the host path {mount.source}", remedy
        elif mount.storage is Storage.VOLUME and mount.source:
            volume = project.volumes[mount.source]
            present = host.volumes.get(mount.source, {})
            drivers = {volume.get("driver", "local"), present.get("Driver", "local")}
            if volume.get("external"):
                yield f"a snapshot cannot take back the external volume {mount.source}", remedy
            elif drivers != {"local"} or volume.get("driver_opts") or present.get("Options"):
                yield f"a snapshot cannot take back {mount.source}, which has a driver or its options", remedy


def _other_writers(
    definitions: Definitions, unit: list[Service], sources: list[str], host: HostState
) -> Iterator[tuple[str, str]]:
    """Yield the services and containers outside the unit that may write its data."""
    known = {part.name for part in unit}
    sharers = definitions.source_indexes[host.name].overlapping(sources)
    for other in _placed_on(definitions, definitions.project.services_named(sharers), host):
        if other in unit or not may_write(definitions.mounts(other, host), sources):
            continue
        known.add(other.name)
        if other.kind is Kind.MIGRATION:
            yield f"{other.name} would change its data before the snapshot", "run that command at the site's start"
        else:
            yield f"a snapshot would take back what {other.name} writes to its data", "give that mount :ro"
    siblings = sorted((each for name in sharers - known for each in host.all_of(name)), key=host.containers.index)
    for container in writers(definitions.project.name, (*siblings, *host.neighbours), sources):
        remedy = "stop that container"
        if container.labels.get(ONE_OFF) == "True":
            remedy += f" with {command_to_stop(definitions.project.name, container, host.url)}"
        yield f"{container.name} on {host.name} may write its data too", remedy


def _placed_on(definitions: Definitions, services: Iterable[Service], host: HostState) -> list[Service]:
    return [service for service in services if host in definitions.placement.hosts[service.name]]


def may_write(mounts: Iterable[Mount], sources: Collection[str]) -> bool:
    written = sources_of(mounts)
    return any(_lies_in(path, sources) for path in written) or any(_lies_in(path, written) for path in sources)


def _lies_in(source: str, others: Iterable[str]) -> bool:
    return any(f"{source}/".startswith(f"{other.rstrip('/')}/") for other in others)
