"""Exchanges lines with a program for as long as it runs."""

from __future__ import annotations

import contextlib
import subprocess
import threading
from collections import deque
from collections.abc import Mapping, Sequence
from typing import IO, Final, Protocol, cast

END_WITHIN_S: Final = 2.0


class Conversation(Protocol):
    def send(self, line: bytes) -> None:
        """A line to a program that has ended is lost."""

    def receive(self) -> bytes:
        """Wait for a line. It is empty once the program has ended."""

    def close(self) -> tuple[int, str]:
        """End the program's input, and return its exit code and last error. It may be called again."""


class Program:
    """It has a session of its own, so that no signal to our process group ends it. The end of its input does."""

    def __init__(self, command: Sequence[str], environ: Mapping[str, str], end_within_s: float = END_WITHIN_S) -> None:
        self._end_within_s = end_within_s
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(
            command, env=environ, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
        )
        self._input, self._output = cast("IO[bytes]", self._process.stdin), cast("IO[bytes]", self._process.stdout)
        self._errors: deque[bytes] = deque(maxlen=1)
        self._error_reader = threading.Thread(target=self._read_errors, daemon=True)
        self._error_reader.start()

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
        self._error_reader.join()
        self._output.close()
        return exit_code, b"".join(self._errors).decode(errors="replace").strip()

    def _read_errors(self) -> None:
        with cast("IO[bytes]", self._process.stderr) as errors:
            # Docker follows an error of its own with a hint at its usage.
            self._errors.extend(line for line in errors if line.strip() and b"--help" not in line)
