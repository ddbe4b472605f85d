"""`rosterd weight`: sets a node's weight on every balancer, and prints its share of each service."""

import asyncio
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from rosterd.api.node_states import command_for_weight, has_weight, shares_of
from rosterd.cli.cluster import announce_act, cluster_for, show_line
from rosterd.cli.node_changes import NodeChange
from rosterd.cli.queries import ask_daemon, ask_status
from rosterd.errors import DaemonUnreachable, NodeUnmoved
from rosterd.serf.node_names import Node, Weight
from rosterd.serf.state_change import ChangeTimeouts, NotShown
from rosterd.settings import load_serf

SEEN_WITHIN_S: Final = 3.0
"""The daemon here may get a tag a moment after the command has seen it."""

AGAIN_AFTER_S: Final = 0.1


def weigh(
    settings_file: Path | None,
    names: Sequence[str],
    number: int | None,
    *,
    within_s: float,
    skipped: Sequence[str],
    reason: str,
) -> int:
    """Set the weight, or with None end it. Raises NodeUnknown before any change, or NodeUnmoved."""
    cluster = cluster_for(settings_file, skipped)
    weight = Weight(number)
    timeouts = ChangeTimeouts(load_serf(settings_file).request_timeout_s, within_s)
    outcomes = asyncio.run(NodeChange(cluster, weight, timeouts).run(names))
    act = f"weight {' '.join(names)} {'--reset' if number is None else number}"
    asyncio.run(announce_act(cluster.agent, act, reason))
    for node in (each.node for each in outcomes if not isinstance(each, NotShown)):
        click.echo(f"{node} has {'its usual weight' if number is None else f'weight {number}'}")
        _print_shares(settings_file, node, weight)
    if failed := [each for each in outcomes if isinstance(each, NotShown)]:
        raise NodeUnmoved("\n".join(command_for_weight(each, weight) for each in failed))
    return 0


def _print_shares(settings_file: Path | None, node: Node, weight: Weight) -> None:
    give_up_at = time.monotonic() + SEEN_WITHIN_S
    try:
        while time.monotonic() < give_up_at and not has_weight(ask_daemon(settings_file, "/v1/members"), node, weight):
            time.sleep(AGAIN_AFTER_S)
        time.sleep(AGAIN_AFTER_S)  # the decision follows the member table
        lines = shares_of(ask_status(settings_file), node, weight)
    except DaemonUnreachable:
        show_line("its shares are not known, since no daemon responds on this machine")
        return
    for line in lines or ["no service has a server of it"]:
        click.echo(f"  {line}")
