"""Runs a command to its end, for the build of the images and for the demo."""

import asyncio
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass

COMMAND_DEADLINE_S = 60.0


class ClusterError(Exception):
    """The cluster cannot do what was requested. The text has the remedy."""


@dataclass(frozen=True)
class CommandResult:
    """The exit code of a command, and what it printed."""

    code: int
    stdout: str
    stderr: str


async def run(command: list[str], environ: Mapping[str, str], deadline_s: float = COMMAND_DEADLINE_S) -> CommandResult:
    """Run a command to its end. If it does not end in time, it is killed, and ClusterError is raised."""
    process = await asyncio.create_subprocess_exec(
        *command,
        env=environ,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(deadline_s):
            stdout, stderr = await process.communicate()
    except TimeoutError:
        raise ClusterError(f"{' '.join(command)}: no end after {deadline_s:g} s") from None
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    return CommandResult(process.returncode or 0, stdout.decode(errors="replace"), stderr.decode(errors="replace"))
