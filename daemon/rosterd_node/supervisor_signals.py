"""A plug-in of supervisord that makes SIGHUP and SIGUSR2 a validated reload, as `rosterd reload` is.

Operators and certificate hooks send these signals to HAProxy's own image. supervisord is the first process here, and
would restart all programs at SIGHUP. It has no setting for that.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
from pathlib import Path
from typing import Any

DAEMON = "rosterd"
"""The name of the daemon's program in supervisord's file."""
RELOAD = signal.SIGUSR2
"""The daemon's signal for a reload."""
RUNNING = 20
"""The state of a program that supervisord has started, and that has outlived `startsecs`."""


def install(supervisord: Any) -> object:  # noqa: ANN401  supervisor has no types
    """Pass both signals on to the daemon. As an `rpcinterface_factory`, it returns no methods."""
    options = supervisord.options
    next_signal = options.get_signal
    is_requested = False

    def filtered() -> object:
        nonlocal is_requested
        number = next_signal()
        if number in (signal.SIGHUP, signal.SIGUSR2):
            is_requested = True
        # supervisord calls this at least once a second, so a request waits here for a daemon that is starting.
        if is_requested and _ask_for_reload(supervisord):
            is_requested = False
        return None if number == signal.SIGHUP else number  # at SIGUSR2, supervisord still reopens its logs

    options.get_signal = filtered
    return object()


def _ask_for_reload(supervisord: Any) -> bool:  # noqa: ANN401  supervisor has no types
    """Signal the daemon. Return False if it cannot take the signal yet, which would end it."""
    with contextlib.suppress(KeyError, OSError):  # an error here would end the container
        daemon = supervisord.process_groups[DAEMON].processes[DAEMON]
        if daemon.get_state() == RUNNING and _handles(daemon.pid, RELOAD):
            os.kill(daemon.pid, RELOAD)
            return True
    return False


def _handles(pid: int, number: int) -> bool:
    """Return whether a process has set a handler for a signal."""
    caught = re.search(rb"^SigCgt:\s*(\w+)", Path(f"/proc/{pid}/status").read_bytes(), re.MULTILINE)
    return caught is not None and bool(int(caught[1], 16) & (1 << (number - 1)))
