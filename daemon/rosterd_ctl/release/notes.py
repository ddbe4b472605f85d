"""What a plan tells the user about a project, without refusing it or asking. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rosterd_ctl.project.model import Kind, Service, Storage
from rosterd_ctl.release import checks, reach, snapshot_checks
from rosterd_ctl.release.definitions import Definitions
from rosterd_ctl.release.history import History
from rosterd_ctl.release.placement import shipped_path
from rosterd_ctl.remote.running import PEERS, HostState


def of_services(wanted: Definitions, created: Sequence[Service], history: History) -> Iterator[str]:
    started = [service.name for service in created]
    for service in wanted.project.services.values():
        is_created = service.name in started
        own = _of_created(wanted, service, started) if is_created else _of_untouched(wanted, service)
        yield from (f"{service.name}: {note}" for note in own)
        yield from _of_mounts(wanted, service, is_created=is_created)
    lasting = (service for service in created if service.kind is not Kind.MIGRATION)
    if names := [service.name for service in lasting if not service.restart and not history.is_job(service.name)]:
        yield (
            f"without a restart policy, a crash or a reboot ends {', '.join(names)}: "
            'add `restart: unless-stopped`, or `restart: "no"` for a job that is meant to end'
        )


def of_unused_hosts(wanted: Definitions, listed: Sequence[HostState]) -> Iterator[str]:
    reasons = []
    for site in wanted.project.of_kind(Kind.SITE):
        if site.hosts:
            reasons.append(f"{site.name} has its own x-rosterd.hosts")
        elif data := wanted.project.data_of(site):
            reasons.append(f"{site.name} stays with its data in {data[0].target}")
    reason = ", and ".join(reasons) or "only a site runs on all hosts"
    for host in listed:
        if not any(host in hosts for hosts in wanted.placement.hosts.values()):
            yield f"no service runs on {host.name}, since {reason}"


def _of_created(wanted: Definitions, service: Service, started: Sequence[str]) -> Iterator[str]:
    yield from checks.label_warnings(wanted.project.name, service)
    yield from (problem for _, problem in checks.shared_routes(wanted.project, service))
    if service.unset_variables:
        yield f"these variables are left unset: {', '.join(service.unset_variables)}"
    for host in wanted.placement.hosts[service.name]:
        yield from reach.warnings(wanted, service, host, started)
    if service.takes_snapshot and (bypass := snapshot_checks.bypass(wanted.project, service)):
        yield f"an undo does not restore its snapshot by itself, since {bypass}"
    if _could_take_snapshot(wanted, service):
        yield (
            "an undo leaves its data as the new version has changed it. If all of its state lies in its own mounts, "
            "`x-rosterd: {snapshot: true}` takes that back too"
        )


def _could_take_snapshot(wanted: Definitions, site: Service) -> bool:
    """Do not suggest a key that would be refused."""
    if site.kind is not Kind.SITE or site.takes_snapshot or site.order == "start-first":
        return False
    with_key = site.with_options({"snapshot": True})
    project = replace(wanted.project, services=wanted.project.services | {site.name: with_key})
    for host in wanted.placement.hosts[site.name]:
        if any(snapshot_checks.obstacles(replace(wanted, project=project), with_key, host)):
            return False
    return any(mount.holds_data for mount in site.mounts)


def _of_untouched(wanted: Definitions, service: Service) -> Iterator[str]:
    for host in wanted.placement.hosts[service.name]:
        is_of_old_client = any(PEERS not in container.labels for container in host.running(service.name))
        if is_of_old_client and service.kind is not Kind.DATA and (names := wanted.further_names(service, host)):
            yield f"on {host.name} it can look up {', '.join(names)} only after its next change"


def _of_mounts(wanted: Definitions, service: Service, *, is_created: bool) -> Iterator[str]:
    for host in wanted.placement.hosts[service.name]:
        for mount, placed in zip(service.mounts, wanted.mounts(service, host), strict=True):
            where = f"{placed.source} on {host.name}"
            recorded = host.data.get(service.name, {}).get(mount.target, placed.source)
            if is_created and placed.holds_data and recorded != placed.source:
                yield f"{service.name} gets {where} at {mount.target}, and its earlier data stays in {recorded}"
            elif mount.storage is Storage.DATA and is_created:
                yield f"the folder {mount.source!r} is data, and lies at {where}"
            elif mount.storage is Storage.SEEDED and placed.source != shipped_path(wanted.project.name, mount):
                yield f"{mount.source} is not sent, since an app may have written {where}: to send it, add :ro"
