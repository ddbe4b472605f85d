"""When a pass is made, what it may begin with, and how the loop ends. No process is started."""

import asyncio
import socket
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.errors import SerfUnreachable
from rosterd.model import MemberRecord, Snapshot
from rosterd.reconcile.startup import BEGIN_WITHIN_S, LOG_WITHIN_S
from rosterd.reconcile.state.reachability import STARTS_WITHIN_S
from rosterd.settings import PolicySettings
from rosterd.system.sd_notify import Notifier
from testbed.members import record
from tests.support.loop import SETTINGS, TEMPLATE, Loop, blueprint, loop_beside_haproxy
from tests.support.waiting import until

WITHIN_S = 60.0
BALANCER = record("lb", "10.9.9.9", role="balancer")


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[socket.socket]:
    """Return the socket of a service manager."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "notify"))
        listener.setblocking(False)
        yield listener


@pytest.fixture
async def loop(tmp_path: Path, manager: socket.socket) -> AsyncIterator[Loop]:
    """Return a loop beside an HAProxy with an empty configuration, an agent with one member, and a service manager."""
    async with loop_beside_haproxy(tmp_path, environ={"NOTIFY_SOCKET": manager.getsockname()}) as made:
        made.members(record("web-1"))
        yield made


def received(manager: socket.socket) -> list[str]:
    """Return what the service manager has received since the last call, without the status."""
    found = []
    while True:
        try:
            found.append(manager.recv(4096).decode())
        except BlockingIOError:
            return [text.splitlines()[0] for text in found if not text.startswith("STATUS=")]


async def test_loop_runs_until_it_is_stopped_and_then_writes_the_file(loop: Loop, manager: socket.socket) -> None:
    """HAProxy may be started from the file afterwards."""
    stop = asyncio.Event()
    running = asyncio.create_task(loop.parts.runner.run(stop))
    await until(lambda: loop.report().complete)
    version = loop.parts.runner.version
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    await until(lambda: loop.parts.writer.is_write_pending)
    assert "web-2" not in loop.haproxy.config.read_text()
    stop.set()
    async with asyncio.timeout(WITHIN_S):
        await running
    assert "web-2" in loop.haproxy.config.read_text()
    assert loop.parts.runner.version > version
    assert received(manager) == ["READY=1", "STOPPING=1"]


async def test_bug_in_a_turn_does_not_end_the_loop(loop: Loop) -> None:
    """The daemon discards what it knows of HAProxy and continues."""
    await loop.turns(3)
    stop = asyncio.Event()
    loop.members(record("web-1"), record("web-2", "10.0.0.2"))
    loop.renderer.error = ArithmeticError("a bug")
    with capture_logs() as logs:
        running = asyncio.create_task(loop.parts.runner.run(stop))
        await until(lambda: "reconcile.failed" in [line["event"] for line in logs])
    assert loop.parts.haproxy.running is None
    loop.parts.debounced.request(loop.parts.decisions.outcome.desired, at_once=True)
    assert loop.parts.apply.due_at(loop.now) > loop.now
    stop.set()
    async with asyncio.timeout(WITHIN_S):
        await running
    loop.renderer.error = None
    await loop.turns(4, step_s=5.0)
    assert loop.report().not_serving == ()
    assert loop.report().running is not None


async def test_bug_in_the_report_of_a_turn_does_not_end_the_loop(loop: Loop) -> None:
    class BrokenNotifier(Notifier):
        def status(self, text: str) -> None:
            raise ZeroDivisionError(text)

    loop = replace(loop, notifier=BrokenNotifier)
    stop = asyncio.Event()
    with capture_logs() as logs:
        running = asyncio.create_task(loop.parts.runner.run(stop))
        await until(lambda: running.done() or "reconcile.failed" in [line["event"] for line in logs])
    stop.set()
    async with asyncio.timeout(WITHIN_S):
        await running


async def test_turn_that_exceeds_all_deadlines_is_no_sign_of_life(loop: Loop) -> None:
    """The watchdog of the service manager ends such a daemon."""
    loop.renderer.gate.clear()
    stop = asyncio.Event()
    running = asyncio.create_task(loop.parts.runner.run(stop))
    await until(lambda: loop.renderer.texts > 0)
    proxy = SETTINGS.proxy
    max_s = 2 * proxy.validate_timeout_s + proxy.reload_timeout_s + 20 * proxy.socket_timeout_s
    began = loop.now
    turns = []
    for loop.now in (began + max_s - 0.1, began + max_s):
        turns.append(loop.parts.runner.is_alive)
    loop.renderer.gate.set()
    stop.set()
    async with asyncio.timeout(WITHIN_S):
        await running
    assert [*turns, loop.parts.runner.is_alive] == [True, False, True]


async def test_files_are_read_again_when_the_operator_asks(loop: Loop, manager: socket.socket) -> None:
    """The service manager is notified when the daemon has read them."""
    await loop.turns(3)
    assert received(manager) == ["READY=1"]
    loop.template_file.write_text(TEMPLATE + "# edited\n", encoding="utf-8")
    loop.parts.commands.reread()
    await loop.turns(2)
    assert received(manager) == ["RELOADING=1"]
    assert await loop.edits.read()
    await loop.turns(1)
    assert received(manager) == ["READY=1"]
    # The loop's template is shorter than the rules for templates allow.
    assert "is not `disabled`" in loop.report().revision_error


async def test_silent_haproxy_delays_the_first_decision_for_a_bounded_time(tmp_path: Path) -> None:
    """HAProxy's servers are inherited if it answers in time. If not, the file is made from the members alone."""
    async with loop_beside_haproxy(tmp_path) as loop:
        await loop.haproxy.stop()
        await loop.turns(1)
        loop.members(record("web-1"))
        written = []
        for step_s in (BEGIN_WITHIN_S / 4, BEGIN_WITHIN_S / 2, BEGIN_WITHIN_S):
            await loop.turns(1, step_s=step_s)
            written.append("web-1" in loop.haproxy.config.read_text())
        assert written == [False, False, True]


