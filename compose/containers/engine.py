"""Finds the container engine, and runs its commands.

Both `docker compose` (a plugin) and `docker-compose` (1.29 and newer) work. The first one that is installed is used.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from compose import HOME, commands
from compose.commands import ClusterError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

COMPOSE_FILE = HOME / "compose" / "compose.yaml"
RUNTIME_PORT_FILE = HOME / "compose" / "runtime-port.yaml"
"""Publishes HAProxy's runtime API, which `compose.yaml` alone does not."""
PROJECT_LABEL = "com.docker.compose.project"
ANSWER_S = 10.0
COMMAND_S = 120.0
STOP_S = 60


class EngineError(ClusterError):
    """The engine has refused a command. The text has its message."""


@dataclass(frozen=True)
class Engine:
    """How to call docker and compose, for one project.

    `project` names containers, networks and volumes; `variables` are those of .env.example; compose gets `files` in
    their order.
    """

    compose_command: tuple[str, ...]
    project: str
    variables: dict[str, str] = field(default_factory=dict)
    has_buildx: bool = False
    files: tuple[Path, ...] = (COMPOSE_FILE,)

    @classmethod
    def find(cls, project: str) -> Engine:
        """Return the engine of this machine.

        Raises:
            EngineError: none answers, or there is no compose; the text says which.
        """
        if not answers():
            raise EngineError("no container engine answers (docker version)")
        if _works("docker", "compose", "version"):
            command: tuple[str, ...] = ("docker", "compose")
        elif shutil.which("docker-compose"):
            command = ("docker-compose",)
        else:
            raise EngineError("there is neither `docker compose` nor `docker-compose`; install one of them")
        return cls(command, project, has_buildx=_works("docker", "buildx", "version"))

    @property
    def environ(self) -> dict[str, str]:
        """The environment of each command."""
        build = {} if self.has_buildx else {"DOCKER_BUILDKIT": "0", "COMPOSE_DOCKER_CLI_BUILD": "0"}
        return {**os.environ, **build, **self.variables}

    def docker(self, *arguments: str) -> list[str]:
        """Return the arguments of a docker command."""
        return ["docker", *arguments]

    def compose(self, *arguments: str) -> list[str]:
        """Return the arguments of a compose command for this project and its files."""
        files = (word for file in self.files for word in ("--file", str(file)))
        return [*self.compose_command, "--project-name", self.project, *files, *arguments]

    def output_of(self, *arguments: str) -> str:
        """Return the output of a docker command, for the cleanup: empty if the command fails."""
        return output_of(*arguments, deadline_s=COMMAND_S)

    async def run(self, command: Sequence[str], deadline_s: float = COMMAND_S) -> str:
        """Run a command as the function `run` does, with the project's environment."""
        return await run(command, self.environ, deadline_s)


def owned_by(project: str) -> tuple[list[str], list[str], list[str]]:
    """Return the containers, networks and volumes with the label of a project; none if no engine answers."""
    label = ("--quiet", "--filter", f"label={PROJECT_LABEL}={project}")
    containers, networks, volumes = (
        output_of(*listing, *label).split() for listing in (("ps", "--all"), ("network", "ls"), ("volume", "ls"))
    )
    return containers, networks, volumes


async def take_down(project: str, say: Callable[[str], None]) -> bool:
    """Stop the containers of a project in order, and remove them with its networks and volumes; whether there were any.

    By their labels: this needs neither compose nor the variables that the project was started with.

    Raises:
        EngineError: something cannot be stopped or removed.
        ClusterError: that took too long.
    """
    containers, networks, volumes = owned_by(project)
    if containers:
        say(f"stopping the containers of {project} in order ...")
        await run(["docker", "stop", "--time", str(STOP_S), *containers], os.environ)
        await run(["docker", "rm", "--force", "--volumes", *containers], os.environ)
    if networks:
        await run(["docker", "network", "rm", *networks], os.environ)
    if volumes:
        await run(["docker", "volume", "rm", *volumes], os.environ)
    return bool(containers or networks or volumes)


async def run(command: Sequence[str], environ: Mapping[str, str], deadline_s: float = COMMAND_S) -> str:
    """Run a command of docker or compose, and return its standard output.

    Raises:
        EngineError: it failed.
        ClusterError: it did not end in time.
    """
    ended = await commands.run([*command], environ, deadline_s)
    if ended.code:
        raise EngineError(f"{' '.join(command)}: {ended.stderr.strip()}")
    return ended.stdout


def output_of(*arguments: str, deadline_s: float = ANSWER_S) -> str:
    """Return the output of a docker command; empty without docker, or if no engine answers."""
    if shutil.which("docker") is None:
        return ""
    command = ["docker", *arguments]
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=deadline_s, check=False).stdout  # noqa: S603
    except subprocess.TimeoutExpired:
        return ""


def answers() -> bool:
    """Return True if this user can use a container engine."""
    return _works("docker", "version")


def _works(*command: str) -> bool:
    if shutil.which(command[0]) is None:
        return False
    try:
        return subprocess.run(command, capture_output=True, timeout=ANSWER_S, check=False).returncode == 0  # noqa: S603
    except subprocess.TimeoutExpired:
        return False
