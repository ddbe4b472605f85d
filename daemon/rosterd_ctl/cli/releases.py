"""The commands that make, list and take back releases."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from typing import Any

import click

from rosterd_ctl.cli.options import Command, chosen_project, project_options, refuse_empty_name, yes_option
from rosterd_ctl.commands import releases
from rosterd_ctl.commands.history import show_history
from rosterd_ctl.commands.releaser import Options
from rosterd_ctl.commands.snapshots import restore, show
from rosterd_ctl.errors import Refused
from rosterd_ctl.project.checkout import Checkout
from rosterd_node.deploy_protocol import Judging
from rosterd_node.route_syntax import check_path


def _checked_paths(_context: click.Context, _option: click.Parameter, paths: Sequence[str]) -> Sequence[str]:
    try:
        return [check_path(each) for each in paths]
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


_paths = functools.partial(click.option, metavar="PATH", multiple=True, callback=_checked_paths)


def _of_other_version(command: Command) -> Command:
    closes = _paths("--closes", "closed", help="The new version refuses this path on purpose")
    new_data = click.option("--new-data", is_flag=True, help="Create volumes and folders that are gone anew, and empty")
    return closes(new_data(command))


def _of_release(command: Command) -> Command:
    seconds = functools.partial(click.option, metavar="SECONDS")
    options = [
        click.option("--dry-run", is_flag=True, help="Print the plan, and change nothing on the hosts"),
        yes_option,
        _paths("--try", "paths", help="Rehearse this page too, before the switch"),
        seconds(
            "--wait",
            "given_wait_s",
            type=click.IntRange(1),
            help="Time for a start [default: 60, or the HEALTHCHECK's]",
        ),
        seconds("--watch", "watch_s", type=click.IntRange(0), help="Limit of the watch; 0 skips the verdict"),
        click.option("--no-fallback", is_flag=True, help="Do not repeat a failed read on the old version"),
        click.option("--skip-balancer", "skipped", metavar="NAME", multiple=True, help="Go on without this balancer"),
    ]
    for option in reversed(options):
        command = option(command)
    return command


@click.command(params=project_options("-f", "--file"))
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@_of_release
@_of_other_version
@click.option("--skip-init", is_flag=True, help="Run no migration")
@click.option("--rollback", "is_rollback", is_flag=True, help="The same as `rosterctl rollback`")
def deploy(
    *,
    services: Sequence[str],
    dry_run: bool,
    yes: bool,
    skip_init: bool,
    new_data: bool,
    **judging: Any,  # noqa: ANN401
) -> None:
    """Release the project, and undo that if it is worse.

    It builds, migrates, switches the sites, and replaces the workers. A service with data changes only if it is named.
    """
    options = Options(Judging(**judging), dry_run, yes, skip_init, new_data)
    if not options.judging.is_rollback:
        releases.deploy(Checkout(chosen_project()), services, options)
    elif services:
        raise Refused("a rollback is for the whole project: name no service")
    else:
        releases.rollback(Checkout(chosen_project()), None, options)


@click.command(params=project_options("-f", "--file"))
@click.argument("number", metavar="[RELEASE]", type=click.IntRange(1), required=False)
@_of_release
@_of_other_version
def rollback(
    *,
    number: int | None,
    dry_run: bool,
    yes: bool,
    new_data: bool,
    **judging: Any,  # noqa: ANN401
) -> None:
    """Return sites and workers to the previous release, or to RELEASE.

    It runs no migration, and leaves the services with data alone.
    """
    options = Options(Judging(**judging, is_rollback=True), dry_run, yes, allows_new_data=new_data)
    releases.rollback(Checkout(chosen_project()), number, options)


@click.command(params=project_options("-f", "--file"))
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@_of_release
@click.option("--no-deps", is_flag=True, help="Do not restart the services whose depends_on has `restart: true`")
def restart(*, services: Sequence[str], dry_run: bool, yes: bool, no_deps: bool, **judging: Any) -> None:  # noqa: ANN401
    """Restart the sites and workers, as the kept release has them.

    They get new containers, as in a deploy, but nothing comes from the checkout. A service with data restarts only if
    it is named, and keeps its container. No migration runs.
    """
    refuse_empty_name()
    releases.restart(
        Checkout(chosen_project()), services, Options(Judging(**judging), dry_run, yes), with_dependents=not no_deps
    )


@click.command(params=project_options("-f", "--file"))
@click.option("--json", "as_json", is_flag=True, help="Print JSON")
def history(*, as_json: bool) -> None:
    """List the project's releases."""
    show_history(Checkout(chosen_project()).targets(), as_json=as_json)


@click.command(params=project_options("-f", "--file"))
def snapshots() -> None:
    """List the copies of the sites' data that x-rosterd.snapshot has made."""
    show(Checkout(chosen_project()), chosen_project().hosts)


@click.command("restore-snapshot", params=project_options("-f", "--file"))
@click.argument("number", metavar="SNAPSHOT", type=click.IntRange(1))
@yes_option
@click.option("--no-start", is_flag=True, help="Leave the site stopped, for a rollback")
def restore_snapshot(*, number: int, yes: bool, no_start: bool) -> None:
    """Give a site the data of a snapshot, which takes later writes back.

    It names the snapshot's age, and asks. The replaced data becomes a snapshot too.
    """
    restore(Checkout(chosen_project()), chosen_project().hosts, number, yes=yes, starts=not no_start)
