"""A server that an operator takes out stays out: over its reboot, over reloads, and over a new balancer."""

import http.client
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from rosterd.model import AdminState
from rosterd_node import handover
from rosterd_node.container import disable_stored_servers
from testbed.balancer import Balancer
from testbed.haproxy_process import HAProxyProcess
from testbed.web_server import WebServer
from tests.support.adopted import LOOP, Adopted


@pytest.fixture
def servers() -> Iterator[list[WebServer]]:
    with ExitStack() as stack:
        started = [WebServer.start() for _ in range(4)]
        for server in started:
            stack.callback(server.kill)
        yield started


def at(server: WebServer) -> str:
    return f"{server.address}:{server.port}"


# --- members ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("mode", "check"), [("runtime", ""), ("reload", "check")])
def test_member_returns_with_its_manual_state(tmp_path, servers, mode, check):
    """The agents leave before the daemon has polled HAProxy, and the daemon restarts while they are away."""
    loop = LOOP.replace("check inter 200ms", check)
    with Adopted(tmp_path, loop, apply_mode=mode, observe_interval_s=600.0) as site:
        balancer = site.balancer
        site.start()
        stays, one, two = (site.join(server, f"web{number}") for number, server in enumerate(servers[:3]))
        balancer.wait_served(stays, one, two)
        states = {"web1": "maint", "web2": "drain" if mode == "runtime" else "maint"}
        for node in (one, two):
            balancer.haproxy.ask(f"set server nodes/{node.name} state {states[node.name]}")
            site.stop_agent(node)
        balancer.until(lambda: site.notes() == states, "the notes")

        with site.flowing("nodes") as requests:
            balancer.settings["proxy"]["observe_interval_s"] = 0.2
            assert balancer.daemon.end() == 0
            balancer.write_settings()
            balancer.daemon.start()
            balancer.wait_ready()
            assert site.notes() == states
            assert "rosterd ready --local web1" in site.run("status").stdout
            assert "maint was set manually" in site.run("explain", "web1").stdout
            for node in (one, two):
                site.join(node.server, node.name)
            site.reload()
            assert {name: site.state(name) for name in states} == {name: AdminState(states[name]) for name in states}
            assert site.notes() == {}
        assert requests.turns == [stays.address]

        balancer.haproxy.ask("enable server nodes/web1; set server nodes/web2 state ready")
        balancer.until(lambda: len(balancer.answering()) == 3, "all servers to get requests")
        stored = tmp_path / "manual-states.json"
        balancer.until(lambda: json.loads(stored.read_text())["servers"] == [], "the stored notes to end")


@pytest.mark.parametrize(
    ("options", "polled"), [("", "ready"), ("", "drain"), ("cookie s{{ loop.revindex }}", "ready")]
)
def test_maintenance_that_no_poll_has_found_outlasts_a_join_by_reload(tmp_path, servers, options, polled):
    loop = LOOP.replace("check inter 200ms", options)  # without a check to wait for, no poll follows a reload
    with Adopted(tmp_path, loop, apply_mode="reload", observe_interval_s=600.0) as site:
        balancer, daemon = site.balancer, site.balancer.daemon
        site.start()
        stays, one = site.join(servers[0], "web0"), site.join(servers[1], "web1")
        balancer.wait_served(stays, one)
        balancer.haproxy.ask(f"set server nodes/web1 state {polled}")
        balancer.restart_daemon()  # which polls
        balancer.wait_ready()
        balancer.wait_converged()
        balancer.haproxy.ask("set server nodes/web1 state maint")
        mark = daemon.mark()
        with site.flowing("nodes") as requests:
            two = site.join(servers[2], "web2")
            daemon.wait_event("proxy.reloaded", mark)
            balancer.wait_served(stays, two)
        assert one.address not in requests.servers_since(0.0)
        assert (site.state("web1"), len(daemon.events("proxy.reloaded", mark))) == (AdminState.MAINT, 1)
        assert daemon.server("web1")["manual_state"] == "maint"

        balancer.haproxy.ask("enable server nodes/web1")
        balancer.wait_served(site.join(servers[3], "web3"), one)


