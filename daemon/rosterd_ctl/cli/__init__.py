"""The command line of `rosterctl`.

Loading the code that does the work takes longer than a login. So one rule holds in this package: at its top, a module
imports only what declares the commands. The function that needs anything else imports it, and a command does that
inside its session, by which time the login is done. The other packages import at the top, as usual.
"""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import atexit
import gc
import os
import sys
from typing import Final

import click

from rosterd import __version__
from rosterd_ctl import log
from rosterd_ctl.cli import containers, down, hosts, logs, passthrough, releases
from rosterd_ctl.cli.options import project_options
from rosterd_ctl.cli.passthrough import BALANCER_COMMANDS, HOST_COMMANDS
from rosterd_ctl.cli.stdout import check_writes
from rosterd_ctl.cli.verbose import protect_values
from rosterd_ctl.console import interrupt_on_signals, print_message
from rosterd_ctl.errors import CtlError

_MIN_OBJECTS: Final = 100_000
"""Garbage is collected after so many new objects. Most of them belong to modules, and stay."""

COMMANDS: Final = (
    hosts.setup,
    releases.deploy,
    releases.rollback,
    releases.restart,
    releases.history,
    containers.ps,
    logs.logs,
    containers.execute,
    containers.run,
    down.down,
    releases.snapshots,
    releases.restore_snapshot,
    hosts.passwd,
    *passthrough.COMMANDS,
)


class _Group(click.Group):
    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, arguments = super().resolve_command(ctx, args)
        if command and name in BALANCER_COMMANDS | HOST_COMMANDS:
            arguments = protect_values(command, arguments, is_balancers=name in BALANCER_COMMANDS)
        return name, command, arguments

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        own = [name for name in self.commands if name not in BALANCER_COMMANDS | HOST_COMMANDS]
        for title, names in (("A project", own), ("The balancer", BALANCER_COMMANDS), ("One host", HOST_COMMANDS)):
            with formatter.section(title):
                formatter.write_dl([(name, self.commands[name].get_short_help_str(70)) for name in names])


@click.group("rosterctl", cls=_Group, commands=COMMANDS, params=project_options("-f", "--file"))
@click.version_option(__version__)
def app() -> None:
    """Release a Compose project on Docker hosts, behind rosterd. Run it in the project's folder.

    Exit codes: 0 done, 1 failed or undone, 2 refused before anything was changed.
    """


def _replace_closed_input() -> None:
    """Take a closed input for an empty one. Otherwise the next connection would get its descriptor."""
    if not sys.stdin:
        descriptor = os.open(os.devnull, os.O_RDONLY)  # the lowest free one, which is 0
        os.set_inheritable(descriptor, True)
        sys.stdin = os.fdopen(descriptor)


def main() -> None:
    _replace_closed_input()
    gc.set_threshold(_MIN_OBJECTS)
    atexit.register(gc.freeze)  # else Python spends its last collections on every object of every module
    interrupt_on_signals()
    check_writes()
    try:
        app(prog_name="rosterctl")
    except Exception as error:
        from rosterd_ctl.remote.engine import ALL_FAILURES, describe_error

        if not isinstance(error, ALL_FAILURES):
            log.reported_error(error)
            raise
        print_message(f"rosterctl: {describe_error(error)}")
        sys.exit(error.exit_code if isinstance(error, CtlError) else 1)
