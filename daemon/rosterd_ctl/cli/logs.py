"""`rosterctl logs`."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

import click

from rosterd_ctl.cli.options import chosen_project, project_options
from rosterd_ctl.logs import show_logs
from rosterd_ctl.project.checkout import Checkout


@click.command(params=project_options("--file"))
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@click.option("-f", "--follow", is_flag=True, help="Go on printing new lines, also of new containers")
@click.option("-n", "--tail", type=click.IntRange(1), default=100, show_default=True, help="Lines of each container")
def logs(*, services: Sequence[str], follow: bool, tail: int) -> None:
    """Print the logs from all hosts.

    SERVICE may also be rosterd-balancer, rosterd-registrar or rosterd-agent.
    """
    with contextlib.suppress(KeyboardInterrupt):
        show_logs(Checkout(chosen_project()).targets(), services, tail, follow=follow)
