"""Runs programs and threads on this machine."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from rosterd_ctl.errors import Refused

T = TypeVar("T")
R = TypeVar("R")


def run(
    command: Sequence[str], environ: Mapping[str, str] | None = None, text: str = "", folder: Path | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a program to its end, with `text` as its input. Compose speaks UTF-8 in any locale."""
    try:
        return subprocess.run(
            command,
            env=environ,
            input=text,
            cwd=folder,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            check=False,
        )
    except FileNotFoundError:
        raise Refused(f"this machine lacks the command `{command[0]}`: install it") from None


@contextlib.contextmanager
def in_background(job: Callable[[], R]) -> Iterator[Future[R]]:
    """Run a job beside the block, which stays open to Ctrl-C, and then await its end. Its error is in the future."""
    with ThreadPoolExecutor(1) as pool:
        yield pool.submit(job)


def in_parallel(job: Callable[[T], R], items: Iterable[T]) -> list[R]:
    """Raise the first error, but only once all jobs have ended."""
    with ThreadPoolExecutor(32) as pool:
        futures = [pool.submit(job, each) for each in items]
    return [each.result() for each in futures]
