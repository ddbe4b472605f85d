"""The commands that make, list and take back releases."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import functools
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import click

from rosterd_ctl.cli.declaration import command, current_session
from rosterd_ctl.cli.options import Command, yes_option
from rosterd_ctl.commands import needs
from rosterd_ctl.errors import Refused

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from rosterd_ctl.checks.kinds import Check
    from rosterd_ctl.commands.session import Session


def _checked_paths(_context: click.Context, _option: click.Parameter, paths: Sequence[str]) -> Sequence[str]:
    from rosterd_node.shared.route_syntax import check_path

    try:
        return [check_path(each) for each in paths]
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _checked_questions(_context: click.Context, _option: click.Parameter, values: Sequence[str]) -> Sequence[Check]:
    from rosterd_ctl.checks.consent import parse_question

    try:
        return [parse_question(word.strip()) for value in values for word in value.split(",")]
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _release_session(
    own_needs: needs.Needs,
    *,
    dry_run: bool,
    yes: bool,
    accepted: Sequence[Check],
    **judging: Any,  # noqa: ANN401
) -> AbstractContextManager[Session]:
    """Return the session for the values of `_release_options`."""
    from rosterd_node.shared.deploy_protocol import Judging

    return current_session(needs=own_needs, yes=yes, dry_run=dry_run, judging=Judging(**judging), accepted=accepted)


_paths = functools.partial(click.option, metavar="PATH", multiple=True, callback=_checked_paths)


def _other_version_options(function: Command) -> Command:
    closes = _paths("--closes", "closed", help="The new version refuses this path on purpose")
    new_data = click.option("--new-data", is_flag=True, help="Create volumes and folders that are gone anew, and empty")
    return closes(new_data(function))


def _release_options(function: Command) -> Command:
    seconds = functools.partial(click.option, metavar="SECONDS")
    options = [
        click.option("--dry-run", is_flag=True, help="Print the plan, and change nothing on the hosts"),
        click.option("--yes", is_flag=True, help="Agree to all questions, except those about files at a new mount"),
        click.option(
            "--accept",
            "accepted",
            metavar="ID",
            multiple=True,
            callback=_checked_questions,
            help="Agree to one kind of question, by the id in the plan",
        ),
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
        function = option(function)
    return function


@command(needs.DEPLOY)
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@_release_options
@_other_version_options
@click.option(
    "--copy-data", is_flag=True, help="Copy stored files into a new mount, or after `down`, data to a new host"
)
@click.option("--skip-init", is_flag=True, help="Run no migration")
@click.option("--rollback", "is_rollback", is_flag=True, help="The same as `rosterctl rollback`")
def deploy(
    *,
    services: Sequence[str],
    copy_data: bool,
    skip_init: bool,
    new_data: bool,
    **options: Any,  # noqa: ANN401
) -> None:
    """Release the project, and undo that if it is worse.

    It builds, migrates, switches the sites, and replaces the workers. A service with data changes only if it is named.
    """
    if not options["is_rollback"]:
        with _release_session(needs.DEPLOY, **options) as session:
            from rosterd_ctl.commands import deploy as deploy_command

            deploy_command.deploy(
                session, services, skips_migrations=skip_init, allows_new_data=new_data, copies_data=copy_data
            )
    elif copy_data:
        raise Refused("a rollback copies no data: omit --copy-data")
    elif services:
        raise Refused("a rollback is for the whole project: name no service")
    else:
        with _release_session(needs.ROLLBACK, **options) as session:
            from rosterd_ctl.commands.rollback import roll_back

            roll_back(session, None, allows_new_data=new_data)


def _parse_release(context: click.Context, parameter: click.Parameter, text: str | None) -> int | str | None:
    if text is None or text == "previous":
        return text
    if not text.isdecimal() or not int(text):
        raise click.BadParameter(f"{text!r} is neither the number of a release nor `previous`", context, parameter)
    return int(text)


@command(needs.ROLLBACK)
@click.argument("release", callback=_parse_release, required=False)
@_release_options
@_other_version_options
def rollback(
    *,
    release: int | str | None,
    new_data: bool,
    **options: Any,  # noqa: ANN401
) -> None:
    """Return sites and workers to the previous release, or to RELEASE.

    It runs no migration, and leaves the services with data alone. Without RELEASE, it is refused if the last deploy is
    undone, and in a script if another commit runs. RELEASE is a number, or `previous` to skip both checks.
    """
    with _release_session(needs.ROLLBACK, **options, is_rollback=True) as session:
        from rosterd_ctl.commands.rollback import roll_back

        number = release if isinstance(release, int) else None
        roll_back(session, number, allows_new_data=new_data, insists=release is not None)


@command(needs.RESTART)
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@_release_options
@click.option("--no-deps", is_flag=True, help="Do not restart the services whose depends_on has `restart: true`")
def restart(*, services: Sequence[str], no_deps: bool, **options: Any) -> None:  # noqa: ANN401
    """Restart the sites and workers in the version that is released.

    They get new containers, as in a deploy, but nothing comes from the checkout. A service with data restarts only if
    it is named, and keeps its container. No migration runs.
    """
    with _release_session(needs.RESTART, **options) as session:
        from rosterd_ctl.commands import restart as restart_command

        restart_command.restart(session, services, with_dependents=not no_deps)


@command(needs.HISTORY)
@click.option("--json", "as_json", is_flag=True, help="Print JSON")
def history(*, as_json: bool) -> None:
    """List the project's releases."""
    with current_session() as session:
        from rosterd_ctl.commands.history import show_history

        show_history(session, as_json=as_json)


@command(needs.SNAPSHOTS)
def snapshots() -> None:
    """List the copies of the sites' data that releases and restores have made."""
    with current_session() as session:
        from rosterd_ctl.commands.snapshots import show

        show(session)


@command(needs.RESTORE_SNAPSHOT, "restore-snapshot")
@click.argument("number", metavar="SNAPSHOT", type=click.IntRange(1))
@yes_option
@click.option("--no-start", is_flag=True, help="Leave the site stopped, for a rollback")
def restore_snapshot(*, number: int, yes: bool, no_start: bool) -> None:
    """Replace a site's data with a snapshot, which lacks all later writes.

    It names the snapshot's age, and asks. The replaced data becomes a snapshot too. The exit code is 1 if the site
    does not serve afterwards.
    """
    with current_session(yes=yes) as session:
        from rosterd_ctl.commands.restore_snapshot import restore

        restore(session, number, starts=not no_start)
