"""One login to a host with the system's `ssh`, which brings the socket of its engine to this machine."""

import contextlib
import shlex
import socket
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, Any, Final, LiteralString
from urllib.parse import urlsplit

from rosterd_ctl import log
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import starting

ENGINE_SOCKET: Final = "/var/run/docker.sock"
CONNECT_S: Final = 15
JOIN_DOCKER_GROUP: Final = (
    "As that user, run `sudo usermod -aG docker $USER` on that machine. "
    "The group counts from the next login, and gives the rights of root"
)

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
_SOCKET_IS_CLOSED: Final = "connect: permission denied"
"""The words of Docker's client. A key that sshd refuses gives "Permission denied (publickey)"."""

_IF_LOST: Final = (
    "Check that host, and how its name is spelt. "
    "If it is lost, take it out of x-rosterd: of hosts, balancers and addresses. "
    f"If it had the only balancer, {rosterctl('setup')} then offers one to another host"
)
# The connection to a jump host stays in the terminal's process group, and the undo after Ctrl-C needs it.
_IGNORING_SIGNALS: Final = ("sh", "-c", 'trap "" INT HUP TERM; exec "$@"', "sh")


@contextlib.contextmanager
def start_login(url: str) -> Iterator[Login]:
    """Begin to log in at `ssh://[USER@]HOST[:PORT][/SOCKET]`, and yield at once. Raises Refused.

    The end of the block ends the login, however far it has got.
    """
    destination, remote_socket = _parse_url(url)
    with contextlib.ExitStack() as stack:
        # The path of a socket has room for about 100 characters, which the TMPDIR of macOS nearly fills.
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="rosterctl-", dir="/tmp"))
        yield Login(url, destination, remote_socket, Path(folder), stack)


class Login:
    """A master connection of ssh, which all later sessions share. Its sockets are in `folder`.

    All that has to be closed is on `stack` from the start, so Ctrl-C need not wait for a thread in `engine_socket`.
    """

    def __init__(
        self, url: str, destination: Sequence[str], remote_socket: str, folder: Path, stack: contextlib.ExitStack
    ) -> None:
        self._url = url
        self._destination = destination
        self._remote_socket = remote_socket
        self._control = folder / "master"
        self._forwarded = folder / "forwarded"
        self._relayed = folder / "relayed"
        self._has_warned = False
        self._relay_error = ""
        self._errors = stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115  the stack closes it
        self._client = stack.enter_context(socket.socket(socket.AF_UNIX))
        self._listener = stack.enter_context(socket.socket(socket.AF_UNIX))
        forward = f"{self._forwarded}:{remote_socket or ENGINE_SOCKET}"
        command = [*_IGNORING_SIGNALS, *self._ssh(*_AS_MASTER, "-L", forward)]
        with starting(command):
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=self._errors, stderr=self._errors
            )
        stack.callback(self._log_out)

    def engine_socket(self) -> Path:
        """Wait for the login, and return a local socket of the host's engine. Raises Refused.

        ssh forwards the socket. If sshd forbids that, each connection is relayed by `docker system dial-stdio`.
        """
        with log.ssh(self._url, "login") as outcome:
            outcome.code = self._process.wait()
        if outcome.code:
            raise Refused(f"cannot log in at {self._url}: {_last_line(self._errors)}\n{_IF_LOST}")
        # The master ends after its last client, so even a killed run leaves no connection behind.
        if self._client.connect_ex(str(self._control)):
            raise Refused(f"{self._url} has closed the connection after the login: see the log of its sshd")
        if _responds(self._forwarded):
            return self._forwarded
        _listen(self._listener, self._relayed, self._relay)
        if _responds(self._relayed):
            return self._relayed
        cause = self._relay_error or "`docker system dial-stdio` does not lead to an engine"
        if _SOCKET_IS_CLOSED in cause:
            raise Refused(f"the ssh user of {self._url} may not use Docker ({cause})\n{JOIN_DOCKER_GROUP}")
        raise Refused(f"Docker does not respond at {self._url} ({cause}): see that `docker -H {self._url} ps` works")

    def _log_out(self) -> None:
        """End an `ssh` that is still logging in, and the master. That has its control socket before it forks."""
        self._has_warned = True  # the relays end with the master
        self._process.kill()
        self._process.wait()
        if self._control.exists():
            _run(self._url, "logout", self._ssh("-O", "exit"), capture_output=True)

    def _relay(self, connection: socket.socket) -> None:
        """Pass one connection on to the engine, through a session of its own. A lost host stays so for this run."""
        host = ["--host", f"unix://{self._remote_socket}"] if self._remote_socket else []
        command = [*self._ssh(*_AS_RELAY), shlex.join(["docker", *host, "system", "dial-stdio"])]
        with connection, tempfile.TemporaryFile() as errors:
            if not self._is_alive():
                return
            stream = connection.fileno()
            done = _run(self._url, "relay", command, stdin=stream, stdout=stream, stderr=errors, start_new_session=True)
            self._relay_error = error = _last_line(errors)
            is_session_refused = done.returncode == _SSH_HAS_FAILED and error and self._is_alive()
            if is_session_refused and not self._has_warned:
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


def _run(
    url: str,
    purpose: LiteralString,
    command: Sequence[str],
    stdin: int = subprocess.DEVNULL,
    **options: Any,  # noqa: ANN401
) -> subprocess.CompletedProcess[bytes]:
    """Run `ssh` to its end with these options of `subprocess.run`, and log it."""
    with log.ssh(url, purpose) as outcome, starting(command):
        done = subprocess.run(command, stdin=stdin, check=False, **options)
        outcome.code = done.returncode
    return done


def _parse_url(url: str) -> tuple[list[str], str]:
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
        done = _run(host, "configuration", ["ssh", "-G", "-S", "none", "--", name], capture_output=True)
        return done.stdout.decode(errors="replace").lower()

    unknown = f"no-{host.lower()}-entry"
    return settings_for(host) != settings_for(unknown).replace(unknown, host.lower())


def _last_line(file: IO[bytes]) -> str:
    file.seek(0)
    return file.read().decode(errors="replace").strip().rpartition("\n")[2]


def _responds(path: Path) -> bool:
    """Return whether an engine responds at a socket."""
    with socket.socket(socket.AF_UNIX) as engine:
        try:
            engine.settimeout(CONNECT_S)
            engine.connect(str(path))
            engine.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
            return engine.recv(4) == b"HTTP"
        except OSError as error:
            log.ignored_error("sshd may forbid forwarding", error)
            return False


def _listen(listener: socket.socket, path: Path, serve: Callable[[socket.socket], None]) -> None:
    """Listen at a path until `listener` is closed, and serve each connection in a thread of its own."""

    def accept() -> None:
        with contextlib.suppress(OSError):  # the listener is closed
            while True:
                connection, _ = listener.accept()
                threading.Thread(target=serve, args=(connection,), daemon=True).start()

    listener.bind(str(path))
    listener.listen()
    threading.Thread(target=accept, daemon=True).start()
