"""What the executor does about a difference, with a fake HAProxy that each test scripts. No process is started."""

import os
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from structlog.typing import EventDict

from rosterd.config.editing.last_good import read_good_template
from rosterd.errors import TemplateError
from rosterd.model import AdminState, Reload, Runtime
from rosterd.reconcile.observe.silence import GONE_AFTER_S, UNRESPONSIVE_AFTER_S
from testbed.members import record
from tests.support.haproxy_fake import Mood
from tests.support.loop import SETTINGS, TEMPLATE, Loop, blueprint, loop_beside_haproxy

BOTH = record("web-1"), record("web-2", "10.0.0.2")
EDITED = blueprint(SETTINGS, "frontend traffic\n    mode http\n")
LEAVES_OUT_WEB_2 = TEMPLATE.replace("in service.servers %}", "in service.servers if server.name != 'web-2' %}")


@pytest.fixture
async def loop(tmp_path: Path) -> AsyncIterator[Loop]:
    """Return a loop that has converged, with one member."""
    async with loop_beside_haproxy(tmp_path) as made:
        made.members(record("web-1"))
        await made.turns(3)
        yield made


def named(logs: list[EventDict], event: str) -> list[EventDict]:
    """Return the log events with this name."""
    return [line for line in logs if line["event"] == event]


async def test_proven_template_is_kept_for_a_daemon_that_starts_with_a_broken_one(loop: Loop) -> None:
    """An edit replaces the kept template once HAProxy runs the edit."""
    kept = [read_good_template(loop.directory)]
    loop.rollout.propose(EDITED)
    await loop.turns(1)
    kept.append(read_good_template(loop.directory))
    await loop.turns(2, step_s=1.0)
    kept.append(read_good_template(loop.directory))
    assert kept == [loop.blueprint.template, loop.blueprint.template, EDITED.template]


async def test_loop_does_not_wait_for_the_disk(loop: Loop, monkeypatch: pytest.MonkeyPatch) -> None:
    """Files are flushed in a thread, also for failed edits, because health checks, page and watchdog may not wait."""
    flush, threads = os.fsync, set[threading.Thread]()

    def note(descriptor: int) -> None:
        threads.add(threading.current_thread())
        flush(descriptor)

    monkeypatch.setattr(os, "fsync", note)
    loop.rollout.propose(EDITED)
    await loop.turns(3, step_s=1.0)
    assert loop.rollout.last_good == EDITED
    loop.check.misses = True
    loop.rollout.propose(blueprint(SETTINGS, "bogus\n"))
    with capture_logs() as logs:
        await loop.turns(3, step_s=1.0)
    assert named(logs, "config_file.restored")
    assert loop.haproxy.config.with_name(f"{loop.haproxy.config.name}.rejected").exists()
    assert threads
    assert threading.current_thread() not in threads


async def test_reload_without_effect_rejects_the_candidate_and_restores_the_last_good(loop: Loop) -> None:
    """The new worker lacks a server of its file. HAProxy returns to the last good text without a debounce."""
    loop.rollout.propose(EDITED)
    loop.haproxy.leaves_out = frozenset({"web-1"})
    with capture_logs() as logs:
        await loop.turns(2, step_s=1.0)
    (rejected,) = named(logs, "config.candidate_rejected")
    assert rejected["error"].startswith("HAProxy reloaded, but it still differs: nodes/web-1 at 10.0.0.1 port 3000")
    states = [loop.rollout.goes_back]
    loop.haproxy.leaves_out = frozenset()
    before = loop.parts.reloads.succeeded
    await loop.turns(1)
    plan = loop.report().planned.plan
    assert isinstance(plan, Reload)
    assert [reason.detail for reason in plan.reasons] == ["back to the last good settings and template"]
    assert loop.parts.reloads.succeeded == before + 1
    assert [*states, loop.rollout.goes_back] == [True, False]
    assert "frontend traffic" not in loop.haproxy.config.read_text()


