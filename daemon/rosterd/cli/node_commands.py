"""The commands that change nodes, by way of Serf: `rosterd drain`, `maint`, `ready` and `roll`.

The daemon only follows.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from rosterd.api.node_states import last_servers, refusals, states_answer
from rosterd.cli.node_use import AgentAccess, Waiter, announce_act
from rosterd.cli.queries import Show, ask_daemon
from rosterd.cli.roll import Roll, carry_out, dry_run
from rosterd.errors import DaemonUnreachable, NodeIsLast, NodeUnknown, NodeUnmoved
from rosterd.escaping import escaped
from rosterd.model import AdminState
from rosterd.serf.node_names import nodes_of
from rosterd.serf.roll_lock import keep_drained
from rosterd.serf.rpc import members
from rosterd.serf.state_change import ChangeTimeouts, NotShown, Shown, change_state
from rosterd.settings import SerfSettings, load


def refuse_last(settings_file: Path | None, names: Sequence[str]) -> None:
    """Raise NodeIsLast if a service would have no server that answers without these nodes.

    Without a daemon here, that is not known: the command works on nodes without one too.
    """
    with contextlib.suppress(DaemonUnreachable):
        if lines := last_servers(*_status_and_members(settings_file), names):
            raise NodeIsLast("\n".join(lines))


def wait_idle(
    settings_file: Path | None, names: Sequence[str], within_s: float, skipped: Sequence[str], *, close: bool
) -> None:
    """Wait until the nodes are idle on every balancer. Raises NodeInUse."""
    asyncio.run(_waiter(settings_file, skipped).idle(names, within_s, close=close))


def ready_and_wait(
    settings_file: Path | None,
    names: Sequence[str],
    within_s: float,
    skipped: Sequence[str],
    set_ready: Callable[[], None],
) -> None:
    """Wait for the nodes to join, call `set_ready`, and wait until they are back. Raises NodeInUse."""
    waiter, began_at = _waiter(settings_file, skipped), time.monotonic()
    asyncio.run(waiter.joined(names, within_s))
    set_ready()
    asyncio.run(waiter.back(names, began_at, began_at + within_s - time.monotonic()))


def roll_over(settings_file: Path | None, roll: Roll, skipped: Sequence[str], *, is_dry_run: bool) -> None:
    """Run the command for each node while it is out of the traffic. Raises a NodeError if the roll stops."""
    waiter, answers = _waiter(settings_file, skipped), partial(_status_and_members, settings_file)
    asyncio.run(dry_run(roll, waiter, answers, _show_nodes) if is_dry_run else carry_out(roll, waiter, answers))


def _status_and_members(settings_file: Path | None) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    return ask_daemon(settings_file, "/v1/status"), ask_daemon(settings_file, "/v1/members")


def _waiter(settings_file: Path | None, skipped: Sequence[str]) -> Waiter:
    return Waiter(_agent(load(settings_file).serf), _show_line, skipped)


def _show_nodes(nodes: Sequence[str]) -> None:
    sys.stdout.write("\n".join(nodes) + "\n")
    sys.stdout.flush()


def _agent(serf: SerfSettings) -> AgentAccess:
    return AgentAccess(serf.host_port, serf.plain_auth_key)


def _show_line(text: str) -> None:
    """Show progress; the terminal may be gone meanwhile."""
    with contextlib.suppress(OSError):
        sys.stderr.write(f"{escaped(text)}\n")
        sys.stderr.flush()


def note_act(settings_file: Path | None, act: str, reason: str) -> None:
    """Have every balancer log what the operator has done, and why."""
    asyncio.run(announce_act(_agent(load(settings_file).serf), act, reason))


def set_state(
    settings_file: Path | None, names: Sequence[str], word: str, within_s: float, show: Show, reason: str = ""
) -> None:
    """Make nodes set their tag `state` to `word`, and wait until the cluster shows it.

    Every balancer logs it, with the `reason`.

    Raises:
        NodeUnknown: no alive node has one of the names, or several have it; no node was changed.
        NodeUnmoved: at least one node does not have the state; the others have it.
    """
    serf, state = load(settings_file).serf, AdminState(word)
    agent, timeouts = _agent(serf), ChangeTimeouts(serf.request_timeout_s, within_s)
    outcomes = asyncio.run(change_state(agent.address, agent.auth_key, names, state, timeouts))
    asyncio.run(announce_act(agent, f"{word} {' '.join(names)}", reason))
    show(states_answer(outcomes, state))
    whole = [each for each in outcomes if not each.node.services and not isinstance(each, NotShown)]
    if state is AdminState.DRAIN:
        asyncio.run(_keep_drained(agent, [each.node.node for each in whole if not isinstance(each, Shown)]))
    for node in (each.node for each in whole if state is AdminState.READY):
        for service, other in node.service_states.items():
            if other != state.value:
                _show_line(
                    f"{node.node}/{service} keeps its state {other}, until `rosterd ready {node.node}/{service}`"
                )
    if problems := refusals(outcomes, state):
        raise NodeUnmoved("\n".join(problems))


async def _keep_drained(agent: AgentAccess, nodes: Sequence[str]) -> None:
    await asyncio.gather(*(keep_drained(agent.address, agent.auth_key, node) for node in nodes))


def refuse_unknown_services(settings_file: Path | None, names: Sequence[str]) -> None:
    """Raise NodeUnknown for a service that the daemon here does not have; without a daemon, that is not known.

    A service for which some node has a state is accepted, so that the state can be ended after the service has.
    """
    services = {service for name in names for service in name.split("/")[1:]}
    if not services:
        return
    with contextlib.suppress(DaemonUnreachable):
        known = [service["name"] for service in ask_daemon(settings_file, "/v1/status?limit=1")["services"]]
        agent = _agent(load(settings_file).serf)
        nodes = nodes_of(asyncio.run(members(agent.address, agent.auth_key)))
        if unknown := sorted(services.difference(known, *(node.service_states for node in nodes))):
            raise NodeUnknown(f"there is no service {', '.join(map(repr, unknown))}; there are: {', '.join(known)}")
