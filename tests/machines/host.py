"""The requirements for booting machines. They are tried, since a container may look like a host with all privileges."""

import os
import subprocess
import tempfile
from pathlib import Path

from tools.fresh.machine import TREE

FOLDER = TREE / ".fresh" / "machines"
NAMESPACES = ("--pid", "--fork", "--mount", "--net", "--uts", "--ipc", "--cgroup", "--kill-child")
ENDS_WITH_TESTS = ("setpriv", "--pdeathsig", "KILL")
"""Ends a program when the tests are killed; otherwise a machine would continue to run."""

TRIAL = """
cd "$0"
mkdir lower changes work root "$1"
rmdir "$1"
mount -t overlay overlay -o volatile,lowerdir=lower,upperdir=changes,workdir=work root
mount -t cgroup2 cgroup2 lower
"""
TRIAL_S = 30.0


def control_groups() -> Path:
    """Return the folder of the control groups of the second version; LookupError if there is none."""
    mounts = (line.split() for line in Path("/proc/mounts").read_text(encoding="utf-8").splitlines())
    for _, folder, kind, *_ in mounts:
        if kind == "cgroup2":
            return Path(folder)
    raise LookupError("booting machines needs control groups of the second version")


def obstacle() -> str:
    """Return the reason why this host cannot boot machines; empty if it can."""
    if os.geteuid() != 0:
        return "booting machines needs root"
    try:
        groups = control_groups()
    except LookupError as error:
        return str(error)
    FOLDER.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=FOLDER) as folder:
        trial = ["sh", "-euc", TRIAL, folder, str(groups / f"rosterd-trial-{os.getpid()}")]
        command = ["unshare", *NAMESPACES, "--propagation=private", *trial]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TRIAL_S, check=False)
    return f"machines cannot be booted here: {done.stderr.strip()}" if done.returncode else ""
