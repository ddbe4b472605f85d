"""The commands between releases: history and passwords."""

from __future__ import annotations

import contextlib
import json
import sys
from collections.abc import Collection
from pathlib import Path

import click

from rosterd_ctl.cluster import settings
from rosterd_ctl.console import confirm, print_table, say
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.checkout import Checkout, Targets
from rosterd_ctl.project.model import Kind
from rosterd_ctl.release.history import Release
from rosterd_ctl.release.supplies import tagged_on
from rosterd_ctl.release.survey import survey
from rosterd_ctl.remote.hosts import balancer_among, members, reachable


def show_history(targets: Targets, *, as_json: bool) -> None:
    with contextlib.ExitStack() as stack:
        hosts = reachable(targets.urls, stack)
        seen = survey(hosts, targets.project)
        images = {fingerprint for host in hosts for fingerprint in tagged_on(host.engine, targets.project)}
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


def set_password(checkout: Checkout, file: Path, user: str, *, yes: bool) -> None:
    """Change a file of `rosterd/`, here and on every balancer."""
    folder = checkout.folder / settings.LOCAL
    if not file.resolve().is_relative_to(folder.resolve()):
        raise Refused(f"the balancers get only the files in {folder}: name one there, such as {settings.LOCAL}/users")
    name = file.resolve().relative_to(folder.resolve()).as_posix()
    with contextlib.ExitStack() as stack:
        hosts = members(checkout.targets().urls, stack)
        balancers, first = [each for each in hosts if each.settings], balancer_among(hosts)
        before = file.read_bytes() if file.exists() else settings.read_balancer(first).get(name, b"")
        confirm(list(settings.Edit({name: before}, balancers).overwritten()), yes=yes)
        if sys.stdin.isatty():
            password = click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True).encode()
        else:
            password = sys.stdin.buffer.read()
        after = settings.with_password(first, before, user, password)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(after)
        in_parallel(settings.Edit({name: after}, balancers).apply, balancers)
    say(f"done: set the password of {user} in {file}")
