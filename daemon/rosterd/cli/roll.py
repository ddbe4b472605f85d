"""`rosterd roll`: runs a command for each node of a group, while the node is out of the traffic.

For each node, or each few (`at_most`): drain, wait until it is idle, run the command, wait until it is healthy, end the
drain, and wait until it is back. Rules:

- Nothing is changed unless `_check` passes and no other roll has the nodes. That is all that a dry run does;
  without the daemon, it leaves out the checks that need one.
- The first node that does not come back stops the roll. The nodes behind it are not touched.
- Each service keeps at least `min_servers` good servers, and at least one: else the roll does not begin a node.
- A node whose command or health check fails stays drained. Others that were out with it return.
- The roll ends only its own drain. A node keeps a state that it had before, or that an operator sets meanwhile.
- Ctrl-C, SIGTERM, and a terminal that goes away stop the roll behind the nodes that it has begun; a second signal
  stops it at once, and these nodes stay as they are.
- Whatever stops the roll, the error says which nodes are done, and how to return the others to service.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from rosterd.api.node_states import refusals, too_few_left
from rosterd.cli.nodes import INTERVAL_S, AgentAccess, Waiter, announce_act, status_and_members, waiter_for
from rosterd.errors import DaemonUnreachable, NodeError, NodeUnknown, NodeUnmoved, RollStopped, RosterdError
from rosterd.members.validation import parse_member, parse_status
from rosterd.model import AdminState, Member, Status
from rosterd.serf.node_names import Node
from rosterd.serf.roll_lock import refuse_other_roll, roll_lock
from rosterd.serf.rpc import members
from rosterd.serf.state_change import ChangeTimeouts, change_state

PLACE = "{}"
"""Stands for the node's name in the command."""

TIMEOUTS = ChangeTimeouts(agent_s=3.0, nodes_s=10.0)
"""Timeouts of the changes of a node's state."""

_STOPPING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

ReadState = Callable[[], tuple[Mapping[str, Any], Mapping[str, Any]]]
"""Returns the daemon's status and members."""


@dataclass(frozen=True, slots=True)
class Roll:
    """A rolling restart of the nodes with the tags `match` whose names come after `after`, `at_most` at a time.

    `wait_s` limits each wait, plus slow start; with `close`, connections that outlast it are closed. `command_s`
    limits the command.
    """

    command: tuple[str, ...]
    match: Mapping[str, str]
    after: str
    at_most: int
    wait_s: float
    command_s: float
    close: bool = False

    def groups(self, nodes: Sequence[str]) -> Iterator[tuple[Sequence[str], Sequence[str]]]:
        """Yield, for each batch, the nodes that are done before it and the batch itself."""
        for begin in range(0, len(nodes), self.at_most):
            yield nodes[:begin], nodes[begin : begin + self.at_most]


def roll_over(settings_file: Path | None, roll: Roll, skipped: Sequence[str], *, is_dry_run: bool) -> None:
    """Run the command for each node while it is out of the traffic. Raises a NodeError if the roll stops."""
    waiter, read_state = waiter_for(settings_file, skipped), partial(status_and_members, settings_file)
    asyncio.run(dry_run(roll, waiter, read_state, _show_nodes) if is_dry_run else carry_out(roll, waiter, read_state))


def _show_nodes(nodes: Sequence[str]) -> None:
    sys.stdout.write("\n".join(nodes) + "\n")
    sys.stdout.flush()


async def dry_run(
    roll: Roll, waiter: Waiter, read_state: ReadState, show_nodes: Callable[[Sequence[str]], None]
) -> None:
    """Show the nodes in their order, and raise what the roll would raise before it changes anything."""
    nodes = tuple(await _nodes(roll, waiter.agent))
    show_nodes(nodes)
    await refuse_other_roll(waiter.agent.address, waiter.agent.auth_key, roll.match)
    try:
        await _check(roll, nodes, waiter, read_state)
    except DaemonUnreachable as error:
        waiter.show_line(f"warning: {error}")
        waiter.show_line("warning: not checked: whether each service keeps enough servers, and each balancer responds")