async def test_difference_that_remains_after_a_reload_is_no_reason_for_another_reload(tmp_path: Path) -> None:
    """Reloads would never end otherwise. The text counts as loaded, but its revision is not proven."""
    by_reload = SETTINGS.model_copy(update={"proxy": SETTINGS.proxy.model_copy(update={"apply_mode": "reload"})})
    async with loop_beside_haproxy(tmp_path, by_reload) as loop:
        loop.haproxy.leaves_out = frozenset({"web-1"})
        loop.members(record("web-1"))
        with capture_logs() as logs:
            await loop.turns(12, step_s=61.0)
        assert len(named(logs, "reload.failed")) == 1
        assert len(named(logs, "text.not_applied")) == 1
        assert loop.rollout.last_good is None
        assert loop.file.read_good() == loop.file.read()
        assert loop.report().planned.ineffective != ()


async def test_candidate_is_rejected_if_the_new_worker_does_not_answer(loop: Loop) -> None:
    """HAProxy reported the reload itself as a success."""
    loop.rollout.propose(EDITED)
    await loop.turns(1)
    loop.tick_s = 0.5
    loop.haproxy.next_worker_mood = Mood.GARBLED
    with capture_logs() as logs:
        await loop.turns(1, step_s=1.0)
    (rejected,) = named(logs, "config.candidate_rejected")
    assert rejected["error"] == "HAProxy reloaded, but it does not answer on its runtime socket"
    assert loop.rollout.in_force(loop.now) == loop.blueprint


async def test_runtime_socket_without_its_file_is_restored_by_two_reloads(loop: Loop) -> None:
    """A new worker inherits the listener of the deleted file, so the first reload closes the listener."""
    loop.haproxy.runtime_socket.unlink()
    await loop.turns(1)
    assert loop.parts.haproxy.running is None
    assert loop.parts.observer.relayed is not None
    with capture_logs() as logs:
        await loop.turns(2, step_s=GONE_AFTER_S)
    (reloaded,) = named(logs, "proxy.reloaded")
    assert reloaded["reasons"] == [
        "HAProxy runs, but there is nothing at proxy.runtime_socket: it is made anew",
    ]
    assert [f"{SETTINGS.proxy.runtime_socket}" in text for text in loop.check.checked[-2:]] == [False, False]
    assert loop.parts.haproxy.running is not None


async def test_haproxy_is_not_reloaded_while_its_first_worker_starts(loop: Loop) -> None:
    """Its master answers before its worker listens. A reload then would replace the servers of its file."""
    await loop.haproxy.stop()
    await loop.turns(3, step_s=UNRESPONSIVE_AFTER_S)
    await loop.haproxy.start()
    loop.haproxy.runtime_socket.unlink()
    reloads = loop.parts.reloads.succeeded
    await loop.turns(4, step_s=0.9 * GONE_AFTER_S / 4)
    assert loop.parts.reloads.succeeded == reloads
    await loop.turns(2, step_s=GONE_AFTER_S)
    assert loop.parts.reloads.succeeded == reloads + 1


async def test_worker_that_hangs_is_replaced(loop: Loop) -> None:
    """Its master answers, and a reload starts a worker that answers too."""
    loop.haproxy.worker_mood = Mood.GARBLED
    await loop.turns(1)
    assert loop.parts.observer.silence.reason == ""
    with capture_logs() as logs:
        await loop.turns(2, step_s=UNRESPONSIVE_AFTER_S)
    (reloaded,) = named(logs, "proxy.reloaded")
    assert reloaded["reasons"] == ["HAProxy runs, but it does not answer on proxy.runtime_socket"]


async def test_change_by_another_client_is_logged_as_drift_and_corrected(loop: Loop) -> None:
    """The daemon has not made the change, and the desired state is the same."""
    loop.haproxy.execute("set server nodes/web-1 weight 7")
    with capture_logs() as logs:
        await loop.turns(1)
    (drifted,) = named(logs, "proxy.drifted")
    assert drifted["commands"] == ["set server nodes/web-1 weight 100"]
    with capture_logs() as logs:
        await loop.turns(2)
    assert named(logs, "proxy.drifted") == []
    running = loop.parts.haproxy.running
    assert running is not None
    assert running.backends["nodes"]["web-1"].weight == 100


