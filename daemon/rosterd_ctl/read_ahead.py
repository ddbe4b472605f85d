"""Passes a container's output on, whole, to a reader that may pause.

Two seconds after a process has ended, Docker drops the output that it could not send, and still reports success.
So a slow reader, as in `rosterctl exec db pg_dump | upload`, may slow the stream down, but must never stop it.
"""

import os
import threading
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

from rosterd_ctl.errors import CtlError

CHUNK: Final = 2**16
FREE_BYTES: Final = 2**23
"""So much is read ahead at full speed."""
MIN_BYTES_PER_S: Final = 2**20
"""Beyond that, the stream goes on at this speed, however slow the reader is."""
MAX_BYTES: Final = 2**30
"""With more than this in memory, the output fails."""


def chunks_of(descriptor: int) -> Iterator[bytes]:
    """Return the chunks of a file descriptor, which the caller may close meanwhile."""

    def read(copy: int) -> Iterator[bytes]:
        with open(copy, "rb", buffering=0) as source:
            while chunk := source.read(CHUNK):
                yield chunk

    return read(os.dup(descriptor))


class ReadAhead:
    """The chunks of a source, which a thread reads."""

    def __init__(self, source: Iterable[bytes], max_bytes: int = MAX_BYTES) -> None:
        self._max_bytes = max_bytes
        self._chunks: deque[bytes] = deque()
        self._size = 0
        self._has_overflowed = False
        self._changed = threading.Condition()
        threading.Thread(target=self._read, args=(source,), daemon=True).start()

    def __iter__(self) -> Iterator[bytes]:
        while chunk := self._take():
            yield chunk

    def _take(self) -> bytes:
        """Wait for the next chunk, which is empty at the end. Raises CtlError."""
        with self._changed:
            self._changed.wait_for(lambda: self._chunks)
            if self._has_overflowed:
                raise CtlError("the output is incomplete, since its reader is too slow: write it to a file first")
            chunk = self._chunks.popleft()
            self._size -= len(chunk)
            self._changed.notify()
        return chunk

    def _read(self, source: Iterable[bytes]) -> None:
        for chunk in source:
            self._put(chunk)
            if self._has_overflowed:
                break
        self._put(b"")

    def _put(self, chunk: bytes) -> None:
        """Add a chunk. If the reader is far behind, wait for it, but only as long as the lowest speed allows."""
        with self._changed:
            self._chunks.append(chunk)
            self._size += len(chunk)
            self._has_overflowed = self._size > self._max_bytes
            self._changed.notify()
            longest_pause_s = len(chunk) / MIN_BYTES_PER_S
            self._changed.wait_for(lambda: self._size < FREE_BYTES, longest_pause_s)
