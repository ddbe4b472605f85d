"""`rosterctl history`."""

import json
from collections.abc import Collection, Sequence

import click

from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_table
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_ctl.transfer.artifacts import tagged_on


def show_history(session: Session, *, as_json: bool) -> None:
    seen = session.survey()
    images = {fingerprint for host in session.hosts for fingerprint in tagged_on(host.engine, session.project)}
    images.update(fingerprint for state in seen.states for fingerprint in state.fingerprints.values())
    running = running_release(seen.history, seen.states)
    releases = seen.history.releases
    if as_json:
        documents = [_json_fields(release, images, is_running=release is running) for release in releases]
        click.echo(json.dumps({"releases": documents}, indent=2))
    else:
        session.warn_if_unknown()
        rows = [_table_row(release, images, is_running=release is running) for release in releases]
        print_table([("RELEASE", "TIME", "PERSON", "COMMIT", "OUTCOME", "IMAGES"), *rows])


def running_release(history: History, hosts: Sequence[HostState]) -> Release | None:
    """Return the last release that has passed. None if its sites and workers are all stopped, as after `down`."""
    passed = [release for release in history.releases if release.is_live or release.outcome is Outcome.FINISHING]
    if not passed:
        return None
    release = passed[-1]
    released = [name for name, service in release.services.items() if service.kind in (Kind.SITE, Kind.WORKER)]
    containers = []
    for host in hosts:
        for name in released or release.services:
            containers += host.running(name)
    # A later release's containers are on trial, or were left by an undo that has failed.
    has_own_container = any((container.release or 0) <= release.number for container in containers)
    return release if has_own_container else None


def describe_outcome(release: Release, *, is_running: bool) -> str:
    """Return the column OUTCOME, whose first word is the outcome itself."""
    text = str(release.outcome)
    if release.is_restart:
        text += " (restart)"
    if release.rollback_to:
        text += f" ({_describe_rollback(release)})"
    if is_running:
        text += " <- running"
    return text


def _describe_rollback(release: Release) -> str:
    if release.outcome is Outcome.KEPT:
        return f"back to {release.rollback_to}"
    if release.is_live or release.outcome.is_open:
        return f"rollback to {release.rollback_to}"
    return f"failed rollback to {release.rollback_to}"


def _json_fields(release: Release, on_hosts: Collection[str], *, is_running: bool) -> dict[str, object]:
    public = ("number", "time", "person", "commit", "images", "outcome", "rollback_to", "is_restart")
    fields = {key: getattr(release, key) for key in public}
    return fields | {"lost_images": _lost_images(release, on_hosts), "is_running": is_running}


def _table_row(release: Release, on_hosts: Collection[str], *, is_running: bool) -> tuple[str, ...]:
    outcome = describe_outcome(release, is_running=is_running)
    lost = _lost_images(release, on_hosts)
    images = [f"{image} (lost)" if image in lost else image for image in dict.fromkeys(release.images.values())]
    return str(release.number), release.time, release.person, release.commit or "-", outcome, ", ".join(images)


def _lost_images(release: Release, on_hosts: Collection[str]) -> list[str]:
    """Return the images that a rollback to a release needs, and that no host has."""
    needed = (service.image for service in release.services.values() if service.kind in (Kind.SITE, Kind.WORKER))
    return sorted({str(image) for image in needed if image.fingerprint not in on_hosts})
