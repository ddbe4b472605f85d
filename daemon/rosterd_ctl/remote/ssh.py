"""One login to a host with the system's `ssh`, which brings the socket of its engine to this machine."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from rosterd_ctl.errors import Refused

ENGINE_SOCKET: Final = "/var/run/docker.sock"
CONNECT_S: Final = 15

_OPTIONS: Final = (
    f"ConnectTimeout={CONNECT_S}",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=6",
    "ControlMaster=yes",
    "ControlPersist=no",
    "RemoteCommand=none",
)
_IF_LOST: Final = (
    "Check that host. If it is lost, take it out of x-rosterd: of hosts, balancers and addresses. "
    "If it had the only balancer, `rosterctl setup` then offers one to another host"
)
_READY: Final = "rosterctl-is-connected"
# It stays in the terminal's process group, to ask for a password. But the undo after Ctrl-C needs the connection.
_DEAF_TO_SIGNALS: Final = ("sh", "-c", 'trap "" INT HUP TERM; exec "$@"', "sh")


@contextlib.contextmanager
def engine_socket(url: str) -> Iterator[Path]:
    """Yield a local socket of the engine at `ssh://[USER@]HOST[:PORT][/SOCKET]`. Raises Refused."""
    destination, remote_socket = _destination_of(url)
    # The path of a socket has room for about 100 characters, which the TMPDIR of macOS nearly fills.
    with tempfile.TemporaryDirectory(prefix="rosterctl-", dir="/tmp") as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        ssh = ["ssh", "-T", "-S", str(folder / "master")]
        forwarded, log = folder / "forwarded", folder / "log"
        options = [f"-o{each}" for each in _OPTIONS]
        # `cat` ends with our end of the pipe, so even a killed run leaves no connection behind.
        command = [*ssh, *options, "-L", f"{forwarded}:{remote_socket}", *destination, f"echo {_READY}; exec cat"]
        master = stack.enter_context(
            subprocess.Popen(
                [*_DEAF_TO_SIGNALS, *command],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stack.enter_context(log.open("wb")),
            )
        )
        stack.callback(master.kill)
        if not any(_READY.encode() in line for line in master.stdout or ()):
            cause = log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise Refused(f"cannot log in at {url}: {cause}\n{_IF_LOST}")
        if _responds(forwarded):
            yield forwarded
            return
        # Without the master, a relay must not log in by itself.
        dial = [*ssh, "-oProxyCommand=false", "-oRemoteCommand=none", *destination, "docker system dial-stdio"]
        relayed = stack.enter_context(_relay(folder / "relayed", dial))
        if not _responds(relayed):
            raise Refused(f"Docker does not respond at {url}: see that `docker ps` works there for this user")
        yield relayed


def _destination_of(url: str) -> tuple[list[str], str]:
    """Return the arguments of `ssh`, which leave the rest to the user's configuration, and the engine's socket."""
    try:
        parts = urlsplit(url)
        port = ["-p", str(parts.port)] if parts.port else []
    except ValueError as error:
        raise Refused(f"{url} names no host ({error}): write ssh://USER@HOST:PORT") from None
    if not parts.hostname or parts.password:
        raise Refused("a host in x-rosterd has no name, or has a password: write ssh://USER@HOST:PORT")
    user = ["-l", parts.username] if parts.username else []
    return [*user, *port, "--", parts.hostname], parts.path.rstrip("/") or ENGINE_SOCKET


def _responds(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as engine, contextlib.suppress(OSError):
        engine.settimeout(CONNECT_S)
        engine.connect(str(path))
        engine.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
        return engine.recv(4) == b"HTTP"
    return False


@contextlib.contextmanager
def _relay(path: Path, command: Sequence[str]) -> Iterator[Path]:
    """Run a command for each connection to a socket. This is the way where sshd forbids forwarding."""

    def serve(connection: socket.socket) -> None:
        with connection:
            end = connection.fileno()
            subprocess.call(command, stdin=end, stdout=end, stderr=subprocess.DEVNULL, start_new_session=True)

    def accept() -> None:
        with contextlib.suppress(OSError):  # the listener is closed
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        threading.Thread(target=accept, daemon=True).start()
        yield path
