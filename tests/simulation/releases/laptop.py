"""Stands between the simulated processes and this machine's programs, so that none reaches a real engine."""

import contextlib
import io
import json
import shutil
import socket
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.hosts import AGENT
from tests.simulation.releases.helpers import run_copy_script

HOST_VARIABLE = "SIMULATED_HOST"
"""In the place of DOCKER_HOST."""
JOB_S = 3
"""How long a person uses a shell."""


@contextlib.contextmanager
def simulated_programs(world):
    """Answer for `docker`. Each other program really runs, and is a step at which an accident may happen."""

    def run(command, **options):
        if command[:2] == ["docker", "run"]:
            exit_code, output = _copy_step(world, command, options["env"])
            return subprocess.CompletedProcess(command, exit_code, output.decode(), "")
        if command[0] == "docker":
            exit_code = _docker(world, command[1:], options.get("env") or {})
            return subprocess.CompletedProcess(command, exit_code, "", "")
        if command[0] == "sync":
            return subprocess.CompletedProcess(command, 0)
        if command[0] != "du":
            _step(world)
        return real_run(command, **options)

    def start(command, **options):
        if command[0] != "docker":
            return real_start(command, **options)
        archive = b"" if options["stdin"] == subprocess.DEVNULL else options["stdin"].read()
        return _EndedProcess(*_copy_step(world, command, options["env"], archive))

    real_run, real_start = subprocess.run, subprocess.Popen
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess, "run", run)
        patch.setattr(subprocess, "Popen", start)
        patch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=10**12))
        patch.setattr(socket, "gethostname", lambda: AGENT)  # the warden asks for its image, which the agent has too
        yield


class _EndedProcess(contextlib.nullcontext):
    def __init__(self, exit_code, output):
        super().__init__()
        self.returncode, self.stdout = exit_code, io.BytesIO(output)

    def kill(self):
        pass


def _copy_step(world, command, environ, archive=b""):
    """Run a container of `--copy-data`. A host that is lost meanwhile has sent half of the output."""
    machine = world.machines[environ[HOST_VARIABLE]]
    _step(world)
    if not machine.is_reachable:
        return 1, b""
    exit_code, output = run_copy_script(machine.docker, command, archive)
    _step(world)
    return (exit_code, output) if machine.is_reachable else (1, output[: len(output) // 2])


def _step(world):
    world.scheduler.check_signals()
    if not world.command.is_dead:
        world.command.on_call("program")
    world.scheduler.check_signals()


def _docker(world, arguments, environ):
    if arguments[0] == "context":
        return 1  # this laptop has no engine of its own
    assert arguments[0] == "compose", f"docker {arguments} is not simulated"
    document = json.loads(Path(arguments[arguments.index("--file") + 1]).read_text())
    rest = arguments[arguments.index("run") + 1 :]
    (name,) = (word.removeprefix("--name=") for word in rest if word.startswith("--name="))
    service, *command = (word for word in rest if not word.startswith("-"))
    return _compose_run(world, world.machines[environ[HOST_VARIABLE]], document, service, name, command)


def _compose_run(world, machine, document, service, name, command):
    """Return the exit code. The container goes on if the client dies, or loses its connection."""

    def is_connected():
        _step(world)
        return machine.is_reachable

    if not is_connected():
        return 1
    try:
        container = machine.docker.compose_run(document, service, name, command)
    except CtlError:
        return 1
    if not is_connected():
        return 1
    machine.docker.start(container.id)
    for _ in range(JOB_S):
        if not is_connected():
            return 1
        world.scheduler.sleep(1)
    if container in machine.docker.all():
        container.end(0)
    return container.exit_code