async def carry_out(roll: Roll, waiter: Waiter, read_state: ReadState) -> None:
    """Roll over the nodes.

    Raises:
        RollStopped: a node did not return, the daemon or the agent is unreachable, or a signal came; the text names
            the node to continue after.
    """
    agent = waiter.agent
    found = await _nodes(roll, agent)
    nodes = tuple(found)

    def overlaps(match: Mapping[str, str]) -> bool:
        return any(_matches(member, match) for member in found.values())

    async with roll_lock(agent.address, agent.auth_key, roll.match, overlaps, f"process {os.getpid()}") as kept:
        await _check(roll, nodes, waiter, read_state)
        await announce_act(agent, f"roll {len(nodes)} nodes: {' '.join(roll.command)}", "")
        with _stop_signals() as stop:
            for done, group in roll.groups(nodes):
                if stop.is_set():
                    raise RollStopped(_progress("stopped by a signal", done, nodes))
                try:
                    await _restart(roll, group, waiter, read_state, kept)
                except RosterdError as error:
                    prefix = f"{', '.join(group)}: "
                    raise RollStopped(_progress(prefix + str(error).removeprefix(prefix), done, nodes)) from error
                except asyncio.CancelledError:
                    why = f"stopped by a second signal; {_may_be_drained(group)}"
                    raise RollStopped(_progress(why, done, nodes)) from None


def _matches(member: Member, match: Mapping[str, str]) -> bool:
    return all(member.tags.get(tag) == value for tag, value in match.items())


async def _nodes(roll: Roll, agent: AgentAccess) -> Mapping[str, Member]:
    """Return the nodes of a roll by name, in order. Raises NodeUnknown if no alive node has the tags."""
    records = await members(agent.address, agent.auth_key)
    alive = (parse_member(record) for record in records if parse_status(record.status) is Status.ALIVE)
    found = {each.node: each for each in alive if isinstance(each, Member) and _matches(each, roll.match)}
    if not found:
        tags = " ".join(f"{tag}={value}" for tag, value in roll.match.items())
        raise NodeUnknown(f"no alive node has the tags {tags}")
    return {node: found[node] for node in sorted(found) if node > roll.after}


async def _check(roll: Roll, nodes: Sequence[str], waiter: Waiter, read_state: ReadState) -> None:
    """Raise a NodeError for what is known beforehand to stop the roll."""
    for node in nodes:
        if not shutil.which(program := roll.command[0].replace(PLACE, node)):
            raise _refusal([node], [f"the command cannot be run: {program}: no such program"])
    await waiter.joined(nodes, 0)
    status, table = await asyncio.to_thread(read_state)
    for done, group in roll.groups(nodes):
        if problems := too_few_left(status, table, group, done):
            raise _refusal(group, problems)
    await waiter.known(nodes[:1])


def _refusal(group: Sequence[str], problems: Sequence[str]) -> RollStopped:
    return RollStopped("\n".join([*(f"{', '.join(group)}: {line}" for line in problems), "nothing was changed"]))


def _progress(why: str, done: Sequence[str], nodes: Sequence[str]) -> str:
    go_on = f"; resume with --after {done[-1]}" if done else ""
    return f"{why}\n{len(done)} of {len(nodes)} nodes are done{go_on}"


def _may_be_drained(group: Sequence[str]) -> str:
    return f"{', '.join(group)} may be drained, until `rosterd ready {' '.join(group)}`"


