"""Gives a process a fraction of a core, as a busy or small machine does. Needs no privileges."""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

PERIOD_S = 0.01


@contextmanager
def slowed(pid: int, share: float) -> Iterator[None]:
    """Let a process that the caller has started run for only `share` of each period."""
    ended = threading.Event()

    def stop_and_go() -> None:
        with suppress(ProcessLookupError):
            while not ended.wait(PERIOD_S * share):
                os.kill(pid, signal.SIGSTOP)
                ended.wait(PERIOD_S * (1 - share))
                os.kill(pid, signal.SIGCONT)

    thread = threading.Thread(target=stop_and_go, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
