"""HAProxy's master process as the kernel shows it, and its standard error.

The process is found by the socket that it listens on, since its own pid may belong to another namespace. What the
kernel does not show (another machine, `hidepid`, missing privileges) is unknown, and the daemon never acts on that.
"""

import asyncio
import os
import socket
import stat
import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import IntEnum
from functools import cache
from pathlib import Path

import psutil

from rosterd.proxy.runtime_api.master import parse_messages
from rosterd_node.shared import advice

_PROC = Path("/proc")
_CREDENTIALS = struct.Struct("3i")
_ENDED = frozenset({psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD})


def listening_process(path: Path) -> psutil.Process | None:
    """Return the process that listens on the unix socket at `path`; None if this machine does not show it."""
    try:
        with socket.socket(socket.AF_UNIX) as client:
            client.setblocking(False)
            client.connect(str(path))
            packed = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    except OSError:
        return None
    pid = _CREDENTIALS.unpack(packed)[0]
    process = _shown(lambda: psutil.Process(pid)) if pid > 0 else None
    return None if process is None or has_ended(process) else process


def has_ended(process: psutil.Process) -> bool:
    """True if the process has ended, even if its parent has not read its exit status yet."""
    return not process.is_running() or _shown(process.status) in {None, *_ENDED}


def stderr_of(process: psutil.Process) -> str:
    """Return the target of its standard error, as the kernel names it: a path or `pipe:[…]`; empty if not shown."""
    return _target(_PROC / str(process.pid) / "fd" / "2")


def continue_stopped(pids: Iterable[int]) -> tuple[int, ...]:
    """Continue stopped processes, so that they receive their pending signals; return the continued ones.

    A stopped worker with a pending signal to end keeps its listeners, and the clients that it accepts get no answer.
    """
    return tuple(pid for pid in pids if _is_continued(pid))


def _is_continued(pid: int) -> bool:
    try:
        process = psutil.Process(pid)
        if process.status() != psutil.STATUS_STOPPED:
            return False
        process.resume()
    except psutil.Error:
        return False
    return True


def _shown[T](read: Callable[[], T]) -> T | None:
    """Return what psutil reads of a process; None if the kernel does not show it."""
    try:
        return read()
    except psutil.Error:
        return None


# --- context of a process ----------------------------------------------------------------------------------------


class Capability(IntEnum):
    """Rights that HAProxy may need, with the kernel's numbers."""

    CHOWN = 0
    FOWNER = 3
    SETGID = 6
    SETUID = 7
    NET_BIND_SERVICE = 10
    NET_ADMIN = 12
    NET_RAW = 13
    SYS_CHROOT = 18
    SYS_RESOURCE = 24


@dataclass(frozen=True, slots=True)
class ProcessContext:
    """The file system, identity, rights and limits of a process. None is a value that the kernel does not show."""

    root: Path
    """The path of its root directory for the daemon."""
    directory: Path | None
    program_path: str | None
    """Its environment variable PATH, the directories that it searches for programs."""
    uid: int | None
    gid: int | None
    capabilities: int | None
    max_open_files: int | None
    is_in_other_network: bool

    def path(self, text: str) -> Path | None:
        """Return the daemon's path of a file that the process names `text`; None if it is unknown."""
        if text.startswith("/"):
            return self.root / text.lstrip("/")
        return None if self.directory is None else self.directory / text

    def lacks(self, right: Capability) -> bool:
        """True if it is certain that the process lacks this right."""
        return self.capabilities is not None and not self.capabilities >> right & 1

    def cannot_write(self, folder: str) -> bool:
        """True if it is certain that the process may not create files in a folder.

        This is only known of a process of the daemon's own user, unless that is root.
        """
        path = self.path(folder)
        if path is None or self.uid is None or self.uid != os.geteuid() or self.uid == 0:
            return False
        # The real ids count without our capabilities, and then cannot follow /proc/PID/root of a process that has some.
        return not os.access(path, os.W_OK | os.X_OK, effective_ids=True)


