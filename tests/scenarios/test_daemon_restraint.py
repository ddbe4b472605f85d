"""The daemon removes no server without information, makes no endless reloads, and uses no processor time in vain."""

import signal
import socket
import time
from pathlib import Path

import pytest

from rosterd.api.problems import OPEN_GOSSIP
from testbed.balancer import Balancer, throughout

QUIET = {"reload": {"debounce_s": 1.5, "max_delay_s": 3.0}}
"""Long delays, so that HAProxy can be lost while a reload waits."""


def test_file_keeps_its_servers_if_a_new_agent_knows_no_members(tmp_path: Path) -> None:
    """HAProxy starts later with the file, and its servers are held as unseen."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        balancer.wait_converged()
        assert balancer.daemon.end() == 0
        balancer.kill_haproxy()
        balancer.agent.kill()
        web.agent.kill()  # so that no gossip reaches the new agent; the web server still answers
        file = balancer.haproxy.config.read_text()

        balancer.agent.start()
        balancer.daemon.start()
        throughout(lambda: balancer.haproxy.config.read_text() == file, 7, "the file as it was")
        balancer.start_haproxy()
        balancer.daemon.wait_event("servers.adopted", servers=1)
        balancer.wait_ready()
        assert balancer.answering() == {web.address}
        assert balancer.daemon.server(web.name)["kept"] == "unseen"


def test_held_server_that_answers_is_kept_over_a_restart_of_the_agent(tmp_path: Path) -> None:
    """A restarted agent does not know the failed members any more."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        web.agent.kill()
        balancer.until(lambda: balancer.daemon.server(web.name)["kept"] == "failed", "gossip to detect the failure", 40)
        mark = balancer.daemon.mark()
        balancer.agent.kill()
        balancer.agent.start()
        balancer.daemon.wait_event("member.reaped", mark, member=web.name)
        throughout(lambda: balancer.answering(4) == {web.address}, 2, "answers from the server")
        assert balancer.daemon.server(web.name)["kept"] == "unseen"


def test_daemon_with_a_pending_reload_uses_little_processor_time_without_haproxy(tmp_path: Path) -> None:
    with Balancer(tmp_path, QUIET) as balancer:
        balancer.start()
        mark = balancer.daemon.mark()
        web = balancer.add_web()
        balancer.daemon.wait_event("member.joined", mark, member=web.name)
        balancer.kill_haproxy()
        balancer.daemon.wait_event("proxy.lost", mark)
        before, begin = balancer.daemon.cpu_s, time.monotonic()
        throughout(lambda: bool(balancer.daemon.pid), 2, "a daemon that waits")
        assert (balancer.daemon.cpu_s - before) / (time.monotonic() - begin) < 0.5
        balancer.start_haproxy()
        balancer.wait_served(web)


def test_no_part_of_a_rejected_edit_is_applied(tmp_path: Path) -> None:
    """One edit has a port that is in use, and another weight for all servers, which needs no reload."""
    with Balancer(tmp_path, QUIET) as balancer, socket.socket() as listener:
        balancer.start()
        webs = [balancer.add_web() for _ in range(2)]
        balancer.wait_served(*webs)
        late = balancer.add_web(role="waiting")
        balancer.wait_joined(late)
        listener.bind((balancer.address, 0))
        listener.listen()
        taken = f"{balancer.address}:{listener.getsockname()[1]}"
        service = {"name": "nodes", "match": {"role": "backend"}, "weight": 7}
        mark = balancer.daemon.mark()
        with balancer.traffic(rate=200):
            balancer.write_settings({"proxy": {"stats_bind": taken}, "services": [service]})
            balancer.daemon.wait_event("config.candidate_loaded", mark)
            late.agent.set_tags(role="backend")
            balancer.until(lambda: late.address in balancer.answering(), "the new server, meanwhile")
            assert "taken" in balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
        commands = [line for event in balancer.daemon.events("servers.changed", mark) for line in event["commands"]]
        assert not [line for line in commands if line.endswith("weight 7")]
        balancer.wait_served(*webs, late)