async def test_first_file_waits_for_the_members_for_a_bounded_time(tmp_path: Path) -> None:
    """If HAProxy started from a file without servers, it would answer 503."""
    for agent_answers, written_after_s in ((True, 0.1), (False, BEGIN_WITHIN_S)):
        (folder := tmp_path / f"{agent_answers}").mkdir()
        async with loop_beside_haproxy(folder) as loop:
            await loop.haproxy.stop()
            loop.haproxy.config.unlink()
            await loop.turns(2, step_s=0.1)
            assert not loop.haproxy.config.exists()
            if agent_answers:
                loop.members(record("web-1"))
            await loop.turns(1, step_s=written_after_s)
            assert ("web-1" in loop.haproxy.config.read_text()) is agent_answers


@pytest.mark.parametrize("others", [(), (record("lb-2", role="balancer"),), (record("web-1", status="failed"),)])
async def test_first_file_waits_for_servers_while_the_agent_may_find_some(
    tmp_path: Path, others: tuple[MemberRecord, ...]
) -> None:
    """An agent that has just started has not joined its cluster yet, or knows only members that started with it."""
    async with loop_beside_haproxy(tmp_path) as loop:
        await loop.haproxy.stop()
        loop.haproxy.config.unlink()
        loop.members(BALANCER, *others, agent=b"lb")
        if not others:
            loop.parts.agent_listener.agent_joins()
        with capture_logs() as logs:
            await loop.turns(2, step_s=BEGIN_WITHIN_S / 4)
        assert [line["event"] for line in logs].count("config_file.postponed") == 1
        assert not loop.haproxy.config.exists()
        assert loop.parts.runner.seconds_to_next_pass() <= BEGIN_WITHIN_S / 2
        await loop.turns(1, step_s=BEGIN_WITHIN_S / 2)
        assert loop.haproxy.config.exists()


async def test_first_file_does_not_wait_for_servers_that_are_not_expected(tmp_path: Path) -> None:
    """The first Docker host of a cluster gets its applications only after its balancer has started."""
    async with loop_beside_haproxy(tmp_path) as loop:
        await loop.haproxy.stop()
        loop.haproxy.config.unlink()
        members = (BALANCER, record("host", role="registrar"))
        loop.members(*members, agent=b"lb")
        await loop.turns(1, step_s=BEGIN_WITHIN_S / 4)
        assert not loop.haproxy.config.exists()
        loop.parts.agent_listener.snapshot_read(Snapshot(members, 0, b"lb", expects_no_server=True))
        await loop.turns(1)
        assert loop.haproxy.config.exists()


async def test_first_file_is_written_with_the_first_server(tmp_path: Path) -> None:
    """The balancer itself may be a web server."""
    settings = SETTINGS.model_copy(update={"policy": PolicySettings(own_ports=(3000,))})
    for found in (record("web-1"), record("lb", "10.9.9.9", role="backend")):
        (folder := tmp_path / found.name.decode()).mkdir()
        async with loop_beside_haproxy(folder, settings) as loop:
            await loop.haproxy.stop()
            loop.haproxy.config.unlink()
            loop.parts.agent_listener.agent_joins()
            loop.members(BALANCER, agent=b"lb")
            await loop.turns(1)
            assert not loop.haproxy.config.exists()
            loop.members(found, agent=b"lb")
            await loop.turns(1)
            assert found.name.decode() in loop.haproxy.config.read_text()


async def test_first_file_does_not_wait_for_an_agent_that_joins_no_cluster(tmp_path: Path) -> None:
    """The first balancer of a cluster starts at once."""
    async with loop_beside_haproxy(tmp_path) as loop:
        await loop.haproxy.stop()
        loop.haproxy.config.unlink()
        loop.members(BALANCER, agent=b"lb")
        await loop.turns(1)
        assert not loop.haproxy.config.exists()  # the agent's log line about a join may still arrive
        assert loop.parts.runner.seconds_to_next_pass() <= LOG_WITHIN_S
        await loop.turns(1, step_s=LOG_WITHIN_S)
        assert loop.haproxy.config.exists()


