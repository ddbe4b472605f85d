"""Standard output that is never lost without an error."""

from __future__ import annotations

import io
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import IO, TYPE_CHECKING, cast

from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import open_process, run_process
from rosterd_ctl.read_ahead import ReadAhead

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


def relay(command: Sequence[str], environ: Mapping[str, str], stdin: IO[bytes] | None = None) -> int:
    """Run a command, write its output, and return its exit code.

    The output passes through this process, since `docker` may exit with 0 although its own writes have failed.
    """
    if sys.stdout.isatty():
        return run_process(command, environ, stdin=stdin).returncode
    with open_process(command, environ, stdin=stdin, stdout=subprocess.PIPE) as process:
        try:
            for chunk in ReadAhead(cast("io.BufferedReader", process.stdout).fileno()):
                sys.stdout.buffer.write(chunk)
                sys.stdout.buffer.flush()
            return process.wait()
        finally:
            process.kill()
