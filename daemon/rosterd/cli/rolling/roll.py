"""`rosterd roll`: runs a command for each node of a group, while the node is out of the traffic.

Each node, or each few (`at_most`), passes the sequence of `rosterd_node/shared/node_update.py`, with the command as its
update. Rules:

- Nothing is changed unless `_check` passes and no other roll has the nodes. That is all that a dry run does;
  without the daemon, it leaves out the checks that need one.
- The first node that does not come back stops the roll. The nodes behind it are not touched.
- Each service keeps at least `min_servers` good servers, and at least one: else the roll does not begin a node.
- A node whose command or health check fails stays drained. Others that were out with it return.
- Nodes that are worse than the rest are drained again. All watches of a roll share one chance of a false alarm.
- The roll ends only its own drain. A node keeps a state that it had before, or that an operator sets meanwhile.
- Ctrl-C, SIGTERM, and a terminal that goes away stop the roll behind the nodes that it has begun; a second signal
  stops it at once, and these nodes stay as they are.
- Whatever stops the roll, the error says which nodes are done, and how to return the others to service.
"""

import asyncio
import contextlib
import os
import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from math import ceil
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd.api.node_states import too_few_left
from rosterd.cli.cluster import AgentAccess, Cluster, announce_act, cluster_for, node_errors, status_and_members
from rosterd.cli.node_changes import set_state, with_entry_states
from rosterd.cli.rolling.lost_states import LostStates, watching_states
from rosterd.cli.rolling.watch import Watch, watch_in
from rosterd.errors import DaemonUnreachable, NodeError, NodeUnknown, NodeUnmoved, RollStopped, RosterdError
from rosterd.members.validation import parse_member, parse_status
from rosterd.model import AdminState, Member, Status
from rosterd.serf.node_names import Node
from rosterd.serf.roll_lock import refuse_other_roll, roll_lock
from rosterd.serf.rpc import members
from rosterd.serf.state_change import ChangeTimeouts
from rosterd_node.shared import advice
from rosterd_node.shared.node_update import NodeUpdate, WorseError
from rosterd_node.shared.verdicts import INTERVAL_S, WaitError, has_no_service

if TYPE_CHECKING:
    from rosterd.api import schema

PLACE = "{}"
"""Stands for the node's name in the command."""

TIMEOUTS = ChangeTimeouts(agent_s=3.0, nodes_s=10.0)
"""Timeouts of the changes of a node's state."""

_STOPPING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

ReadState = Callable[[], tuple["schema.Status", "schema.Members"]]
"""Returns the daemon's status and members."""


@dataclass(frozen=True, slots=True)
class Roll:
    """A rolling restart of the nodes with the tags `match` whose names come after `after`, `at_most` at a time.

    `wait_s` limits each wait, plus slow start; with `close`, connections that outlast it are closed. `command_s`
    limits the command. `watch_s` limits each watch: 0 for none, None for the default.
    """

    command: tuple[str, ...]
    match: Mapping[str, str]
    after: str
    at_most: int
    wait_s: float
    command_s: float
    close: bool = False
    watch_s: float | None = None

    def groups(self, nodes: Sequence[str]) -> Iterator[tuple[Sequence[str], Sequence[str]]]:
        """Yield, for each batch, the nodes that are done before it and the batch itself."""
        for begin in range(0, len(nodes), self.at_most):
            yield nodes[:begin], nodes[begin : begin + self.at_most]


def roll_over(settings_file: Path | None, roll: Roll, skipped: Sequence[str], *, is_dry_run: bool) -> None:
    """Run the command for each node while it is out of the traffic. Raises a NodeError if the roll stops."""
    cluster = cluster_for(settings_file, skipped)
    read = partial(status_and_members, settings_file)
    with node_errors():
        asyncio.run(dry_run(roll, cluster, read, _show_nodes) if is_dry_run else carry_out(roll, cluster, read))


def _show_nodes(nodes: Sequence[str]) -> None:
    sys.stdout.write("\n".join(nodes) + "\n")
    sys.stdout.flush()


async def dry_run(
    roll: Roll, cluster: Cluster, read_state: ReadState, show_nodes: Callable[[Sequence[str]], None]
) -> None:
    """Show the nodes in their order, and raise what the roll would raise before it changes anything."""
    nodes = tuple(await _nodes(roll, cluster.agent))
    show_nodes(nodes)
    await refuse_other_roll(cluster.agent.address, cluster.agent.auth_key, roll.match)
    try:
        await _check(roll, nodes, cluster, read_state)
    except DaemonUnreachable as error:
        cluster.waiter.show(f"warning: {error}")
        cluster.waiter.show(
            "warning: not checked: whether each service keeps enough servers, and each balancer responds"
        )


