"""The privileges of programs that the shipped files start: write access to HAProxy's configuration is not root access.

These tests need root, because only root can start a program as another user. An installation creates the user and group
rosterd, which the files name; the tests use the group haproxy and the user `nobody` instead.
"""

import grp
import os
import pwd
import re
import shlex
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from configparser import RawConfigParser
from contextlib import contextmanager
from pathlib import Path

import pytest

from rosterd_node import log_relay
from testbed.balancer import until
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.loopback import GOSSIP_PORT, RPC_PORT, free_address
from tests.support.packages import TREE

UNITS = TREE / "haproxy" / "standalone"
STRUCTURE = "0123456789abcdef"
WITHIN_S = 60.0
PROGRAMS = {"haproxy": "haproxy", "serf": "_serf", "rosterd": "nobody"}
"""The programs of the shipped supervisord.conf, and their users; the user `nobody` replaces rosterd."""
BIND_SERVICE = 1 << 10
"""CAP_NET_BIND_SERVICE in the masks of /proc."""

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to start HAProxy as another user")


@pytest.fixture
def lua() -> None:
    """Skip the test if HAProxy is built without Lua, and so runs no code of its configuration."""
    built = subprocess.run([BINARY, "-vv"], capture_output=True, text=True, check=True, timeout=WITHIN_S).stdout
    if "+LUA" not in built:
        pytest.skip("this HAProxy is built without Lua")


needs_lua = pytest.mark.usefixtures("lua")


def supervisord() -> RawConfigParser:
    """Return the shipped configuration of supervisord."""
    parser = RawConfigParser(delimiters=("=",), comment_prefixes=(";",))
    parser.read(UNITS / "supervisord.conf", encoding="utf-8")
    return parser


def under_supervisord() -> tuple[str, ...]:
    """Return the words before HAProxy in its command."""
    program = supervisord()["program:haproxy"]
    words = shlex.split(program["command"])
    return ("env", f"--chdir={program['directory']}", *words[: words.index("/usr/sbin/haproxy")])


def under_systemd() -> tuple[str, ...]:
    """Return a command that starts a program with the privileges of the drop-in."""
    lines = (UNITS / "haproxy.service.conf").read_text(encoding="utf-8").splitlines()
    keys = dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith(("#", "Environment")))
    assert keys["NoNewPrivileges"] == "yes"
    ambient, bounding = (
        "".join(f",+{name.lower().removeprefix('cap_')}" for name in keys[key].split())
        for key in ("AmbientCapabilities", "CapabilityBoundingSet")
    )
    return (
        "env", "--chdir=/",  # where systemd starts a service
        "setpriv", f"--reuid={keys['User']}", f"--regid={keys['Group']}", "--clear-groups", f"--inh-caps=-all{ambient}",
        f"--ambient-caps=-all{ambient}", f"--bounding-set=-all{bounding}", "--no-new-privs",
    )  # fmt: skip


@contextmanager
def place() -> Iterator[Path]:
    """Make a directory like /run/rosterd, which HAProxy's group may write, below one that all users may enter."""
    with tempfile.TemporaryDirectory(prefix="rosterd-rights-") as folder:
        Path(folder).chmod(0o755)
        made = Path(folder) / "run"
        made.mkdir()
        os.chown(made, -1, pwd.getpwnam("haproxy").pw_gid)
        made.chmod(0o2770)
        yield made


@contextmanager
def running(directory: Path, prefix: tuple[str, ...], *lines: str) -> Iterator[HAProxyProcess]:
    """Run a HAProxy at port 80, with these lines in its section global."""
    group = grp.getgrgid(pwd.getpwnam("haproxy").pw_gid).gr_name
    here = tuple(word.replace("--regid=rosterd", f"--regid={group}") for word in prefix)
    here = tuple(word.replace("/var/lib/rosterd", str(directory)) for word in here)
    haproxy = HAProxyProcess(directory, prefix=here)
    haproxy.address, haproxy.port = free_address(80), 80
    text = haproxy.text(STRUCTURE).replace("global\n", "".join(("global\n", *(f"    {line}\n" for line in lines))), 1)
    haproxy.config.write_text(text, encoding="utf-8")
    haproxy.start()
    try:
        yield haproxy
    finally:
        haproxy.stop()


