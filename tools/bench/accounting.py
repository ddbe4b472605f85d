"""Resources used by a process."""

import time
from contextlib import suppress
from dataclasses import dataclass

import psutil

_BYTES_PER_MB = 1_000_000
_SCHEDULED = 2
"""Linux' number for a clock of scheduled processor time."""


@dataclass(frozen=True, slots=True)
class Usage:
    """Processor seconds of a process, and of its children that have ended."""

    own_s: float
    children_s: float


def usage(pid: int) -> Usage:
    """Return the resources used so far. The kernel counts those of children in hundredths of a second."""
    times = psutil.Process(pid).cpu_times()
    return Usage(time.clock_gettime(_clock_of(pid)), times.children_user + times.children_system)


def _clock_of(pid: int) -> int:
    """Return the number of the clock for a process' own processor time, like clock_getcpuclockid(3)."""
    return ~pid << 3 | _SCHEDULED


def living_children_s(pid: int) -> float:
    """Return the processor seconds of the children that are still running."""
    used = 0.0
    for child in children_of(pid):
        with suppress(psutil.Error, OSError):  # the child has ended, and its parent has its seconds
            used += usage(child).own_s
    return used


def cpu_s(pid: int) -> float:
    """Return the CPU seconds of a process with its children. Those of rosterd render, and run `haproxy -c`."""
    used = usage(pid)
    return used.own_s + used.children_s + living_children_s(pid)


def rss_mb(pid: int) -> float:
    """Return the memory of a process in millions of bytes."""
    return psutil.Process(pid).memory_info().rss / _BYTES_PER_MB


def children_of(pid: int) -> frozenset[int]:
    """Return the pids of a process' children."""
    return frozenset(child.pid for child in psutil.Process(pid).children())
