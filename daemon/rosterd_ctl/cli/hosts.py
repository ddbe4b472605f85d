"""The commands that change the cluster."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import click

from rosterd_ctl.cli.options import chosen_project, project_options, yes_option
from rosterd_ctl.cluster import setup as cluster
from rosterd_ctl.commands.passwd import set_password
from rosterd_ctl.project.checkout import Checkout


@click.command(params=project_options("-f", "--file"))
@yes_option
@click.option(
    "--open",
    "opened",
    metavar="PROJECT",
    multiple=True,
    help="After a balancer's loss, open this project too; * for all",
)
@click.option("--rebuild", is_flag=True, help="Build rosterd's images anew, with Debian's security updates")
@click.option("--dry-run", is_flag=True, help="Print the plan, check the settings, and change nothing on the hosts")
def setup(*, yes: bool, opened: Sequence[str], rebuild: bool, dry_run: bool) -> None:
    """Make the hosts a cluster, send the settings, and upgrade rosterd.

    The settings are the folder rosterd/ beside the Compose file. Run this again after any change.
    """
    cluster.setup(Checkout(chosen_project()), yes=yes, opened=opened, rebuild=rebuild, dry_run=dry_run)


@click.command(params=project_options("-f", "--file"))
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.argument("user")
@yes_option
def passwd(*, file: Path, user: str, yes: bool) -> None:
    """Set a user's password, here and on every balancer.

    FILE is in the folder rosterd/, such as rosterd/users.
    """
    set_password(Checkout(chosen_project()), file, user, yes=yes)
