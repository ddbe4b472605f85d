"""Preparation of a container, the end of a container when one of its programs cannot run, and its health check."""

from __future__ import annotations

import os
import signal
import socket
import stat
import subprocess
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

import rosterd_node
from rosterd_node.agent_settings import keys_of
from rosterd_node.container import STORED_CONFIGS, await_key, log_collector, make_key, prepare, replace_key
from rosterd_node.healthy import problem_with
from rosterd_node.hosts import containers

STORED = """\
global
    description rosterd:HASH
peers balancers
    server lb1 10.0.0.9:10000
backend app
    server rosterd:wait abns@wait-app backup
    server named db.example:80
    server by-hand 10.0.0.1:80 weight 100 disabled
    server member 10.0.0.2:80 id 7 weight 100<OUT>
listen db
    server v6 [fd00::3]:80 agent-send "#"<OUT>
    server bare fd00::4:80<OUT>
"""


class TestPrepare:
    """Directories and keys."""

    def environ(self, tmp_path: Path, **more: str) -> dict[str, str]:
        """Return the variables that the image sets, with paths below a directory of the test."""
        for name in ("run", "keys"):
            (tmp_path / name).mkdir(exist_ok=True)
        return {
            "NODE_RUN": str(tmp_path / "run"),
            "NODE_LOGS": str(tmp_path / "run" / "logs"),
            "NODE_SPOOL": str(tmp_path / "spool"),
            "NODE": "web",
            "LOGS_HOST": "",
            "SERF_RPC_AUTH_FILE": str(tmp_path / "run" / "rpc_auth"),
            "SERF_ENCRYPT_KEY_FILE": str(tmp_path / "keys" / "encrypt_key"),
            **more,
        }

    def test_unknown_format_of_logs_is_refused(self, tmp_path: Path) -> None:
        with pytest.raises(ValueError, match="text or json"):
            prepare(self.environ(tmp_path, LOGS_FORMAT="JSON"))

    def test_seed_on_loopback_gives_no_address_to_advertise(self, tmp_path: Path) -> None:
        assert prepare(self.environ(tmp_path, SERF_JOIN="127.0.0.1:7946"))["SERF_ADVERTISE"] == ""

    def test_missing_directory_and_keys_are_created(self, tmp_path: Path) -> None:
        """The keys can be read by their owner only, and no other file remains."""
        prepare(self.environ(tmp_path))
        assert (tmp_path / "run" / "logs").is_dir()
        for path in (tmp_path / "run" / "rpc_auth", tmp_path / "keys" / "encrypt_key"):
            assert len(path.read_text()) == 44
            assert stat.S_IMODE(path.stat().st_mode) == 0o400
        assert [path.name for path in (tmp_path / "keys").iterdir()] == ["encrypt_key"]

    def test_each_node_has_its_own_spool_and_old_ones_are_removed(self, tmp_path: Path) -> None:
        """A spool is removed two weeks after its last change. Its files count as well as the directory."""
        environ = self.environ(tmp_path)
        long_ago = time.time() - 15 * 86_400
        for node in ("web", "gone", "old-but-busy"):
            (tmp_path / "spool" / node).mkdir(parents=True)
            (tmp_path / "spool" / node / "records.qi").touch()
        os.utime(tmp_path / "spool" / "gone" / "records.qi", (long_ago, long_ago))
        for node in ("web", "gone", "old-but-busy"):
            os.utime(tmp_path / "spool" / node, (long_ago, long_ago))
        assert prepare(environ)["NODE_SPOOL"] == str(tmp_path / "spool" / "web")
        assert {path.name for path in (tmp_path / "spool").iterdir()} == {"web", "old-but-busy"}

    @pytest.mark.parametrize("name", ["haproxy.cfg", "haproxy.cfg.good"])
    def test_stored_servers_are_disabled_unless_addresses_are_stable(self, tmp_path: Path, name: str) -> None:
        """A second start changes nothing more."""
        file, stored = tmp_path / name, STORED.replace("<OUT>", " # not disabled")
        file.write_text(stored)
        file.chmod(0o640)
        prepare(self.environ(tmp_path, NODE_STATE=str(tmp_path), ROSTERD_POLICY__STABLE_ADDRESSES="true"))
        assert file.read_text() == stored
        for _ in range(2):
            prepare(self.environ(tmp_path, NODE_STATE=str(tmp_path), ROSTERD_POLICY__STABLE_ADDRESSES="false"))
            assert file.read_text() == STORED.replace("<OUT>", " weight 0 disabled").replace("HASH", "unconfirmed")
            assert stat.S_IMODE(file.stat().st_mode) == 0o640

    def test_existing_keys_are_kept(self, tmp_path: Path) -> None:
        """The container may be restarted, and other nodes use the same volume."""
        environ = self.environ(tmp_path)
        prepare(environ)
        before = (tmp_path / "keys" / "encrypt_key").read_text()
        prepare(environ)
        assert (tmp_path / "keys" / "encrypt_key").read_text() == before

    def test_keyring_of_the_agent_has_the_shared_key_at_each_start(self, tmp_path: Path) -> None:
        """The key on the volume may have been replaced since the last start."""
        environ = self.environ(tmp_path)
        for _ in range(2):
            keyring = Path(prepare(environ)["SERF_KEYRING_FILE"])
            shared = tmp_path / "keys" / "encrypt_key"
            assert keys_of(keyring.read_text()) == (shared.read_text(),)
            assert stat.S_IMODE(keyring.stat().st_mode) == 0o600
            replace_key(shared, b64encode(b"k" * 32).decode())
        assert [path.name for path in (tmp_path / "keys").iterdir()] == ["encrypt_key"]

    def test_nodes_that_start_together_use_one_key(self, tmp_path: Path) -> None:
        """One of them makes the key, and the others read it."""
        path = tmp_path / "key"
        barrier = threading.Barrier(8)
        seen: list[str] = []

        def start() -> None:
            barrier.wait()
            make_key(path)
            seen.append(path.read_text())

        threads = [threading.Thread(target=start) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(seen) == 8
        assert len(set(seen)) == 1
        assert [found.name for found in tmp_path.iterdir()] == ["key"]

    def test_node_without_write_access_waits_for_the_key(self, tmp_path: Path) -> None:
        """After the deadline the error names the key and the service that makes it."""
        path = tmp_path / "key"
        with pytest.raises(FileNotFoundError, match=r"the service `keys` makes it: .*key"):
            await_key(path, 0.0)
        maker = threading.Timer(0.05, make_key, [path])
        maker.start()
        await_key(path, 60.0)
        maker.join()
        assert len(path.read_text()) == 44

    def test_node_has_the_given_name_or_the_host_name(self, tmp_path: Path) -> None:
        """The host name of a container is its id or the name that its settings give."""
        assert prepare(self.environ(tmp_path, NODE="ha"))["NODE"] == "ha"
        assert prepare(self.environ(tmp_path, NODE=""))["NODE"] == socket.gethostname()

    def test_address_of_the_agent_is_that_of_the_given_host(self, tmp_path: Path) -> None:
        """Without a given host there is only one network, and no address is set."""
        assert prepare(self.environ(tmp_path, NODE_HOST="localhost"))["NODE_ADDRESS"] == "127.0.0.1"
        assert prepare(self.environ(tmp_path, NODE_HOST="::1"))["NODE_ADDRESS"] == "::1"
        assert "NODE_ADDRESS" not in prepare(self.environ(tmp_path))

    def test_error_for_an_unwritable_directory_has_its_path(self, tmp_path: Path) -> None:
        """The path is all that an operator needs."""
        environ = self.environ(tmp_path, SERF_ENCRYPT_KEY_FILE=str(tmp_path / "nowhere" / "key"))
        with pytest.raises(OSError, match="nowhere"):
            prepare(environ)


class TestFatal:
    """The event listener of supervisord."""

    SCRIPT = str(Path(rosterd_node.__file__).with_name("fatal.sh"))
    EVENT = "ver:3.0 server:supervisor serial:1 pool:fatal poolserial:1 eventname:{name} len:{length}\n{payload}"
    PAYLOAD = "processname:haproxy groupname:haproxy from_state:BACKOFF"

    def results_of(self, *names: str) -> tuple[bool, str, str]:
        """Return whether the listener has ended its parent for these events, its answers, and its messages."""
        text = "".join(self.EVENT.format(name=name, length=len(self.PAYLOAD), payload=self.PAYLOAD) for name in names)
        parent = ["sh", "-c", '"$@"; exit', "sh", "sh", self.SCRIPT]
        done = subprocess.run(parent, input=text, capture_output=True, text=True, timeout=60, check=False)
        return done.returncode == -signal.SIGTERM, done.stdout, done.stderr

    def test_program_that_cannot_run_ends_the_container(self) -> None:
        """The event is answered, too."""
        has_ended, answers, messages = self.results_of("PROCESS_STATE_FATAL")
        assert (has_ended, answers) == (True, "READY\nRESULT 2\nOKREADY\n")
        assert messages.startswith("fatal: haproxy cannot run")

    def test_other_events_are_only_answered(self) -> None:
        """The configuration of supervisord sends none, but they must not end the container."""
        has_ended, answers, _ = self.results_of("PROCESS_STATE_RUNNING", "TICK_5")
        assert not has_ended
        assert answers.count("RESULT 2\nOK") == 2

    def test_listener_ends_with_supervisord(self) -> None:
        """Its input ends then."""
        assert self.results_of() == (False, "READY\n", "")


class _Page(BaseHTTPRequestHandler):
    """Answers HEAD with 200 and GET with 503."""

    def do_GET(self) -> None:
        """Answer that the service is not ready."""
        self.send_response(503)
        self.end_headers()

    def do_HEAD(self) -> None:
        """Answer that the service is alive."""
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Log no requests."""


class TestHealthy:
    """The health check of the container."""

    @pytest.fixture
    def port(self, monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
        """Return the port of a program that answers."""
        monkeypatch.setattr("rosterd_node.healthy.ANSWER_S", 60.0)
        with HTTPServer(("127.0.0.1", 0), _Page) as server:
            thread = threading.Thread(target=server.serve_forever, args=(0.05,))
            thread.start()
            yield server.server_port
            server.shutdown()
            thread.join()

    def test_service_that_answers_is_healthy(self, port: int) -> None:
        """HTTP services must return 200. For others an open port is enough."""
        assert problem_with(f"http://127.0.0.1:{port}/") == ""
        assert problem_with(f"tcp://127.0.0.1:{port}") == ""

    def test_service_that_is_not_ready_is_unhealthy(self, port: int) -> None:
        """The message has the status."""
        assert problem_with(f"http://127.0.0.1:{port}/readyz") == f"http://127.0.0.1:{port}/readyz: status 503"

    @pytest.mark.parametrize(("scheme", "why"), [("http", "refused"), ("tcp", "no program listens")])
    def test_service_that_does_not_run_is_unhealthy(self, scheme: str, why: str) -> None:
        """The message has the reason."""
        assert why in problem_with(f"{scheme}://127.0.0.1:9/")


def test_log_collector_is_the_given_one_or_expected_with_a_spool_volume() -> None:
    """An empty LOGS_HOST turns forwarding off. The root directory stands in for a volume."""
    assert log_collector({"NODE_SPOOL": "/"}) == "logs"
    assert log_collector({"NODE_SPOOL": "/", "LOGS_HOST": "central"}) == "central"
    assert log_collector({"NODE_SPOOL": "/", "LOGS_HOST": ""}) == ""


def test_log_collector_is_not_looked_up_before_the_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for lookup in "getaddrinfo", "gethostbyname", "gethostbyname_ex":
        monkeypatch.setattr(socket, lookup, lambda name, *_, **__: pytest.fail(f"{name} was looked up"))
    assert log_collector({"NODE_SPOOL": str(tmp_path)}) is None


def test_new_host_forgets_each_file_from_which_a_container_would_start():
    assert containers.STORED_CONFIGS == STORED_CONFIGS
