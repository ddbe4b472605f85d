"""What tools and clients have left in HAProxy, over rosterd's reloads of an operator's own file."""

import os
import signal
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

import pytest

from rosterd.model import AdminState
from testbed.loopback import free_address
from testbed.web_server import WebServer
from tests.support.adopted import LOOP, Adopted
from tests.support.long_server import LongRequest, LongServer

ONE_WRITER = "    stick-table type integer size 10\n    stick on int(1)\n"


@pytest.fixture
def servers():
    with ExitStack() as stack:
        started = [WebServer.start() for _ in range(3)]
        for server in started:
            stack.callback(server.kill)
        yield started


def at(server):
    return f"{server.address}:{server.port}"


def move(balancer, label, server):
    balancer.haproxy.ask(f"set server {label} addr {server.address} port {server.port}")


def endpoint(balancer, label):
    backend, _, name = label.partition("/")
    return at(balancer.running_server(name, backend))


def weights(balancer):
    return {each.name: each.weight for each in balancer.running_servers("weighed")}


def test_static_servers_keep_weight_and_address_until_that_is_edited(tmp_path, servers):
    former, leader, standby = servers
    backends = f"""{LOOP}\
backend weighed
    server raised {at(leader)} weight 10 check
    server zero {at(former)} check
    server unchecked {at(former)}
    server disabled {at(former)} disabled
backend leader
    server leader {at(former)} check inter 200ms
    server standby {at(standby)} check backup
backend slots
    server-template slot 3 0.0.0.0:1 check inter 200ms rise 1 disabled
"""
    with Adopted(tmp_path, backends) as site:
        balancer, ask = site.balancer, site.balancer.haproxy.ask
        site.start()
        balancer.wait_converged()
        file = balancer.haproxy.config.read_text()
        ask("set weight weighed/raised 20; set weight weighed/zero 0; set weight weighed/unchecked 0")
        ask("set weight weighed/disabled 5; set server slots/slot3 addr 127.0.0.1")
        move(balancer, "leader/leader", leader)
        move(balancer, "slots/slot2", leader)
        ask("enable server slots/slot2; enable server slots/slot3")
        balancer.until(lambda: balancer.running_server("slot2", "slots").up, "the slot's check")
        balancer.until(lambda: not balancer.running_server("slot3", "slots").up, "the dead slot's check")

        with site.flowing("weighed", "leader", "slots") as requests:
            site.reload()
            assert balancer.haproxy.config.read_text() == file
            assert "leader/leader" in balancer.daemon.only_event("reload.addresses_kept")["servers"]
            site.edit("check inter 200ms\n    server standby", "check inter 300ms\n    server standby")
            balancer.restart_daemon()
            balancer.wait_ready()
            assert site.run("reload").returncode == 0
        assert requests.turns == [leader.address]
        assert weights(balancer) == {"raised": 20, "zero": 0, "unchecked": 0, "disabled": 5}
        assert site.state("disabled", "weighed") is site.state("slot1", "slots") is AdminState.MAINT
        assert balancer.daemon.events("config_file.edit_overwritten") == []

        site.edit("weight 10 check", "weight 10 check maxconn 99")
        assert weights(balancer) == {"raised": 10, "zero": 0, "unchecked": 0, "disabled": 5}
        site.edit(f"server leader {at(former)}", f"server leader {former.address}:2")
        assert endpoint(balancer, "leader/leader") == f"{former.address}:2"
        assert endpoint(balancer, "slots/slot2") == at(leader)

        assert site.run("reload", "--from-files", "--if-changed").returncode == 2
        assert site.run("reload", "--from-files").returncode == 0
        assert weights(balancer) == {"raised": 10, "zero": 1, "unchecked": 1, "disabled": 1}
        assert endpoint(balancer, "slots/slot2") == "0.0.0.0:1"


