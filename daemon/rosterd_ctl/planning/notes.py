"""What a plan tells the user about a project, without refusing it or asking. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rosterd_ctl.planning import checks, reachability, snapshot_checks
from rosterd_ctl.planning.definitions import Definitions, kept_proxy, lenders
from rosterd_ctl.planning.placement import owned_path, shipped_path
from rosterd_ctl.project.model import Kind, Mount, Service, Storage
from rosterd_ctl.project.ownership import ownership_of, stays_readable
from rosterd_ctl.remote.running import DETAILS, PEERS, Container, HostState
from rosterd_ctl.state.history import History


def service_notes(definitions: Definitions, created: Sequence[Service], history: History) -> Iterator[str]:
    """Yield the notes on all services. `created` are those that get new containers."""
    started = {service.name for service in created}
    for service in definitions.project.services.values():
        is_created = service.name in started
        if is_created:
            notes = list(_created_service_notes(definitions, service, started))
        else:
            notes = list(_untouched_service_notes(definitions, service))
        notes += _deploying_machine_notes(definitions, service)
        for note in notes:
            yield f"{service.name}: {note}"
        yield from _mount_notes(definitions, service, is_created=is_created)
    yield from _restart_policy_notes(created, history)


def _restart_policy_notes(created: Sequence[Service], history: History) -> Iterator[str]:
    """Yield a note for each service that is meant to keep running, and that Docker would not restart."""
    for service in created:
        runs_once = service.kind is Kind.MIGRATION or history.is_job(service.name)
        if not runs_once and not service.restart:
            yield (
                f"{service.name}: without a restart policy, a crash or a reboot ends it: "
                'add `restart: unless-stopped`, or `restart: "no"` for a job that is meant to end'
            )


def unused_host_notes(definitions: Definitions, listed: Sequence[HostState]) -> Iterator[str]:
    """Yield a note for each host of the file on which nothing would run, with the reason."""
    reasons = []
    for site in definitions.project.services_of_kind(Kind.SITE):
        if site.hosts:
            reasons.append(f"{site.name} has its own x-rosterd.hosts")
        elif data := definitions.project.data_of(site):
            remedy = " (if it only reads that, add :ro)" if site.writes_only_configuration else ""
            reasons.append(f"{site.name} stays with its data in {data[0].target}{remedy}")
    reason = ", and ".join(reasons) or "only a site runs on all hosts"
    for host in listed:
        if not any(host in hosts for hosts in definitions.placement.hosts.values()):
            yield f"no service runs on {host.name}, since {reason}"


def _created_service_notes(definitions: Definitions, service: Service, started: set[str]) -> Iterator[str]:
    yield from checks.label_warnings(definitions.project.name, service)
    yield from (problem for _, problem in checks.shared_routes(definitions.project, service))
    if service.unset_variables:
        yield f"these variables are left unset: {', '.join(service.unset_variables)}"
    for host in definitions.placement.hosts[service.name]:
        yield from reachability.warnings(definitions, service, host, started)
        for container in host.present(service.name):
            for hiding in _hiding_volumes(definitions, service, host, container):
                yield f"{hiding.target} now comes from volumes_from, and its earlier data stays in {hiding.source}"
    if readable := [mount.target for mount in service.mounts if mount.digest and stays_readable(service, mount)]:
        yield (
            f"every user in its container can read {', '.join(readable)}: to prevent that, give the service a `user`, "
            "or mount a secret with `uid` and `mode`. If it has both already, change or add its `gid` after this deploy"
        )
    if service.takes_snapshot and (bypass := snapshot_checks.bypass(definitions.project, service)):
        yield f"an undo does not restore its snapshot by itself, since {bypass}"
    if _could_take_snapshot(definitions, service):
        yield (
            "an undo leaves its data as the new version has changed it. If all of its state lies in its own mounts, "
            "`x-rosterd: {snapshot: true}` takes that back too"
        )


def _could_take_snapshot(definitions: Definitions, site: Service) -> bool:
    """Return whether to suggest `x-rosterd.snapshot`: the site has all the data, and the key would not be refused."""
    if site.kind is not Kind.SITE or site.takes_snapshot or site.order == "start-first":
        return False
    if definitions.project.services_of_kind(Kind.DATA) or site.writes_only_configuration:
        return False
    if not any(mount.holds_data for mount in site.mounts):
        return False
    hosts = definitions.placement.hosts[site.name]
    return not any(cause for host in hosts for cause in snapshot_checks.hindrances(definitions, site, host))


def _untouched_service_notes(definitions: Definitions, service: Service) -> Iterator[str]:
    """Yield what a service lacks because an older rosterctl has created its containers."""
    for host in definitions.placement.hosts[service.name]:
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


def _deploying_machine_notes(definitions: Definitions, service: Service) -> Iterator[str]:
    """Yield what a service has from the machine that once deployed it."""
    for host in definitions.placement.hosts[service.name]:
        if names := kept_proxy(service, host):
            yield (
                f"it keeps {', '.join(names)} from the proxy settings of Docker's client, with any password in them: "
                'set them in `environment`, to "" if it needs no proxy'
            )
        for mount in service.mounts:
            if mount.in_home and host.url:
                remedy = "write that path without ${HOME}"
                if not mount.is_writable:
                    remedy += f", or {mount.in_home} to send your own copy"
                yield f"{mount.target} is {mount.source} of {host.name}, and empty if that is missing: {remedy}"


def _mount_notes(definitions: Definitions, service: Service, *, is_created: bool) -> Iterator[str]:
    """Yield where a service's data lies on each host, if that is not obvious from the file."""
    for host in definitions.placement.hosts[service.name]:
        for mount, placed in zip(service.mounts, definitions.mounts(service, host), strict=True):
            where = f"{placed.source} on {host.name}"
            recorded = host.data.get(service.name, {}).get(mount.target, placed.source)
            if is_created and placed.holds_data and recorded != placed.source:
                yield f"{service.name} gets {where} at {mount.target}, and its earlier data stays in {recorded}"
            elif is_created and (device := definitions.project.device_of(mount)):
                yield f"the volume {mount.source} lies at {device} on {host.name}"
            elif mount.storage is Storage.DATA and is_created:
                yield f"the folder {mount.source!r} is data, and lies at {where}"
            elif mount.storage is Storage.SEEDED and placed.source != shipped_path(definitions.project.name, mount):
                yield f"{mount.source} is not sent, since an app may have written {where}: to send it, add :ro"
