"""An autoscaler ends five of seven machines without a leave: the whole loop, in virtual time."""

import pytest
from structlog.testing import capture_logs

from rosterd.policy.guard_memory import GuardMemory
from rosterd.reconcile.decide.guard_file import FILE, GuardFile
from rosterd.system.state_writer import StateWriters
from tests.simulation.laws import serving
from tests.simulation.manner import TEMPLATE, Manner
from tests.simulation.world import Node, World, record_of, world
from tests.support.deciding import HOLD, LONGEST, Balancer, web
from tests.support.loop import blueprint

SURVIVORS = {"web-1", "web-2"}
ENDED = {f"web-{number}" for number in range(3, 8)}
MANNER = Manner("with frequent polls", {"observe_interval_s": 2.0}, {})
SOON_S = 10.0


async def gossip(fleet: World, seconds: float = SOON_S) -> None:
    for balancer in fleet.balancers:
        balancer.update_agent(fleet.cluster)
    await fleet.pass_time(seconds)


@pytest.fixture
async def fleet(tmp_path):
    """The machines have just been ended."""
    async with world(tmp_path, 1, MANNER) as fleet:
        for name in SURVIVORS | ENDED:
            fleet.cluster.nodes[name] = Node(name, f"10.0.0.{name[-1]}", tags=(("node", f"node{name[-1]}"),))
        await gossip(fleet)
        for name in ENDED:
            fleet.cluster.change(name, status="failed")
            fleet.cluster.failures[name] = "L4CON"
        await gossip(fleet)
        yield fleet


def servers(fleet: World) -> set[str]:
    return set(fleet.balancers[0].haproxy.addresses())


def guard(fleet: World) -> str:
    return fleet.balancers[0].loop.report().decided.guard


def forget(fleet: World, name: str) -> bool:
    return fleet.balancers[0].loop.parts.commands.forget_machine(name)


def shorten_holds(fleet: World, max_hold_s: float, addition: str = "") -> None:
    edit = {"hold_s": 1.0, "max_hold_s": max_hold_s, "stable_addresses": True}
    policy = MANNER.settings.policy.model_copy(update=edit)
    shorter = MANNER.settings.model_copy(update={"policy": policy})
    fleet.balancers[0].loop.rollout.propose(blueprint(shorter, addition, template=TEMPLATE))


async def test_dead_servers_go_at_the_longest_hold_despite_a_reload(fleet):
    await fleet.pass_time(LONGEST - 3 * SOON_S)
    fleet.balancers[0].haproxy.execute("reload")
    await fleet.pass_time(SOON_S)
    assert fleet.balancers[0].haproxy.reloads == 2
    assert servers(fleet) == SURVIVORS | ENDED
    await fleet.pass_time(2 * SOON_S)
    assert (servers(fleet), guard(fleet)) == (SURVIVORS, "")


async def test_check_that_passes_once_starts_the_time_anew(fleet):
    await fleet.pass_time(LONGEST - 3 * SOON_S)
    del fleet.cluster.failures["web-3"]
    await fleet.pass_time(SOON_S)
    fleet.cluster.failures["web-3"] = "L4CON"
    await fleet.pass_time(HOLD - SOON_S)
    assert servers(fleet) == SURVIVORS | {"web-3"}
    await fleet.pass_time(2 * SOON_S)
    assert (servers(fleet), guard(fleet)) == (SURVIVORS, "")


async def test_guard_lasts_for_a_server_that_answers_through_a_reap_and_a_restart(fleet):
    del fleet.cluster.failures["web-3"]
    await fleet.pass_time(2 * LONGEST)
    for name in ENDED:
        del fleet.cluster.nodes[name]
    await gossip(fleet)
    fleet.balancers[0].has_to_restart = True
    await fleet.pass_time(2 * LONGEST)
    assert servers(fleet) == serving(fleet.balancers[0]) == SURVIVORS | {"web-3"}
    assert guard(fleet).startswith("5 of 7 ")
    assert forget(fleet, "web-3")
    await fleet.pass_time(SOON_S)
    assert (servers(fleet), guard(fleet)) == (SURVIVORS, "")


