"""A member that is away with a manual state keeps its server: the whole loop, in virtual time."""

import asyncio
import time
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address

import pytest
from structlog.testing import capture_logs

from rosterd.daemon.answers import ForgetAnswers
from rosterd.daemon.manual_states_file import ManualStatesFile
from rosterd.model import AdminState, Backend, Server
from rosterd.policy import decide
from rosterd.policy.away import MAX_AWAY_SERVERS, away_lines
from rosterd.policy.candidates import Ports
from rosterd.reconcile.apply.old_workers import gone_members, members_past_deadline
from rosterd.reconcile.decide.inert_lines import inert_lines
from rosterd.reconcile.manual.away import KEEP_S
from rosterd.reconcile.manual.states import Lasting
from rosterd.recording.frames import FrameEncoder, TimedDecision, advanced, inputs_of, json_of
from rosterd.settings import ServiceSettings
from rosterd.system.state_writer import StateWriters
from tests.simulation.laws import serving
from tests.simulation.manner import DECLARED, OBSERVE_S, RELOADING, TEMPLATE, Manner
from tests.simulation.world import Node, World, world
from tests.support.deciding import HOLD, LONGEST, NODES, VIEW, Balancer, web
from tests.support.loop import blueprint
from tests.support.rendering import InProcessRenderer
from tests.support.waiting import until

READY, DRAIN, MAINT = AdminState.READY, AdminState.DRAIN, AdminState.MAINT
POLLS = {"observe_interval_s": 10.0}
PLAIN = Manner("with frequent polls", POLLS, {})
SOON_S = 25.0
KEY = "nodes", "web-1"


class Fleet:
    """One balancer, with `web-1` and `web-2`."""

    def __init__(self, place: World) -> None:
        self.cluster, (self.balancer,) = place.cluster, place.balancers
        self.wait = place.pass_time
        self.haproxy = self.balancer.haproxy

    async def gossip(self, seconds=SOON_S, **changes):
        self.cluster.change("web-1", **changes)
        self.balancer.update_agent(self.cluster)
        await self.wait(seconds)

    async def join(self, name, address, **tags):
        self.cluster.nodes[name] = Node(name, address, tags=tuple(tags.items()))
        await self.gossip()

    async def set(self, state, name="web-1", seconds=SOON_S):
        self.haproxy.execute(f"set server nodes/{name} state {state}")
        await self.wait(seconds)

    async def leave_with(self, state):
        await self.set(state)
        await self.gossip(status="left")

    @property
    def parts(self):
        return self.balancer.loop.parts

    @property
    def report(self):
        return self.balancer.loop.report()

    def state(self, name="web-1"):
        server = self.parts.haproxy.running.backends["nodes"].get(name)
        return server.state if server else None


@asynccontextmanager
async def fleet_of(directory, manner):
    async with world(directory, 1, manner) as place:
        fleet = Fleet(place)
        await fleet.join("web-1", "10.0.0.1", node="one")
        await fleet.join("web-2", "10.0.0.2")
        yield fleet


@pytest.fixture
async def fleet(tmp_path):
    async with fleet_of(tmp_path, PLAIN) as fleet:
        yield fleet


@pytest.mark.parametrize("state", ["maint", "drain"])
@pytest.mark.parametrize("status", ["left", "failed"])
async def test_server_stays_for_an_hour_and_then_the_note_applies(fleet, state, status):
    await fleet.set(state)
    await fleet.wait(KEEP_S / 2)
    await fleet.gossip(KEEP_S - SOON_S, status=status)
    assert (fleet.state(), fleet.balancer.served_names) == (MAINT, {"web-2"})
    await fleet.wait(2 * SOON_S)
    assert fleet.state() is None
    await fleet.gossip(status="alive")
    assert fleet.state() is AdminState(state)


@pytest.mark.parametrize(
    ("old", "new", "is_kept"),
    [
        ("    balance", "    # {{ service.name }} has no further line\n    balance", True),
        ("    balance", "    acl known src ::1 {{ service.servers | join(' ', 'address') }}\n    balance", False),
        ("    balance", "    cookie S insert\n    option persist\n    balance", False),
    ],
)
async def test_server_is_kept_only_where_its_line_is_inert(fleet, old, new, is_kept):
    fleet.balancer.loop.rollout.propose(blueprint(PLAIN.settings, template=TEMPLATE.replace(old, new)))
    await fleet.leave_with("maint")
    assert (fleet.state(), list(fleet.report.manual_notes)) == (MAINT if is_kept else None, [KEY])
    await fleet.gossip(status="alive")
    assert fleet.state() is MAINT


