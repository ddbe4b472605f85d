"""The commands between releases: history, passwords, and those of the balancer."""

from __future__ import annotations

import contextlib
import json
import sys
from collections.abc import Collection, Sequence
from pathlib import Path

import click

from rosterd_ctl.cluster import settings
from rosterd_ctl.console import confirm, print_table, say
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel, meanwhile
from rosterd_ctl.output import relay
from rosterd_ctl.project.checkout import Checkout, Targets
from rosterd_ctl.project.model import Kind
from rosterd_ctl.release.drift import drift, of_retired
from rosterd_ctl.release.history import Release
from rosterd_ctl.release.supplies import tagged_on
from rosterd_ctl.release.survey import retired_on, returned_hosts, survey
from rosterd_ctl.remote.hosts import BALANCER, balancer_among, members, reachable
from rosterd_ctl.remote.running import lock_of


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
    public = ("number", "time", "person", "commit", "images", "outcome", "rollback_to")
    return {key: getattr(release, key) for key in public} | {"lost_images": _lost_images(release, on_hosts)}


def _row_of(release: Release, on_hosts: Collection[str]) -> tuple[str, ...]:
    outcome = str(release.outcome)
    if release.rollback_to:
        outcome += f" (back to {release.rollback_to})"
    lost = _lost_images(release, on_hosts)
    images = [f"{image} (lost)" if image in lost else image for image in dict.fromkeys(release.images.values())]
    return str(release.number), release.time, release.person, release.commit or "-", outcome, ", ".join(images)


def _lost_images(release: Release, on_hosts: Collection[str]) -> list[str]:
    """Return the images that a rollback to a release needs, and that no host has."""
    needed = (service.image for service in release.services.values() if service.kind in (Kind.SITE, Kind.WORKER))
    return sorted({str(image) for image in needed if image.fingerprint not in on_hosts})


def on_balancer(targets: Targets, arguments: Sequence[str]) -> int:
    """Run a command of `rosterd`. The status also answers for the project's workers and databases."""
    with contextlib.ExitStack() as stack:
        hosts = reachable(targets.urls, stack)
        terminal = ["--tty"] if sys.stdin.isatty() and sys.stdout.isatty() else []
        command = ["docker", "exec", "--interactive", *terminal, BALANCER, "rosterd", *arguments]
        environ = balancer_among(hosts).engine.environ
        if arguments[0] != "status" or not targets.name:
            return relay(command, environ)
        with meanwhile(lambda: survey(hosts, targets.project)) as surveyed:
            exit_code = relay(command, environ)
        seen = surveyed.result()
        hosts += returned_hosts(hosts, targets.project, seen.ledger, lambda urls: members(urls, stack))
        retired = [
            of_retired(container, host.name) for host, container in retired_on(hosts, targets.project, seen.ledger)
        ]
    if any(
        each.name == lock_of(targets.project) and each.is_running for state in seen.states for each in state.neighbours
    ):
        say(f"note: {targets.project} is being released")
        return exit_code
    problems = [*drift(seen.states, seen.history), *retired]
    for problem in problems:
        say(f"warning: {problem}")
    return exit_code or int(bool(problems))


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
