"""Resource limits of this process: core dumps, descriptors, memory."""

from resource import RLIM_INFINITY, RLIMIT_CORE, RLIMIT_NOFILE, getrlimit, setrlimit

import psutil

_NEITHER_FILE_NOR_PIPE = 1
"""A limit of one byte: too small for a file. With it, the kernel passes nothing to a program that collects core dumps
either; for such a program, 0 means no limit."""


def forbid_core_dumps() -> None:
    """Disable core dumps of this process and its future children."""
    _, hard = getrlimit(RLIMIT_CORE)
    setrlimit(
        RLIMIT_CORE, (_NEITHER_FILE_NOR_PIPE if hard == RLIM_INFINITY else min(hard, _NEITHER_FILE_NOR_PIPE), hard)
    )


RESERVED = 40
"""Descriptors that admin clients may not use: twice the daemon's own peak (12 at rest, 19 during a reload)."""


def raise_limit(wanted: int) -> int:
    """Raise the soft descriptor limit to `wanted`, or to the hard limit, and return it.

    It is raised no further, because child processes inherit it.
    """
    soft, hard = getrlimit(RLIMIT_NOFILE)
    if soft == RLIM_INFINITY or soft >= wanted:
        return wanted
    soft = wanted if hard == RLIM_INFINITY else min(hard, wanted)
    setrlimit(RLIMIT_NOFILE, (soft, hard))
    return soft


def left_for_clients(limit: int, wanted: int, least: int) -> int:
    """Return the maximum of client connections under this limit: `wanted`, or what the daemon does not reserve."""
    return max(least, min(wanted, limit - RESERVED))


def free_memory_ratio() -> float:
    """Return the ratio of the machine's memory that is available to new processes."""
    memory = psutil.virtual_memory()
    return float(memory.available / memory.total)
