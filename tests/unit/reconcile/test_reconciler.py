"""The turns of the loop: what HAProxy and the file get, and what is retried. No process is started."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.errors import ConfigRefused, SerfUnreachable
from rosterd.model import AdminState, Reload, Runtime, Snapshot
from testbed.members import record
from tests.support.haproxy_fake import Mood
from tests.support.loop import SETTINGS, Loop, blueprint, loop_beside_haproxy
from tests.support.waiting import until

DEPENDS_ON_SERVERS = "backend by_hand\n    fullconn {{ services[0].servers | length + 1 }}\n"
FAILS_WITH_WEB_9 = "{% for server in services[0].servers if server.name == 'web-9' %}{{ absent }}{% endfor %}\n"


@pytest.fixture
async def loop(tmp_path: Path) -> AsyncIterator[Loop]:
    """Return a loop beside an HAProxy with an empty configuration, and an agent that reports one member."""
    async with loop_beside_haproxy(tmp_path, SETTINGS) as made:
        made.members(record("web-1"))
        yield made


def served(loop: Loop) -> dict[str, int]:
    """Return the servers that HAProxy has, with their weights."""
    running = loop.parts.haproxy.running
    assert running is not None
    return {name: server.weight for name, server in running.backends.get("nodes", {}).items()}


async def test_first_complete_state_is_reloaded_without_a_debounce(loop: Loop) -> None:
    await loop.turns(1)
    assert loop.parts.reloads.succeeded == 1
    await loop.turns(1)
    assert loop.report().complete
    assert "server web-1 10.0.0.1:3000" in loop.haproxy.config.read_text()
    assert loop.rollout.last_good == loop.blueprint
    assert loop.file.read_good() == loop.haproxy.config.read_text()


async def test_reload_is_recorded_with_its_reasons_and_the_time_of_the_file(loop: Loop) -> None:
    await loop.turns(1)
    last = loop.parts.reloads.last
    assert last is not None
    assert (last.at, last.error) == (loop.now, "")
    assert last.reasons[0].startswith("template or settings: unknown to ")
    assert loop.parts.writer.generation == loop.parts.decisions.generation


async def test_nothing_is_decided_before_the_agent_has_answered(tmp_path: Path) -> None:
    """An existing file stays as it is until then, for a bounded time."""
    async with loop_beside_haproxy(tmp_path, SETTINGS) as loop:
        await loop.turns(3)
        assert loop.parts.decisions.decision is None
        assert loop.haproxy.config.read_text() == ""


async def test_join_adds_a_server_without_a_reload(loop: Loop) -> None:
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await loop.turns(1)
    assert isinstance(loop.report().planned.plan, Runtime)
    assert served(loop)["web-2"] == 100
    assert loop.parts.writer.is_write_pending
    async with asyncio.timeout(30.0):
        await loop.parts.wakeup.wait()  # the next step needs no further reason
    await loop.turns(2)
    assert served(loop)["web-2"] == 100
    assert loop.parts.reloads.succeeded == 1, "no reload but the first"


async def test_members_that_join_while_a_pass_renders_are_added_by_that_pass(loop: Loop) -> None:
    await loop.turns(3)
    members, texts = [record(f"web-{number}", f"10.0.0.{number}") for number in (1, 2, 3)], loop.renderer.texts
    loop.members(*members[:2])
    loop.renderer.gate.clear()
    turn = asyncio.create_task(loop.turns(1))
    await until(lambda: loop.renderer.texts > texts)
    loop.members(*members)
    loop.renderer.gate.set()
    await turn
    assert served(loop).keys() == {"web-1", "web-2", "web-3"}


async def test_first_failed_check_is_noticed_before_the_server_goes_down(tmp_path: Path) -> None:
    """With `panic_ratio`, other servers may fail at once. A server goes down after `fall` checks, 0.1 s apart."""
    longest_s = []
    for panic_ratio in (0.0, 0.5):
        service = SETTINGS.services[0].model_copy(update={"panic_ratio": panic_ratio})
        proxy = SETTINGS.proxy.model_copy(update={"observe_interval_s": 1.0})
        settings = SETTINGS.model_copy(update={"services": (service,), "proxy": proxy})
        (folder := tmp_path / f"{panic_ratio}").mkdir()
        async with loop_beside_haproxy(folder, settings) as loop:
            loop.members(record("web-1", "10.0.0.1"))
            await loop.turns(8, step_s=5.0)
            pauses_s = []
            for _ in range(10):
                await loop.turns(1, step_s=0.7)
                pauses_s.append(loop.parts.runner.seconds_to_next_pass())
            longest_s.append(max(pauses_s))
    assert longest_s[1] < 0.21 < longest_s[0]


async def test_first_failed_check_is_noticed_as_early_on_a_busy_machine(tmp_path: Path) -> None:
    """If a look at a few servers takes long, the processor is busy. That is no reason to read HAProxy less often."""
    services = tuple(each.model_copy(update={"panic_ratio": 0.5}) for each in SETTINGS.services)
    async with loop_beside_haproxy(tmp_path, SETTINGS.model_copy(update={"services": services})) as loop:
        loop.members(record("web-1", "10.0.0.1"))
        await loop.turns(8, step_s=5.0)
        loop.tick_s = 0.02
        for _ in range(10):
            await loop.turns(1, step_s=0.7)
            assert loop.parts.runner.seconds_to_next_pass() <= 0.2


async def test_server_with_too_many_checks_needs_a_reload_with_a_longer_interval(tmp_path: Path) -> None:
    """The interval is shortened again only when a quarter of the checks is to spare."""
    few = SETTINGS.model_copy(update={"proxy": SETTINGS.proxy.model_copy(update={"max_checks_per_s": 1})})
    addition = "    fullconn {{ services[0].check.interval_s | int }}\n"
    async with loop_beside_haproxy(tmp_path, few, addition=addition) as loop:
        members = [record(f"web-{number}", f"10.0.0.{number}") for number in range(1, 4)]
        loop.members(*members[:1])
        await loop.turns(3)
        assert loop.report().check_interval_factors == {}
        loop.members(*members)
        with capture_logs() as logs:
            await loop.turns(3, step_s=5.0)
        (changed,) = [line for line in logs if line["event"] == "service.check_interval_changed"]
        assert (changed["was_s"], changed["interval_s"], changed["servers"]) == (2.0, 4.0, 3)
        assert loop.report().check_interval_factors == {"nodes": 2}
        assert "fullconn 4\n" in loop.haproxy.config.read_text()
        assert loop.parts.reloads.succeeded == 2
        loop.members(*members[:2])
        await loop.turns(6, step_s=5.0)
        assert loop.report().check_interval_factors == {"nodes": 2}
        assert loop.parts.reloads.succeeded == 2


async def test_restarted_daemon_keeps_the_check_intervals_of_the_file(tmp_path: Path) -> None:
    """The longer interval was set for a third server, which has left."""
    few = SETTINGS.model_copy(update={"proxy": SETTINGS.proxy.model_copy(update={"max_checks_per_s": 1})})
    addition = "    fullconn {{ services[0].check.interval_s | int }}\n"
    members = [record(f"web-{number}", f"10.0.0.{number}") for number in range(1, 4)]
    async with loop_beside_haproxy(tmp_path, few, addition=addition) as loop:
        for present in members[:2], members, members[:2]:
            loop.members(*present)
            await loop.turns(6, step_s=5.0)
        assert loop.report().check_interval_factors == {"nodes": 2}
        again = Loop(tmp_path, loop.haproxy, few, blueprint(few, addition))
        again.members(*members[:2])
        await again.turns(3)
        assert again.report().check_interval_factors == {"nodes": 2}
        assert again.parts.reloads.succeeded == 0


async def test_state_of_a_server_outside_the_services_is_not_manual(loop: Loop) -> None:
    """Such a server is `disabled` by its own line."""
    await loop.turns(3)
    running = loop.parts.haproxy.running
    assert running is not None
    disabled = replace(running.backends["nodes"]["web-1"], state=AdminState.MAINT)
    await loop.parts.observer.record(
        replace(running, backends={**running.backends, "mail": {"mx1": disabled}}), loop.clock()
    )
    assert loop.parts.manual.current == {}
    await loop.parts.observer.record(replace(running, backends={"nodes": {"web-1": disabled}}), loop.clock())
    assert loop.parts.manual.current == {("nodes", "web-1"): AdminState.MAINT}


async def test_manual_state_ends_with_its_worker_where_only_reloads_are_used(tmp_path: Path) -> None:
    """No file can contain it, and the runtime API is not used."""
    by_reload = SETTINGS.model_copy(update={"proxy": SETTINGS.proxy.model_copy(update={"apply_mode": "reload"})})
    async with loop_beside_haproxy(tmp_path, by_reload) as loop:
        loop.members(record("web-1"))
        await loop.turns(3)
        running = loop.parts.haproxy.running
        assert running is not None
        disabled = replace(running.backends["nodes"]["web-1"], state=AdminState.MAINT)
        await loop.parts.observer.record(replace(running, backends={"nodes": {"web-1": disabled}}), loop.clock())
        await loop.parts.observer.record(replace(running, pid=running.pid + 1), loop.clock())
        assert loop.parts.manual._worker.all == {("nodes", "web-1"): AdminState.MAINT}
        await loop.turns(2)
        assert loop.parts.manual._worker.all == {}


async def test_new_worker_gets_the_manual_state_of_a_server_that_a_refused_edit_left_out(loop: Loop) -> None:
    """The edit is refused before HAProxy runs anything of it."""
    loop.members(record("web-1"), record("web-2", "10.0.0.2", team="a"))
    await loop.turns(6)
    loop.haproxy.execute("set server nodes/web-1 state drain")
    await loop.turns(1)
    manual = {("nodes", "web-1"): AdminState.DRAIN}
    assert loop.parts.manual.current == manual
    service = SETTINGS.services[0].model_copy(update={"match": {"team": "a"}})
    loop.rollout.propose(blueprint(SETTINGS.model_copy(update={"services": (service,)})))
    loop.check.error = ConfigRefused("unknown keyword")
    loop.haproxy.restart()
    await loop.turns(1)
    assert "(unknown keyword)" in loop.rollout.error
    loop.check.error = None
    await loop.turns(2)
    assert loop.parts.manual._worker.shown == manual


async def test_report_shows_if_gossip_is_encrypted(loop: Loop) -> None:
    """Status and page warn if it is not encrypted and no network is configured."""
    assert loop.report().encrypted is None
    loop.parts.agent_listener.snapshot_read(Snapshot(records=(record("web-1"),), health_score=0, encrypted=True))
    assert loop.report().encrypted is True


async def test_server_of_a_member_that_leaves_is_removed(loop: Loop) -> None:
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2", "left"))
    await loop.turns(4)
    assert "web-2" not in served(loop)


async def test_file_is_updated_once_changes_pause(loop: Loop) -> None:
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await loop.turns(3)
    assert loop.parts.writer.is_write_pending
    assert loop.report().config_file_pending
    assert "web-2" not in loop.haproxy.config.read_text()
    await loop.turns(1, step_s=5.0)
    assert "web-2" in loop.haproxy.config.read_text()
    assert not loop.parts.writer.is_write_pending


async def test_refused_command_is_a_reason_to_reload(loop: Loop) -> None:
    """The refusal is kept, so that the same worker does not get the command again."""
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    loop.haproxy.refuse("add server", "No such backend.")
    with capture_logs() as logs:
        await loop.turns(2)
    assert [line["error"] for line in logs if line["event"] == "runtime.command_rejected"] == ["No such backend."]
    plan = loop.report().planned.plan
    assert isinstance(plan, Reload)
    assert [reason.detail for reason in plan.reasons] == ["nodes/web-2: HAProxy refused: No such backend."]
    loop.haproxy.refuse("add server", "")
    await loop.turns(1, step_s=1.0)
    assert loop.parts.reloads.succeeded == 2
    assert "web-2" in loop.haproxy.config.read_text()


async def test_reload_for_an_edit_is_debounced(loop: Loop) -> None:
    await loop.turns(3)
    edited = blueprint(SETTINGS, "# a comment\nfrontend traffic\n    mode http\n")
    loop.rollout.propose(edited)
    await loop.turns(1)
    assert loop.parts.apply.due_at(loop.now) == pytest.approx(loop.now + 1.0)
    assert loop.parts.runner.seconds_to_next_pass() <= 1.0
    await loop.turns(1, step_s=1.0)
    assert loop.parts.reloads.succeeded == 2
    assert loop.rollout.last_good == edited


async def test_refused_edit_is_rejected_and_the_last_good_one_stays_in_force(loop: Loop) -> None:
    await loop.turns(3)
    before = loop.haproxy.config.read_text()
    loop.rollout.propose(blueprint(SETTINGS, "frontend traffic\n    bogus\n"))
    with capture_logs() as logs:
        await loop.turns(2, step_s=1.0)
    (rejected,) = [line for line in logs if line["event"] == "config.candidate_rejected"]
    assert "(unknown keyword)" in rejected["error"]
    last = loop.report().last_reload
    assert last is not None
    assert "(unknown keyword)" in last.error
    assert loop.haproxy.config.read_text() == before
    assert loop.rollout.in_force(loop.now) == loop.blueprint
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await loop.turns(3)
    assert served(loop)["web-2"] == 100


async def test_new_member_is_served_by_the_proven_blueprint_while_a_candidate_waits(loop: Loop) -> None:
    await loop.turns(3)
    loop.rollout.propose(blueprint(SETTINGS, "frontend traffic\n    mode http\n"))
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await loop.turns(3, step_s=0.1)
    assert loop.parts.reloads.succeeded == 1
    assert served(loop)["web-2"] == 100


async def test_edit_with_which_haproxy_ends_repeatedly_is_withdrawn(loop: Loop) -> None:
    """HAProxy's supervisor starts it from the same file each time."""
    await loop.turns(3)
    before = loop.haproxy.config.read_text()
    edited = blueprint(SETTINGS, "frontend traffic\n    mode http\n")
    loop.rollout.propose(edited)
    await loop.turns(2, step_s=1.0)
    assert loop.rollout.last_good == edited
    await loop.haproxy.stop()
    await loop.turns(2, step_s=0.2)
    assert loop.rollout.last_good == edited, "an operator may restart HAProxy"
    await loop.haproxy.start()
    await loop.turns(1, step_s=0.2)
    await loop.haproxy.stop()
    with capture_logs() as logs:
        await loop.turns(1, step_s=0.2)
    (rejected,) = [line for line in logs if line["event"] == "config.candidate_rejected"]
    assert "ended 2 times with this edit" in rejected["error"]
    assert loop.haproxy.config.read_text() == before
    await loop.haproxy.start()
    await loop.turns(3, step_s=1.0)
    assert loop.rollout.last_good == loop.blueprint
    assert loop.file.read_good() == before
    assert "ended 2 times with this edit" in loop.report().revision_error