@pytest.mark.parametrize(("name", "is_inert"), [("web-1", False), ("web-3", True)])
async def test_line_that_would_make_another_a_backup_is_not_inert(name, is_inert):
    template = TEMPLATE.replace(" check{{", " {{ 'backup' if not loop.first }} check{{")
    revision = blueprint(PLAIN.settings, template=template)
    backends = Balancer().receives(0.0, web(2)).backends
    away = {("nodes", name): Server(name, 1, IPv4Address("10.0.0.9"), 3000, 100, MAINT)}
    found = await inert_lines(away, backends, revision.facts, partial(InProcessRenderer().desired, revision))
    assert found == (away if is_inert else {})


async def test_line_that_keeps_the_cookies_of_others_in_their_places_is_inert():
    revision = blueprint(PLAIN.settings, template=TEMPLATE.replace(" check{{", " cookie s{{ loop.index }} check{{"))
    backends = Balancer().receives(0.0, web(2)).backends
    away = {KEY: Server("web-1", 1, IPv4Address("10.0.0.9"), 3000, 100, MAINT)}
    assert await inert_lines(away, backends, revision.facts, partial(InProcessRenderer().desired, revision)) == away


@pytest.mark.parametrize(("listed", "most_renders"), [((), 2), ((7,), 18), (range(80), 96)])
async def test_away_lines_of_many_services_share_their_renders(listed, most_renders):
    names, with_list = [f"app{each}" for each in range(80)], [f"app{each}" for each in listed]
    allow_list = "acl known src ::1 {{ service.servers | join(' ', 'address') }}"
    line = f"{{% if service.name in {with_list} %}}{allow_list}{{% endif %}}"
    services = [ServiceSettings(name=name, mode="tcp", bind=f":{9000 + number}") for number, name in enumerate(names)]
    settings = PLAIN.settings.model_copy(update={"services": tuple(services)})
    revision = blueprint(settings, template=TEMPLATE.replace("    balance", f"{line}\n\n    balance"))
    away = {(name, "web-1"): Server("web-1", 1, IPv4Address("10.0.0.9"), 3000, 100, MAINT) for name in names}
    renderer, renders = InProcessRenderer(), []

    def render(backends):
        renders.append(backends)
        return renderer.desired(revision, backends)

    found = await inert_lines(away, tuple(Backend(name, ()) for name in names), revision.facts, render)
    assert {service for service, _ in found} == set(names) - set(with_list)
    assert len(renders) <= most_renders


async def test_leave_of_a_disabled_machine_is_no_drift(fleet):
    """Its line stays the same, and the daemon begins to wait for its sessions."""
    with capture_logs() as events:
        await fleet.leave_with("maint")
    assert "proxy.drifted" not in [each["event"] for each in events]


async def test_old_workers_close_the_sessions_of_an_away_server(fleet):
    await fleet.leave_with("drain")
    report = fleet.report
    assert gone_members(report.table.entries.values(), report.running) == {}
    assert gone_members(report.table.entries.values(), report.running, report.away).keys() == {"web-1"}


@pytest.mark.parametrize("step", ["leave", "forget"])
async def test_time_in_old_workers_begins_when_a_member_stops_serving(fleet, step):
    parts = fleet.parts
    drain_s = parts.rollout.last_good_or_candidate.settings.proxy.drain_timeout_s

    def past_deadline():
        states = parts.membership, parts.haproxy.running, parts.decisions, parts.manual.away
        revision = parts.rollout.last_good_or_candidate
        return members_past_deadline(*states, revision, fleet.balancer.loop.now).passed_s.keys()

    if step == "leave":
        await fleet.gossip(0.0, status="left")
    else:
        await fleet.gossip(2 * drain_s, status="failed")
        assert "web-1" in serving(fleet.balancer)
        fleet.balancer.forget("web-1")
    await fleet.wait(drain_s - 1)
    assert (fleet.state(), past_deadline()) == (None, set())
    await fleet.wait(2)
    assert past_deadline() == {"web-1"}


async def test_hour_begins_with_a_state_that_comes_after_the_failure(fleet):
    await fleet.gossip(LONGEST - 2 * SOON_S, status="failed")
    await fleet.set("maint", seconds=KEEP_S - SOON_S)
    assert fleet.state() is MAINT
    await fleet.wait(3 * SOON_S)
    assert fleet.state() is None


