"""Keys are only in their files, and in no log, answer, command line or traceback.

Sockets and files of rosterd and HAProxy are accessible only to their owner and group.
"""

from __future__ import annotations

import base64
import http.client
import os
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.balancer import ADMIN_PORT, Balancer
from testbed.loopback import free_address
from testbed.serf_agent import AgentFailed, SerfAgent

RPC_KEY = "canary-of-the-rpc-key"
GOSSIP_KEY = base64.b64encode(b"canary-of-the-gossip-key-32bytes").decode()
WRONG_KEY = "canary-of-a-wrong-key"
CANARIES = (RPC_KEY, GOSSIP_KEY, WRONG_KEY)


@pytest.fixture
def balancer(tmp_path: Path) -> Balancer:
    """A balancer with keys, not started yet."""
    made = Balancer(tmp_path, encrypt_key=GOSSIP_KEY)
    made.agent.auth_key = RPC_KEY
    key_file = tmp_path / "rpc_auth"
    key_file.touch(mode=0o600)
    key_file.write_text(RPC_KEY)
    made.settings["serf"]["auth_key_file"] = str(key_file)
    made.write_settings()
    return made


def command_lines() -> str:
    """Return the command lines of all processes, which every user of the machine can read."""
    lines = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            lines.append(path.read_bytes().replace(b"\0", b" ").decode(errors="replace"))
        except OSError:  # the process has ended meanwhile
            continue
    return "\n".join(lines)


def written_files(directory: Path) -> str:
    """Return the contents of all files below a directory, without the two files that hold a key."""
    holders = {"rpc_auth", "serf.json"}
    paths = (path for path in directory.rglob("*") if path.is_file() and path.name not in holders)
    return "\n".join(path.read_text(errors="replace") for path in paths)


def test_no_output_has_a_key(balancer: Balancer, tmp_path: Path) -> None:
    """The outputs are those of a start, members, commands, a wrong key, invalid settings, and a bug."""
    with balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        outputs = [command_lines(), str(balancer.daemon.status()), str(balancer.daemon.member(web.name))]
        for words in (["status"], ["members"], ["status", "--json"], ["render"], ["check"], ["plan"]):
            done = balancer.daemon.command(*words)
            outputs += [done.stdout, done.stderr]

        (tmp_path / "rpc_auth").write_text(WRONG_KEY)
        balancer.daemon.end()
        balancer.daemon.spawn()
        outputs.append(command_lines())
        assert balancer.daemon.exit_code() != 0  # the agent refuses the key

        for changes in ({"serf": {"auth_key": WRONG_KEY}}, {"serf": {"auth_key": WRONG_KEY, "auth_key_file": ""}}):
            balancer.write_settings({**changes, "log": {"level": "no such level"}})
            done = balancer.daemon.command("run")
            assert done.returncode != 0
            assert "log.level" in done.stderr
            outputs += [done.stdout, done.stderr]
        outputs.append(traceback_with_settings(tmp_path / "rpc_auth"))
        balancer.write_settings()
        (tmp_path / "rpc_auth").write_text(RPC_KEY)
        balancer.daemon.start()
        balancer.wait_ready()
    outputs.append(written_files(tmp_path))
    for canary in CANARIES:
        assert [text[max(0, at - 100) : at + 50] for text in outputs if (at := text.find(canary)) >= 0] == []


def traceback_with_settings(key_file: Path) -> str:
    """Return the output of a bug while the key is in a variable of the failing frame."""
    program = f"""
import sys, time
import structlog
from rosterd.telemetry import logging
from rosterd.telemetry.logging import StdlibLogs
from rosterd.telemetry.logging import LogWriter
from rosterd.settings import Settings
writer = LogWriter(sys.stderr.fileno())
same = lambda _logger, _method, event: event
logging.configure("info", "json", same, same, writer, StdlibLogs(time.monotonic))
def fail():
    settings = Settings.model_validate({{"serf": {{"auth_key_file": {str(key_file)!r}}}}})
    key = settings.serf.auth_key.get_secret_value()
    assert len(key) > 10
    raise RuntimeError(f"a bug with {{settings}} in sight")
try:
    fail()
except RuntimeError:
    structlog.get_logger().exception("reconcile.failed")
writer.close()
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert "reconcile.failed" in done.stderr
    assert "a bug with" in done.stderr
    return done.stdout + done.stderr


@pytest.mark.parametrize("key", [None, base64.b64encode(b"another-key-of-32-bytes-in-total").decode()])
def test_agent_without_the_gossip_key_does_not_become_a_member(key: str | None, tmp_path: Path) -> None:
    """This holds without a key, and with another one."""
    with (
        SerfAgent(free_address(), tmp_path / "inside", name="inside", encrypt_key=GOSSIP_KEY) as inside,
        SerfAgent(free_address(), tmp_path / "outside", name="outside", encrypt_key=key) as outside,
        SerfAgent(free_address(), tmp_path / "newcomer", name="newcomer", encrypt_key=GOSSIP_KEY) as newcomer,
    ):
        with pytest.raises(AgentFailed):
            outside.join_now(inside.gossip)
        newcomer.join_now(inside.gossip)
        names = {line.split()[0] for line in inside.command("members").splitlines()}
        assert names == {"inside", "newcomer"}


def test_sockets_and_files_are_not_accessible_to_other_users(balancer: Balancer, tmp_path: Path) -> None:
    before = os.umask(0o022)
    try:
        with balancer:
            balancer.start()
            web = balancer.add_web()
            balancer.wait_served(web)
            modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in tmp_path.iterdir()}
    finally:
        os.umask(before)
    assert modes["run.sock"] & 0o007 == 0
    for name in ("haproxy.cfg", "haproxy.cfg.good"):
        assert modes[name] & 0o007 == 0, name


def test_configuration_file_keeps_its_mode_and_owner(balancer: Balancer, tmp_path: Path) -> None:
    """An operator may have changed them."""
    if os.geteuid() != 0:
        pytest.skip("needs root to change the owner of a file")
    with balancer:
        balancer.start()
        config = tmp_path / "haproxy.cfg"
        os.chown(config, 1234, 2345)
        config.chmod(0o604)
        web = balancer.add_web()
        balancer.wait_served(web)
        assert web.name in config.read_text()
        found = config.stat()
        assert (found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)) == (1234, 2345, 0o604)


def test_admin_interface_refuses_requests_that_could_change_something(balancer: Balancer) -> None:
    with balancer:
        balancer.start()
        for method in ("POST", "PUT", "DELETE", "PATCH"):
            for path in ("/v1/status", "/v1/members", "/healthz", "/readyz", "/"):
                connection = http.client.HTTPConnection(balancer.address, ADMIN_PORT, timeout=30)
                connection.request(method, path, body=b"{}")
                assert connection.getresponse().status in {404, 405}
                connection.close()
        balancer.wait_ready()