async def test_removed_machines_that_return_end_the_guard(fleet):
    del fleet.cluster.failures["web-3"]
    await fleet.pass_time(LONGEST)
    for name in ("web-4", "web-5"):
        fleet.cluster.change(name, status="alive")
        del fleet.cluster.failures[name]
    await gossip(fleet)
    assert (servers(fleet), guard(fleet)) == (SURVIVORS | {"web-4", "web-5"}, "")


async def test_nothing_goes_until_an_alive_member_serves(fleet):
    fleet.cluster.failures.update(dict.fromkeys(SURVIVORS, "L4CON"))
    del fleet.cluster.failures["web-3"]
    await fleet.pass_time(2 * LONGEST)
    assert servers(fleet) == SURVIVORS | ENDED
    del fleet.cluster.failures["web-1"]
    await fleet.pass_time(SOON_S)
    assert servers(fleet) == SURVIVORS | ENDED, "after a partition, the others need a moment too"
    await fleet.pass_time(HOLD)
    assert servers(fleet) == SURVIVORS | {"web-3"}


@pytest.mark.parametrize("agent", ["unhealthy", "silent"])
async def test_nothing_goes_until_the_agent_is_well(fleet, agent):
    (balancer,) = fleet.balancers
    if agent == "silent":
        balancer.lose_agent()
    else:
        balancer.loop.members(*map(record_of, fleet.cluster.nodes.values()), health_score=3)
    await fleet.pass_time(2 * LONGEST)
    assert servers(fleet) == SURVIVORS | ENDED
    balancer.has_agent = True
    await gossip(fleet, HOLD + SOON_S)
    assert servers(fleet) == SURVIVORS


@pytest.mark.parametrize("name", ["web-3", "node3"])
async def test_forgotten_machine_loses_its_server_and_its_manual_state_and_may_return(fleet, name):
    (balancer,) = fleet.balancers
    balancer.haproxy.execute("set server nodes/web-3 state maint")
    await fleet.pass_time(SOON_S)
    assert forget(fleet, name)
    await fleet.pass_time(SOON_S)
    assert servers(fleet) == (SURVIVORS | ENDED) - {"web-3"}
    del fleet.cluster.failures["web-3"]
    for status in ("alive", "failed"):
        fleet.cluster.change("web-3", status=status)
        await gossip(fleet)
        assert "web-3" in serving(balancer)


async def test_forget_spares_alive_members_and_the_guard_of_the_others(fleet):
    fleet.cluster.failures.clear()
    await fleet.pass_time(LONGEST)
    assert {name for name in (SURVIVORS | ENDED) - {"web-3"} if forget(fleet, name)} == ENDED - {"web-3"}
    await fleet.pass_time(LONGEST)
    assert servers(fleet) == SURVIVORS | {"web-3"}


async def test_machine_with_a_range_counts_once_and_is_forgotten_whole(fleet):
    (balancer,) = fleet.balancers
    for name in ("web-3", "web-4"):
        fleet.cluster.change(name, status="alive", tags=(("port_count", "3"),))
        del fleet.cluster.failures[name]
    await gossip(fleet)
    balancer.haproxy.execute("set server nodes/web-3:3001 state drain")
    for name in ("web-3", "web-4"):
        fleet.cluster.change(name, status="failed")
    fleet.cluster.failures.update({"web-3:3002": "L4CON", "web-4": "L4CON"})
    await gossip(fleet, 2 * LONGEST)
    assert servers(fleet) == SURVIVORS | {"web-3:3000", "web-3:3001"}
    assert guard(fleet).startswith("5 of 7 ")
    assert forget(fleet, "web-3")
    await fleet.pass_time(2 * HOLD)
    assert (servers(fleet), guard(fleet)) == (SURVIVORS, "")
    assert not balancer.loop.parts.manual.current


async def test_servers_that_are_disabled_for_long_stay_and_serve_again(fleet):
    (balancer,) = fleet.balancers
    fleet.cluster.failures.clear()
    await fleet.pass_time(LONGEST)
    for name in sorted(ENDED):
        balancer.haproxy.execute(f"set server nodes/{name} state maint")
        await fleet.pass_time(2 * HOLD)
        assert name in balancer.served_names
        balancer.haproxy.execute(f"set server nodes/{name} state ready")
    await fleet.pass_time(2 * LONGEST)
    assert serving(balancer) == SURVIVORS | ENDED


