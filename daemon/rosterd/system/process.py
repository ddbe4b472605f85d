"""Resource limits of this process: core dumps, descriptors, memory."""

from __future__ import annotations

from resource import RLIM_INFINITY, RLIMIT_CORE, RLIMIT_NOFILE, getrlimit, setrlimit

import psutil

_NEITHER_FILE_NOR_PIPE = 1
"""A limit of one byte: too small for a file. With it, the kernel passes nothing to a program that collects core dumps
either; for such a program, 0 means no limit."""


def forbid_core_dumps() -> None:
    """Have the kernel write no core dump of this process, nor of the programs that it starts from now on."""
    _, hard = getrlimit(RLIMIT_CORE)
    setrlimit(
        RLIMIT_CORE, (_NEITHER_FILE_NOR_PIPE if hard == RLIM_INFINITY else min(hard, _NEITHER_FILE_NOR_PIPE), hard)
    )


# The limit of open descriptors, and the part of it that clients of the admin interface may use.
#
# Each connection of the admin interface takes a descriptor. The daemon reserves some for its own work: the agent,
# HAProxy's sockets, files, `haproxy -c`. The clients share the rest.

RESERVED = 40
"""Descriptors for the daemon's own work: twice what it was seen to have open, 12 at rest and 19 while it reloads."""


def raise_limit(wanted: int) -> int:
    """Raise the soft limit to `wanted` descriptors, or to the hard limit; return the limit that is in force.

    The limit is raised no further, because the programs that the daemon starts inherit it.
    """
    soft, hard = getrlimit(RLIMIT_NOFILE)
    if soft == RLIM_INFINITY or soft >= wanted:
        return wanted
    soft = wanted if hard == RLIM_INFINITY else min(hard, wanted)
    setrlimit(RLIMIT_NOFILE, (soft, hard))
    return soft


def left_for_visitors(limit: int, wanted: int, least: int) -> int:
    """Return the maximum of client connections under this limit: `wanted`, or what the daemon does not reserve."""
    return max(least, min(wanted, limit - RESERVED))


def free_memory_ratio() -> float:
    """Return the ratio of the machine's memory that is available to new processes."""
    memory = psutil.virtual_memory()
    return float(memory.available / memory.total)
