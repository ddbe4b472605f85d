"""Writes the output of programs to standard output, which `cli/stdout.py` has made report each failed write."""

import io
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import cast

from rosterd_ctl.jobs import open_process, run_process
from rosterd_ctl.read_ahead import ReadAhead, chunks_of


def write_output(data: bytes) -> None:
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def copy_output(process: subprocess.Popen[bytes]) -> None:
    """Write what a program prints into its pipe, until that closes."""
    for chunk in ReadAhead(chunks_of(cast("io.BufferedReader", process.stdout).fileno())):
        write_output(chunk)


def relay(command: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run a command, write its output, and return its exit code.

    The output passes through this process, since `docker` may exit with 0 although its own writes have failed.
    """
    if sys.stdout.isatty():
        return run_process(command, environ).returncode
    with open_process(command, environ, stdout=subprocess.PIPE) as process:
        try:
            copy_output(process)
            return process.wait()
        finally:
            process.kill()