async def test_haproxy_that_starts_from_the_file_changes_no_line_of_the_decision(tmp_path: Path) -> None:
    """The next decision builds on the last one only while its lines are the same object."""
    async with loop_beside_haproxy(tmp_path) as loop:
        await loop.haproxy.stop()
        loop.haproxy.config.unlink()
        loop.members(record("web-1"))
        await loop.turns(1)
        await loop.haproxy.start()
        await loop.turns(2)
        decisions = loop.parts.decisions
        assert decisions.has_inherited
        assert decisions.decision is not None
        assert decisions.served is decisions.decision.lines


async def test_override_of_the_isolation_guard_removes_failed_members(loop: Loop) -> None:
    """A high health score means that the balancer itself may be cut off. The guard then keeps failed members."""
    both = record("web-1"), record("web-2", "10.0.0.2")
    loop.members(*both)
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2", "failed"), health_score=5)
    await loop.turns(2)
    assert loop.report().decision is not None
    assert loop.report().decision.guard != ""  # type: ignore[union-attr]
    loop.parts.commands.override_guard()
    with capture_logs() as logs:
        await loop.turns(1)
    assert "guard.overridden" in [line["event"] for line in logs]


async def test_agent_that_starts_with_the_daemon_is_no_warning(loop: Loop) -> None:
    """The agent of the fixture has answered before, so the test resets that."""
    loop.parts.agent.reachability.has_answered = False
    with capture_logs() as logs:
        loop.parts.agent_listener.agent_lost(SerfUnreachable("no answer"))
        loop.now += STARTS_WITHIN_S
        loop.parts.agent_listener.agent_lost(SerfUnreachable("refused"))
    assert [(line["event"], line["log_level"]) for line in logs] == [
        ("agent.waiting", "info"),
        ("agent.lost", "warning"),
    ]


async def test_haproxy_that_does_not_start_is_a_warning_after_a_while(tmp_path: Path) -> None:
    """At first the daemon only waits for it."""
    async with loop_beside_haproxy(tmp_path) as loop:
        await loop.haproxy.stop()
        with capture_logs() as logs:
            await loop.turns(2, step_s=1.0)
            before = [line["event"] for line in logs]
            await loop.turns(2, step_s=STARTS_WITHIN_S)
    assert before == ["proxy.waiting"]
    assert [line["event"] for line in logs].count("proxy.lost") == 1


async def test_lost_agent_is_logged_once_for_each_reason(loop: Loop) -> None:
    with capture_logs() as logs:
        for error in ("no answer", "no answer", "refused"):
            loop.parts.agent_listener.agent_lost(SerfUnreachable(error))
        loop.parts.agent_listener.agent_reached()
    assert [line["event"] for line in logs] == ["agent.lost", "agent.lost", "agent.reached"]


async def test_member_at_an_address_of_this_machine_does_not_take_the_balancers_port(loop: Loop) -> None:
    """The addresses from the kernel count as well as that of the agent."""
    port = next(port for _, port in loop.blueprint.binds)
    await loop.turns(3)
    loop.members(record("web-1"), record("web-2", "10.0.0.2", port=str(port)))
    loop.parts.agent_listener.addresses_read(frozenset({ip_address("10.0.0.2")}))
    await loop.turns(3)
    decision = loop.report().decision
    assert decision is not None
    assert [barred.name for barred in decision.exclusions] == ["web-2"]


async def test_link_local_address_of_a_new_container_causes_no_decision(loop: Loop) -> None:
    loop.members(record("web-1"))
    loop.parts.agent_listener.addresses_read(frozenset({ip_address("10.0.0.2")}))
    await loop.turns(5)
    before = loop.report().decision
    loop.parts.agent_listener.addresses_read(frozenset(map(ip_address, ("10.0.0.2", "fe80::1"))))
    await loop.turns(1)
    assert before is not None
    assert loop.report().decision is before


async def test_next_turn_is_due_at_the_earliest_deadline(loop: Loop) -> None:
    """There are deadlines for the next look at HAProxy, stale members, a shelved candidate, a reload and the file."""
    await loop.turns(3)
    assert loop.parts.runner.seconds_to_next_pass() <= SETTINGS.proxy.observe_interval_s
    loop.parts.polls.due_at = loop.now + 1000.0
    assert loop.parts.runner.seconds_to_next_pass() == pytest.approx(1000.0)
    loop.parts.agent_listener.agent_lost(SerfUnreachable("no answer"))
    assert loop.parts.runner.seconds_to_next_pass() == pytest.approx(SETTINGS.policy.stale_after_s)
    loop.rollout.propose(blueprint(SETTINGS, "# edited\n"))
    loop.rollout.shelve(loop.rollout.newest, loop.now + 3.0, "reload failed")
    assert loop.parts.runner.seconds_to_next_pass() == pytest.approx(3.0)
    loop.parts.debounced.request(loop.parts.decisions.outcome.desired)  # type: ignore[union-attr]
    assert loop.parts.runner.seconds_to_next_pass() == pytest.approx(1.0)
