"""The command `down`."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import click

from rosterd_ctl.cli.declaration import command, current_session
from rosterd_ctl.cli.options import yes_option
from rosterd_ctl.commands import needs


@command(needs.DOWN)
@yes_option
@click.option("--dry-run", is_flag=True, help="Print the plan, and change nothing on the hosts")
@click.option("--keep-names", is_flag=True, help="Keep the sites' names for a day, with their maintenance page")
@click.option("-v", "--volumes", is_flag=True, help="Also delete the project's data, images and history")
@click.option("--confirm", metavar="PROJECT", help="The project's name again, which --volumes asks for")
def down(*, yes: bool, dry_run: bool, keep_names: bool, volumes: bool, confirm: str | None) -> None:
    """Take the project off all hosts and balancers.

    Its volumes, mounted folders, history and maintenance stay, and a later deploy finds them. All other files end with
    the containers. With -p and --on, it needs no Compose file.
    """
    with current_session(yes=yes, dry_run=dry_run, confirmed_name=confirm) as session:
        from rosterd_ctl.commands.down.command import take_down

        take_down(session, deletes_data=volumes, keeps_names=keep_names)
