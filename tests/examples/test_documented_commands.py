"""Every command of the documentation is run unchanged and in its order, on a running cluster.

The commands run in a copy of the project, so that no other program uses its `.run/demo`. tests/support/documented.py
lists the pages, and the commands that cannot be run.
"""

import asyncio
import os
import re
import selectors
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from demo.local.cluster import LocalCluster
from demo.local.processes import kill_processes
from demo.local.run_directory import RunDirectory
from demo.local.settled import wait_settled
from testbed.loopback import is_free
from tests.support.documented import FLOWS, TREE, Command, Start, to_run

LONGEST_S = 90.0
END_WITHIN_S = 60.0
LEFT_OUT = (
    ".git",
    ".venv",
    ".run",
    ".fresh",
    ".programs",
    "build",
    ".hypothesis",
    "__pycache__",
    ".*_cache",
    "*.egg-info",
)
VENV_PARTS = ("bin", "lib", "include", "pyvenv.cfg")
LEVELS = ("demo", "test")
OTHER_PORTS = range(21_000, 29_000)
BIND = re.compile(r'^bind = ":\d+"$', re.MULTILINE)
LAST_LINE_OF_SETUP = 'main "$@"\n'


@pytest.fixture
def clone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A copy of the project after its set-up; remaining processes of its cluster are killed at the end."""
    made = tmp_path_factory.mktemp("d") / "c"
    shutil.copytree(TREE, made, ignore=shutil.ignore_patterns(*LEFT_OUT), symlinks=True)
    _share_venv(made)
    _move_ports(made / "examples")
    yield made
    with suppress(FileNotFoundError):
        kill_all(made / ".run" / "demo")


def _move_ports(examples: Path) -> None:
    """Give the examples' services other ports, since other tests use the usual ones at the same time."""
    free = (port for port in OTHER_PORTS if is_free("0.0.0.0", port))  # noqa: S104  the examples listen everywhere
    for settings in sorted(examples.glob("*/rosterd.toml")):
        text = settings.read_text(encoding="utf-8")
        settings.write_text(BIND.sub(lambda _: f'bind = ":{next(free)}"', text), encoding="utf-8")


def _share_venv(clone: Path) -> None:
    """Give the copy this project's .venv, with the stamp that set-up would write there."""
    venv = clone / ".venv"
    venv.mkdir()
    for part in VENV_PARTS:
        (venv / part).symlink_to(TREE / ".venv" / part)
    setup = (clone / "compose" / "setup").read_text(encoding="utf-8")
    assert setup.endswith(LAST_LINE_OF_SETUP)
    script = setup.removesuffix(LAST_LINE_OF_SETUP) + "digest\n"
    stamp = subprocess.run(
        ["sh", "-c", script, str(clone / "compose" / "setup")], capture_output=True, text=True, check=True, timeout=30
    ).stdout
    for level in LEVELS:
        (venv / f".ready-{level}").write_text(stamp, encoding="ascii")


def kill_all(run_directory: Path) -> None:
    """Kill every node of a cluster."""
    files = RunDirectory(run_directory)
    for node in files.nodes():
        session = files.session_of(node)
        if session is not None:
            kill_processes(session, node.directory)


# --- one shell --------------------------------------------------------------------------------------------------