async def test_member_that_is_enabled_just_before_it_leaves_loses_its_server(fleet):
    await fleet.set("maint")
    await fleet.set("ready", seconds=0.0)
    await fleet.gossip(status="left")
    assert fleet.state() is None


async def test_member_without_a_state_loses_its_server(fleet):
    await fleet.gossip(status="left")
    assert fleet.state() is None


@pytest.mark.parametrize(("mode", "service"), [("runtime", {}), ("reload", {}), ("runtime", {"sticky": "cookie"})])
async def test_state_that_is_found_only_during_the_removal_keeps_the_server(tmp_path, mode, service):
    async with fleet_of(tmp_path, Manner(mode, {**POLLS, "apply_mode": mode}, service)) as fleet:
        await fleet.set("maint", seconds=0.0)
        await fleet.gossip(status="left")
        assert fleet.state() is MAINT
        await fleet.set("ready")
        assert serving(fleet.balancer) == {"web-1", "web-2"}


async def test_state_is_found_if_the_leave_arrives_while_a_pass_renders(tmp_path):
    async with fleet_of(tmp_path, Manner("sticky", POLLS, {"sticky": "cookie"})) as fleet:
        renderer = fleet.balancer.loop.renderer
        texts_before = renderer.texts
        await fleet.set("maint", seconds=0.0)
        renderer.gate.clear()
        joining = asyncio.create_task(fleet.join("web-3", "10.0.0.3"))
        await until(lambda: renderer.texts > texts_before)
        fleet.cluster.change("web-1", status="left")
        fleet.balancer.update_agent(fleet.cluster)
        renderer.gate.set()
        await joining
        assert (fleet.state(), fleet.balancer.served_names) == (MAINT, {"web-2", "web-3"})


@pytest.mark.parametrize("how", ["left", "failed", "reaped"])
@pytest.mark.parametrize(("answers", "held_s"), [(True, LONGEST), (False, HOLD)])
async def test_enabled_server_is_held_like_that_of_a_failed_member(fleet, how, answers, held_s):
    await fleet.set("maint")
    await fleet.gossip(2 * LONGEST, status="failed" if how == "failed" else "left")
    if how == "reaped":
        del fleet.cluster.nodes["web-1"]
        fleet.balancer.update_agent(fleet.cluster)
    if not answers:
        fleet.cluster.failures["web-1"] = "L4CON"
    await fleet.set("ready", seconds=held_s - 1)
    assert (fleet.state(), fleet.report.manual_notes) == (READY, {})
    assert ("web-1" in serving(fleet.balancer)) is answers
    await fleet.wait(2 * SOON_S)
    assert fleet.state() is None
    fleet.cluster.failures.clear()
    await fleet.join("web-1", "10.0.0.1")
    assert "web-1" in serving(fleet.balancer)


async def test_enable_during_a_hold_begins_it_anew(fleet):
    fleet.cluster.failures["web-1"] = "L4CON"
    await fleet.set("maint")
    await fleet.gossip(HOLD - 15, status="failed")
    await fleet.set("ready", seconds=HOLD - 1)
    assert fleet.state() is READY


async def test_next_leave_of_an_enabled_member_removes_its_server_at_once(fleet):
    await fleet.leave_with("maint")
    await fleet.set("ready")
    await fleet.gossip(status="alive")
    await fleet.gossip(status="left")
    assert fleet.state() is None


@pytest.mark.parametrize("state", ["maint", "drain"])
async def test_enable_just_before_the_return_counts(fleet, state):
    await fleet.leave_with(state)
    await fleet.set("ready", seconds=0.0)
    await fleet.gossip(status="alive")
    assert fleet.state() is READY


async def test_enable_just_before_a_reload_counts(tmp_path):
    async with fleet_of(tmp_path, RELOADING) as fleet:
        await fleet.leave_with("maint")
        await fleet.set("ready", seconds=0.0)
        await fleet.join("web-3", "10.0.0.3")
        assert serving(fleet.balancer) == {"web-1", "web-2", "web-3"}


async def test_enable_just_after_a_restart_counts_in_reload_mode(tmp_path):
    async with fleet_of(tmp_path, RELOADING) as fleet:
        await fleet.set("maint", seconds=0.0)
        await fleet.join("web-3", "10.0.0.3")
        fleet.haproxy.restart()
        await fleet.set("ready", seconds=2 * OBSERVE_S)
        assert serving(fleet.balancer) == {"web-1", "web-2", "web-3"}


