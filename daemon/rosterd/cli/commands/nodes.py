"""The commands that take nodes out of the traffic and return them: `rosterd drain`, `maint`, `ready` and `roll`."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import typer

from rosterd.cli.light_options import NO_VALUE, OPTIONAL_SECONDS
from rosterd.cli.options import AsJson, NodeTimeout, Reason, SettingsFile

ANSWER_S, MAX_ANSWER_S, WAIT_S = 5.0, 60.0, 300.0

NodeNames = Annotated[
    list[str],
    typer.Argument(
        metavar="NODE[/SERVICE]", help="Name of a node: its tag `node`, or its Serf name; with a service, only there"
    ),
]
Wait = Annotated[
    float,
    typer.Option(
        "--wait",
        metavar=OPTIONAL_SECONDS,
        min=0,
        help=f"Wait for every balancer, for at most SECONDS, or --timeout, or {WAIT_S:g} s; 0 is no wait",
    ),
]
Timeout = Annotated[
    float | None,
    typer.Option(
        "--timeout",
        metavar="SECONDS",
        min=0.1,
        help=f"Maximum time for the nodes to answer [default: {ANSWER_S:g}], and for a --wait without SECONDS",
    ),
]
Skipped = Annotated[
    list[str] | None,
    typer.Option("--skip-balancer", metavar="NAME", help="Go on without this balancer if it cannot tell; repeatable"),
]
Close = Annotated[
    bool, typer.Option("--close-connections", help="Close the connections that a node still has when the wait is over")
]
Force = Annotated[
    bool, typer.Option("--force", help="Change the nodes even if a service has no other good server, or is unknown")
]
RollCommand = Annotated[list[str], typer.Argument(metavar="-- COMMAND...", help="The command; {} is the node's name")]
Match = Annotated[
    list[str] | None,
    typer.Option("--match", metavar="TAG=VALUE", help="Tag that the nodes have [default: role=backend]"),
]
After = Annotated[
    str, typer.Option("--after", metavar="NODE", help="Begin with the node after this one, in the order of names")
]
AtMost = Annotated[
    int, typer.Option("--at-most", metavar="COUNT", min=1, help="Maximum number of nodes that are out at the same time")
]
RollWait = Annotated[
    float,
    typer.Option(
        "--wait",
        metavar="SECONDS",
        min=1,
        help="Maximum time for a node to be idle, and again for each step of its return; slow start is added",
    ),
]
CommandTimeout = Annotated[
    float, typer.Option("--command-timeout", metavar="SECONDS", min=1, help="Maximum time for the command")
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Print the nodes in their order and check; change nothing")]


def _times(timeout: float | None, wait: float) -> tuple[float, float]:
    """Return the time for the nodes to answer, and the time to wait for the balancers."""
    return min(timeout or ANSWER_S, MAX_ANSWER_S), (timeout or WAIT_S) if wait == NO_VALUE else wait


def drain(  # noqa: PLR0913  typer makes an option of each parameter
    nodes: NodeNames,
    settings: SettingsFile = None,
    timeout: Timeout = None,
    wait: Wait = 0.0,
    skipped: Skipped = None,
    reason: Reason = "",
    *,
    close: Close = False,
    force: Force = False,
    as_json: AsJson = False,
) -> int:
    """Drain nodes, on every balancer, by their tag `state=drain`: no new requests, running requests finish.

    With --wait, return when the nodes are idle: no balancer has a request on them, or can still send them one.
    """
    from rosterd.cli import node_commands, output

    answer_s, wait_s = _times(timeout, wait)
    if close and not wait_s:
        raise typer.BadParameter("it needs --wait", param_hint="--close-connections")
    show = output.print_json if as_json else output.print_states
    if not force:
        node_commands.refuse_unknown_services(settings, nodes)
        node_commands.refuse_last(settings, nodes)
    node_commands.set_state(settings, nodes, "drain", answer_s, show, reason)
    if wait_s:
        node_commands.wait_idle(settings, nodes, wait_s, skipped or (), close=close)
    return 0


def maint(
    nodes: NodeNames,
    settings: SettingsFile = None,
    timeout: NodeTimeout = 5.0,
    reason: Reason = "",
    *,
    force: Force = False,
    as_json: AsJson = False,
) -> int:
    """Put nodes into maintenance, on every balancer, by their tag `state=maint`: no new requests, no checks."""
    from rosterd.cli import node_commands, output

    show = output.print_json if as_json else output.print_states
    if not force:
        node_commands.refuse_unknown_services(settings, nodes)
        node_commands.refuse_last(settings, nodes)
    node_commands.set_state(settings, nodes, "maint", timeout, show, reason)
    return 0


def ready(  # noqa: PLR0913  typer makes an option of each parameter
    nodes: NodeNames,
    settings: SettingsFile = None,
    timeout: Timeout = None,
    wait: Wait = 0.0,
    skipped: Skipped = None,
    reason: Reason = "",
    *,
    as_json: AsJson = False,
) -> int:
    """Return nodes to service, on every balancer: their tag `state` is deleted.

    With --wait, return when the nodes have joined and are back: in each of their services, on each balancer, a new
    health check has passed and slow start is over.
    """
    from rosterd.cli import node_commands, output

    answer_s, wait_s = _times(timeout, wait)
    show = output.print_json if as_json else output.print_states
    node_commands.refuse_unknown_services(settings, nodes)
    set_ready = partial(node_commands.set_state, settings, nodes, "ready", answer_s, show, reason)
    if wait_s:
        node_commands.ready_and_wait(settings, nodes, wait_s, skipped or (), set_ready)
    else:
        set_ready()
    return 0


def roll(  # noqa: PLR0913, PLR0917  typer makes an option of each parameter
    command: RollCommand,
    settings: SettingsFile = None,
    match: Match = None,
    after: After = "",
    at_most: AtMost = 1,
    wait: RollWait = WAIT_S,
    command_timeout: CommandTimeout = 600.0,
    skipped: Skipped = None,
    *,
    close: Close = False,
    dry_run: DryRun = False,
) -> int:
    """Run a command for each node with some tags, one after the other; {} in the command is the node's name.

    Each node is drained, its requests finish, the command runs, and the node returns. The next one follows when it is
    back on every balancer. The first node that does not return stops the roll.
    """
    from rosterd.cli import node_commands
    from rosterd.cli.roll import Roll

    tags = {tag: value for tag, _, value in (text.partition("=") for text in match or ["role=backend"])}
    steps = Roll(tuple(command), tags, after, at_most, wait, command_timeout, close)
    node_commands.roll_over(settings, steps, skipped or (), is_dry_run=dry_run)
    return 0
