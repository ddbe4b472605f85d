"""When a member's stored manual state begins and ends, and how it is stored."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest
from structlog.testing import capture_logs

from rosterd.daemon.manual_states_file import FILE, ManualStatesFile
from rosterd.model import (
    AdminState,
    AgentCheck,
    Backend,
    Desired,
    DisableAgent,
    Running,
    RunningServer,
    Runtime,
    Server,
    SetState,
    SetWeight,
)
from rosterd.reconcile.manual.states import Lasting
from rosterd.reconcile.manual.stored import MAX_AWAY, StoredState, StoredStates
from rosterd.reconcile.plan.diff import PlanningContext, compare
from rosterd.system.state_writer import StateWriters
from testbed.members import record, table_of
from tests.support.loop import SETTINGS, loop_beside_haproxy

READY, DRAIN, MAINT = AdminState.READY, AdminState.DRAIN, AdminState.MAINT
ADDRESS = IPv4Address("10.0.0.1")
WEB = "nodes", "web1"
SERVED = {"nodes": {"web1": Server("web1", 1, ADDRESS, 80, 100, MAINT)}}
NOT_SERVED = {"nodes": {}}
ALIVE, LEFT = (table_of(record("web1", status=status, node="one")) for status in ("alive", "left"))


def away() -> StoredStates:
    stored = StoredStates()
    stored.update_from_decision({WEB: MAINT}, SERVED, ALIVE, 0.0)
    assert stored.pending == {}
    stored.update_from_decision({}, NOT_SERVED, LEFT, 0.0)
    assert stored.pending == {WEB: MAINT}
    return stored


def test_state_is_pending_until_haproxy_shows_the_state_again():
    stored = away()
    stored.update_from_decision({}, SERVED, ALIVE, 0.0)
    assert (stored.pending, stored.without_server(SERVED)) == ({WEB: MAINT}, {})
    stored.update_from_decision({WEB: MAINT}, SERVED, ALIVE, 0.0)
    assert stored.pending == {}
    stored.update_from_decision({}, SERVED, ALIVE, 0.0)
    assert stored.all == {}


@pytest.mark.parametrize(
    ("members", "lasts"),
    [
        ([], True),
        ([record("web1")], True),
        ([record("web1", "10.0.0.2")], False),
        ([record("web1", "10.0.0.2", "failed")], True),
        ([record("web1-again", node="one")], False),
        ([record("neighbour")], True),
    ],
)
def test_state_is_for_one_name_at_one_address(members, lasts):
    stored = away()
    stored.end_outdated(table_of(*members), None)
    assert bool(stored.all) is lasts


@pytest.mark.parametrize(("weight", "lasts"), [(100, False), (0, True)])
def test_stored_state_ends_if_the_server_was_enabled_while_no_daemon_ran(weight, lasts):
    """Weight 0 is a drain in the file, from which HAProxy has restarted."""
    stored = StoredStates()
    stored.restore({WEB: StoredState(DRAIN, ADDRESS, "one")})
    server = RunningServer("web1", 1, ADDRESS, 80, weight, READY, up=True, checked=True)
    stored.end_outdated(ALIVE, Running("2.6", 1, "digest", {"nodes": {"web1": server}}, {}))
    assert bool(stored.pending) is lasts


def test_ended_state_does_not_return_while_its_server_is_leaving():
    stored = away()
    assert not stored.end("one", ["other-service"])
    assert stored.end("one")
    stored.update_from_decision({WEB: MAINT}, NOT_SERVED, LEFT, 0.0)
    assert stored.all == {}


def test_state_ends_with_its_service():
    stored = away()
    stored.update_from_decision({}, {}, LEFT, 0.0)
    assert stored.all == {}


def test_oldest_states_end_beyond_the_maximum():
    stored, keys = StoredStates(), [("nodes", f"web{number}") for number in range(MAX_AWAY + 1)]
    stored.restore(dict.fromkeys(keys, StoredState(MAINT, ADDRESS, "one")))
    stored.update_from_decision({}, NOT_SERVED, table_of(), 0.0)
    assert list(stored.all) == keys[1:]


@pytest.mark.parametrize("is_stable", [True, False])
async def test_only_stable_addresses_keep_a_state_while_the_member_is_away(tmp_path, is_stable):
    policy = SETTINGS.policy.model_copy(update={"stable_addresses": is_stable})
    async with loop_beside_haproxy(tmp_path, SETTINGS.model_copy(update={"policy": policy})) as loop:
        stays, web = record("web-1"), record("web-2", "10.0.0.2")
        loop.members(stays, web)
        await loop.turns(6)
        loop.haproxy.execute("set server nodes/web-2 state drain")
        loop.members(stays, record("web-2", "10.0.0.2", "left"))
        await loop.turns(6)
        assert ("web-2" in loop.parts.haproxy.running.backends["nodes"]) is is_stable
        loop.members(stays, web)
        await loop.turns(6)
        server = loop.parts.haproxy.running.backends["nodes"]["web-2"]
        assert (server.state, server.weight) == (DRAIN if is_stable else READY, 100)


@pytest.mark.parametrize("before", [{}, {"port_count": "1"}])
async def test_new_ports_of_a_machine_that_is_out_stay_out_without_stable_addresses(tmp_path, before):
    policy = SETTINGS.policy.model_copy(update={"stable_addresses": False})
    async with loop_beside_haproxy(tmp_path, SETTINGS.model_copy(update={"policy": policy})) as loop:

        async def states(status, **tags):
            loop.members(record("web-1"), record("web-2", "10.0.0.2", status, **tags))
            await loop.turns(8)
            servers = loop.parts.haproxy.running.backends["nodes"]
            return {name: each.state for name, each in servers.items() if name != "web-1"}

        (name,) = await states("alive", **before)
        loop.haproxy.execute(f"set server nodes/{name} state maint")
        await loop.turns(1)
        assert await states("alive", port_count="2") == {"web-2:3000": MAINT, "web-2:3001": MAINT}
        assert await states("left", port_count="2") == {}
        assert await states("alive", port_count="2") == {"web-2:3000": READY, "web-2:3001": READY}


@pytest.mark.parametrize("state", [DRAIN, MAINT])
def test_agent_check_of_a_new_worker_is_disabled_during_a_manual_state(state):
    """It would end the state. The line of a drained server has weight 0, which is no reason to reload."""
    line = replace(SERVED["nodes"]["web1"], state=state)
    weight, shown = (100, MAINT) if state is MAINT else (0, READY)
    found = RunningServer("web1", 1, ADDRESS, 80, weight, shown, up=True, checked=True)
    found = replace(found, agent=AgentCheck.ON, initial_weight=weight)
    running = Running("2.6", 1, "digest", {"nodes": {"web1": found}}, {})
    plan = compare(Desired("digest", (Backend("nodes", (line,)),), ""), running, PlanningContext())
    assert plan == Runtime((DisableAgent(*WEB), SetWeight(*WEB, 0), SetState(*WEB, state), SetWeight(*WEB, 100)), ())


async def after_restart(states, folder):
    ManualStatesFile(folder, writers := StateWriters()).save_soon(Lasting(states.all, {}, {}))
    await writers.retry()
    restored = StoredStates()
    restored.restore(ManualStatesFile(folder, StateWriters()).read().stored)
    return restored


async def test_last_change_is_stored_when_the_daemon_stops(tmp_path):
    stored = StoredStates()
    stored.add(WEB, DRAIN, LEFT)
    restored = await after_restart(stored, tmp_path)
    assert restored.all == {WEB: StoredState(DRAIN, ADDRESS, "one", is_pending=True)}


async def test_time_of_the_return_outlasts_the_daemon(tmp_path):
    stored = StoredStates()
    for time_of_day, (lines, table) in enumerate([(SERVED, ALIVE), (NOT_SERVED, LEFT), (SERVED, ALIVE)]):
        stored.update_from_decision({WEB: MAINT}, lines, table, time_of_day)
    restored = await after_restart(stored, tmp_path)
    restored.update_from_decision({}, NOT_SERVED, table_of(), 8.0)
    restored.update_from_decision({WEB: MAINT}, SERVED, ALIVE, 9.0)
    assert restored.returned(SERVED)[WEB].returned_at == 2


@pytest.mark.parametrize(
    ("meanwhile", "state", "has_returned"),
    [
        ([record("web1", status="failed")], MAINT, True),
        ([record("web1", status="failed")], DRAIN, False),
        ([], MAINT, False),
    ],
    ids=["failed", "set anew", "balancer restarted"],
)
def test_state_outlasts_a_return_only_if_its_member_was_gone(meanwhile, state, has_returned):
    stored = StoredStates()
    stored.update_from_decision({WEB: MAINT}, SERVED, ALIVE, 0.0)
    stored.update_from_decision({}, NOT_SERVED, table_of(*meanwhile), 1.0)
    stored.update_from_decision({WEB: state}, SERVED, ALIVE, 2.0)
    assert bool(stored.returned(SERVED)) is has_returned


async def test_damaged_file_is_logged(tmp_path):
    (tmp_path / FILE).write_text('{"version": 1, "servers": [{"server": "web1", "state": "up"}]}')
    with capture_logs() as logs:
        ManualStatesFile(tmp_path, StateWriters()).read()
    assert [line["event"] for line in logs] == ["manual_states.backup_failed"]


async def test_port_that_an_older_release_has_stored_in_the_name_is_read(tmp_path):
    row = '{"service": "nodes", "server": "web1:3002", "node": "web1:3002", "address": "10.0.0.1", "state": "drain"}'
    (tmp_path / FILE).write_text(f'{{"version": 1, "servers": [{row}]}}')
    assert ManualStatesFile(tmp_path, StateWriters()).read().stored["nodes", "web1:3002"].state is DRAIN
