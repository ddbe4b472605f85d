"""Rendering and `haproxy -c` run during the debounce of a reload."""

import asyncio

import pytest

from rosterd.proxy.validation import VALIDATION_HOLDS_S
from rosterd.system.settling import FileChange
from testbed.members import record
from tests.support.loop import SETTINGS, blueprint, loop_beside_haproxy
from tests.support.waiting import until

DEBOUNCE_S = SETTINGS.reload.debounce_s


@pytest.mark.parametrize(
    ("render_s", "meanwhile", "reloads"),
    [(DEBOUNCE_S, None, 1), (DEBOUNCE_S / 2, None, 0), (DEBOUNCE_S, "join", 0), (DEBOUNCE_S, "edit", 0)],
)
async def test_rendering_counts_unless_another_change_arrives(tmp_path, render_s, meanwhile, reloads):
    async with loop_beside_haproxy(tmp_path) as loop:
        loop.members(record("web-1", "10.0.0.1"))
        await loop.turns(3)
        history = loop.parts.reloads
        reloads_before, texts_before = history.succeeded, loop.renderer.texts
        loop.rollout.propose(blueprint(SETTINGS, "frontend traffic\n    mode http\n"))
        loop.renderer.gate.clear()
        reconcile = asyncio.create_task(loop.parts.reconciler.reconcile())
        await until(lambda: loop.renderer.texts > texts_before)
        loop.now += render_s
        if meanwhile == "join":
            loop.members(record("web-1", "10.0.0.1"), record("web-2", "10.0.0.2"))
        elif meanwhile == "edit":
            loop.edits.note(loop.template_file, FileChange.REPLACED)
        loop.renderer.gate.set()
        await reconcile
        assert history.succeeded - reloads_before == reloads


@pytest.mark.parametrize(
    ("line", "late_s", "checks", "is_applied"),
    [("mode http", 0, 1, True), ("mode http", VALIDATION_HOLDS_S, 2, True), ("bogus", 0, 1, False)],
)
async def test_reload_takes_only_a_recent_check(tmp_path, line, late_s, checks, is_applied):
    async with loop_beside_haproxy(tmp_path) as loop:
        loop.members(record("web-1", "10.0.0.1"))
        await loop.turns(3)
        loop.check.checked.clear()
        loop.rollout.propose(blueprint(SETTINGS, f"frontend traffic\n    {line}\n"))
        await loop.turns(3, 0.4 * DEBOUNCE_S)
        assert len(loop.check.checked) == 1
        assert line not in loop.file.read()
        await loop.turns(1, 0.25 * DEBOUNCE_S + late_s)
        assert len(loop.check.checked) == checks
        assert (line in loop.file.read()) == is_applied
        assert bool(loop.rollout.error) != is_applied