async def carry_out(roll: Roll, cluster: Cluster, read_state: ReadState) -> None:
    """Roll over the nodes.

    Raises:
        RollStopped: a node did not return, the daemon or the agent is unreachable, or a signal came; the text names
            the node to continue after.
    """
    agent = cluster.agent
    found = await _nodes(roll, agent)
    nodes = tuple(found)

    def overlaps(match: Mapping[str, str]) -> bool:
        return any(_matches(member, match) for member in found.values())

    async with roll_lock(agent.address, agent.auth_key, roll.match, overlaps, f"process {os.getpid()}") as kept:
        await _check(roll, nodes, cluster, read_state)
        await announce_act(agent, f"roll {len(nodes)} nodes: {' '.join(roll.command)}", "")
        with _stop_signals() as stop:
            for done, group in roll.groups(nodes):
                if stop.is_set():
                    raise RollStopped(_progress("stopped by a signal", done, nodes))
                watch = None if roll.watch_s == 0 else watch_in(cluster, roll.watch_s, ceil(len(nodes) / roll.at_most))
                try:
                    await _restart(roll, group, cluster, read_state, kept, watch)
                except (RosterdError, WaitError) as error:
                    prefix = f"{', '.join(group)}: "
                    raise RollStopped(_progress(prefix + str(error).removeprefix(prefix), done, nodes)) from error
                except asyncio.CancelledError:
                    why = f"stopped by a second signal; {_may_be_drained(group)}"
                    raise RollStopped(_progress(why, done, nodes)) from None


def _matches(member: Member, match: Mapping[str, str]) -> bool:
    return all(member.tags.get(tag) == value for tag, value in match.items())


async def _nodes(roll: Roll, agent: AgentAccess) -> Mapping[str, Member]:
    """Return the nodes of a roll by name, in order. Raises NodeUnknown if no alive node has the tags."""
    records = await members(agent.address, agent.auth_key, agent.lists_file)
    alive = (parse_member(record) for record in records if parse_status(record.status) is Status.ALIVE)
    found = {each.node: each for each in alive if isinstance(each, Member) and _matches(each, roll.match)}
    if not found:
        tags = " ".join(f"{tag}={value}" for tag, value in roll.match.items())
        raise NodeUnknown(f"no alive node has the tags {tags}")
    return {node: found[node] for node in sorted(found) if node > roll.after}


async def _check(roll: Roll, nodes: Sequence[str], cluster: Cluster, read_state: ReadState) -> None:
    """Raise a NodeError for what is known beforehand to stop the roll."""
    for node in nodes:
        if not shutil.which(program := roll.command[0].replace(PLACE, node)):
            raise _refusal([node], [f"the command cannot be run: {program}: no such program"])
    await cluster.joined(nodes, 0)
    status, table = await asyncio.to_thread(read_state)
    for done, group in roll.groups(nodes):
        if problems := too_few_left(status, table, group, done):
            raise _refusal(group, problems)
    await cluster.waiter.known(nodes[:1])


def _refusal(group: Sequence[str], problems: Sequence[str]) -> RollStopped:
    return RollStopped("\n".join([*(f"{', '.join(group)}: {line}" for line in problems), "nothing was changed"]))


def _progress(why: str, done: Sequence[str], nodes: Sequence[str]) -> str:
    go_on = f"; resume with --after {done[-1]}" if done else ""
    return f"{why}\n{len(done)} of {len(nodes)} nodes are done{go_on}"


def _may_be_drained(group: Sequence[str]) -> str:
    return f"{', '.join(group)} may be drained, until `rosterd ready {' '.join(group)}`"


async def _restart(
    roll: Roll, group: Sequence[str], cluster: Cluster, read_state: ReadState, kept: set[str], watch: Watch | None
) -> None:
    """Take these nodes out, run the command for each, and bring back those that no operator has drained (`kept`)."""
    waiter = cluster.waiter
    began_at = time.monotonic()
    await waiter.known(group)
    if problems := too_few_left(*await asyncio.to_thread(read_state), group):
        raise NodeUnmoved("\n".join(problems))
    kept.difference_update(group)
    before = dict(zip(group, await cluster.joined(group, 0), strict=True))
    served = {name for name in group if not has_no_service(waiter.last[name])}
    as_served = zip(group, await with_entry_states(cluster, list(before.values())), strict=True)
    ours = [name for name, node in as_served if node.shows(AdminState.READY, ())]
    batch = _Batch(roll, cluster, before, ours=ours, served=served, kept=kept)
    try:
        await batch.steps.take_out(group, close=roll.close, lenient=True)
    except (RosterdError, WaitError) as error:
        raise NodeUnmoved(f"{error}\n{_may_be_drained(batch.ours)}" if batch.ours else str(error)) from error
    waiter.show(f"{', '.join(group)}: out of the traffic")
    failures = await asyncio.gather(*map(batch.update, group))
    # They return together: one that came back earlier would count among the old servers of the others.
    updated = [name for name, failure in zip(group, failures, strict=True) if not failure]
    if problems := list(filter(None, [*failures, await batch.bring_back(updated, watch, began_at)])):
        raise NodeUnmoved("\n".join(problems))