async def test_file_is_kept_up_to_date_while_haproxy_is_away(loop: Loop) -> None:
    """HAProxy may start from the file at any moment."""
    await loop.turns(3)
    await loop.haproxy.stop()
    with capture_logs() as logs:
        await loop.turns(2, step_s=1.0)
    assert "proxy.lost" in [line["event"] for line in logs]
    assert loop.parts.haproxy.running is None
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await loop.turns(1)
    assert "web-2" in loop.haproxy.config.read_text()
    assert loop.report().proxy_error != ""


async def test_haproxy_is_read_again_after_a_garbled_answer(loop: Loop) -> None:
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await loop.turns(1)
    loop.haproxy.mood = Mood.GARBLED
    await loop.turns(1, step_s=1.0)
    assert loop.parts.haproxy.running is None
    loop.haproxy.mood = Mood.WELL
    await loop.turns(3, step_s=1.0)
    assert served(loop)["web-2"] == 100


async def test_stale_members_stay_in_service(loop: Loop) -> None:
    await loop.turns(3)
    loop.parts.agent_listener.agent_lost(SerfUnreachable("no answer"))
    with capture_logs() as logs:
        await loop.turns(1, step_s=SETTINGS.policy.stale_after_s + 1.0)
    assert "members.went_stale" in [line["event"] for line in logs]
    assert served(loop) == {"web-1": 100} or "web-1" in loop.haproxy.config.read_text()
    assert loop.report().is_stale


