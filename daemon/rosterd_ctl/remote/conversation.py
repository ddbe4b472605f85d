"""Exchanges lines with a program for as long as it runs."""

import contextlib
import subprocess
import threading
from collections.abc import Mapping, Sequence
from typing import IO, Final, Protocol, cast

from rosterd_ctl import log
from rosterd_ctl.jobs import starting

END_WITHIN_S: Final = 2.0


class Conversation(Protocol):
    def send(self, line: bytes) -> None:
        """Send a line. If the program has ended, the line is lost without an error."""

    def receive(self) -> bytes:
        """Wait for a line. It is empty once the program has ended."""

    def close(self) -> tuple[int, str]:
        """End the program's input, and return its exit code and last error. It may be called again."""


class Program:
    """A Conversation with a program on this machine, which ends when its input does.

    It has a session of its own, so that Ctrl-C does not end it before an undo.
    """

    def __init__(self, command: Sequence[str], environ: Mapping[str, str], end_within_s: float = END_WITHIN_S) -> None:
        self._end_within_s = end_within_s
        pipe = subprocess.PIPE
        with starting(command):
            self._process = subprocess.Popen(
                command, env=environ, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
            )
        self._input = cast("IO[bytes]", self._process.stdin)
        self._output = cast("IO[bytes]", self._process.stdout)
        self._last_error = b""
        self._watcher = threading.Thread(target=self._watch, args=(command, environ), daemon=True)
        self._watcher.start()

    def send(self, line: bytes) -> None:
        with contextlib.suppress(BrokenPipeError, ValueError):
            self._input.write(line)
            self._input.flush()

    def receive(self) -> bytes:
        try:
            return self._output.readline()
        except ValueError:  # it is closed
            return b""

    def close(self) -> tuple[int, str]:
        killer = threading.Timer(self._end_within_s, self._process.kill)
        killer.start()
        with contextlib.suppress(BrokenPipeError):
            self._input.close()
        exit_code = self._process.wait()
        killer.cancel()
        self._watcher.join()
        self._output.close()
        return exit_code, self._last_error.decode(errors="replace").strip()

    def _watch(self, command: Sequence[str], environ: Mapping[str, str]) -> None:
        """Read the program's errors until it ends, and log its run."""
        with log.program(command, environ) as outcome, cast("IO[bytes]", self._process.stderr) as errors:
            for line in errors:
                is_usage_hint = b"--help" in line  # Docker follows an error of its own with one
                if line.strip() and not is_usage_hint:
                    self._last_error = line
            outcome.code = self._process.wait()
