"""`rosterctl history`."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Final

import click

from rosterd_ctl.commands.needs import Connects, Needs, Reads
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_table
from rosterd_ctl.project.model import Kind
from rosterd_ctl.state.history import Release
from rosterd_ctl.transfer.artifacts import tagged_on

NEEDS: Final = Needs(reads=Reads.TARGETS, connects=Connects.ANY, accepts_empty_name=True)


def show_history(session: Session, *, as_json: bool) -> None:
    seen = session.survey()
    images = {fingerprint for host in session.hosts for fingerprint in tagged_on(host.engine, session.project)}
    images.update(fingerprint for state in seen.states for fingerprint in state.fingerprints.values())
    if as_json:
        click.echo(
            json.dumps({"releases": [_fields_of(release, images) for release in seen.history.releases]}, indent=2)
        )
    else:
        rows = (_row_of(release, images) for release in seen.history.releases)
        print_table([("RELEASE", "TIME", "PERSON", "COMMIT", "OUTCOME", "IMAGES"), *rows])


def _fields_of(release: Release, on_hosts: Collection[str]) -> dict[str, object]:
    public = ("number", "time", "person", "commit", "images", "outcome", "rollback_to", "is_restart")
    return {key: getattr(release, key) for key in public} | {"lost_images": _lost_images(release, on_hosts)}


def _row_of(release: Release, on_hosts: Collection[str]) -> tuple[str, ...]:
    outcome = str(release.outcome)
    if release.is_restart:
        outcome += " (restart)"
    if release.rollback_to:
        outcome += f" (back to {release.rollback_to})"
    lost = _lost_images(release, on_hosts)
    images = [f"{image} (lost)" if image in lost else image for image in dict.fromkeys(release.images.values())]
    return str(release.number), release.time, release.person, release.commit or "-", outcome, ", ".join(images)


def _lost_images(release: Release, on_hosts: Collection[str]) -> list[str]:
    """Return the images that a rollback to a release needs, and that no host has."""
    needed = (service.image for service in release.services.values() if service.kind in (Kind.SITE, Kind.WORKER))
    return sorted({str(image) for image in needed if image.fingerprint not in on_hosts})
