"""Starts a `sender_process` for one task, and ends it at a time limit.

The URLs go through a pipe, so no process list has them, and a full disk is no obstacle.
"""

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final, cast

from rosterd.notify.wording import Message
from rosterd.paths import ENV_PREFIX

WITHIN_S: Final = 30.0


@dataclass(frozen=True, slots=True)
class Result:
    error: str
    """Empty for success."""
    is_misread: bool = False
    """Apprise takes the URL, but would not send where it is meant to."""
    is_cut_short: bool = False
    """The process has given no result, which says nothing about the URL."""
    accepted_by: tuple[str, ...] = ()
    """The ids of the URL's recipients that have accepted the message."""


async def check(urls: Sequence[str]) -> list[Result]:
    """Return for each URL why it cannot be used."""
    return await _run("check", urls, {}, WITHIN_S)


async def send(url: str, message: Message, within_s: float = WITHIN_S, skipped: Sequence[str] = ()) -> Result:
    """Send a message to the URL's recipients, apart from those that have accepted it in an earlier result."""
    (result,) = await _run("send", [url], {**asdict(message), "skipped": skipped}, within_s)
    if result.error and (skipped or result.accepted_by):
        return replace(result, error=f"a recipient refuses what another has accepted: {result.error}")
    return result


async def fetch(url: str) -> Result:
    (result,) = await _run("fetch", [url], {}, WITHIN_S)
    return result


async def _run(task: str, urls: Sequence[str], arguments: Mapping[str, object], within_s: float) -> list[Result]:
    request = json.dumps({"task": task, "urls": urls, "arguments": arguments})
    lines: list[bytes] = []
    try:
        async with asyncio.timeout(within_s):
            exit_code = await _communicate(request.encode(), lines)
    except TimeoutError:
        error = f"no result within {within_s:g} s"
    except OSError as cause:
        error = f"the sending process cannot start: {cause.strerror}"
    else:
        error = f"the sending process has ended with code {exit_code}"
    reports = list(map(json.loads, lines))
    accepted_by = tuple(each["recipient"] for each in reports if "recipient" in each)
    results = [Result(**each, accepted_by=accepted_by) for each in reports if "error" in each]
    return results + [Result(error, is_cut_short=True, accepted_by=accepted_by)] * (len(urls) - len(results))


async def _communicate(request: bytes, lines: list[bytes]) -> int:
    """Run the process, and return its exit code. `lines` has its output so far, even after a cancellation."""
    # Other variables stay, since they may name a proxy or a CA.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(ENV_PREFIX)}
    environment["PYTHONPATH"] = os.pathsep.join(path or str(Path.cwd()) for path in sys.path)
    command = (sys.executable, "-s", "-P", "-m", "rosterd.notify.sender_process")
    # A library's warning or traceback may quote a URL.
    process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, env=environment)
    try:
        stdin = cast("asyncio.StreamWriter", process.stdin)
        stdout = cast("asyncio.StreamReader", process.stdout)
        stdin.write(request)
        stdin.close()
        while (line := await stdout.readline()).endswith(b"\n"):
            lines.append(line)
        return await process.wait()
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