async def _restart(roll: Roll, group: Sequence[str], waiter: Waiter, read_state: ReadState, kept: set[str]) -> None:
    """Take these nodes out, run the command for each, and bring back those that no operator has drained (`kept`)."""
    clock = asyncio.get_running_loop().time
    began_at = clock()
    await waiter.known(group)
    if problems := too_few_left(*await asyncio.to_thread(read_state), group):
        raise NodeUnmoved("\n".join(problems))
    kept.difference_update(group)
    before = dict(zip(group, await waiter.joined(group, 0), strict=True))
    ours = [name for name, node in before.items() if node.shows(AdminState.READY, ())]
    served = {name for name in group if waiter.has_service(name)}
    slow_start_s = max(getattr(use, "slow_start_s", 0.0) for name in group for use in waiter.uses[name])

    async def run_and_return(name: str) -> str:
        if failure := await _run(roll, name):
            return f"{failure}; it stays drained, until `rosterd ready {name}`" if name in ours else failure
        ended_at = clock()
        try:
            await _restore_states(before[name], roll, waiter)
            if name in served and await _state(name, roll, waiter) != AdminState.MAINT.value:
                await waiter.back([name], ended_at, roll.wait_s, drained=True)
            state = await _state(name, roll, waiter)
            if name not in ours or name in kept or state == AdminState.MAINT.value:
                waiter.show_line(f"{name}: keeps its state {state}, until `rosterd ready {name}`")
                return ""
            await _end_drain(name, roll, waiter.agent)
        except RosterdError as error:
            return f"{error}\n{_may_be_drained([name])}"
        try:
            await waiter.back([name] if name in served else [], ended_at, roll.wait_s + slow_start_s)
        except RosterdError as error:
            return str(error)
        waiter.show_line(f"{name}: back after {clock() - began_at:.0f} s")
        return ""

    try:
        await _set_state(ours, waiter.agent, AdminState.DRAIN)
        await waiter.idle(group, roll.wait_s, close=roll.close)
    except RosterdError as error:
        raise NodeUnmoved(f"{error}\n{_may_be_drained(ours)}" if ours else str(error)) from error
    waiter.show_line(f"{', '.join(group)}: out of the traffic")
    if failures := list(filter(None, await asyncio.gather(*map(run_and_return, group)))):
        raise NodeUnmoved("\n".join(failures))


async def _state(name: str, roll: Roll, waiter: Waiter) -> str:
    (node,) = await waiter.joined([name], roll.wait_s)
    return node.state


async def _restore_states(before: Node, roll: Roll, waiter: Waiter) -> None:
    """Give a node the states that it had before the roll, if the command restarted its agent without them."""
    (now,) = await waiter.joined([before.node], roll.wait_s)
    if now.name == before.name:
        return
    lost = {f"{now.node}/{key}": state for key, state in before.service_states.items() if key not in now.service_states}
    if now.shows(AdminState.READY, ()):
        lost[now.node] = before.state
    for state in (AdminState.DRAIN, AdminState.MAINT):
        for path in (path for path, word in lost.items() if word == state.value):
            await _set_state([path], waiter.agent, state)


async def _end_drain(name: str, roll: Roll, agent: AgentAccess) -> None:
    """Try until the node answers: a member that the command has restarted is listed as alive for some seconds."""
    clock = asyncio.get_running_loop().time
    give_up_at = clock() + roll.wait_s
    while True:
        try:
            return await _set_state([name], agent, AdminState.READY)
        except NodeError:
            if clock() + INTERVAL_S > give_up_at:
                raise
        await asyncio.sleep(INTERVAL_S)


async def _set_state(names: Sequence[str], agent: AgentAccess, state: AdminState) -> None:
    outcomes = await change_state(agent.address, agent.auth_key, names, state, TIMEOUTS)
    if problems := refusals(outcomes, state):
        raise NodeUnmoved("\n".join(problems))


async def _run(roll: Roll, node: str) -> str:
    """Run the command for a node, and return why that failed; empty if it did not.

    It has a session of its own, so that Ctrl-C does not end it in the middle.
    """
    words = [word.replace(PLACE, node) for word in roll.command]
    try:
        process = await asyncio.create_subprocess_exec(*words, start_new_session=True)
    except OSError as error:
        return f"the command for {node} cannot be run: {words[0]}: {error.strerror}"
    try:
        async with asyncio.timeout(roll.command_s):
            code = await process.wait()
    except TimeoutError:
        return f"the command for {node} did not end within {roll.command_s:g} s"
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    return f"the command for {node} ended with code {code}" if code else ""


@contextlib.contextmanager
def _stop_signals() -> Iterator[asyncio.Event]:
    """Set the event at the first signal that stops, and cancel the task at the second.

    A signal that is ignored stays so: `nohup rosterd roll` outlives its terminal.
    """
    loop, task, stop = asyncio.get_running_loop(), asyncio.current_task(), asyncio.Event()

    def take() -> None:
        if stop.is_set() and task is not None:
            task.cancel()
        stop.set()

    handled = [number for number in _STOPPING if signal.getsignal(number) is not signal.SIG_IGN]
    for number in handled:
        loop.add_signal_handler(number, take)
    try:
        yield stop
    finally:
        for number in handled:
            loop.remove_signal_handler(number)
