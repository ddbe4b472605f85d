"""Runs programs and threads on this machine."""

import contextlib
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from rosterd_ctl import log
from rosterd_ctl.errors import LocalFault, Refused


@contextlib.contextmanager
def starting(command: Sequence[str]) -> Iterator[None]:
    """Explain why the block cannot start a program. Raises Refused or LocalFault."""
    try:
        yield
    except FileNotFoundError:
        raise Refused(f"this machine lacks the command `{command[0]}`: install it") from None
    except OSError as error:
        raise LocalFault(error) from error


def run(
    command: Sequence[str], environ: Mapping[str, str] | None = None, text: str = "", folder: Path | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a program to its end, with `text` as its input, and capture its output. Compose uses UTF-8 in any locale."""
    return run_process(
        command, environ, input=text, cwd=folder, capture_output=True, encoding="utf-8", errors="replace"
    )


def run_process(
    command: Sequence[str],
    environ: Mapping[str, str] | None = None,
    **options: Any,  # noqa: ANN401
) -> subprocess.CompletedProcess[Any]:
    """Run a program to its end with these options of `subprocess.run`, and log it. Any exit code is a result."""
    with log.program(command, environ) as outcome, starting(command):
        done = subprocess.run(command, env=environ, check=False, **options)
        outcome.code = done.returncode
    return done


@contextlib.contextmanager
def open_process(
    command: Sequence[str],
    environ: Mapping[str, str],
    **options: Any,  # noqa: ANN401
) -> Iterator[subprocess.Popen[Any]]:
    """Run a program beside the block with these options of `subprocess.Popen`, then wait for its end, and log it."""
    with log.program(command, environ) as outcome:
        with starting(command):
            process = subprocess.Popen(command, env=environ, **options)
        with process:
            yield process
        outcome.code = process.returncode


@contextlib.contextmanager
def in_background[R](job: Callable[[], R]) -> Iterator[Future[R]]:
    """Run a job beside the block, which stays open to Ctrl-C, and then await its end. Its error is in the future."""
    with ThreadPoolExecutor(1) as pool:
        yield pool.submit(job)


def in_parallel[T, R](job: Callable[[T], R], items: Iterable[T]) -> list[R]:
    """Run a job for each item at once, and return the results. An error is raised once all jobs have ended."""
    with ThreadPoolExecutor(32) as pool:
        futures = [pool.submit(job, item) for item in items]
    return [future.result() for future in futures]
