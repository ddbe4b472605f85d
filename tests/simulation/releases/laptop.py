"""Stands between the simulated processes and this machine's programs, so that none reaches a real engine."""

from __future__ import annotations

import contextlib
import json
import shutil
import socket
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.hosts import AGENT

HOST_VARIABLE = "SIMULATED_HOST"
"""In the place of DOCKER_HOST."""
JOB_S = 3
"""How long a person uses a shell."""


@contextlib.contextmanager
def simulated_programs(world):
    """Answer for `docker`. Each other program really runs, and is a step at which an accident may happen."""

    def run(command, **options):
        if command[0] == "docker":
            exit_code = _docker(world, command[1:], options.get("env") or {})
            return subprocess.CompletedProcess(command, exit_code, "", "")
        if command[0] == "sync":
            return subprocess.CompletedProcess(command, 0)
        if command[0] != "du":
            _step(world)
        return real_run(command, **options)

    real_run = subprocess.run
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess, "run", run)
        patch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=10**12))
        patch.setattr(socket, "gethostname", lambda: AGENT)  # the warden asks for its image, which the agent has too
        yield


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