def test_edit_that_is_undone_ends_nothing(tmp_path, servers):
    former, leader, _ = servers
    backends = f"""{LOOP}\
backend leader
    server leader {at(former)}
backend weighed
    server zero {at(former)} weight 10 minconn 1 maxconn 5
    server out {at(former)} maxconn 7
    server raised {at(leader)} weight 0
"""
    with Adopted(tmp_path, backends) as site:
        balancer = site.balancer
        site.start()
        balancer.wait_converged()
        move(balancer, "leader/leader", leader)
        balancer.haproxy.ask("set weight weighed/zero 0; set weight weighed/raised 9; disable server weighed/out")
        # Until the daemon has seen the move, it tries the wrong port, and holds that edit.
        balancer.daemon.wait_event("server.manual_state_set", server="zero")
        for right, wrong in [
            (f"server leader {at(former)}", f"server leader {former.address}:2"),
            ("minconn 1", "minconn 2"),
            ("maxconn 7", "maxconn 8"),
            ("backend weighed\n", "backend weighed\nbackend renamed\n"),
        ]:
            site.edit(right, wrong)
            site.reload()
            site.edit(wrong, right)
            assert endpoint(balancer, "leader/leader") == at(leader), wrong
            assert weights(balancer) == {"zero": 0, "out": 1, "raised": 9}, wrong
            assert site.state("out", "weighed") is AdminState.MAINT, wrong

        site.edit(f"server leader {at(former)}", f"server leader {at(leader)}")
        site.edit(f"server leader {at(leader)}", f"server leader {at(former)}")
        assert endpoint(balancer, "leader/leader") == at(former), "after the line has followed, this is a failback"


def test_edit_of_disabled_or_weight_is_no_undo(tmp_path, servers):
    lines = {name: f"server {name} {at(servers[0])}" for name in ("out", "zero", "stepwise")}
    with Adopted(tmp_path, f"{LOOP}backend weighed\n" + "".join(f"    {line}\n" for line in lines.values())) as site:
        site.start()
        site.balancer.wait_converged()
        site.balancer.haproxy.ask(
            "disable server weighed/out; set weight weighed/zero 0; disable server weighed/stepwise"
        )
        for name, steps in [
            ("out", ["", " disabled", ""]),
            ("zero", ["", " weight 0", ""]),
            ("stepwise", ["", " maxconn 5", " maxconn 5 disabled", " maxconn 5", ""]),
        ]:
            for old, new in pairwise(steps):
                site.edit(f"{lines[name]}{old}\n", f"{lines[name]}{new}\n")
        found = {each.name: (each.state, each.weight) for each in site.balancer.running_servers("weighed")}
        assert found == dict.fromkeys(lines, (AdminState.READY, 1))


def test_address_of_a_hand_edit_is_not_kept(tmp_path, servers):
    written, edited, _ = servers
    with Adopted(tmp_path, f"{LOOP}backend leader\n    server leader {at(written)}\n") as site:
        balancer, file = site.balancer, site.balancer.haproxy.config
        site.start()
        balancer.wait_converged()
        before = balancer.running().pid
        os.kill(balancer.daemon.pid, signal.SIGSTOP)  # or it might restore the file before the reload
        try:
            file.write_text(file.read_text().replace(at(written), at(edited)))
            os.kill(balancer.haproxy.pid, signal.SIGUSR2)
            balancer.until(lambda: balancer.haproxy.listening_workers() - {before}, "the new worker")
        finally:
            os.kill(balancer.daemon.pid, signal.SIGCONT)
        balancer.wait_other_worker(before)
        assert endpoint(balancer, "leader/leader") == at(edited)
        assert site.run("reload").returncode == 0
        assert endpoint(balancer, "leader/leader") == at(written)


