"""The command line. Results go to standard output, errors with their remedy to standard error.

Every command whose output a script may read has `--json`. Exit codes: 0 success, 1 the answer is no (`plan`: something
would change; `status`: not ready), 2 wrong usage, and one for each branch of errors.py; docs/exit-codes.md lists them.

This module puts the commands of `commands` together, in the order of `rosterd --help`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Annotated, ParamSpec

import typer

from rosterd import __version__
from rosterd.cli import commands
from rosterd.cli.light_options import LightCommand, LightGroup
from rosterd.errors import RosterdError

P = ParamSpec("P")


def _exits_with_code(command: Callable[P, int]) -> Callable[P, None]:
    """Make a command exit with the code that it returns, or print a RosterdError and exit with its code."""

    @wraps(command)
    def run_command(*args: P.args, **kwargs: P.kwargs) -> None:
        try:
            code = command(*args, **kwargs)
        except RosterdError as error:
            for line in str(error).splitlines():
                sys.stderr.write(f"rosterd: {line}\n")
            code = error.exit_code
        raise typer.Exit(code)

    return run_command


def _add(group: typer.Typer, name: str, command: Callable[..., int], summary: str | None = None) -> None:
    """Add a command to a group; `summary` is its line in the group's help, by default the start of its own help."""
    group.command(name, cls=LightCommand, short_help=summary)(_exits_with_code(command))


def _print_version(wanted: bool) -> None:  # noqa: FBT001  typer passes the option's value
    if wanted:
        typer.echo(f"rosterd {__version__}")
        raise typer.Exit


app = typer.Typer(
    cls=LightGroup,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,  # rich's box would cut off long usage errors
)


@app.callback()
def rosterd(
    *,
    version: Annotated[
        bool, typer.Option("--version", callback=_print_version, is_eager=True, help="Print the version and exit.")
    ] = False,
    settings: Annotated[
        Path | None,
        typer.Option("--settings", metavar="FILE", help="The settings file, for any command.", show_default=False),
    ] = None,
) -> None:
    """Keeps HAProxy in step with a Serf cluster."""
    del version, settings  # a callback has printed the version, and the commands read the settings file


_add(app, "run", commands.balancer.run, "Run the daemon in the foreground.")
_add(app, "init", commands.balancer.init, "Make this machine a balancer.")
_add(app, "handover", commands.balancer.handover, "Have another balancer take the shared address.")
_add(app, "check", commands.files.check, "Check settings, template and configuration.")
_add(app, "render", commands.files.render, "Print the configuration.")
_add(app, "plan", commands.files.plan, "Print what would change in HAProxy, and why.")
_add(app, "members", commands.queries.members, "Print the member table.")
_add(app, "status", commands.queries.status, "Print the state of the daemon and of HAProxy.")
_add(app, "balancers", commands.queries.balancers, "Print all balancers, and how they differ.")
_add(app, "explain", commands.queries.explain, "Print why a node gets no traffic.")
_add(app, "events", commands.queries.events, "Print the newest events, or follow them.")
_add(app, "record", commands.recordings.record, "Save the decisions of the last minutes in a file.")
_add(app, "replay", commands.recordings.replay, "Repeat the decisions of a recording.")
_add(app, "top", commands.queries.top, "Show services, servers and changes, live.")
_add(app, "drain", commands.nodes.drain, "Drain nodes, on every balancer.")
_add(app, "roll", commands.nodes.roll, "Run a command for each node, while it is out of the traffic.")
_add(app, "maint", commands.nodes.maint, "Put nodes into maintenance, on every balancer.")
_add(app, "ready", commands.nodes.ready, "Return nodes to service, on every balancer.")
_add(app, "version", commands.queries.version, "Print the version, or those that run.")

guard_group = typer.Typer(
    cls=LightGroup, help="The isolation guard, which keeps the servers of failed members.", no_args_is_help=True
)
_add(guard_group, "override", commands.guard.override)
guard_group.command("release", cls=LightCommand, hidden=True)(_exits_with_code(commands.guard.release))
app.add_typer(guard_group, name="guard")

keys_group = typer.Typer(cls=LightGroup, help="List or replace the gossip keys.", no_args_is_help=True)
_add(keys_group, "list", commands.keys.list_keys, "Print which gossip keys the members have.")
_add(keys_group, "rotate", commands.keys.rotate, "Replace the gossip key on all members.")
app.add_typer(keys_group, name="keys")