def test_tag_ends_the_maintenance_from_just_before_its_reload(tmp_path, servers):
    with Adopted(
        tmp_path, LOOP.replace("check inter 200ms", ""), apply_mode="reload", observe_interval_s=600.0
    ) as site:
        balancer = site.balancer
        site.start()
        stays, one = site.join(servers[0], "web0"), site.join(servers[1], "web1")
        balancer.wait_served(stays, one)
        balancer.haproxy.ask("set server nodes/web1 state maint")
        one.agent.command("tags", "-set", "state=drain")
        balancer.until(lambda: site.state("web1") is AdminState.READY, "the tag to end the maintenance")
        one.agent.command("tags", "-delete", "state")
        balancer.wait_served(stays, one)


def test_local_commands_need_no_handler_on_the_node(tmp_path, servers):
    with Adopted(tmp_path, LOOP) as site:
        balancer = site.balancer
        site.start()
        stays, one = site.join(servers[0], "web0"), site.join(servers[1], "web1")
        balancer.wait_served(stays, one)

        assert site.run("maint", "--local", "web0").returncode == 0
        assert "no server would be left" in site.run("drain", "--local", "web1").stderr
        with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)) as held:
            held.request("GET", "/hold")
            assert "rosterd ready --local web0" in site.run("ready", "web0").stderr
            assert site.run("ready", "--local", "--wait=30", "web0").returncode == 0
            busy = site.run("drain", "--local", "--wait=0.5", "web1")
            assert (busy.returncode, "1 in progress" in busy.stderr) == (10, True)
            one.server.release()
            assert held.getresponse().status == 200
        idle = site.run("drain", "--local", "--wait=30", "--json", "web1")
        assert (idle.returncode, json.loads(idle.stdout)["nodes"][0]["done"]) == (0, True)
        assert balancer.answering() == {stays.address}
        assert site.run("drain", "--local", "web7").returncode == 10

        two = site.join(servers[2], "web2")
        lasting = site.run("maint", "--local", "web2")
        assert (lasting.returncode, lasting.stderr) == (0, "")
        for node in (one, two):
            site.stop_agent(node)
        assert site.notes() == {"web1": "drain", "web2": "maint"}
        for _ in range(2):
            assert site.run("ready", "--local", "web1").returncode == 0
        assert site.run("maint", "--local", "web1").returncode == 10
        assert site.run("forget", "web2").returncode == 0
        assert site.notes() == {}
        balancer.until(lambda: balancer.running_names() == {"web0"}, "their servers to go")
        balancer.wait_served(*(balancer.add_web_agent(node.server, node.name, site.tags) for node in (one, two)))


# --- static servers ---------------------------------------------------------------------------------------------


def test_static_servers_keep_their_states_until_their_line_is_edited(tmp_path, servers, monkeypatch):
    monkeypatch.setenv("APP", "app")
    stays, out, spare, member = servers
    lines = f"""\
    default-server weight 100
    server stays {at(stays)}
    server checked {at(out)} check inter 200ms
    server unchecked {at(out)}
    server drained {at(out)} check
    server weightless {at(out)}
    server-template many 2 {at(out)}
    server spare {at(spare)} disabled
"""
    backends = "nodes", "quoted", "app"
    with Adopted(tmp_path, f'{lines}{LOOP}backend "quoted"\n{lines}backend "${{APP}}"\n{lines}') as site:
        balancer = site.balancer
        site.start()
        balancer.wait_converged()
        for backend in backends:
            disabled = (f"disable server {backend}/{name}" for name in ("checked", "unchecked", "many1", "many2"))
            balancer.haproxy.ask(f"{';'.join(disabled)}; set server {backend}/drained state drain")
            balancer.haproxy.ask(f"set weight {backend}/weightless 0; disable server {backend}/weightless")
            balancer.haproxy.ask(f"enable server {backend}/spare")

        with site.flowing(*backends) as requests:
            site.reload()
            site.join(member, "web1")
            site.edit("timeout connect 2s", "timeout connect 3s  # another line")
            balancer.restart_daemon()
            balancer.wait_ready()
            site.reload()
        assert out.address not in requests.turns
        assert len(balancer.daemon.events("proxy.reloaded")) == 3, "a name in quotes is no reason to reload"
        for backend in backends:
            assert site.state("drained", backend) is AdminState.DRAIN
            assert balancer.answering(host=backend) - {member.address} == {stays.address, spare.address}

        site.edit(f'"quoted"\n{lines}', '"quoted"\n' + lines.replace(" check inter 200ms", " check inter 300ms"))
        assert [site.state("checked", backend).value for backend in backends] == ["maint", "ready", "maint"]
        assert site.state("unchecked", "quoted") is AdminState.MAINT