def worker_of(haproxy: HAProxyProcess) -> int:
    """Return the pid of the worker; 0 if none answers."""
    try:
        lines = haproxy.ask("show info").splitlines()
    except OSError:
        return 0
    return next((int(line.partition(":")[2]) for line in lines if line.startswith("Pid:")), 0)


def rights_of(pid: int) -> dict[str, str]:
    """Return the kernel's status of a process."""
    lines = Path(f"/proc/{pid}/status").read_text(encoding="ascii").splitlines()
    return {key: value.strip() for key, _, value in (line.partition(":") for line in lines)}


@needs_root
@pytest.mark.parametrize("shipped", [under_supervisord, under_systemd])
def test_haproxy_is_never_root(shipped: Callable[[], tuple[str, ...]]) -> None:
    """Master and worker are the user haproxy with one capability, also after a reload; port 80 is served."""
    with place() as directory, running(directory, shipped()) as haproxy:
        first, seen = worker_of(haproxy), set[int]()

        def has_new_worker() -> bool:
            seen.add(worker_of(haproxy))
            return bool(seen - {0, first})

        os.kill(haproxy.pid, signal.SIGUSR2)
        until(has_new_worker, "a new worker", WITHIN_S)
        for pid in (haproxy.pid, *(seen - {0, first})):
            rights = rights_of(pid)
            assert set(rights["Uid"].split()) == {str(pwd.getpwnam("haproxy").pw_uid)}
            assert {int(rights[key], 16) for key in ("CapEff", "CapPrm", "CapBnd")} == {BIND_SERVICE}
            assert rights["NoNewPrivs"] == "1"
        assert haproxy.port == 80
        assert stat.S_IMODE(haproxy.runtime_socket.stat().st_mode) == 0o660
        assert haproxy.runtime_socket.stat().st_gid == pwd.getpwnam("haproxy").pw_gid


def lua_that_writes(directory: Path, target: Path) -> str:
    """Make a Lua file that writes `target` if it may; return the configuration line that runs it."""
    script = directory / "attack.lua"
    script.write_text(f"local f = io.open('{target}', 'w')\nif f then f:write('x') f:close() end\n", encoding="utf-8")
    script.chmod(0o644)
    return f"lua-load {script}"


@needs_root
@needs_lua
def test_configuration_of_a_haproxy_that_starts_as_root_can_write_as_root(tmp_path: Path) -> None:
    """This shows that the attack works: workers drop root, but the master loads the Lua file as root."""
    target = tmp_path / "owned"
    with place() as directory, running(directory, (), lua_that_writes(directory, target), "user haproxy"):
        assert target.stat().st_uid == 0


@needs_root
@needs_lua
@pytest.mark.parametrize("shipped", [under_supervisord, under_systemd])
def test_configuration_of_the_shipped_haproxy_cannot_write_as_root(
    tmp_path: Path, shipped: Callable[[], tuple[str, ...]]
) -> None:
    target = tmp_path / "owned"
    with place() as directory:
        allowed = directory / "allowed"
        with running(directory, shipped(), lua_that_writes(directory, allowed)):
            assert allowed.exists(), "the script must run"
        with running(directory, shipped(), lua_that_writes(directory, target)):
            assert not target.exists()


def configured(folder: Path, run: Path) -> Path:
    """Write the shipped configuration of supervisord with paths below `folder` and sockets in `run`; return its path.

    `sleep` replaces the daemon, since its privileges come from the configuration alone.
    """
    relay = folder / "rosterd-log-relay"
    shutil.copy(log_relay.__file__, relay)
    relay.chmod(0o755)
    address = free_address(GOSSIP_PORT, RPC_PORT)
    group = grp.getgrgid(pwd.getpwnam("haproxy").pw_gid).gr_name
    (folder / "serf.json").write_text('{"encrypt_key": "AAAAAAAAAAAAAAAAAAAAAA=="}', encoding="utf-8")
    text = (UNITS / "supervisord.conf").read_text(encoding="utf-8")
    for shipped, here in {
        "/run/rosterd-supervisord": f"{folder}/own",
        "/run/rosterd/": f"{run}/",
        "/var/lib/rosterd/": f"{run}/",
        "/var/log/rosterd": f"{folder}/log",
        "/etc/serf/serf.json": f"{folder}/serf.json",
        "/usr/sbin/haproxy": BINARY,
        "--regid=rosterd": f"--regid={group}",
        "group,rosterd": f"group,{group}",
        "-retry-join=FIRST-WEB-NODE -retry-interval=1s": f"-bind={address} -rpc-addr={address}:{RPC_PORT}",
        "/usr/local/bin/rosterd run": "/bin/sleep 600",
        "/usr/local/bin/rosterd-log-relay": str(relay),
        "user=rosterd": "user=nobody",
    }.items():
        assert shipped in text
        text = text.replace(shipped, here)
    (folder / "log").mkdir()
    (folder / "own").mkdir(mode=0o700)
    path = folder / "supervisord.conf"
    path.write_text(text, encoding="utf-8")
    return path