def test_file_has_no_configuration_that_haproxy_could_not_load(tmp_path: Path) -> None:
    """`haproxy -c` accepts an address that the machine does not have; the reload fails, and HAProxy is killed."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        assert balancer.daemon.end() == 0
        bind = balancer.settings["proxy"]["http_bind"]
        balancer.write_settings({"proxy": {"http_bind": f"{bind},203.0.113.1:8080"}})
        mark = balancer.daemon.mark()
        balancer.daemon.start()
        balancer.daemon.wait_event("reload.failed", mark)
        balancer.kill_haproxy()
        balancer.daemon.wait_event("proxy.lost", mark)
        throughout(lambda: "203.0.113.1" not in balancer.haproxy.config.read_text(), 2, "a file without that address")
        balancer.haproxy.start()
        balancer.write_settings()
        balancer.wait_served(web)
        balancer.wait_ready()
        balancer.remove(web)


def test_changes_of_servers_alone_need_no_reload(tmp_path: Path) -> None:
    """This holds for an edit, and for a restart of the daemon while the file is not up to date yet."""
    slow = {"file_debounce_s": 60, "file_max_delay_s": 60}
    with Balancer(tmp_path, {"reload": slow}) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.until(lambda: web.address in balancer.answering(), "the server")
        assert web.name not in balancer.haproxy.config.read_text()
        pid, mark = balancer.running().pid, balancer.daemon.mark()
        service = {"name": "nodes", "match": {"role": "backend"}, "weight": 7}
        balancer.write_settings({"services": [service], "policy": {"hold_s": 50}})
        balancer.until(lambda: balancer.running_server(web.name).weight == 7, "the weight")  # type: ignore[union-attr]
        balancer.daemon.end(signal.SIGKILL)
        balancer.daemon.start()
        balancer.wait_ready()
        throughout(lambda: balancer.running().pid == pid, 1.0, "the worker")
        assert balancer.daemon.events("proxy.reloaded", mark) == []
        balancer.remove(web)


def test_daemon_uses_little_processor_time_while_a_pending_reload_delays_the_file(tmp_path: Path) -> None:
    patience = {"debounce_s": 30, "max_delay_s": 30, "file_debounce_s": 0.2, "file_max_delay_s": 0.2}
    with Balancer(tmp_path, {"reload": patience}) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.until(lambda: web.address in balancer.answering(), "the server")
        web.agent.set_tags(weight="9")
        balancer.edit_template(balancer.template.read_text().replace("\nglobal\n", "\nglobal\n    # another\n"))
        balancer.daemon.wait_event("config.candidate_loaded")
        before, begin = balancer.daemon.cpu_s, time.monotonic()
        throughout(lambda: bool(balancer.daemon.pid), 2, "a daemon that waits")
        assert (balancer.daemon.cpu_s - before) / (time.monotonic() - begin) < 0.5
        balancer.until(lambda: " weight 9\n" in balancer.haproxy.config.read_text(), "the file to follow meanwhile")
        balancer.remove(web)


def test_haproxy_with_another_runtime_socket_than_the_settings_is_reloaded(tmp_path: Path) -> None:
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        balancer.wait_converged()
        assert balancer.daemon.end() == 0
        elsewhere = tmp_path / "elsewhere.sock"
        balancer.haproxy.runtime_socket = elsewhere
        balancer.write_settings({"proxy": {"runtime_socket": str(elsewhere)}})
        mark = balancer.daemon.mark()
        balancer.daemon.start()
        event = balancer.daemon.wait_event("proxy.reloaded", mark)
        assert event["reasons"] == ["HAProxy runs, but there is nothing at proxy.runtime_socket: it is made anew"]
        balancer.wait_ready()
        assert balancer.running_names() == {web.name}


def test_runtime_socket_without_a_listener_is_restored_by_a_reload(tmp_path: Path) -> None:
    """A worker that failed has replaced the socket with its own; the old worker still serves, but cannot be reached."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        balancer.wait_converged()
        dead = tmp_path / "dead.sock"
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(dead))
            listener.listen()
        mark = balancer.daemon.mark()
        dead.replace(balancer.haproxy.runtime_socket)
        balancer.daemon.wait_event("proxy.lost", mark)
        balancer.daemon.wait_event("proxy.reloaded", mark)
        balancer.wait_ready()
        assert balancer.running_names() == {web.name}


@pytest.mark.parametrize("key", [None, "cm9zdGVyZHJvc3RlcmQhIQ=="], ids=["open", "encrypted"])
def test_open_gossip_without_networks_is_a_warning(tmp_path: Path, key: str | None) -> None:
    """Any program that reaches the gossip port could announce servers. Check, status and page show the warning."""
    with Balancer(tmp_path, {"policy": {"networks": []}}) as balancer:
        balancer.agent.encrypt_key = key
        balancer.start()
        shown = (
            balancer.daemon.command("check").stderr,
            balancer.daemon.command("status").stdout,
            str(balancer.daemon.status()["agent"]["admits_anyone"]),
        )
        if key is None:
            assert all(OPEN_GOSSIP in text for text in shown[:2])
            assert shown[2] == "True"
        else:
            assert not any(OPEN_GOSSIP in text for text in shown)
            assert shown[2] == "False"
