"""Finds out whether a silent stream was closed by a timeout, such as sshd's ChannelTimeout.

A command that waits for input ends as soon as its stream is closed, often with 0, and before the engine can be asked.
"""

import contextlib
import threading
import time
from typing import Final

from rosterd_ctl.remote.engine import Engine, ignore_failure

_TOLERANCE_S: Final = 2.0
"""sshd counts whole seconds, so it may close one connection a second early, and another one a second late."""


class IdleTimeout:
    """Keeps a further connection open on which nothing is sent, and measures how long that lasts."""

    def __init__(self, engine: Engine) -> None:
        self._events = engine.api.events(filters={"type": "plugin", "event": "none"})
        self._opened_at = time.monotonic()
        self._timeout_s: float | None = None
        threading.Thread(target=self._await_end, daemon=True).start()

    def explains(self, silence_s: float) -> bool:
        """Return whether a connection is closed after a silence of this length."""
        if self._timeout_s is None:
            return False
        return silence_s >= max(self._timeout_s - _TOLERANCE_S, self._timeout_s / 2)

    def close(self) -> None:
        with contextlib.suppress(OSError, AttributeError):  # the SDK fails on a stream that has just closed
            self._events.close()

    def _await_end(self) -> None:
        with ignore_failure("its end is what counts"):
            for _ in self._events:
                pass
        self._timeout_s = time.monotonic() - self._opened_at