async def test_server_that_its_tags_keep_out_goes(fleet):
    fleet.cluster.failures.clear()
    fleet.cluster.change("web-3", tags=(("state", "maint"),))
    await gossip(fleet, LONGEST)
    assert servers(fleet) == (SURVIVORS | ENDED) - {"web-3"}


async def test_guard_ends_at_the_longest_hold_when_only_drained_servers_are_left(fleet):
    fleet.cluster.failures.clear()
    for name in ENDED:
        fleet.cluster.change(name, tags=(("state", "drain"),))
    await gossip(fleet, LONGEST - 2 * SOON_S)
    assert guard(fleet)
    await fleet.pass_time(2 * SOON_S)
    assert (servers(fleet), guard(fleet)) == (SURVIVORS, "")


@pytest.mark.parametrize("disabled", [{"web-3"}, ENDED])
async def test_guard_ends_when_only_servers_with_a_manual_state_are_left(fleet, disabled):
    (balancer,) = fleet.balancers
    for name in disabled:
        balancer.haproxy.execute(f"set server nodes/{name} state maint")
    await fleet.pass_time(LONGEST + SOON_S)
    assert (balancer.served_names, guard(fleet)) == (SURVIVORS, "")
    assert {name for _, name in balancer.loop.report().manual_notes} == disabled


def test_damaged_file_is_reported(tmp_path):
    (tmp_path / FILE).write_text('{"version": 1, "written_off": [7]}')
    with capture_logs() as logs:
        assert not GuardFile(tmp_path, StateWriters()).read()
    assert [line["event"] for line in logs] == ["guard.backup_failed"]


def test_name_of_a_docker_host_means_its_containers():
    def containers(status):
        return [
            web(each, status, node=f"app@h{each}", **{"registrar.host": f"h{each}"})._replace(port=0) for each in (1, 2)
        ]

    balancer, memory = Balancer(), GuardMemory()
    balancer.receives(0, *containers("alive"))
    lines = balancer.receives(1, *containers("failed")).lines
    assert not memory.forget("app", lines, balancer.table)
    assert memory.forget("h1", lines, balancer.table)
    assert memory.forgotten == {("nodes", "web-1")}


@pytest.mark.parametrize(
    ("returned", "answering", "max_hold_s"),
    [(set(), set(), 2.0), (set(), {"web-3"}, 2.0), (ENDED - {"web-3"}, set(), LONGEST)],
    ids=["all dead", "one answers", "no guard"],
)
async def test_dead_servers_that_an_edit_of_the_holds_removes_do_not_return(fleet, returned, answering, max_hold_s):
    for name in returned:
        fleet.cluster.change(name, status="alive")
    for name in returned | answering:
        del fleet.cluster.failures[name]
    await gossip(fleet, 4.0)
    assert servers(fleet) == SURVIVORS | ENDED

    with capture_logs() as logs:
        shorten_holds(fleet, max_hold_s)
        await fleet.pass_time(SOON_S)
    changes = [change for line in logs for change in line.get("changes", ())]
    assert [change for change in changes if "added" in change] == []
    assert (servers(fleet), bool(guard(fleet))) == (SURVIVORS | returned | answering, bool(answering))


async def test_guard_outlasts_a_restart_just_after_an_edit_has_removed_the_dead_servers(fleet):
    (balancer,) = fleet.balancers
    del fleet.cluster.failures["web-3"]
    await gossip(fleet, 4.0)
    shorten_holds(fleet, 2.0)
    for _ in range(20):
        await balancer.loop.turns(1)
        if servers(fleet) == SURVIVORS | {"web-3"}:
            break
    assert servers(fleet) == SURVIVORS | {"web-3"}

    await balancer.stop()
    await fleet.pass_time(2 * LONGEST)
    assert serving(balancer) == SURVIVORS | {"web-3"}
    assert guard(fleet).startswith("5 of 7 ")


async def test_rejected_edit_of_the_holds_writes_no_machine_off(fleet):
    (balancer,) = fleet.balancers
    del fleet.cluster.failures["web-3"]
    await gossip(fleet, 4.0)
    shorten_holds(fleet, 2.0, "    bogus\n")
    await fleet.pass_time(SOON_S)
    assert balancer.loop.rollout.rejected
    assert not GuardFile(balancer.loop.directory, StateWriters()).read()
    assert servers(fleet) == SURVIVORS | ENDED
