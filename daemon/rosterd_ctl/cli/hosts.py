"""The commands that change the cluster."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

from collections.abc import Sequence
from pathlib import Path

import click

from rosterd_ctl.cli.declaration import command, current_session
from rosterd_ctl.cli.options import yes_option
from rosterd_ctl.commands import needs


@command(needs.SETUP)
@yes_option
@click.option(
    "--open",
    "opened",
    metavar="PROJECT",
    multiple=True,
    help="Serve this project again, which a balancer's loss has closed; * for all",
)
@click.option(
    "--allow-down",
    "allowed_down",
    metavar="NAME",
    multiple=True,
    help="Apply the settings although all servers of this backend fail their new health check; repeatable",
)
@click.option("--rebuild", is_flag=True, help="Build rosterd's images anew, with Debian's security updates")
@click.option("--dry-run", is_flag=True, help="Print the plan, check the settings, and change nothing on the hosts")
def setup(*, yes: bool, opened: Sequence[str], allowed_down: Sequence[str], rebuild: bool, dry_run: bool) -> None:
    """Make the hosts a cluster, send the settings, and upgrade rosterd.

    The settings are the folder rosterd/ beside the Compose file. Run this again after any change.
    """
    with current_session(yes=yes, dry_run=dry_run) as session:
        from rosterd_ctl.commands.setup import set_up

        set_up(session, opened=opened, allowed_down=allowed_down, rebuild=rebuild)


@command(needs.PASSWD)
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.argument("user")
@yes_option
def passwd(*, file: Path, user: str, yes: bool) -> None:
    """Set a user's password, here and on every balancer.

    FILE is in the folder rosterd/, such as rosterd/users.
    """
    with current_session(yes=yes) as session:
        from rosterd_ctl.commands.passwd import set_password

        set_password(session, file, user)
