"""The commands that a balancer or `rosterd-host` carries out."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import functools
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import click

from rosterd_ctl.cli import borrowed_help
from rosterd_ctl.cli.declaration import DeclaredCommand, current_session
from rosterd_ctl.cli.options import project_options
from rosterd_ctl.commands import needs
from rosterd_ctl.commands.needs import Needs
from rosterd_ctl.errors import CtlError

BALANCER_COMMANDS: Final = {
    "status": "Show the sites, their containers, and all problems.",
    "top": "Watch sites, containers and changes live.",
    "explain": "Show why a container gets no requests, or where a URL leads.",
    "members": "List the members of the cluster.",
    "balancers": "List all balancers, and how they differ.",
    "events": "Show the balancer's recent events, or follow them.",
    "version": "Print the balancer's version.",
    "drain": "Stop sending new requests to containers, or to a host.",
    "maint": "Put containers or a site into maintenance.",
    "ready": "End a drain or a maintenance.",
    "weight": "Change a container's share of the requests.",
    "watch": "Tell whether containers fail more requests than the others.",
    "forget": "Remove a site that has no containers.",
    "check": "Validate the settings that the balancer has.",
    "plan": "Show what the balancer has yet to change in HAProxy.",
    "render": "Print HAProxy's configuration.",
    "reload": "Reload HAProxy now, with the files that it reads.",
    "notify": "Send a test message to each receiver.",
    "acme": "Retry certificate orders, or copy the ACME account key.",
    "keys": "List or rotate the gossip keys.",
    "record": "Save the balancer's recent decisions.",
    "replay": "Replay a recording.",
    "guard": "Override the isolation guard.",
}
HOST_COMMANDS: Final = {
    "backup": "Write an archive of a balancer's key, certificates and sites.",
    "restore": "Start an empty host from such an archive.",
    "leave": "Take a host out of the cluster.",
    "firewall": "Print a host's firewall rules.",
    "up": "Start rosterd's containers on a host again.",
    "init": "Start a new cluster on one host.",
    "token": "Print a token with which a host can join.",
    "join": "Add one host to a token's cluster.",
}


def _on_balancer(name: str, arguments: Sequence[str], save: Path | None = None) -> None:
    if "--help" in arguments:
        click.echo(borrowed_help.balancer_help(click.get_current_context(), arguments))
        return
    if name == "status":
        sys.exit(_status(arguments))
    if any(word.startswith("--service") for word in arguments):
        from rosterd_ctl.commands.passthrough import maintenance

        if call := maintenance.parse_call(name, arguments):
            with current_session(needs=needs.MAINTENANCE) as session:
                sys.exit(maintenance.switch(session, call))
    with current_session(needs=needs.for_balancer_command(name, arguments)) as session:
        from rosterd_ctl.commands.passthrough.balancer import run_on_balancer

        sys.exit(run_on_balancer(session, name, arguments, save))


def _status(arguments: Sequence[str]) -> int:
    """Print the status, and return its exit code. With --check, a failure to open the session is a verdict too."""
    try:
        with current_session() as session:
            from rosterd_ctl.commands.passthrough.status import show

            return show(session, arguments)
    except CtlError as error:
        if "--check" not in arguments:
            raise
        from rosterd_ctl.commands.passthrough.status import print_failed_check

        return print_failed_check(error)


def _on_host(name: str, arguments: Sequence[str]) -> None:
    if "--help" in arguments or "-h" in arguments:
        click.echo(borrowed_help.host_help(click.get_current_context()))
        return
    with current_session() as session:
        from rosterd_ctl.commands.passthrough.host import run_on_host

        sys.exit(run_on_host(session, name, arguments))


def _balancer_needs(name: str) -> Needs:
    return needs.STATUS if name == "status" else needs.for_balancer_command(name)


def _pass_on(name: str, summary: str, declared: Needs, run: Callable[[str, Sequence[str]], None]) -> click.Command:
    """Return a command whose arguments, and whose help, are another program's."""
    file_flags = ("--file",) if name == "events" else ("-f", "--file")  # there, -f follows
    options = project_options(*file_flags)
    if name == "record":
        file = click.Path(dir_okay=False, readable=False, path_type=Path)
        options.insert(0, click.Option(["--save"], type=file, help="Save on this machine, readable by you alone"))
    return DeclaredCommand(
        name,
        {"ignore_unknown_options": True},
        needs=declared,
        callback=functools.partial(run, name),
        params=[*options, click.Argument(["arguments"], nargs=-1, type=click.UNPROCESSED)],
        help=summary,
        add_help_option=False,
    )


COMMANDS: Final = (
    *(_pass_on(name, summary, _balancer_needs(name), _on_balancer) for name, summary in BALANCER_COMMANDS.items()),
    *(_pass_on(name, summary, needs.for_host_command(name), _on_host) for name, summary in HOST_COMMANDS.items()),
)
