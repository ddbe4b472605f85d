"""Finds the programs that a node runs, and those that control it."""

import os
import shutil
import sys
from pathlib import Path

from compose.commands import ClusterError

NODE_PROGRAMS = ("haproxy", "serf", "supervisord")


def search_path() -> str:
    """Return the folders of programs: that of this Python, the caller's PATH, and Debian's folders for daemons."""
    beside = str(Path(sys.executable).parent)
    return os.pathsep.join([beside, os.environ.get("PATH", os.defpath), "/usr/local/sbin", "/usr/sbin"])


def find_program(name: str) -> str:
    """Return the path of a program.

    Raises:
        ClusterError: there is none of that name.
    """
    path = shutil.which(name, path=search_path())
    if path is None:
        raise ClusterError(f"there is no program `{name}`; run `make setup`")
    return path


def require_node_programs() -> None:
    """Check that a node can run here.

    Raises:
        ClusterError: programs are missing, all of them named.
    """
    missing = [name for name in NODE_PROGRAMS if shutil.which(name, path=search_path()) is None]
    if missing:
        raise ClusterError(f"there is no program {', '.join(missing)}; run `make setup`")