@contextmanager
def supervised(configuration: Path) -> Iterator[Mapping[str, int]]:
    """Run supervisord until all its programs run, from a directory that only root may enter; yield their pids."""
    supervisor = (sys.executable, "-m", "supervisor.supervisord", "-c", str(configuration))
    control = (sys.executable, "-m", "supervisor.supervisorctl", "-c", str(configuration), "status")
    closed = configuration.parent / "closed"
    closed.mkdir(mode=0o700)
    process = subprocess.Popen(supervisor, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=closed)
    printed = ""

    def all_run() -> bool:
        nonlocal printed
        printed = subprocess.run(control, capture_output=True, text=True, check=False, timeout=WITHIN_S).stdout
        return printed.count(" RUNNING ") == len(PROGRAMS)

    try:
        until(all_run, "all programs to run", WITHIN_S)
        yield {found[1]: int(found[2]) for found in re.finditer(r"^(\w+) .* pid (\d+),", printed, re.MULTILINE)}
    finally:
        process.terminate()
        try:
            process.wait(WITHIN_S)
        finally:
            process.kill()
            process.wait(WITHIN_S)


@pytest.mark.parametrize("content", [None, "{}", '{"encrypt_key": ""}'])
def test_agent_under_supervisord_does_not_start_without_a_key(tmp_path: Path, content: str | None) -> None:
    file = tmp_path / "serf.json"
    if content is not None:
        file.write_text(content, encoding="utf-8")
    words = shlex.split(supervisord()["program:serf"]["command"].replace("/etc/serf/serf.json", str(file)))
    guard = words[: words.index("/usr/local/bin/rosterd-log-relay")]
    done = subprocess.run((*guard, "echo", "started"), capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, f"{file} has no gossip key" in done.stderr) == (1, "", True)


@needs_root
def test_each_program_under_supervisord_has_a_user_of_its_own() -> None:
    """None is root, and none can reach control socket and pid file of supervisord, which runs as root."""
    with place() as run:
        configuration = configured(run.parent, run)
        haproxy = HAProxyProcess(run)
        haproxy.config.write_text(haproxy.text(STRUCTURE), encoding="utf-8")
        own = [run.parent / "own" / name for name in ("supervisor.sock", "supervisord.pid")]
        with supervised(configuration) as pids:
            assert pids.keys() == PROGRAMS.keys()
            for program, user in PROGRAMS.items():
                uid = pwd.getpwnam(user).pw_uid
                assert set(rights_of(pids[program])["Uid"].split()) == {str(uid)}, program
                for path in own:
                    assert path.exists()
                    attack = ("setpriv", f"--reuid={uid}", "--clear-groups", "test", "-e", str(path))
                    assert subprocess.run(attack, check=False, timeout=WITHIN_S).returncode == 1, (program, path)


def test_only_root_may_enter_the_directory_of_supervisord() -> None:
    """This holds after a boot, and after the commands of the documentation."""
    shipped = supervisord()
    own = {
        str(Path(shipped["supervisord"]["pidfile"]).parent),
        str(Path(shipped["unix_http_server"]["file"]).parent),
    }
    lines = (UNITS / "tmpfiles.conf").read_text(encoding="utf-8").splitlines()
    made = {words[1]: tuple(words[2:5]) for words in map(str.split, lines) if words[0] == "d"}
    assert {made[directory] for directory in own} == {("0700", "root", "root")}
    page = (TREE / "docs" / "setups" / "by-hand.md").read_text(encoding="utf-8")
    assert all(f"install -d -o root -g root -m 700 {directory}\n" in page for directory in own)
