"""Steps for thousands of members do not block the event loop, and have the same results as others."""

import asyncio
import sys
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FrameType

from hypothesis import given, settings
from hypothesis import strategies as st

import rosterd
from rosterd.daemon.manual_states_file import ManualStatesFile, restore_and_keep
from rosterd.model import AdminState, MemberRecord
from rosterd.settings import ServiceSettings
from rosterd.system.event_loop import MAX_AT_ONCE, LongSteps
from rosterd.system.state_writer import StateWriters
from testbed.members import clusters, record
from tests.simulation.direct_socket import directly
from tests.support.loop import SETTINGS, Loop, ScriptedRenderer, blueprint, loop_beside_haproxy
from tests.support.rendering import InProcessRenderer
from tests.unit.idle_clock import run_in_idle_time

DAEMON = str(Path(rosterd.__file__).parent)
BLUEPRINT = blueprint(SETTINGS)
MEMBERS = 2_000


async def runs_apart(steps: LongSteps, number: int = 0) -> bool:
    """Return true if a step runs in another thread."""
    return await steps.run(threading.current_thread, number) is not threading.current_thread()


async def test_steps_run_in_a_thread_until_the_second_change_after_a_large_one() -> None:
    """The next turn does the rest of a large change, and may begin with a change of its own."""
    steps = LongSteps()
    found = [await runs_apart(steps)]
    for changes in MAX_AT_ONCE, MAX_AT_ONCE + 1, 0, 1, 0, 1:
        steps.note(changes)
        found.append(await runs_apart(steps))
    assert found == [False, False, True, True, True, True, False]


async def test_step_for_many_servers_runs_in_a_thread_after_a_small_change() -> None:
    steps = LongSteps()
    steps.note(1)
    assert await runs_apart(steps, MAX_AT_ONCE + 1)


class AlwaysApart(LongSteps):
    """Runs each step in a thread, as for thousands of servers."""

    async def run[T](self, step: Callable[[], T], number: int = 0) -> T:
        """Return what the step returns."""
        return await super().run(step, number + MAX_AT_ONCE + 1)


async def results_of(replies: Sequence[Sequence[MemberRecord]], steps: LongSteps) -> list[object]:
    """Return what a loop decides, and what HAProxy runs, after each reply of the agent."""
    found: list[object] = []
    with TemporaryDirectory() as directory:
        async with loop_beside_haproxy(Path(directory), connect=directly) as other:
            loop = Loop(other.directory, other.haproxy, SETTINGS, BLUEPRINT, connect=directly, steps=steps)
            for reply in replies:
                loop.members(*reply)
                await loop.turns(3)
                report = loop.report()
                found += [report.table, report.decision, report.health, report.running, report.departed]
    return found


@given(st.lists(clusters, min_size=1, max_size=4))
@settings(max_examples=10)
def test_turns_have_the_same_results_with_and_without_threads(replies: list[list[MemberRecord]]) -> None:
    at_once = run_in_idle_time(results_of(replies, LongSteps()))
    assert run_in_idle_time(results_of(replies, AlwaysApart())) == at_once


async def test_manual_states_are_stored_although_a_thread_changes_them(tmp_path):
    async with loop_beside_haproxy(tmp_path) as other:
        loop = Loop(tmp_path, other.haproxy, SETTINGS, BLUEPRINT, steps=AlwaysApart())
        restore_and_keep(loop.parts.manual, ManualStatesFile(tmp_path, loop.writers))
        loop.members(record("web1"), record("web2", "10.0.0.2"))
        await loop.turns(3)
        for act in partial(loop.haproxy.execute, "set server nodes/web1 state maint"), loop.haproxy.restart:
            act()
            await loop.turns(3)
            await loop.writers.retry()
        noted = loop.parts.manual.lasting.stored["nodes", "web1"]
    stored = ManualStatesFile(tmp_path, StateWriters()).read().stored
    assert stored == {("nodes", "web1"): replace(noted, state=AdminState.MAINT, is_pending=False)}


class RendererApart(ScriptedRenderer):
    """Renders in a thread, in place of the process that the daemon uses."""

    async def separated(self, *arguments, **options):
        return await asyncio.to_thread(asyncio.run, InProcessRenderer().separated(*arguments, **options))


class Rounds:
    """Counts the function calls that the daemon's code makes in each round of the event loop, threads excluded."""

    def __init__(self) -> None:
        self.calls = [0]

    def note(self, frame: FrameType, _event: str, _argument: object) -> None:
        """Count a call, or the end of one."""
        self.calls[-1] += frame.f_code.co_filename.startswith(DAEMON)

    async def begin(self) -> None:
        """Begin a round after each one, until cancelled."""
        while True:
            self.calls.append(0)
            await asyncio.sleep(0)


async def test_no_round_of_the_event_loop_processes_all_of_thousands_of_members(tmp_path: Path) -> None:
    """A turn makes hundreds of calls for each member, in pieces between which the event loop is free."""
    async with loop_beside_haproxy(tmp_path) as other:
        limited = SETTINGS.model_copy(update={"services": (ServiceSettings(name="nodes", max_servers=1_000),)})
        loop = Loop(tmp_path, other.haproxy, limited, blueprint(limited), renderer=RendererApart())
        rounds = Rounds()
        counting = asyncio.create_task(rounds.begin())
        sys.setprofile(rounds.note)
        try:
            for status in "alive", "failed", "alive":
                loop.members(*(record(f"web-{n}", f"10.0.{n // 250}.{n % 250}", status) for n in range(MEMBERS)))
                await loop.turns(4)
        finally:
            sys.setprofile(None)
            counting.cancel()
        assert max(rounds.calls) < 10 * MEMBERS