async def test_restart_from_an_outdated_file_is_no_enable(fleet):
    outdated = fleet.haproxy.config.read_text()
    await fleet.leave_with("maint")
    fleet.haproxy.config.write_text(outdated)
    fleet.haproxy.restart()
    await fleet.wait(SOON_S)
    assert (fleet.state(), fleet.balancer.served_names, list(fleet.report.manual_notes)) == (MAINT, {"web-2"}, [KEY])


@pytest.mark.parametrize("status", ["alive", "left"])
@pytest.mark.parametrize("state", ["maint", "drain"])
async def test_start_from_an_outdated_file_before_the_daemon_is_no_enable(fleet, state, status):
    outdated = fleet.haproxy.config.read_text()
    await fleet.set(state)
    await fleet.gossip(status=status)
    await fleet.balancer.stop()
    fleet.haproxy.config.write_text(outdated)
    fleet.haproxy.restart()
    await fleet.wait(SOON_S)
    assert serving(fleet.balancer) == {"web-2"}
    await fleet.gossip(status="alive")
    assert fleet.state() is AdminState(state)
    await fleet.set("ready")
    assert serving(fleet.balancer) == {"web-1", "web-2"}


@pytest.mark.parametrize("status", ["alive", "left"])
@pytest.mark.parametrize("worker", ["same", "same, with an outdated file", "new"])
async def test_enable_while_no_daemon_runs_ends_the_state(fleet, worker, status):
    outdated = fleet.haproxy.config.read_text()
    await fleet.set("maint")
    await fleet.gossip(status=status)
    await fleet.balancer.stop()
    if worker == "new":
        fleet.haproxy.restart()
    elif worker != "same":
        fleet.haproxy.config.write_text(outdated)
    await fleet.set("ready")
    await fleet.gossip(status="alive")
    assert (fleet.state(), fleet.parts.manual.lasting.stored) == (READY, {})


async def test_enable_of_one_port_leaves_the_last_machine_whole(fleet):
    fleet.cluster.change("web-2", status="left")
    await fleet.gossip(tags=(("port_count", "3"),))
    ports = serving(fleet.balancer)
    await fleet.gossip(2 * LONGEST, status="failed")
    await fleet.set("maint", "web-1:3001")
    await fleet.set("ready", "web-1:3001")
    assert (len(ports), serving(fleet.balancer)) == (3, ports)
    await fleet.join("web-3", "10.0.0.3")
    assert serving(fleet.balancer) == {"web-1:3001", "web-3"}


@pytest.mark.parametrize(
    ("status", "failure", "expected"),
    [("failed", "L4CON", "forgotten"), ("failed", "", "in use"), ("alive", "L4CON", "in use")],
)
async def test_forget_ends_a_service_whose_members_are_dead(tmp_path, status, failure, expected):
    async with world(tmp_path, 1, replace(DECLARED, proxy=POLLS)) as place:
        fleet = Fleet(place)
        await fleet.join("web-1", "10.0.0.1", role="nodes", hosts="a.test")
        fleet.cluster.failures["web-1"] = failure
        await fleet.gossip(status=status)
        answers = ForgetAnswers(
            commands=fleet.parts.commands, missing=None, names=None, end_entries=None, wakeup=fleet.parts.wakeup
        )
        forget = partial(answers.forget, b"nodes")
        assert await forget() == b"in use"
        await fleet.wait(1.0)
        assert bool(fleet.balancer.served_names) is (expected == "in use")
        assert await forget() == expected.encode()


async def test_drain_that_is_set_meanwhile_returns_as_a_drain(fleet):
    await fleet.leave_with("maint")
    await fleet.set("drain")
    assert (fleet.state(), fleet.report.manual_notes[KEY].state) == (MAINT, DRAIN)
    await fleet.gossip(status="alive")
    assert fleet.state() is DRAIN


@pytest.mark.parametrize("is_enabled", [False, True])
async def test_forget_removes_the_server(fleet, is_enabled):
    await fleet.leave_with("maint")
    if is_enabled:
        await fleet.set("ready")
    assert fleet.parts.commands.forget_machine("one")
    await fleet.wait(SOON_S)
    assert (fleet.state(), fleet.report.manual_notes) == (None, {})


@pytest.mark.parametrize("returns_at_once", [False, True])
async def test_local_ready_removes_the_server_and_its_state(fleet, returns_at_once):
    await fleet.leave_with("maint")
    assert fleet.parts.commands.end_stored_states("web-1")
    await fleet.gossip(status="alive" if returns_at_once else "left")
    assert fleet.state() is (READY if returns_at_once else None)