def test_only_a_command_ends_a_state_while_no_daemon_runs(tmp_path):
    with Balancer(tmp_path) as balancer:

        def take_out_and_stop():
            balancer.haproxy.ask("disable server nodes/web1")
            balancer.until(lambda: "disabled" in balancer.haproxy.config.read_text().split(), "the state in the file")
            assert balancer.daemon.end() == 0

        def state_after_the_start():
            balancer.daemon.start()
            balancer.wait_ready()
            balancer.wait_converged()
            return balancer.running_server("web1").state

        balancer.start()
        balancer.wait_served(balancer.add_web(), balancer.add_web(name="web1"))
        outdated = balancer.haproxy.config.read_text()
        take_out_and_stop()
        balancer.haproxy.stop()
        balancer.haproxy.config.write_text(outdated)
        balancer.haproxy.start()
        assert balancer.running_server("web1").state is AdminState.READY
        assert state_after_the_start() is AdminState.MAINT

        for restarts in (False, True):
            take_out_and_stop()
            if restarts:
                balancer.haproxy.stop()
                balancer.haproxy.start()
            balancer.haproxy.ask("enable server nodes/web1")
            assert state_after_the_start() is AdminState.READY


def test_own_servers_serve_before_the_daemon_after_a_restart_of_the_container(tmp_path, servers):
    """A line in a second loop has a member's address too."""
    second = LOOP.replace("{{ server.line }}", "server {{ server.name }} {{ server.address }}:{{ server.port }}")
    own = f"    server old {at(servers[0])}\n"
    with Adopted(tmp_path, f'{own}{LOOP}backend "fixed"\n{own}backend second\n{second}') as site:
        balancer = site.balancer
        site.start()
        node = site.join(servers[1], "web1")
        assert balancer.daemon.end() == 0
        balancer.haproxy.stop()

        disable_stored_servers(tmp_path)
        balancer.haproxy.start()

        found = [balancer.answering(host=backend) for backend in ("nodes", "fixed", "second")]
        assert found == [{servers[0].address}, {servers[0].address}, set()]
        balancer.daemon.start()
        balancer.wait_served(node)
        balancer.until(lambda: balancer.answering(host="second") == {node.address}, "the second loop's server")


def test_drain_waits_for_further_lines_of_the_loop(tmp_path, servers):
    further = "    server {{ server.name }}-b {{ server.address }}:{{ server.port }}\n{% endfor %}"
    with Adopted(tmp_path, LOOP.replace("{% endfor %}", further)) as site:
        balancer = site.balancer
        site.start()
        stays, one = site.join(servers[0], "web0"), site.join(servers[1], "web1")
        balancer.wait_served(stays, one)
        one.agent.set_tags(state="drain")
        balancer.until(lambda: balancer.running_server("web1").weight == 0, "the drain")
        unfinished = site.run("drain", "--wait=0.5", "web1")
        assert (unfinished.returncode, "nodes/web1-b" in unfinished.stderr) == (10, True)

        balancer.haproxy.ask("disable server nodes/web0; disable server nodes/web0-b")
        with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)) as held:
            held.request("GET", "/hold")
            balancer.until(lambda: "srv=web1-b" in balancer.haproxy.ask("show sess"), "the request to arrive")
            balancer.haproxy.ask("enable server nodes/web0; disable server nodes/web1-b")
            site.reload()
            busy = site.run("drain", "--wait=0.5", "web1")
            assert (busy.returncode, "1 in progress" in busy.stderr) == (10, True)
            one.server.release()
            assert held.getresponse().status == 200
        assert site.run("drain", "--wait=30", "web1").returncode == 0
        assert balancer.answering() == {stays.address}