class _Batch:
    """Nodes that are out at the same time, as they were `before`. Only those that are `served` have health checks."""

    def __init__(
        self,
        roll: Roll,
        cluster: Cluster,
        before: Mapping[str, Node],
        *,
        ours: list[str],
        served: set[str],
        kept: set[str],
    ) -> None:
        self.ours = ours
        """The nodes that the roll drains."""
        self.steps = NodeUpdate(cluster.waiter, self._drain, partial(_end_drain, roll, cluster), roll.wait_s)
        self._roll = roll
        self._cluster = cluster
        self._before = before
        self._served = served
        self._kept = kept
        self._updated_at: list[float] = []

    async def update(self, name: str) -> str:
        """Run the command and wait for a health check; return why that failed."""
        roll = self._roll
        cluster = self._cluster
        try:
            async with watching_states(self._before[name], cluster) as states:
                if failure := await _run(roll, name):
                    stays = f"; it stays drained, until `rosterd ready {name}`"
                    return failure + stays if name in self.ours else failure
                self._updated_at.append(since := time.monotonic())
                (now,) = await cluster.joined([states.before.node], roll.wait_s)
            await _restore_states(states, now, cluster)
            if name in self._served and await _state(name, roll, cluster) != AdminState.MAINT.value:
                await self.steps.check([name], since)
        except (RosterdError, WaitError) as error:
            return f"{error}\n{_may_be_drained([name])}"
        return ""

    async def bring_back(self, names: Sequence[str], watch: Watch | None, began_at: float) -> str:
        """Return the nodes to service, and why that failed."""
        try:
            names = [name for name in names if await self._returns(name)]
            await self.steps.ready([name for name in names if name not in self._served])
            if served := [name for name in names if name in self._served]:
                await self.steps.put_in(served, min(self._updated_at), watch)
        except WorseError as error:
            return f"{error}\ndrained again, until `rosterd ready {' '.join(names)}`"
        except WaitError as error:
            return str(error)
        except RosterdError as error:
            return f"{error}\n{_may_be_drained(names)}"
        for name in names:
            self._cluster.waiter.show(f"{name}: back after {time.monotonic() - began_at:.0f} s")
        return ""

    async def _returns(self, name: str) -> bool:
        state = await _state(name, self._roll, self._cluster)
        stays = name not in self.ours or name in self._kept or state == AdminState.MAINT.value
        if stays and state != AdminState.READY.value:
            self._cluster.waiter.show(f"{name}: keeps its state {state}, until `rosterd ready {name}`")
        return not stays

    async def _drain(self, names: Sequence[str]) -> None:
        await set_state(self._cluster, [name for name in names if name in self.ours], AdminState.DRAIN, TIMEOUTS)


async def _state(name: str, roll: Roll, cluster: Cluster) -> str:
    (node,) = await with_entry_states(cluster, await cluster.joined([name], roll.wait_s))
    return node.state


async def _restore_states(states: LostStates, now: Node, cluster: Cluster) -> None:
    """Give a node the states that it had before the roll, if the command restarted its agent without them."""
    states.see(now)
    for path, state in states.gone_in(now).items():
        if path in states.lost:
            await set_state(cluster, [path], state, TIMEOUTS)
        else:
            remedy = f"if nobody has ended it, run `{advice.rosterd(state.value, path)}`"
            cluster.waiter.show(f"warning: {path} no longer has its state {state.value}: {remedy}")


async def _end_drain(roll: Roll, cluster: Cluster, names: Sequence[str]) -> None:
    """Try until the nodes answer: a member that the command has restarted is listed as alive for some seconds."""
    give_up_at = time.monotonic() + roll.wait_s
    while names:
        try:
            return await set_state(cluster, names, AdminState.READY, TIMEOUTS)
        except NodeError:
            if time.monotonic() + INTERVAL_S > give_up_at:
                raise
        await asyncio.sleep(INTERVAL_S)
    return None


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
    loop = asyncio.get_running_loop()
    task = asyncio.current_task()
    stop = asyncio.Event()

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
