"""Passes the user's input on to a command, which sees an end only if the input has really ended."""

import contextlib
import errno
import os
import select
import stat
import threading
from collections.abc import Callable
from typing import Final

from rosterd_ctl.errors import CtlError

STDIN: Final = 0
CHUNK: Final = 2**16
DELIVERED_BYTES: Final = 2**16
"""So much input fits into the buffers of a host. Of a longer one, the end may still be waiting in ssh."""
INTERRUPT_WITHIN_S: Final = 0.2
"""Ctrl-C also ends the program that writes into our pipe, and the end of its output may reach us before the signal."""


class Feeder:
    """Copies `source` to `send` in a thread, and then calls `end`. If the source fails, it calls `abort` instead."""

    def __init__(
        self, source: int, send: Callable[[bytes], None], end: Callable[[], None], abort: Callable[[], None]
    ) -> None:
        self._source = source
        self._send = send
        self._end = end
        self._abort = abort
        self._is_typed = os.isatty(source)
        self._read_bytes = 0
        self._read_error: OSError | None = None
        self._stopped = threading.Event()
        self._ending = threading.Lock()
        self.has_ended = False

    def start(self) -> None:
        threading.Thread(target=self._copy, daemon=True).start()

    def stop(self) -> None:
        """Send no further input, and never its end."""
        with self._ending:
            self._stopped.set()

    @property
    def has_sent_input(self) -> bool:
        return self._read_bytes > 0

    @property
    def has_unsent_input(self) -> bool:
        """Whether closing the connection now could cut the input short."""
        if self.has_ended:
            return self._read_bytes > DELIVERED_BYTES
        return self.has_sent_input or not self._is_typed

    def require_readable_source(self) -> None:
        if self._read_error:
            raise CtlError(f"the input cannot be read ({self._read_error.strerror}), so the command was ended")

    def _copy(self) -> None:
        try:
            while chunk := self._read():
                self._read_bytes += len(chunk)
                if self._stopped.is_set() or not self._has_sent(chunk):
                    return
        except OSError as error:
            self._read_error = error
            self._abort()
            return
        if may_pause(self._source):
            self._stopped.wait(INTERRUPT_WITHIN_S)
        with self._ending:
            if not self._stopped.is_set():
                self.has_ended = True
                self._end()

    def _read(self) -> bytes:
        try:
            while True:
                with contextlib.suppress(BlockingIOError):
                    return os.read(self._source, CHUNK)
                select.select([self._source], [], [])
        except OSError as error:
            if error.errno == errno.EBADF:  # `nohup` leaves an input that is open only for writing
                return b""
            raise

    def _has_sent(self, chunk: bytes) -> bool:
        try:
            self._send(chunk)
        except OSError:  # the command has ended, or the connection
            return False
        return True


def may_pause(source: int) -> bool:
    """Return whether an input comes from a program or a person, and not from a file."""
    mode = os.fstat(source).st_mode
    return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode) or os.isatty(source)
