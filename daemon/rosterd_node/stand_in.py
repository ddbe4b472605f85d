"""Holds the folder of an outgoing container that has made none: one before 0.10.0, under the script of 0.9.0.

Its requests cannot be counted, but a drain must know that it runs. The containers share the host's network, whose
table of sockets has one listener for each supervisord. The table does not say whose it is, so the first to end counts.
"""

from __future__ import annotations

import time
from pathlib import Path

from rosterd_node.handover import OUTGOING, RETIRED, in_background, locked_folder
from rosterd_node.outgoing import UNKNOWN_ID

POLL_S = 0.5

_TABLE = Path("/proc/net/unix")
_LISTENS = "00010000"


def stand_in(state: Path, run: Path) -> None:
    """Start a process that holds the folder until the other container has ended."""
    at_start = _supervisors(run)
    if len(at_start) <= 1:  # this container's own
        return

    def await_end() -> None:
        while at_start <= _supervisors(run):
            time.sleep(POLL_S)

    folder = state / OUTGOING / UNKNOWN_ID
    with locked_folder(folder):
        (folder / RETIRED).touch()
        in_background(await_end)


def _supervisors(run: Path) -> set[str]:
    """Return the inodes of the listeners. supervisord binds a name with a suffix."""
    inodes = set()
    for row in _TABLE.read_text(encoding="latin-1").splitlines():
        match row.split():
            case [_, _, _, flags, _, _, inode, path] if flags == _LISTENS and path.startswith(f"{run}/supervisor.sock"):
                inodes.add(inode)
    return inodes
