"""Standard output that is never lost without an error."""

from __future__ import annotations

import io
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, cast

from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import open_process, run_process
from rosterd_ctl.read_ahead import ReadAhead, chunks_of

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer


class _CheckedFile(io.FileIO):
    _has_failed = False

    def write(self, data: ReadableBuffer, /) -> int:
        if self._has_failed:  # Python flushes once more at its exit
            return memoryview(data).nbytes
        try:
            return super().write(data)
        except BrokenPipeError:  # a reader such as `head` has enough, and click ends quietly
            raise
        except OSError as error:
            self._has_failed = True
            raise CtlError(f"the output is incomplete ({error.strerror}): make room, or write it elsewhere") from None


def check_writes() -> None:
    """Make each failed write to standard output a CtlError, which says that the output is incomplete."""
    if sys.stdout:
        file = io.BufferedWriter(_CheckedFile(sys.stdout.fileno(), "w", closefd=False))
        sys.stdout = io.TextIOWrapper(file, sys.stdout.encoding, sys.stdout.errors, line_buffering=True)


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