@dataclass
class Shell:
    """A shell that runs one command after the other, and keeps its variables between them."""

    directory: Path
    environ: Mapping[str, str]
    process: subprocess.Popen[bytes] = field(init=False)

    MARK = b"--- the command has ended with "

    def __post_init__(self) -> None:
        self.process = self._start(["sh"])

    def run(self, command: str) -> tuple[int, str]:
        """Run a command to its end; return its exit code and its output."""
        assert self.process.stdin is not None
        ending = f"printf '\\n{self.MARK.decode()}%s\\n' $?"
        self.process.stdin.write(f"{{\n{command}\n}} </dev/null\n{ending}\n".encode())
        self.process.stdin.flush()
        output = read_until(self.process, lambda text: self.MARK in text and text.endswith(b"\n"), LONGEST_S)
        text, _, code = output.rpartition(self.MARK)
        return int(code), text.decode(errors="replace").strip()

    def run_until_first_line(self, command: str) -> str:
        """Run a command that does not end by itself, interrupt it after its first line, and return its output."""
        process = self._start(["sh", "-c", command])
        try:
            output = read_until(process, lambda text: b"\n" in text, LONGEST_S)
            assert process.poll() is None, f"`{command}` has ended by itself:\n{output.decode(errors='replace')}"
            os.killpg(process.pid, signal.SIGINT)
            process.wait(END_WITHIN_S)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            close(process)
        return output.decode(errors="replace").strip()

    def close(self) -> None:
        """End the shell."""
        self.process.kill()
        close(self.process)

    def _start(self, command: list[str]) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            cwd=self.directory,
            env=self.environ,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )


def read_until(process: subprocess.Popen[bytes], enough: Callable[[bytes], bool], within_s: float) -> bytes:
    """Read a process's output until `enough` holds; fail if the process ends, or prints nothing for too long."""
    assert process.stdout is not None
    output, give_up_at = b"", time.monotonic() + within_s
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        while not enough(output):
            if not selector.select(max(0.0, give_up_at - time.monotonic())):
                pytest.fail(f"no further output within {within_s:g} s:\n{output.decode(errors='replace')}")
            chunk = os.read(process.stdout.fileno(), 65536)
            if not chunk:
                pytest.fail(f"the process ended too early:\n{output.decode(errors='replace')}")
            output += chunk
    return output


def close(process: subprocess.Popen[bytes]) -> None:
    """Wait for the end of a stopped process, and close its pipes."""
    process.wait(END_WITHIN_S)
    for pipe in (process.stdin, process.stdout):
        if pipe is not None:
            pipe.close()


# --- the flows --------------------------------------------------------------------------------------------------


def environment(clone: Path) -> dict[str, str]:
    """Return the environment of a user's shell, without variables of this test."""
    return {key: os.environ[key] for key in ("PATH", "HOME", "LANG", "TMPDIR") if key in os.environ} | {
        "PWD": str(clone),
    }


def prepare(start: Start, clone: Path) -> tuple[dict[str, str], Mapping[str, str]]:
    """Prepare the start of a flow; return the environment of its shell, and the replacements in its commands."""
    environ = environment(clone)
    if start is Start.NOTHING:
        return environ, {}
    subprocess.run([".venv/bin/python", "-m", "compose", "up"], cwd=clone, env=environ, check=True, timeout=LONGEST_S)
    if start is Start.CLUSTER:
        return environ, {}
    cluster = LocalCluster.open(clone / ".run" / "demo")
    asyncio.run(wait_settled(cluster))
    balancer = cluster.node("balancer")
    environ |= {key: value for key, value in cluster.node_environment(balancer).items() if key.startswith("ROSTERD_")}
    environ["PATH"] = f"{clone / '.venv' / 'bin'}:{environ['PATH']}"
    return environ, {"/etc/rosterd/": f"{balancer.directory}/"}


@pytest.mark.parametrize("name", FLOWS)
def test_commands_of_the_documentation_succeed(name: str, clone: Path) -> None:
    """Commands that do not end by themselves must print a line, and end with Ctrl-C."""
    flow = FLOWS[name]
    environ, replaced = prepare(flow.start, clone)
    shell = Shell(clone, environ)
    try:
        for command in to_run(flow):
            text = command.text
            for word, instead in replaced.items():
                text = text.replace(word, instead)
            run(shell, command, text)
    finally:
        shell.close()


def run(shell: Shell, command: Command, text: str) -> None:
    """Run one command and check its exit code and output."""
    if command.goes_on:
        assert shell.run_until_first_line(text), f"{command.page}: {text} printed nothing"
        return
    code, output = shell.run(text)
    assert code in command.exit_codes, f"{command.page}: `{text}` ended with {code}:\n{output}"
    assert "Traceback" not in output, f"{command.page}: `{text}`:\n{output}"
