"""One login to a host with the system's `ssh`, which brings the socket of its engine to this machine."""

from __future__ import annotations

import contextlib
import shlex
import socket
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, Final
from urllib.parse import urlsplit

from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import run

ENGINE_SOCKET: Final = "/var/run/docker.sock"
CONNECT_S: Final = 15

_OPTIONS: Final = (
    "-T",
    f"-oConnectTimeout={CONNECT_S}",
    "-oServerAliveInterval=5",
    "-oServerAliveCountMax=6",
    "-oRemoteCommand=none",
)
_AS_MASTER: Final = ("-f", "-N", "-oControlMaster=yes", "-oControlPersist=10")
"""It runs no command, since a key may allow only Docker's. It goes into the background once it has logged in."""
_AS_RELAY: Final = ("-oControlMaster=no", "-oBatchMode=yes", "-oClearAllForwardings=yes")
"""If sshd refuses the master a further session, `ssh` logs in by itself, as it always does for `docker -H`."""
_SSH_HAS_FAILED: Final = 255

_IF_LOST: Final = (
    "Check that host. If it is lost, take it out of x-rosterd: of hosts, balancers and addresses. "
    f"If it had the only balancer, {rosterctl('setup')} then offers one to another host"
)
# The connection to a jump host stays in the terminal's process group, and the undo after Ctrl-C needs it.
_DEAF_TO_SIGNALS: Final = ("sh", "-c", 'trap "" INT HUP TERM; exec "$@"', "sh")


@contextlib.contextmanager
def engine_socket(url: str) -> Iterator[Path]:
    """Yield a local socket of the engine at `ssh://[USER@]HOST[:PORT][/SOCKET]`. Raises Refused."""
    destination, remote_socket = _destination_of(url)
    # The path of a socket has room for about 100 characters, which the TMPDIR of macOS nearly fills.
    with tempfile.TemporaryDirectory(prefix="rosterctl-", dir="/tmp") as name, contextlib.ExitStack() as stack:
        forwarded, relayed = Path(name, "forwarded"), Path(name, "relayed")
        login = _Login(url, destination, remote_socket, Path(name, "master"))
        stack.enter_context(login.forwarding(forwarded))
        if _responds(forwarded):
            yield forwarded
            return
        stack.enter_context(_listening(relayed, login.relay))
        if not _responds(relayed):
            cause = login.last_error or "`docker system dial-stdio` does not lead to an engine"
            raise Refused(f"Docker does not respond at {url} ({cause}): see that `docker -H {url} ps` works")
        yield relayed


class _Login:
    def __init__(self, url: str, destination: Sequence[str], remote_socket: str, control: Path) -> None:
        self._url, self._destination, self._remote_socket, self._control = url, destination, remote_socket, control
        self._has_warned = False
        self.last_error = ""

    @contextlib.contextmanager
    def forwarding(self, path: Path) -> Iterator[None]:
        command = self._ssh(*_AS_MASTER, "-L", f"{path}:{self._remote_socket or ENGINE_SOCKET}")
        with tempfile.TemporaryFile() as log:
            if subprocess.call([*_DEAF_TO_SIGNALS, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log):
                raise Refused(f"cannot log in at {self._url}: {_last_line(log)}\n{_IF_LOST}")
        # The master ends after its last client, so even a killed run leaves no connection behind.
        with socket.socket(socket.AF_UNIX) as client:
            try:
                if client.connect_ex(str(self._control)):
                    raise Refused(f"{self._url} has closed the connection after the login: see the log of its sshd")
                yield
            finally:
                self._has_warned = True  # the relays end with the master
                run(self._ssh("-O", "exit"))

    def relay(self, connection: socket.socket) -> None:
        """This is the way where sshd forbids forwarding. A host that is lost stays so for this run."""
        host = ["--host", f"unix://{self._remote_socket}"] if self._remote_socket else []
        command = [*self._ssh(*_AS_RELAY), shlex.join(["docker", *host, "system", "dial-stdio"])]
        with connection, tempfile.TemporaryFile() as log:
            if not self._is_alive():
                return
            end = connection.fileno()
            exit_code = subprocess.call(command, stdin=end, stdout=end, stderr=log, start_new_session=True)
            self.last_error = error = _last_line(log)
            if exit_code == _SSH_HAS_FAILED and error and self._is_alive() and not self._has_warned:
                self._has_warned = True
                print_message(
                    f"warning: {self._url} refuses a further session, and a further login ({error}): "
                    "use a key in ssh-agent, or have its sshd allow forwarding or more MaxSessions"
                )

    def _is_alive(self) -> bool:
        with socket.socket(socket.AF_UNIX) as client:
            return client.connect_ex(str(self._control)) == 0

    def _ssh(self, *options: str) -> list[str]:
        return ["ssh", "-S", str(self._control), *_OPTIONS, *options, *self._destination]


def _destination_of(url: str) -> tuple[list[str], str]:
    """Return the arguments of `ssh`, which leave the rest to the user's configuration, and the URL's socket."""
    try:
        parts = urlsplit(url)
        port = ["-p", str(parts.port)] if parts.port else []
    except ValueError as error:
        raise Refused(f"{url} names no host ({error}): write ssh://USER@HOST:PORT") from None
    if not parts.hostname or parts.password:
        raise Refused("a host in x-rosterd has no name, or has a password: write ssh://USER@HOST:PORT")
    user = ["-l", parts.username] if parts.username else []
    host = parts.hostname  # in lower case, under which 0.5.0 has found its entry
    as_written = parts.netloc.rpartition("@")[2].removeprefix("[")[: len(host)]
    if as_written != host and _has_entry(as_written):
        host = as_written
    return [*user, *port, "--", host], parts.path.rstrip("/")


def _has_entry(host: str) -> bool:
    """Return whether the user's configuration treats this name otherwise than an unknown one."""

    def settings_for(name: str) -> str:
        return run(["ssh", "-G", "-S", "none", "--", name]).stdout.lower()

    unknown = f"no-{host.lower()}-entry"
    return settings_for(host) != settings_for(unknown).replace(unknown, host.lower())


def _last_line(log: IO[bytes]) -> str:
    log.seek(0)
    return log.read().decode(errors="replace").strip().rpartition("\n")[2]


def _responds(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as engine, contextlib.suppress(OSError):
        engine.settimeout(CONNECT_S)
        engine.connect(str(path))
        engine.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
        return engine.recv(4) == b"HTTP"
    return False


@contextlib.contextmanager
def _listening(path: Path, serve: Callable[[socket.socket], None]) -> Iterator[None]:
    def accept() -> None:
        with contextlib.suppress(OSError):  # the listener is closed
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        threading.Thread(target=accept, daemon=True).start()
        yield