# --- a new container ----------------------------------------------------------------------------------------------


def take_over(balancer: Balancer) -> None:
    """Replace HAProxy by the steps of `handover`. The daemon and the agent have stopped."""
    old, folder = balancer.haproxy, balancer.directory
    places = {"NODE_STATE": str(folder), "ROSTERD_PROXY__RUNTIME_SOCKET": str(old.runtime_socket)}
    subprocess.run([sys.executable, "-I", handover.__file__, "offer"], env=os.environ | places, check=True)
    new = HAProxyProcess(folder, prefix=("sh", "-c", f'exec "$@" -x {folder}/handover.sock', "sh"))
    new.address, new.port = old.address, old.port
    old.master_socket.unlink()
    balancer.haproxy = new
    try:
        new.start()
        balancer.until(lambda: not (folder / "handover.sock").exists(), "the offer to end")
        os.kill(old.pid, signal.SIGUSR1)
        balancer.until(old.has_ended, "the old HAProxy to end")
    finally:
        (folder / "handover.sock").unlink(missing_ok=True)
        old.stop()


def test_manual_states_outlive_a_replacement(tmp_path, servers):
    """Like 0.8.0, the old daemon leaves no notes. The new one decides before its agent knows the members."""
    stays, drained, disabled, fixed = servers
    with Adopted(tmp_path, f"{LOOP}backend fixed\n    server a {at(stays)}\n    server b {at(fixed)}\n") as site:
        balancer = site.balancer
        site.start()
        nodes = [site.join(server, f"web{number}") for number, server in enumerate((stays, drained, disabled))]
        balancer.wait_served(*nodes)
        balancer.haproxy.ask(
            "set server nodes/web1 state drain; disable server nodes/web2; set server fixed/b state drain"
        )
        balancer.until(lambda: balancer.daemon.server("web2")["manual_state"], "the daemon to see the states")

        with site.flowing("nodes", "fixed") as requests:
            assert balancer.daemon.end() == 0
            balancer.agent.command("leave")
            balancer.agent.wait()
            (tmp_path / "manual-states.json").unlink()
            take_over(balancer)
            balancer.agent.start()
            balancer.daemon.start()
            balancer.wait_ready()
            balancer.wait_converged()
            balancer.agent.command("join", nodes[0].agent.gossip)
            balancer.until(lambda: balancer.daemon.member("web1")["status"] == "alive", "the members")
            site.reload()
        assert requests.turns == [stays.address]
        assert [balancer.daemon.server(node.name)["manual_state"] for node in nodes] == [None, "drain", "maint"]
        assert site.state("b", "fixed") is AdminState.DRAIN


@pytest.mark.parametrize("done", [1, 2])
def test_addition_without_a_check_that_a_stall_has_cut_is_no_manual_state(tmp_path, servers, done):
    """If its client has gone during a stall, HAProxy runs only the first commands of a batch."""
    with Adopted(tmp_path, "option httpclose\n" + LOOP.replace("check inter 200ms", "")) as site:
        balancer = site.balancer
        site.start()
        nodes = site.join(servers[0], "web0"), site.join(servers[1], "web1")
        balancer.wait_served(*nodes)
        assert balancer.daemon.end() == 0
        batches = (each.get("commands", ()) for each in balancer.daemon.events("servers.changed"))
        commands = [line for batch in batches for line in batch if " nodes/web1" in line]
        balancer.haproxy.ask("disable server nodes/web1")
        balancer.until(lambda: "deleted" in balancer.haproxy.ask("del server nodes/web1"), "its connections to end")
        balancer.haproxy.ask("; ".join(commands[:done]))
        assert balancer.running_names() == {"web0", "web1"}
        balancer.daemon.start()
        balancer.wait_served(*nodes)
