"""The command `down`."""

from __future__ import annotations

import click

from rosterd_ctl.cli.declaration import command, current_session
from rosterd_ctl.cli.options import yes_option
from rosterd_ctl.commands.down.command import NEEDS, take_down
from rosterd_ctl.commands.session import Options


@command(NEEDS)
@yes_option
@click.option("--dry-run", is_flag=True, help="Print the plan, and change nothing on the hosts")
@click.option("--keep-names", is_flag=True, help="Keep the sites' names for a day, with their maintenance page")
@click.option("-v", "--volumes", is_flag=True, help="Also delete the project's data, images and history")
@click.option("--confirm", metavar="PROJECT", help="The project's name again, which --volumes asks for")
def down(*, yes: bool, dry_run: bool, keep_names: bool, volumes: bool, confirm: str | None) -> None:
    """Take the project off all hosts and balancers.

    Its data, history and maintenance stay, and a later deploy finds them. With -p and --on, it needs no Compose file.
    """
    with current_session(Options(yes, dry_run, confirmed_name=confirm)) as session:
        take_down(session, deletes_data=volumes, keeps_names=keep_names)