def process_context_of(process: psutil.Process) -> ProcessContext:
    """Read the context of a process; psutil has no root directory, capabilities and namespaces."""
    home = _PROC / str(process.pid)
    uids = _shown(process.uids)
    gids = _shown(process.gids)
    variables = _shown(process.environ)
    return ProcessContext(
        # Without the right to read these links, its root is assumed to be the daemon's: few services have another one.
        root=home / "root" if _target(home / "root") else Path("/"),
        directory=home / "cwd" if _target(home / "cwd") else None,
        program_path=variables.get("PATH") if variables else None,
        uid=uids.real if uids else None,
        gid=gids.real if gids else None,
        capabilities=_capabilities(home),
        max_open_files=_max_open_files(home),
        is_in_other_network=_target(home / "ns" / "net") not in ("", _target(_PROC / "self" / "ns" / "net")),
    )


@cache
def root_may_give_files_away() -> bool:
    """Return whether a HAProxy that starts as root can chown and chmod a socket; True if that is not known.

    Its file is written before it starts. So the daemon judges by itself if it is root, and otherwise by the first
    process, whose capabilities a whole container has.
    """
    process = _shown(lambda: psutil.Process(os.getpid() if os.geteuid() == 0 else 1))
    if process is None:
        return True
    context = process_context_of(process)
    return not (context.uid == 0 and (context.lacks(Capability.CHOWN) or context.lacks(Capability.FOWNER)))


def _target(link: Path) -> str:
    try:
        return str(link.readlink())
    except OSError:
        return ""


def _capabilities(home: Path) -> int | None:
    try:
        lines = (home / "status").read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return None
    return next((int(line.split()[1], 16) for line in lines if line.startswith("CapEff:")), None)


def _max_open_files(home: Path) -> int | None:
    """Return the hard limit of open files; None if the kernel shows none, or there is none."""
    try:
        lines = (home / "limits").read_text(encoding="utf-8").splitlines()
    except OSError:
        return None
    found = [line.split() for line in lines if line.startswith("Max open files")]
    return int(found[0][4]) if found and found[0][4].isdecimal() else None


# --- standard error --------------------------------------------------------------------------------------------------

_MAX_BYTES = 65536
_PATIENCE_S = 0.3
_POLL_S = 0.03


@dataclass(frozen=True, slots=True)
class StderrTail:
    """The end of HAProxy's standard error; `path` is None unless that is a readable file on this machine.

    It has the reason of a failed reload when the response does not: that of HAProxy 2.6 is empty. A file that the
    supervisor has truncated or replaced is read from its start.
    """

    path: Path | None
    offset: int
    whereabouts: str

    async def alerts(self) -> tuple[str, ...]:
        """Return the alerts since the start of the reload; waits a moment for a supervisor that writes the file."""
        if self.path is None:
            return ()
        for _ in range(round(_PATIENCE_S / _POLL_S)):
            if alerts := parse_messages(self._read(self.path)).alerts:
                return alerts
            await asyncio.sleep(_POLL_S)
        return ()

    def _read(self, path: Path) -> str:
        try:
            with path.open("rb") as file:
                size = file.seek(0, 2)
                begin = self.offset if self.offset <= size else 0
                file.seek(max(begin, size - _MAX_BYTES))
                return file.read(_MAX_BYTES).decode("utf-8", "replace")
        except OSError:
            return ""


def stderr_tail(file: Path | None, process: psutil.Process | None) -> StderrTail:
    """Return the tail of the file that the settings name, or of the file that is the process's standard error."""
    target = "" if process is None else stderr_of(process)
    path = file or (Path(target) if target.startswith("/") else None)
    size = _size_of_file(path)
    if path is not None and size is not None:
        return StderrTail(path, size, f"it is in {path}")
    if target == os.devnull:
        return StderrTail(None, 0, "it is not written (-q); start HAProxy by hand without -q on that file to see it")
    if target.startswith("socket:"):
        return StderrTail(None, 0, f"it is in HAProxy's log, which `{advice.journal('haproxy')}` shows")
    return StderrTail(None, 0, "it is in the log that HAProxy's supervisor keeps; proxy.stderr_file names it")


def _size_of_file(path: Path | None) -> int | None:
    """Return the size of a regular file; None for anything else."""
    try:
        found = path.stat() if path else None
    except OSError:
        return None
    return found.st_size if found and stat.S_ISREG(found.st_mode) else None
