"""A real HAProxy for tests: master and worker in a directory of their own, stopped by pid.

`HAPROXY` in the environment names another program than `haproxy`, so that the same tests run on another version.
"""

import os
import re
import signal
import socket
import subprocess
import time
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from demo.local.network import rows_of_listeners
from rosterd.proxy.runtime_api.master import version_of
from testbed.loopback import free_address, free_port
from testbed.versions import require_haproxy

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rosterd.proxy.runtime_api.master import Version
    from testbed.island import Island

BINARY = os.environ.get("HAPROXY", "haproxy")
ISLAND_PORT = 8000
"""Fixed, since no other program has an address on the island."""

_START_S = 60.0
_STOP_S = 5.0
_ANSWER_S = 30.0


def version_under_test() -> Version:
    """Return the version of the program that the tests run."""
    printed = subprocess.run([BINARY, "-v"], capture_output=True, text=True, check=True).stdout
    return version_of(printed.partition("version ")[2])


class HAProxyProcess:
    """HAProxy in master-worker mode. Files and sockets live in `directory`; traffic listens on `address:port`.

    With an `island` it runs there. `prefix` goes before the command, such as a program that drops privileges.
    """

    def __init__(
        self, directory: Path, island: Island | None = None, prefix: tuple[str, ...] = (), binary: str = BINARY
    ) -> None:
        self.binary = binary
        self.config = directory / "haproxy.cfg"
        self.runtime_socket = directory / "run.sock"
        self.master_socket = directory / "master.sock"
        self.address = island.address if island else free_address()
        self.port = ISLAND_PORT if island else free_port(self.address)
        self._place = island.prefix if island else ()
        self._prefix = (*self._place, *prefix)
        self._log = directory / "haproxy.log"
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The master's pid."""
        if self._process is None:
            raise RuntimeError("HAProxy was not started")
        return self._process.pid

    @property
    def log(self) -> str:
        """The output of master and workers on standard error."""
        return self._log.read_text(encoding="utf-8")

    def text(self, structure: str, *lines: str) -> str:
        """Return a small configuration: a `structure` mark, the runtime socket, one frontend and backend `nodes`.

        `lines` end the backend's section: servers, or anything else.
        """
        return (
            "global\n"
            f"    description rosterd:{structure}\n"
            f"    stats socket {self.runtime_socket} mode 660 level admin expose-fd listeners\n"
            "    hard-stop-after 5s\n"
            "    httpclient.ssl.verify none\n"  # or each start and check reads all authorities of the system
            "defaults\n"
            "    mode http\n"
            "    timeout connect 1s\n"
            "    timeout client 5s\n"
            "    timeout server 5s\n"
            "frontend traffic\n"
            f"    bind {self.address}:{self.port}\n"
            "    default_backend nodes\n"
            "backend nodes\n" + "".join(f"    {line}\n" for line in lines)
        )

    def has_ended(self) -> bool:
        """True if the master was started and has ended."""
        return self._process is not None and self._process.poll() is not None

    @property
    def version(self) -> tuple[int, int]:
        """The version of the running worker, as (3, 2)."""
        found = re.search(r"(?m)^Version: (\d+)\.(\d+)", self.ask("show info"))
        assert found is not None
        return int(found[1]), int(found[2])

    def listening_workers(self) -> set[int]:
        """Return the pids of the workers that take connections; an old one does until it has closed its listeners."""
        return {pid for pid in self.workers() if _listens(pid)}

    def workers(self) -> set[int]:
        """Return the pids of all workers, old ones included; none while HAProxy does not run."""
        if self._process is None or self.has_ended():
            return set()
        children = Path(f"/proc/{self.pid}/task/{self.pid}/children")
        return {int(pid) for pid in children.read_text(encoding="ascii").split()} if children.exists() else set()

    def start(self) -> None:
        """Start HAProxy from its file and return when both sockets answer."""
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [*self._prefix, self.binary, "-W", "-db", "-S", str(self.master_socket), "-f", str(self.config)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        deadline = time.monotonic() + _START_S
        while not self._answers():
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"HAProxy did not start:\n{self.log}")
            time.sleep(0.01)

    def _answers(self) -> bool:
        # The master executes itself again once its worker runs: a connection that it accepted before is reset.
        try:
            workers = re.findall(r"(?m)^(\d+) +worker ", self.ask("show proc", self.master_socket))
            info = self.ask("show info") if workers else ""
        except OSError:
            return False
        # A worker of 3.2 is listed before it binds, while the socket's file may still be another HAProxy's.
        if not any(f"\nPid: {pid}\n" in info for pid in workers):
            return False
        require_haproxy(info)
        return True

    def ask(self, line: str, path: Path | None = None) -> str:
        """Send one line to the runtime socket (or the one at `path`) and return the response."""
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(_ANSWER_S)
            client.connect(str(path or self.runtime_socket))
            client.sendall(line.encode() + b"\n")
            client.shutdown(socket.SHUT_WR)
            answer = b""
            while chunk := client.recv(65536):
                answer += chunk
        return answer.decode()

    def stop(self) -> None:
        """Stop the master, which stops its workers; kill it if it does not end in time."""
        if self._process is None or self._process.poll() is not None:
            return
        self._process.send_signal(signal.SIGTERM)
        try:
            self._process.wait(_STOP_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


def _listens(pid: int) -> bool:
    """True if a process has a TCP listener. `ss --processes` would read each process of the machine for it."""
    process = Path(f"/proc/{pid}")
    with suppress(OSError):  # the process has ended, or there is no IPv6
        held = {_target(descriptor) for descriptor in (process / "fd").iterdir()}
        tables = (process / "net" / name for name in ("tcp", "tcp6"))
        return any(f"socket:[{row[9]}]" in held for table in tables for row in rows_of_listeners(table))
    return False


def _target(descriptor: Path) -> str:
    try:
        return str(descriptor.readlink())
    except OSError:  # closed meanwhile
        return ""


@contextmanager
def running_haproxy(directory: Path, *lines: str) -> Iterator[HAProxyProcess]:
    """Run a HAProxy whose backend `nodes` holds `lines`, with the structure `first`."""
    haproxy = HAProxyProcess(directory)
    haproxy.config.write_text(haproxy.text("first", *lines), encoding="utf-8")
    try:
        haproxy.start()
        yield haproxy
    finally:
        haproxy.stop()
