"""Stopped processes, as on a virtual machine during a live migration."""

import os
import signal
from pathlib import Path

from testbed.polling import until

STANDS_WITHIN_S = 60.0


def freeze(pid: int) -> None:
    """Stop a process (SIGSTOP), and return when all of its threads are stopped.

    The kernel stops each thread separately: right after the signal, an agent with many threads still answers.

    Raises:
        TimeoutError: a thread still runs after `STANDS_WITHIN_S`.
    """
    os.kill(pid, signal.SIGSTOP)
    until(lambda: _stands_still(pid), f"process {pid} to stop", STANDS_WITHIN_S, every_s=0.002)


def _stands_still(pid: int) -> bool:
    tasks = (Path("/proc") / str(pid) / "task").iterdir()  # an error where the process has ended
    return all((task / "stat").read_text(encoding="utf-8").rpartition(")")[2].split()[0] in "TtZX" for task in tasks)
