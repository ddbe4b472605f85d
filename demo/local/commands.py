"""Runs commands for a running node: `serf` for its agent, `supervisorctl` for its supervisord, and `rosterd`.

Each takes the node's own environment (environment.py), which says where the node listens. What a program asks for
(`run...`) runs to its end, a minute at most; a command that ends with another code than 0 is a result, no error, except
where a function says so. What a person asks for (`become`) has the terminal for as long as they like.
"""

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from compose import HOME
from compose.commands import ClusterError, CommandResult, run
from demo.local.programs import find_program

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

OF_THE_TERMINAL = ("TERM", "COLORTERM", "NO_COLOR", "FORCE_COLOR", "COLUMNS", "LINES")
"""Variables of the caller's terminal that a command needs. They are not part of a node's environment."""


async def run_serf(environ: Mapping[str, str], command: str, *arguments: str) -> CommandResult:
    """Run a `serf` command against the node's agent, such as `members`."""
    rpc = f"-rpc-addr={environ['SERF_RPC_ADDRESS']}"
    return await run([find_program("serf"), command, rpc, *arguments], _with_rpc_key(environ))


async def set_serf_tags(environ: Mapping[str, str], tags: Mapping[str, str]) -> None:
    """Set tags of the node's running agent; an empty value deletes the tag.

    Raises:
        ClusterError: the agent refused or does not answer.
    """
    changes = [f"-set={key}={value}" if value else f"-delete={key}" for key, value in tags.items()]
    result = await run_serf(environ, "tags", *changes)
    if result.code:
        raise ClusterError(f"serf tags {' '.join(changes)}: {result.stdout}{result.stderr}".strip())


async def run_supervisorctl(environ: Mapping[str, str], *arguments: str) -> CommandResult:
    """Run a `supervisorctl` command for the node's supervisord, such as `restart rosterd` or `status`."""
    return await run(supervisorctl_command(*arguments), environ)


async def run_rosterd(environ: Mapping[str, str], *arguments: str) -> CommandResult:
    """Run a `rosterd` command with the settings of a balancer, such as `status --json`."""
    return await run(rosterd_command(*arguments), environ)


def supervisorctl_command(*arguments: str) -> list[str]:
    """Return the command line of supervisorctl for a node's supervisord."""
    configuration = str(HOME / "haproxy" / "node" / "supervisord.conf")
    return [find_program("supervisorctl"), "-c", configuration, *arguments]


def rosterd_command(*arguments: str) -> list[str]:
    """Return the command line of the `rosterd` in this .venv."""
    return [sys.executable, "-m", "rosterd", *arguments]


def become(command: Sequence[str], environ: Mapping[str, str]) -> NoReturn:
    """Replace this process by a command, which gets the terminal and the signals and has no deadline."""
    sys.stdout.flush()
    of_the_terminal = {key: os.environ[key] for key in OF_THE_TERMINAL if key in os.environ}
    os.execve(command[0], [*command], {**environ, **of_the_terminal})  # noqa: S606  no shell


def _with_rpc_key(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with the RPC key. Among the arguments, each user of the machine could read it."""
    key = Path(environ["SERF_RPC_AUTH_FILE"]).read_text(encoding="utf-8")
    return {**environ, "SERF_RPC_AUTH": key}
