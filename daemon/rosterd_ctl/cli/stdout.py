"""Standard output that is never lost without an error."""

import io
import sys
from typing import TYPE_CHECKING

from rosterd_ctl.errors import CtlError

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
