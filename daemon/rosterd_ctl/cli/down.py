"""The command `down`."""

from __future__ import annotations

import click

from rosterd_ctl.cli.options import chosen_project, project_options, refuse_empty_name, yes_option
from rosterd_ctl.commands.down.command import Options, take_down
from rosterd_ctl.project.checkout import Checkout


@click.command(params=project_options("-f", "--file"))
@yes_option
@click.option("--dry-run", is_flag=True, help="Print the plan, and change nothing on the hosts")
@click.option("-v", "--volumes", is_flag=True, help="Also delete the project's data, images and history")
@click.option("--confirm", metavar="PROJECT", help="The project's name again, which --volumes asks for")
def down(*, yes: bool, dry_run: bool, volumes: bool, confirm: str | None) -> None:
    """Take the project off all hosts and balancers.

    Its data, history and maintenance stay, and a later deploy finds them. With -p and --on, it needs no Compose file.
    """
    refuse_empty_name()
    take_down(Checkout(chosen_project()), Options(yes, dry_run, deletes_data=volumes, confirmed_name=confirm))
