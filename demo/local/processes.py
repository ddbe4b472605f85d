"""Finds and ends the processes of a node by their ids.

A node's supervisord is started as the leader of a session, and every process below it stays in that session, so the
session is the node. It counts only if one of its processes was started with the node's `NODE_RUN`: a session number
that the kernel has given to another process since then is never touched. The others need not show that variable, since
a process has no environment for a moment while it starts a program.
"""

import contextlib
import os
import signal
import time
from pathlib import Path

import psutil

_KILLED_WITHIN_S = 5.0
"""A process that is killed ends within milliseconds, unless it waits for a disk."""


def processes_of(session: int, run: Path) -> tuple[int, ...]:
    """Return the running processes of a node, with its supervisord first; none if the node has ended."""
    found = []
    is_the_node = False
    for pid in psutil.pids():
        with contextlib.suppress(OSError, psutil.Error):  # it has ended meanwhile, or belongs to another user
            if os.getsid(pid) == session:
                process = psutil.Process(pid)
                if _is_alive(process):
                    is_the_node = is_the_node or process.environ().get("NODE_RUN") == str(run)
                    found.append(pid)
    if not is_the_node:
        return ()
    return tuple(sorted(found, key=lambda pid: (pid != session, pid)))


def executables_of(session: int, run: Path) -> frozenset[Path]:
    """Return the program files that the running processes of a node execute."""
    found: set[Path] = set()
    for pid in processes_of(session, run):
        with contextlib.suppress(psutil.Error):  # a process may have ended since
            found.add(Path(psutil.Process(pid).exe()))
    return frozenset(found)


def signal_process(pid: int, number: signal.Signals) -> None:
    """Send a signal. A process that has just ended is not an error."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def kill_processes(session: int, run: Path) -> None:
    """Kill all processes of a node and wait for their end. supervisord is the first, so that it restarts nothing."""
    give_up_at = time.monotonic() + _KILLED_WITHIN_S
    while pids := processes_of(session, run):  # a process may have started since the last query
        for pid in pids:
            signal_process(pid, signal.SIGKILL)
        if time.monotonic() > give_up_at:
            return
        time.sleep(0.01)


def _is_alive(process: psutil.Process) -> bool:
    """Return False for a zombie, which only waits for its parent to read the exit status."""
    return process.status() not in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)
