"""`rosterctl deploy`: builds a checkout, and releases it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rosterd_ctl.commands.releaser import release_version
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.planning.name_variable import Reading, was_released_as, with_recorded_places
from rosterd_ctl.planning.plan import Request
from rosterd_ctl.project.builds import SCALED_TO_ZERO
from rosterd_ctl.project.checkout import NAME_VARIABLE, Checkout
from rosterd_ctl.project.extension import misplaced_keys
from rosterd_ctl.project.model import Project
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote import build_names, local_images
from rosterd_ctl.remote.hosts import platform_of
from rosterd_ctl.remote.running import PROJECT, HostState
from rosterd_ctl.state.history import History
from rosterd_ctl.transfer.resolve import resolve_project


def deploy(
    session: Session, named: Sequence[str], *, skips_migrations: bool, allows_new_data: bool, copies_data: bool = False
) -> None:
    """Release the named services, or the whole project. The hosts are read during the build."""
    checkout, reading = _read_with_own_name(session)
    targets, config = session.chosen.targets, reading.config
    if unknown := sorted(set(named) - config["services"].keys()):
        known = ", ".join(config["services"])
        raise Refused(f"the project has no service {unknown[0]}: name one of {known}, or give its --profile")
    if targets.dotted_keys and not session.survey().history.live_releases:  # no script relies on this file yet
        raise Refused("nothing was changed: correct the keys above")
    sources = Sources(config, reading.written, checkout.variable)
    _ = session.context  # a missing host or balancer is reported before a missing engine
    with build_names.own_suffix(session.local_engine, session.project) as suffix:
        request = _build_request(session, checkout, reading, sources, suffix)
        request = replace(request, named=named, runs_migrations=not skips_migrations)
        release_version(session, request, checkout.commit(), allows_new_data=allows_new_data, copies_data=copies_data)


def _build_request(session: Session, checkout: Checkout, reading: Reading, sources: Sources, suffix: str) -> Request:
    """Build the images under names with this suffix, and return the request to release them all."""
    targets, config = session.chosen.targets, reading.config
    artifacts = session.artifacts
    engines = [host.engine for host in session.hosts if host.url in (*targets.hosts, *targets.others)]
    with session.reading_ahead():
        unpulled = local_images.unpulled(artifacts.local(), config)
        built, artifacts.built = local_images.prepare(artifacts.local(), checkout, config, platform_of(engines), suffix)
    seen = session.survey()

    project = resolve_project(artifacts, seen, built, sources, checkout.folder)
    doubts = _doubts(checkout, seen.history)
    request = Request(project, targets.hosts, doubts=doubts)
    request = replace(request, listed_data=targets.data, warnings=list(misplaced_keys(reading.written)))
    off_profile = checkout.inactive_definitions({*config["services"], *config.get(SCALED_TO_ZERO, ())})
    request = replace(request, unpulled=unpulled, off_profile=off_profile)
    # Each of these takes a further run of Compose, so it is read only if the plan needs it.
    if any(container.service not in config["services"] for container in seen.containers):
        request = replace(request, inactive=checkout.inactive_services())
    if any(container.release is None for container in seen.containers):
        request = replace(request, config_hashes=checkout.config_hashes())
    if _has_unused_resources(seen.states, project):
        request = replace(request, unused_external=checkout.external(project.name))
    return request


def _read_with_own_name(session: Session) -> tuple[Checkout, Reading]:
    """Return the checkout and its file with the name after -p as COMPOSE_PROJECT_NAME, as far as the hosts allow."""
    chosen, project = session.chosen, session.project
    unaided = Reading(chosen.config, chosen.written)
    overridden = chosen.checkout.overridden_name()
    if not overridden:
        return chosen.checkout, unaided

    def read(checkout: Checkout) -> Reading:
        _, config, written = checkout.read()
        return Reading(config, written)

    checkout = chosen.checkout.named(project)
    named, as_overridden = in_parallel(read, [checkout, chosen.checkout.named(overridden)])
    seen, reading = session.survey(), named
    if was_released_as(unaided, named, seen.states, seen.history):
        checkout, reading = chosen.checkout, unaided
    reading = with_recorded_places(reading, [named, as_overridden], seen.states, seen.history)
    if reading != named:
        print_message(
            f"warning: {project} was released with {NAME_VARIABLE}={overridden}, and keeps the names that follow from "
            f"that. A project {overridden} has the same volumes, paths and networks. To part from these, take "
            f"{project} down, and deploy it once with {NAME_VARIABLE}={project} in the shell: its data is not copied"
        )
    return checkout, reading


def _has_unused_resources(hosts: Sequence[HostState], project: Project) -> bool:
    """Return whether the project has created a volume or a network that none of its services uses now."""
    used = {*project.volumes, *(network["name"] for network in project.networks.values())}
    for host in hosts:
        for name, described in (*host.volumes.items(), *host.networks.items()):
            if name not in used and (described.get("Labels") or {}).get(PROJECT) == project.name:
                return True
    return False


def _doubts(checkout: Checkout, history: History) -> list[str]:
    """Return a warning if the checkout is behind the release that runs."""
    if not history.live_releases or not checkout.lacks(history.live_releases[-1].commit):
        return []
    running = history.live_releases[-1]
    doubt = (
        f"this checkout lacks the commit {running.commit} of release {running.number}, by {running.person}, "
        "so this deploy may take its changes back: pull or merge that commit"
    )
    return [doubt]