def test_manual_state_lasts_beside_the_operators_own_state_file(tmp_path, servers):
    stays, out, _ = servers
    own = tmp_path / "own-state"
    own.write_text("1\n")
    lines = f"    load-server-state-from-file global\n    server stays {at(stays)}\n    server out {at(out)}\n"
    with Adopted(tmp_path, f"{LOOP}{lines}global\n    server-state-file {own}\n") as site:
        site.start()
        site.balancer.wait_converged()
        site.balancer.haproxy.ask("disable server nodes/out")
        with site.flowing("nodes") as requests:
            site.reload()
        assert (requests.turns, site.state("out")) == ([stays.address], AdminState.MAINT)
        assert own.read_text() == "1\n"


def test_join_does_not_reload_a_sticky_section_of_backups_that_is_in_use(tmp_path, servers):
    """Before the first session, the order of the file decides on the first writer."""
    with Adopted(tmp_path, ONE_WRITER + LOOP.replace(" check", " backup check")) as site:
        balancer = site.balancer
        site.start()

        def join(server, name):
            balancer.wait_joined(balancer.add_web_agent(server, name, site.tags))
            balancer.until(lambda: balancer.daemon.server(name).get("up"), f"{name} to be up")
            balancer.wait_converged()

        join(servers[2], "db3")
        join(servers[1], "db2")
        assert len(balancer.daemon.events("proxy.reloaded")) == 1
        with site.flowing("nodes") as requests:
            join(servers[0], "db1")
        balancer.restart_daemon()
        balancer.wait_ready()
        balancer.wait_converged()
        assert site.run("plan").returncode == 0
        assert len(balancer.daemon.events("proxy.reloaded")) == 1
        assert requests.turns == [servers[1].address]


@pytest.mark.minutes
def test_ten_reloads_beside_a_finishing_leaver_keep_everything(tmp_path, servers):
    former, leader, standby = servers
    backends = f"""\
    stick-table type string size 100
    stick on path
    timeout tunnel 5m
{LOOP}\
backend leader
{ONE_WRITER}\
    server leader {at(former)} check inter 200ms
    server standby {at(standby)} check backup
backend weighed
    server leader {at(leader)}
    server former {at(former)}
backend tracked
    stick-table type ip size 10 store gpc0
global
    zero-warning
    hard-stop-after 5m
"""
    with Adopted(tmp_path, backends, hard_stop_after_s=300) as site, ExitStack() as stack:
        balancer, daemon = site.balancer, site.balancer.daemon

        def servers_of_clients(clients):
            return {client: balancer.get(path=f"/{client}")[2]["x-backend-ip"] for client in clients}

        def is_finishing():
            return [row["finishing"] for row in daemon.status()["services"][0]["leaving"]] == [True]

        site.start()
        leaver = site.join(LongServer.start(free_address()), "leaver")
        session = stack.enter_context(LongRequest.websocket(balancer.address, balancer.haproxy.port, "nodes"))
        for name, server in ("web1", leader), ("web2", standby):
            site.join(server, name)
        balancer.leave(leaver)
        balancer.until(is_finishing, "the drain deadline", 90)
        sticky = servers_of_clients(range(20))
        assert set(sticky.values()) == {leader.address, standby.address}
        move(balancer, "leader/leader", leader)
        balancer.haproxy.ask("set weight weighed/former 0; set table tracked key 192.0.2.1 data.gpc0 1")
        assert "192.0.2.1" in balancer.haproxy.ask("show table tracked")

        with site.flowing("leader", "weighed") as writes:
            for number in range(5):
                site.reload()
                site.edit(f"timeout tunnel {5 + number}m", f"timeout tunnel {6 + number}m")
        assert writes.turns == [leader.address]
        assert len(daemon.events("proxy.reloaded")) == 10
        assert servers_of_clients(sorted(sticky, key=sticky.get)) == sticky
        assert "192.0.2.1" not in balancer.haproxy.ask("show table tracked")
        assert session.is_open()
        assert Path(f"{balancer.haproxy.runtime_socket}.peers").stat().st_mode & 0o777 == 0o600