@pytest.mark.parametrize("tags", [{"node": "one"}, {}, {"role": "other"}], ids=["new name", "successor", "other role"])
async def test_member_that_claims_the_address_removes_the_server_for_good(fleet, tags):
    await fleet.leave_with("maint")
    await fleet.join("new", "10.0.0.1", **tags)
    assert (fleet.state(), fleet.state("new")) == (None, None if "role" in tags else READY)
    fleet.cluster.change("new", status="left")
    await fleet.gossip()
    assert fleet.state() is None


@pytest.mark.parametrize("state", ["maint", "drain"])
async def test_return_at_another_address_ends_the_state(fleet, state):
    await fleet.leave_with(state)
    await fleet.gossip(status="alive", address="10.0.0.9")
    assert (fleet.state(), fleet.parts.manual.current) == (READY, {})


async def test_member_that_returns_damped_can_still_be_enabled(fleet):
    await fleet.set("maint")
    for status in ("left", "alive") * 8:
        await fleet.gossip(1.0, status=status)
    assert (fleet.state(), fleet.balancer.served_names) == (MAINT, {"web-2"})
    await fleet.set("ready")
    assert "web-1" in serving(fleet.balancer)


async def test_each_port_of_a_range_is_kept_until_the_machine_gives_it_up(fleet):
    await fleet.gossip(tags=(("port_count", "3"),))
    ports = [f"web-1:{port}" for port in (3000, 3001, 3002)]
    for name in ports:
        await fleet.set("maint", name)
    await fleet.gossip(status="left")
    await fleet.set("ready", ports[0])
    assert list(map(fleet.state, ports)) == [READY, MAINT, MAINT]
    await fleet.gossip(status="alive", tags=(("port_count", "2"),))
    assert list(map(fleet.state, ports)) == [READY, MAINT, None]


async def test_away_server_takes_no_room_and_is_not_in_the_digest(tmp_path):
    digests = []
    for state in ("maint", "ready"):
        async with fleet_of(tmp_path / state, Manner("small", POLLS, {"max_servers": 2})) as fleet:
            await fleet.leave_with(state)
            await fleet.join("web-3", "10.0.0.3")
            assert serving(fleet.balancer) == {"web-2", "web-3"}
            report = fleet.report
            digests += (each.servers_digest for each in (report.desired, report.on_disk, report.runs))
    assert len(set(digests)) == 1


async def test_recording_has_the_enabled_server(fleet):
    await fleet.leave_with("maint")
    await fleet.set("ready")
    outcome, now = fleet.balancer.loop.decisions[-1]
    frame = FrameEncoder().frame(TimedDecision(outcome, json_of(outcome.revision.settings), now, ""))
    inputs = inputs_of(advanced({}, frame), now)
    assert "web-1" in decide(inputs.table, inputs.services, inputs.view, inputs.limits, now).lines["nodes"]


async def test_stored_line_keeps_its_age(fleet, tmp_path):
    await fleet.leave_with("drain")
    before = replace(fleet.report.away[KEY], since=time.monotonic() - 1000)
    ManualStatesFile(tmp_path, writers := StateWriters()).save_soon(Lasting({}, {KEY: before}, {}))
    await writers.retry()
    after = ManualStatesFile(tmp_path, StateWriters()).read().away[KEY]
    assert (after.line, after.state) == (before.line, DRAIN)
    assert after.since == pytest.approx(before.since, abs=5)


def lines_of(count, *services):
    balancer = Balancer(*services)
    lines = balancer.receives(0, *(web(number) for number in range(1, count + 1))).lines
    return {(service, name): replace(line, state=MAINT) for service in lines for name, line in lines[service].items()}


def away_of(lines, *services, **view):
    balancer = Balancer(*services)
    decision = balancer.receives(0)
    return away_lines(decision, balancer.table, Ports(services), replace(VIEW, away=lines, **view))


def test_only_the_newest_servers_are_kept():
    lines = lines_of(MAX_AWAY_SERVERS + 2, NODES)
    assert list(away_of(lines, NODES)) == list(lines)[2:]


def test_server_goes_if_haproxy_would_refuse_its_line():
    services = NODES, ServiceSettings(name="tracker", port=9100)
    lines = lines_of(3, *services)
    del lines["nodes", "web-2"]
    view = {"tracked_services": {"tracker": "nodes"}, "template_servers": {"nodes": {"web-3": None}}}
    assert set(away_of(lines, *services, **view)) == {("nodes", "web-1"), ("tracker", "web-1")}