async def test_runtime_api_that_fails_twice_is_replaced_by_a_reload(loop: Loop) -> None:
    """The commands themselves may be the cause."""
    loop.members(*BOTH)
    loop.haproxy.worker_mood = Mood.REFUSES_COMMANDS
    with capture_logs() as logs:
        await loop.turns(2)
    assert [line["effect"] for line in named(logs, "runtime.failed")] == [
        "the daemon reads again what HAProxy runs",
        "HAProxy is reloaded instead",
    ]
    assert loop.parts.runtime_updater.prefers_reload
    await loop.turns(3, step_s=1.0)
    assert loop.parts.reloads.succeeded == 2
    assert not loop.parts.runtime_updater.prefers_reload


async def test_candidate_without_a_line_for_a_member_is_rejected(loop: Loop) -> None:
    """The last good template may leave out a member on purpose, but an edit that begins to do so is a mistake."""
    loop.members(*BOTH)
    await loop.turns(3)
    candidate = blueprint(SETTINGS, template=LEAVES_OUT_WEB_2)
    loop.rollout.propose(candidate)
    await loop.turns(1)
    assert "the text has no line for nodes/web-2" in loop.report().revision_error
    assert loop.rollout.in_force(loop.now) == loop.blueprint


async def test_manual_state_is_kept_after_a_reload(loop: Loop) -> None:
    """The file of the new worker cannot contain a drain, so the daemon sets it again by a command."""
    loop.members(*BOTH)
    await loop.turns(4)
    loop.haproxy.execute("set server nodes/web-2 state drain")
    with capture_logs() as logs:
        await loop.turns(1)
    assert [line["server"] for line in named(logs, "server.manual_state_set")] == ["web-2"]
    loop.rollout.propose(EDITED)
    with capture_logs() as logs:
        await loop.turns(4, step_s=1.0)
    assert len(named(logs, "proxy.reloaded")) == 1
    assert named(logs, "server.manual_state_cleared") == []
    running = loop.parts.haproxy.running
    assert running is not None
    assert running.backends["nodes"]["web-2"].state is AdminState.DRAIN


async def test_manual_state_that_a_reload_ends_is_logged(tmp_path: Path) -> None:
    by_reload = SETTINGS.model_copy(update={"proxy": SETTINGS.proxy.model_copy(update={"apply_mode": "reload"})})
    async with loop_beside_haproxy(tmp_path, by_reload) as loop:
        loop.members(*BOTH)
        await loop.turns(4, step_s=1.0)
        loop.haproxy.execute("set server nodes/web-2 state drain")
        with capture_logs() as logs:
            await loop.turns(1)
            loop.members(*BOTH, record("web-3", "10.0.0.3"))
            await loop.turns(6, step_s=1.0)
        assert [line["server"] for line in named(logs, "server.manual_state_cleared")] == ["web-2"]


async def test_daemon_that_starts_beside_a_running_haproxy_changes_nothing(loop: Loop) -> None:
    """It finds the text that HAProxy runs on disk by its digest."""
    after = Loop(loop.directory, loop.haproxy, loop.settings, loop.blueprint)
    after.members(record("web-1"))
    with capture_logs() as logs:
        await after.turns(3)
    assert named(logs, "proxy.reloaded") == named(logs, "servers.changed") == []
    assert [line["servers"] for line in named(logs, "servers.adopted")] == [1]
    assert after.report().complete
    after.members(*BOTH)
    await after.turns(1)
    assert isinstance(after.report().planned.plan, Runtime)


async def test_template_that_takes_too_long_is_not_rendered_in_each_turn(loop: Loop) -> None:
    """The same servers are rendered again after a while."""
    loop.members(*BOTH)
    loop.renderer.error = TemplateError("takes too long")
    rendered = []
    for step_s in (0.1, 0.1, 6.0):
        before = loop.renderer.texts
        await loop.turns(1, step_s=step_s)
        rendered.append(loop.renderer.texts - before)
    assert rendered == [1, 0, 1]
