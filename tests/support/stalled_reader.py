"""A log reader that has stopped reading: a full pipe."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def stopped_reader(path: Path) -> Iterator[int]:
    """Make a full pipe at `path`; return its read end, which only the test reads."""
    os.mkfifo(path)
    descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK)
    try:
        while True:
            try:
                os.write(descriptor, b"-" * 4096)
            except BlockingIOError:
                break
        yield descriptor
    finally:
        os.close(descriptor)
