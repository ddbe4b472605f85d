"""systemd as the first process of a container: the Debian packages work there as on a machine."""

import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from testbed.markdown import Page
from tests.machines.host import control_groups
from tests.support.packages import TREE
from tools import deb

pytestmark = pytest.mark.release

COMMANDS = next(
    block.text.splitlines()
    for block in Page(TREE / "docs" / "setups" / "images.md").blocks
    if block.text.startswith("make deb\n")
)
GROUPS = Path("/sys/fs/cgroup")
"""The folder of the control groups in the commands of the page."""

BOOTED_WITHIN_S = 60.0
COMMAND_S = 600.0


def run(*command: str, code: int = 0) -> str:
    """Run a command that ends with this exit code, and return its output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S, check=False)
    assert done.returncode == code, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


@pytest.fixture
def machine(images: None, tmp_path: Path) -> Iterator[Callable[[str], str]]:  # noqa: ARG001  the base image
    """A function that boots a container with this name, by the commands of the page, and returns its address."""
    list(deb.build(tmp_path))
    _, build, start, _ = COMMANDS
    run(*shlex.split(build.replace("compose/", f"{TREE}/compose/"))[:-1], str(tmp_path))
    names: list[str] = []

    def boot(name: str) -> str:
        names.append(name)
        command = start.replace("lb1", name)
        if control_groups() != GROUPS:  # this host has control groups of version 1 there
            own = control_groups() / f"rosterd-{name}"
            own.mkdir(exist_ok=True)
            command = command.replace(f"-v {GROUPS}:", f"-v {own}:")
        run(*shlex.split(command))
        until = time.monotonic() + BOOTED_WITHIN_S
        command_line = ["docker", "exec", name, "systemctl", "is-system-running", "--wait"]
        while subprocess.run(command_line, capture_output=True, text=True, check=False).stdout.strip() != "running":
            assert time.monotonic() < until, run("docker", "logs", name)
            time.sleep(0.2)
        return run("docker", "inspect", "--format", "{{.NetworkSettings.IPAddress}}", name)

    try:
        yield boot
    finally:
        for name in names:
            subprocess.run(["docker", "rm", "--force", "--volumes", name], capture_output=True, check=False)
            for group in sorted((control_groups() / f"rosterd-{name}").glob("**/"), reverse=True):
                with suppress(OSError):
                    group.rmdir()


def test_two_containers_with_systemd_are_a_cluster(machine: Callable[[str], str]) -> None:
    """The packages are installed into a bare Debian, and the commands of the page succeed."""
    balancer, web = "rosterd-test-lb1", "rosterd-test-web1"
    address = machine(balancer)
    machine(web)
    line = run("docker", "exec", balancer, *shlex.split(COMMANDS[-1])[3:]).splitlines()[-1].strip()
    run("docker", "exec", web, "systemd-run", "--quiet", "--unit=web", "python3", "-m", "http.server", "3000")
    assert "gets requests" in run("docker", "exec", web, "bash", "-c", line)
    assert "Directory listing" in run("curl", "--silent", "--show-error", f"http://{address}/")
    run("docker", "stop", "--time", "60", web, balancer)
    assert run("docker", "inspect", "--format", "{{.State.ExitCode}}", web, balancer).split() == ["0", "0"]
