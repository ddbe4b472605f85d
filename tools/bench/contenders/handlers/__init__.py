"""Serf event handlers that render the configuration and restart HAProxy, as in the lab that rosterd replaced.

The balancer's agent calls `event.sh` for each event. The script keeps a file for each node, joins these files with the
head of the configuration, and starts a new HAProxy that replaces the old one (`-sf`). Two details are better than in
the lab, so that the comparison is about handlers and not about mistakes: the configuration is the one that rosterd
ships, with its retries and checks, and the new HAProxy inherits the listeners (`-x`), which loses no connection.
"""

import os
import shlex
import signal
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, override

from testbed.haproxy_process import BINARY, HAProxyProcess
from tools.bench.accounting import usage
from tools.bench.contenders.contender import Contender, replace
from tools.bench.contenders.shipped import rendered, worker_pid
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tools.bench.cluster import Node

SCRIPT = Path(__file__).with_name("event.sh")
_SCRIPT_S = 20.0
_END_S = 5.0


class Handlers(Contender):
    """Serf event handlers."""

    name = "handlers"

    def __init__(self, directory: Path, joins: tuple[str, ...]) -> None:
        super().__init__(directory, joins)
        # The object only has the addresses, paths and sockets. The scripts start HAProxy.
        self._haproxy = HAProxyProcess(directory)
        (directory / "nodes").mkdir()
        self._head = rendered(self._haproxy, directory, ())
        replace(directory / "head", self._head)

    @override
    def agent_settings(self) -> Mapping[str, object]:
        command = shlex.join([str(SCRIPT), BINARY, str(self.directory)])
        return {"event_handlers": [f"member-join,member-leave,member-failed={command}"]}

    @property
    @override
    def target(self) -> tuple[str, int]:
        return self._haproxy.address, self._haproxy.port

    @override
    def start(self, nodes: Sequence[Node]) -> None:
        self._run_script()
        until(self._answers, "HAProxy to start")

    def _answers(self) -> bool:
        with suppress(OSError):
            return worker_pid(self._haproxy) != 0
        return False

    def _run_script(self) -> None:
        """Render and restart, as after an edit of the head."""
        subprocess.run(
            [SCRIPT, BINARY, self.directory],
            env=os.environ | {"SERF_EVENT": "edited"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_SCRIPT_S,
            check=True,
        )

    @override
    def stop(self) -> None:
        (self.directory / "stopped").touch()
        for pid in self._started():
            if self._is_ours(pid):
                os.kill(pid, signal.SIGTERM)
        with suppress(TimeoutError):
            until(lambda: not any(map(self._is_ours, self._started())), "each HAProxy to end", _END_S)
        for pid in self._started():
            if self._is_ours(pid):
                os.kill(pid, signal.SIGKILL)

    @override
    def edit(self, number: int) -> None:
        replace(self.directory / "head", f"{self._head}    # edit {number}\n")
        self._run_script()

    @override
    def proxy_pid(self) -> int:
        return worker_pid(self._haproxy)

    @override
    def reloads(self) -> int:
        return len(self._started()) - 1

    @override
    def control_cpu_s(self) -> float:
        # The handlers are children of the agent. Each HAProxy leaves them after it has read its configuration.
        return usage(self.agent.pid).children_s

    def _started(self) -> list[int]:
        """Return the pid of every HAProxy that the scripts have started."""
        path = self.directory / "pids"
        return [int(line) for line in path.read_text(encoding="ascii").split()] if path.exists() else []

    def _is_ours(self, pid: int) -> bool:
        """Return True if the process is still the started HAProxy. The kernel may reuse its pid."""
        with suppress(OSError):
            return str(self._haproxy.config).encode() in Path(f"/proc/{pid}/cmdline").read_bytes()
        return False
