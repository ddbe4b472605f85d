"""Starts a `sender_process` for one task, and ends it at a time limit. Each result is an error, or empty for success.

The URLs go through a pipe, so no process list has them, and a full disk is no obstacle.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final

from rosterd.notify.wording import Message
from rosterd.paths import ENV_PREFIX

WITHIN_S: Final = 30.0


async def check(urls: Sequence[str]) -> list[str]:
    """Return for each URL why Apprise cannot use it."""
    return await _run("check", urls, {}, WITHIN_S)


async def send(url: str, message: Message, within_s: float = WITHIN_S) -> str:
    (error,) = await _run("send", [url], asdict(message), within_s)
    return error


async def fetch(url: str) -> str:
    (error,) = await _run("fetch", [url], {}, WITHIN_S)
    return error


async def _run(task: str, urls: Sequence[str], arguments: dict[str, str], within_s: float) -> list[str]:
    request = json.dumps({"task": task, "urls": urls, "arguments": arguments})
    try:
        async with asyncio.timeout(within_s):
            exit_code, output = await _communicate(request.encode())
    except TimeoutError:
        error = f"no result within {within_s:g} s"
    except OSError as cause:
        error = f"the sending process cannot start: {cause.strerror}"
    else:
        if exit_code == 0:
            return list(json.loads(output))
        error = f"the sending process has ended with code {exit_code}"
    return [error] * len(urls)


async def _communicate(request: bytes) -> tuple[int | None, bytes]:
    # Other variables stay, since they may name a proxy or a CA.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(ENV_PREFIX)}
    environment["PYTHONPATH"] = os.pathsep.join(path or str(Path.cwd()) for path in sys.path)
    command = (sys.executable, "-s", "-P", "-m", "rosterd.notify.sender_process")
    # A library's warning or traceback may quote a URL.
    process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, env=environment)
    try:
        output, _ = await process.communicate(request)
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    return process.returncode, output
