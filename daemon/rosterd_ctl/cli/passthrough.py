"""The commands that a balancer or `rosterd-host` carries out."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import click

from rosterd_ctl.cli import borrowed_help
from rosterd_ctl.cli.options import chosen_project, project_options
from rosterd_ctl.cluster.script import run_script
from rosterd_ctl.commands.passthrough import calls, recordings, status
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project.checkout import Checkout, Targets
from rosterd_ctl.remote.engine import connect
from rosterd_ctl.remote.hosts import find_balancer, reachable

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
    "watch": "Tell whether containers fail more requests than the others.",
    "forget": "Remove a site that has no containers.",
    "check": "Validate the settings that the balancer has.",
    "plan": "Show what the balancer has yet to change in HAProxy.",
    "render": "Print HAProxy's configuration.",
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
        sys.exit(status.show(_chosen_targets, arguments))
    with contextlib.ExitStack() as stack:
        balancer = find_balancer(reachable(_chosen_targets().urls, stack))
        if name == "record":
            exit_code = recordings.record(balancer, arguments, save)
        elif name == "replay":
            exit_code = recordings.replay(balancer, arguments)
        else:
            exit_code = calls.attached(balancer, [name, *arguments])
    sys.exit(exit_code)


def _chosen_targets() -> Targets:
    """With --on, a command is about that balancer alone."""
    selection = chosen_project()
    targets = Checkout(selection).targets()
    return Targets("", selection.hosts) if selection.hosts else targets


def _on_host(name: str, arguments: Sequence[str]) -> None:
    if "--help" in arguments or "-h" in arguments:
        click.echo(borrowed_help.host_help(click.get_current_context()))
        return
    selection = chosen_project()
    checkout = Checkout(selection)
    urls = selection.hosts or checkout.targets().urls
    if name in ("init", "join", "restore") and "--address" not in arguments:
        address = checkout.targets().addresses.get(urls[0])
        if address:
            arguments = [*arguments, "--address", address]
    with contextlib.ExitStack() as stack:
        if len(urls) == 1:
            engine = stack.enter_context(connect(urls[0]))
        elif name in ("backup", "token"):
            engine = find_balancer(reachable(urls, stack)).engine
        else:
            raise Refused(f"`{name}` is for one host: name it, as in `rosterctl {name} --on {urls[-1]}`")
        exit_code = run_script(engine, [name, *arguments], checkout.folder)
    if name == "restore" and not exit_code:
        print_message(f"done: the balancer is back; {rosterctl('deploy')} starts each project's containers")
    sys.exit(exit_code)


def _pass_on(name: str, summary: str, run: Callable[[str, Sequence[str]], None]) -> click.Command:
    """Return a command whose arguments, and whose help, are another program's."""
    file_flags = ("--file",) if name == "events" else ("-f", "--file")  # there, -f follows
    options = project_options(*file_flags)
    if name == "record":
        file = click.Path(dir_okay=False, readable=False, path_type=Path)
        options.insert(0, click.Option(["--save"], type=file, help="Save on this machine, readable by you alone"))
    return click.Command(
        name,
        {"ignore_unknown_options": True},
        callback=functools.partial(run, name),
        params=[*options, click.Argument(["arguments"], nargs=-1, type=click.UNPROCESSED)],
        help=summary,
        add_help_option=False,
    )


COMMANDS: Final = (
    *(_pass_on(name, summary, _on_balancer) for name, summary in BALANCER_COMMANDS.items()),
    *(_pass_on(name, summary, _on_host) for name, summary in HOST_COMMANDS.items()),
)
