"""haproxy.sh with real HAProxy: its graceful stop, and its start with the sockets that another one offers."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from rosterd.proxy.config_text.state_file import NO_HEALTH, with_server_state
from rosterd.proxy.runtime_api.servers_state import parse_servers_state
from rosterd.system.files import directory_locked
from rosterd_node import handover
from testbed.haproxy_process import HAProxyProcess
from testbed.polling import until

SCRIPT = Path(handover.__file__).with_name("haproxy.sh")
SOCKETS = 300
"""More than one message can carry."""


def variables(folder: Path) -> tuple[str, ...]:
    places = (f"NODE_STATE={folder}", f"NODE_RUN={folder}", f"ROSTERD_PROXY__RUNTIME_SOCKET={folder}/run.sock")
    return ("env", *places, f"NODE_PYTHON={sys.executable}", "HAPROXY_CLOSE_IDLE=true")


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[tuple[HAProxyProcess, HAProxyProcess]]:
    """Two HAProxies with one configuration, whose abstract sockets cannot be bound twice."""
    old, new = (HAProxyProcess(tmp_path, prefix=("setsid", *variables(tmp_path), "sh", str(SCRIPT))) for _ in range(2))
    new.master_socket = tmp_path / "new.sock"
    servers = ["server rosterd:wait 127.0.0.1:9", f"server web {old.address}:{old.port} check inter 1h rise 9"]
    binds = [f"bind abns@{old.address}-{old.port}-{number}" for number in range(SOCKETS)]
    text = old.text("first", "http-request return status 200", *servers, "frontend inner", *binds)
    text = text.replace(" 5s", " 1h").replace("mode http", "mode http\n    option idle-close-on-response")
    states = tmp_path / "haproxy.cfg.server-state"
    states.write_text(NO_HEALTH)
    old.config.write_text(with_server_state(text, str(states)))
    yield old, new
    (tmp_path / "handover.sock").unlink(missing_ok=True)
    old.stop()
    new.stop()


def status_of(connection: HTTPConnection) -> int:
    connection.request("GET", "/")
    return connection.getresponse().status


def test_new_haproxy_gets_the_sockets_and_the_states(pair, tmp_path):
    old, new = pair
    old.start()
    old.ask("set server nodes/web state drain; set server nodes/web health down; set weight nodes/rosterd:wait 0")
    subprocess.run([*variables(tmp_path), sys.executable, "-I", handover.__file__, "offer"], check=True)
    with pytest.raises(BlockingIOError), directory_locked(tmp_path):
        pass
    old.config.write_text(old.config.read_text() + "global\n    zero-warning\n")  # as 0.9.0 has left it
    old_file = old.runtime_socket.stat().st_ino

    new.start()
    old.stop()

    assert new.runtime_socket.stat().st_ino != old_file
    web = parse_servers_state(new.ask("show servers state"))["nodes"]["web"]
    assert (web.up, web.state.value) == (False, "drain")
    assert new.ask("get weight nodes/rosterd:wait").startswith("1 ")
    with closing(HTTPConnection(old.address, old.port)) as client:
        assert status_of(client) == 200
    until(lambda: not (tmp_path / "handover.sock").exists(), "the offer to end")


def test_stale_offer_is_ignored_and_an_idle_client_does_not_delay_the_stop(pair, tmp_path):
    haproxy, _ = pair
    socket.create_server(str(tmp_path / "handover.sock"), family=socket.AF_UNIX).close()
    haproxy.start()
    assert "ALERT" not in haproxy.log
    with closing(HTTPConnection(haproxy.address, haproxy.port)) as client:
        assert status_of(client) == 200
        os.killpg(haproxy.pid, signal.SIGUSR1)
        until(haproxy.has_ended, "HAProxy to end before the timer ends it", 25)


def test_retired_container_starts_no_haproxy(pair, tmp_path):
    (tmp_path / "retired").touch()
    with pytest.raises(RuntimeError, match="did not start"):
        pair[0].start()
