"""`rosterctl deploy`: builds a checkout, and releases it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from rosterd_ctl.checks import checkout as checkout_findings
from rosterd_ctl.checks.consent import require_valid_keys
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Command
from rosterd_ctl.checks.report import Report
from rosterd_ctl.checks.unapplied import misplaced_keys
from rosterd_ctl.commands.releaser import release_version
from rosterd_ctl.commands.session import Session
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.name_variable import Reading, was_released_as, with_recorded_places
from rosterd_ctl.planning.plan import Request
from rosterd_ctl.project.builds import SCALED_TO_ZERO, image_of
from rosterd_ctl.project.checkout import Checkout
from rosterd_ctl.project.model import Document, Image, Project
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote import build_names, local_images
from rosterd_ctl.remote.hosts import platform_of
from rosterd_ctl.remote.running import PROJECT, HostState
from rosterd_ctl.transfer.resolve import resolve_project


@dataclass(frozen=True, slots=True)
class _Built:
    """The image of each service, and what the plan has to know of the build."""

    images: dict[str, Image]
    unpulled: Sequence[str]
    findings: Sequence[Finding]


def deploy(
    session: Session, named: Sequence[str], *, skips_migrations: bool, allows_new_data: bool, copies_data: bool = False
) -> None:
    """Release the named services, or the whole project. The hosts are read during the build."""
    require_valid_keys(session.chosen.targets.accepted)
    checkout, reading, findings = _read_with_own_name(session)
    targets = session.chosen.targets
    config = reading.config
    if unknown := sorted(set(named) - config["services"].keys()):
        known = ", ".join(config["services"])
        raise Refused(f"the project has no service {unknown[0]}: name one of {known}, or give its --profile")
    if targets.dotted_keys and not session.survey().history.live_releases:  # no script relies on this file yet
        raise Refused("nothing was changed: correct the keys above")
    sources = Sources(config, reading.written, checkout.variable, umask=checkout.umask())
    _ = session.context  # a missing host or balancer is reported before a missing engine
    with build_names.own_suffix(session.local_engine, session.project) as suffix:
        built = _build(session, checkout, config, named, suffix)
        request = _make_request(session, checkout, config, sources, built)
        request = replace(request, named=named, runs_migrations=not skips_migrations)
        findings += built.findings
        findings += misplaced_keys(reading.written)
        findings += checkout_findings.of_commit(checkout, session.seen.history)
        commit = checkout.commit()
        release_version(session, request, commit, findings, allows_new_data=allows_new_data, copies_data=copies_data)


def _build(session: Session, checkout: Checkout, config: Document, named: Sequence[str], suffix: str) -> _Built:
    """Build or pull the images, under names with this suffix. Raises Refused."""
    targets = session.chosen.targets
    artifacts = session.artifacts
    faults = local_images.BuildFaults()
    engines = [host.engine for host in session.hosts if host.url in (*targets.hosts, *targets.others)]
    own_images = {image_of(config, name) for name, service in config["services"].items() if "build" in service}
    rebuilt = [name for name in named or config["services"] if image_of(config, name) in own_images]
    with session.reading_ahead(rebuilt):
        local = artifacts.local()
        platform = platform_of(engines)
        unpulled = local_images.unpulled(local, config)
        try:
            images, artifacts.built = local_images.prepare(local, checkout, config, platform, suffix, faults)
        except Refused:  # no plan follows, and a warning may have the cause
            report = Report(session.consent(Command.DEPLOY))
            report.add(checkout_findings.of_builds(faults))
            report.print_warnings()
            raise
    return _Built(images, unpulled, list(checkout_findings.of_builds(faults)))


def _make_request(session: Session, checkout: Checkout, config: Document, sources: Sources, built: _Built) -> Request:
    """Return the request to release all services."""
    targets = session.chosen.targets
    seen = session.survey()
    project = resolve_project(session.artifacts, seen, built.images, sources, checkout.folder)
    off_profile = checkout.inactive_definitions({*config["services"], *config.get(SCALED_TO_ZERO, ())})
    request = Request(
        project, targets.hosts, listed_data=targets.data, unpulled=built.unpulled, off_profile=off_profile
    )
    # Each of these takes a further run of Compose, so it is read only if the plan needs it.
    if any(container.service not in config["services"] for container in seen.containers):
        request = replace(request, inactive=checkout.inactive_services())
    if any(container.release is None for container in seen.containers):
        request = replace(request, config_hashes=checkout.config_hashes())
    if _has_unused_resources(seen.states, project):
        request = replace(request, unused_external=checkout.external(project.name))
    return request


def _read_with_own_name(session: Session) -> tuple[Checkout, Reading, list[Finding]]:
    """Return the checkout and its file with the name after -p as COMPOSE_PROJECT_NAME, as far as the hosts allow."""
    chosen = session.chosen
    project = session.project
    unaided = Reading(chosen.config, chosen.written)
    overridden = chosen.checkout.overridden_name()
    if not overridden:
        return chosen.checkout, unaided, []

    def read(checkout: Checkout) -> Reading:
        _, config, written = checkout.read()
        return Reading(config, written)

    checkout = chosen.checkout.named(project)
    named, as_overridden = in_parallel(read, [checkout, chosen.checkout.named(overridden)])
    seen = session.survey()
    reading = named
    if was_released_as(unaided, named, seen.states, seen.history):
        checkout = chosen.checkout
        reading = unaided
    reading = with_recorded_places(reading, [named, as_overridden], seen.states, seen.history)
    findings = [] if reading == named else [checkout_findings.of_other_name(project, overridden)]
    return checkout, reading, findings


def _has_unused_resources(hosts: Sequence[HostState], project: Project) -> bool:
    """Return whether the project has created a volume or a network that none of its services uses now."""
    used = {*project.volumes, *(network["name"] for network in project.networks.values())}
    for host in hosts:
        for name, described in (*host.volumes.items(), *host.networks.items()):
            if name not in used and (described.get("Labels") or {}).get(PROJECT) == project.name:
                return True
    return False