async def test_candidate_that_fails_with_the_present_members_is_rejected(loop: Loop) -> None:
    """Samples do not show the error, because the template is valid without this member."""
    await loop.turns(3)
    loop.members(record("web-1"), record("web-9", "10.0.0.9"))
    await loop.turns(3)
    loop.rollout.propose(blueprint(SETTINGS, FAILS_WITH_WEB_9))
    with capture_logs() as logs:
        await loop.turns(1)
    (rejected,) = [line for line in logs if line["event"] == "config.candidate_rejected"]
    assert "haproxy.cfg.j2:10: this line cannot be rendered" in rejected["error"]
    assert loop.rollout.in_force(loop.now) == loop.blueprint
    assert loop.report().revision_error == rejected["error"]


async def test_return_of_haproxy_ends_the_back_off(loop: Loop) -> None:
    await loop.turns(3)
    loop.parts.retries.back_off_both()
    await loop.haproxy.stop()
    await loop.turns(1)
    await loop.haproxy.start()
    await loop.turns(1, step_s=SETTINGS.reload.backoff_first_s / 2)
    loop.parts.debounced.request(loop.parts.decisions.outcome.desired, at_once=True)
    assert loop.parts.apply.due_at(loop.now) == loop.now


async def test_text_that_haproxy_does_not_run_is_not_kept_as_good(tmp_path: Path) -> None:
    """With `reload.on_text = "warn"` the difference is only logged."""
    warning = SETTINGS.model_copy(update={"reload": SETTINGS.reload.model_copy(update={"on_text": "warn"})})
    async with loop_beside_haproxy(tmp_path, warning, addition=DEPENDS_ON_SERVERS) as loop:
        loop.members(record("web-1"))
        await loop.turns(3)
        good = loop.file.read_good()
        loop.members(record("web-1"), record("web-2", "10.0.0.2"))
        with capture_logs() as logs:
            await loop.turns(3)
            await loop.turns(2, step_s=5.0)
        assert "text.not_applied" in [line["event"] for line in logs]
        assert loop.parts.reloads.succeeded == 1
        assert "fullconn 3" in loop.haproxy.config.read_text()
        assert loop.file.read_good() == good


async def test_unreadable_configuration_file_is_an_error_and_not_absent(loop: Loop) -> None:
    """HAProxy may still run, and the file may be readable again in a moment."""
    await loop.turns(3)
    kept = loop.directory / f"{loop.haproxy.config.name}.good"
    assert loop.parts.disk.last_good() == loop.haproxy.config.read_text()
    for path in (loop.haproxy.config, kept):
        path.unlink()
        path.mkdir()
    disk = loop.parts.disk
    assert disk.exists
    assert (disk.read(), disk.last_good()) == (None, None)
    assert str(loop.haproxy.config) in loop.report().action_error
