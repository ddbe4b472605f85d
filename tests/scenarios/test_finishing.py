"""With the default settings, a leave cuts no running HTTP request. All else ends at the drain deadline."""

import time
from contextlib import ExitStack

import pytest

from rosterd.model import AdminState
from testbed.balancer import Balancer
from testbed.loopback import free_address, free_port
from tests.support.long_server import LongRequest, LongServer
from tests.support.own_file import backend

DEADLINE_S = 30
SHORT_S = 45

BACKENDS = {
    "web": (),
    "short": (),
    "away": (),
    "tcp": ("mode tcp",),
    "persist": ("cookie S insert", "option persist"),
    "cutting": ("default-server on-marked-down shutdown-sessions",),
}
CHECK = "check inter 500ms rise 4"


def write_files(balancer):
    """Return the port of each backend."""
    ports = {name: free_port(balancer.address) for name in BACKENDS}
    text = "defaults\nmode http\ntimeout connect 5s\ntimeout client 5m\ntimeout server 5m\n"
    for name, lines in BACKENDS.items():
        text += backend(name, f"bind {balancer.address}:{ports[name]}", *lines, options=CHECK)
    balancer.edit_template(text.replace("backend ", "listen "))
    limits = {name: {"hard_stop_after_s": SHORT_S} if name == "short" else {} for name in BACKENDS}
    balancer.settings["services"] = [{"name": name, "match": {"role": "backend"}} | limits[name] for name in BACKENDS]
    balancer.settings["proxy"]["hard_stop_after_s"] = 600
    balancer.write_settings()
    return ports


def reload(balancer):
    mark = balancer.daemon.mark()
    balancer.edit_template(balancer.template.read_text() + "# edited\n")
    balancer.daemon.wait_event("proxy.reloaded", mark)
    balancer.wait_converged()


def still_open(sessions):
    return {name for name, session in sessions.items() if session.is_open()}


def finishing(status):
    return {service["name"] for service in status["services"] for row in service["leaving"] if row["finishing"]}


def polls_within(balancer, seconds):
    def connections():
        return int(balancer.haproxy.ask("show info").partition("\nCumConns: ")[2].split()[0])

    before = connections()
    time.sleep(seconds)
    return connections() - before


@pytest.mark.minutes
def test_http_requests_of_a_leaver_finish_in_each_worker(tmp_path):
    with Balancer(tmp_path) as balancer, ExitStack() as stack:

        def open_sessions():
            opened = {name: LongRequest.websocket(balancer.address, port, "any") for name, port in ports.items()}
            return {name: stack.enter_context(session) for name, session in opened.items()}

        def wait_until_only(names):
            balancer.until(lambda: still_open(in_old) == still_open(in_current) == names, f"only {names} to be left")
            balancer.until(lambda: finishing(daemon.status()) == names, "the status")

        daemon, ports = balancer.daemon, write_files(balancer)
        balancer.start()
        web = balancer.add_web_agent(LongServer.start(free_address()), "web1")
        balancer.wait_joined(web)
        balancer.until(lambda: all(daemon.server("web1", name).get("up") for name in BACKENDS), "the servers")
        in_old = open_sessions()
        reload(balancer)
        in_current = open_sessions()
        balancer.haproxy.ask("set server away/web1 state drain")
        balancer.until(lambda: daemon.server("web1", "away")["manual_state"], "the drain")
        usual_polls = polls_within(balancer, 3)

        left_at = time.monotonic()
        balancer.leave(web)
        wait_until_only({"web", "short", "away"})
        assert time.monotonic() > left_at + DEADLINE_S
        balancer.wait_converged()
        assert balancer.running_server("web1", "web").state is AdminState.MAINT
        assert "web" in [each["subject"] for each in daemon.status()["problems"] if each["kind"] == "not serving"]
        assert polls_within(balancer, 3) <= usual_polls + 4  # the old worker's sessions may be read once
        assert daemon.command("plan").returncode == 0

        wait_until_only({"web", "away"})
        in_current["away"].close()
        balancer.until(lambda: finishing(daemon.status()) == {"web"}, "the end of a request to be seen")

        balancer.add_web_agent(LongServer.start(free_address()), "web2")
        balancer.until(lambda: daemon.server("web2", "web").get("up"), "another server")
        balancer.wait_converged()
        mark = daemon.mark()
        balancer.add_web_agent(web.server, "web1")
        commands = daemon.wait_event("servers.changed", mark)["commands"]
        assert "set server web/web1 health down" in commands
        balancer.until(lambda: daemon.server("web1", "web").get("up"), "its checks")
        assert in_current["web"].is_open()
        assert daemon.events("proxy.drifted") == []


def test_writing_the_default_deadline_is_an_edit_and_so_is_removing_it(tmp_path):
    with Balancer(tmp_path) as balancer:
        balancer.start()
        for changes in ({"proxy": {"drain_timeout_s": DEADLINE_S}}, {}):
            mark = balancer.daemon.mark()
            balancer.write_settings(changes)
            balancer.daemon.wait_event("config.candidate_loaded", mark)
            balancer.wait_converged()
