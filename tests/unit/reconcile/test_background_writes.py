"""The configuration file is updated beside the loop: what continues meanwhile, and what waits. No process is started.

The fake `haproxy -c` waits at its gate, and refuses to run twice at once.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.errors import ProxyBinaryError
from testbed.members import record
from tests.support.loop import SETTINGS, Loop, blueprint, loop_beside_haproxy
from tests.support.waiting import until

MEMBERS = [record(f"web-{number}", f"10.0.0.{number}") for number in range(1, 100)]
PAUSE_S = SETTINGS.reload.file_debounce_s


@pytest.fixture
async def loop(tmp_path: Path) -> AsyncIterator[Loop]:
    """Return a loop with one server and an up-to-date file."""
    async with loop_beside_haproxy(tmp_path) as made:
        made.members(MEMBERS[0])
        await made.turns(3)
        yield made


async def turns(loop: Loop, number: int) -> None:
    """Make turns, without waiting for the file."""
    for _ in range(number):
        loop.now += 0.1
        await loop.parts.reconciler.reconcile()


async def begin_update(loop: Loop) -> None:
    """Let a second member join and the update of the file begin. The update waits for the end of its check."""
    loop.members(*MEMBERS[:2])
    await turns(loop, 4)
    loop.check.gate.clear()
    loop.now += PAUSE_S
    await turns(loop, 1)
    await until(lambda: loop.check.is_under_way)


def names_on_disk(loop: Loop) -> list[str]:
    """Return the names of the servers in the file."""
    lines = loop.haproxy.config.read_text(encoding="utf-8").splitlines()
    return [line.split()[1] for line in lines if line.strip().startswith("server ")]


async def test_change_does_not_wait_for_the_update_of_the_file(loop: Loop) -> None:
    """The file gets the text that was checked, and later changes after the next pause."""
    await begin_update(loop)
    loop.members(*MEMBERS[:3])
    await turns(loop, 4)
    assert loop.haproxy.weights() == {"web-1": 100, "web-2": 100, "web-3": 100}
    assert names_on_disk(loop) == ["web-1"]
    loop.check.gate.set()
    async with asyncio.timeout(60.0):
        await loop.parts.wakeup.wait()
    assert names_on_disk(loop) == ["web-1", "web-2"]
    await turns(loop, 1)
    assert loop.report().config_file_pending
    assert loop.parts.runner.seconds_to_next_pass() <= PAUSE_S
    await loop.turns(1, step_s=PAUSE_S)
    assert names_on_disk(loop) == ["web-1", "web-2", "web-3"]
    await turns(loop, 1)
    assert not loop.report().config_file_pending
    await loop.turns(1)
    assert loop.file.read_good() == loop.haproxy.config.read_text(encoding="utf-8")


async def test_changes_without_a_pause_are_in_the_file_after_the_maximum_delay(loop: Loop) -> None:
    """Neither a change before an update nor one during it delays the file further."""
    began, known = loop.now, 1
    while loop.now < began + 3 * SETTINGS.reload.file_max_delay_s:
        known += 1
        loop.members(*MEMBERS[:known])
        await turns(loop, 4)
        late = known - len(names_on_disk(loop))
        assert late <= SETTINGS.reload.file_max_delay_s + 2, "a member joins each second"
        loop.now += 0.6
        await loop.parts.writer.wait_for_file()
    assert known > 80


async def test_turn_without_haproxy_ends_when_the_file_has_the_newest_text(loop: Loop) -> None:
    """HAProxy may start from the file at any moment."""
    await begin_update(loop)
    await loop.haproxy.stop()
    loop.members(*MEMBERS[:3])
    loop.now += 1.0
    turn = asyncio.create_task(loop.parts.reconciler.reconcile())
    await until(lambda: loop.parts.haproxy.running is None)
    assert names_on_disk(loop) == ["web-1"]
    loop.check.gate.set()
    await turn
    assert names_on_disk(loop) == ["web-1", "web-2", "web-3"]


async def test_reload_waits_for_the_end_of_an_update(loop: Loop) -> None:
    """Both write the file."""
    await begin_update(loop)
    loop.rollout.propose(blueprint(SETTINGS, "frontend traffic\n    mode http\n"))
    await turns(loop, 1)
    loop.now += SETTINGS.reload.debounce_s
    turn = asyncio.create_task(loop.parts.reconciler.reconcile())
    assert loop.parts.reloads.succeeded == 1
    loop.check.gate.set()
    await turn
    assert loop.parts.reloads.succeeded == 2
    assert "frontend traffic" in loop.haproxy.config.read_text(encoding="utf-8")


async def test_reload_that_waits_for_old_workers_does_not_wait_for_an_update(loop: Loop) -> None:
    """It is tried four times a second, perhaps for minutes, and runtime changes must continue."""
    await begin_update(loop)
    loop.haproxy.old_workers = tuple(range(900, 900 + SETTINGS.reload.max_old_workers))
    loop.rollout.propose(blueprint(SETTINGS, "frontend traffic\n    mode http\n"))
    await turns(loop, 1)
    loop.now += SETTINGS.reload.debounce_s
    async with asyncio.timeout(30.0):
        await turns(loop, 1)
    loop.members(*MEMBERS[:3])
    await turns(loop, 4)
    assert loop.check.is_under_way
    assert loop.haproxy.weights() == {"web-1": 100, "web-2": 100, "web-3": 100}
    assert loop.parts.reloads.succeeded == 1


async def test_stop_waits_for_an_update_and_writes_the_newest_text(loop: Loop) -> None:
    await begin_update(loop)
    loop.members(*MEMBERS[:3])
    await turns(loop, 4)
    flush = asyncio.create_task(loop.parts.apply.flush())
    loop.check.gate.set()
    await flush
    assert names_on_disk(loop) == ["web-1", "web-2", "web-3"]


async def test_cancelled_update_leaves_the_old_file_and_no_candidate(loop: Loop) -> None:
    """The daemon has only a few seconds to stop."""
    before = {path.name for path in loop.directory.iterdir()}
    await begin_update(loop)
    assert {path.name for path in loop.directory.iterdir()} > before
    await loop.parts.writer.close()
    assert {path.name for path in loop.directory.iterdir()} == before
    assert names_on_disk(loop) == ["web-1"]


async def test_failed_update_is_retried_after_the_back_off(loop: Loop) -> None:
    """The status has the error meanwhile, and changes continue."""
    await begin_update(loop)
    loop.check.error = ProxyBinaryError("not installed")
    loop.check.gate.set()
    await loop.parts.writer.wait_for_file()
    await turns(loop, 1)
    assert loop.report().action_error == "not installed"
    assert loop.report().config_file_pending
    assert loop.parts.apply.due_at(loop.now) == pytest.approx(loop.now - 0.1 + SETTINGS.reload.backoff_first_s)
    loop.check.error = None
    await loop.turns(1, step_s=SETTINGS.reload.backoff_first_s)
    assert names_on_disk(loop) == ["web-1", "web-2"]
    assert loop.report().action_error == ""


async def test_bug_in_an_update_is_logged_by_the_loop(loop: Loop) -> None:
    """The update is tried again later."""
    await begin_update(loop)
    loop.check.error = ArithmeticError("a bug")
    loop.check.gate.set()
    stop = asyncio.Event()
    with capture_logs() as logs:
        running = asyncio.create_task(loop.parts.runner.run(stop))
        await until(lambda: "reconcile.failed" in [line["event"] for line in logs])
    loop.check.error = None
    stop.set()
    async with asyncio.timeout(60.0):
        await running
    assert names_on_disk(loop) == ["web-1", "web-2"]


async def test_change_that_the_text_does_not_show_leaves_no_write_pending(tmp_path: Path) -> None:
    """The servers that a new daemon has adopted change in this way when the agent lists their members."""
    async with loop_beside_haproxy(tmp_path) as loop:
        for node in ("one", "other"):
            loop.members(record("web-1", node=node))
            await loop.turns(4, PAUSE_S)
        for _ in range(3):
            await loop.turns(1)
            assert not loop.report().config_file_pending
