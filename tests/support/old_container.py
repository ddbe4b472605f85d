"""The processes of a balancer's container that a handover acts on: HAProxy under supervisord, and the real steps."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from rosterd_node import handover
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.polling import until

PATH = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
"""It has `rosterd` and `supervisorctl`."""

SUPERVISORD = f"""
[supervisord]
nodaemon=true
silent=true
logfile=%(here)s/supervisord.log
pidfile=%(here)s/supervisord.pid
childlogdir=%(here)s
[unix_http_server]
file=%(here)s/supervisor.sock
[supervisorctl]
[rpcinterface:supervisor]
supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface
[program:haproxy]
command={BINARY} -W -db -S %(here)s/master.sock -f %(here)s/haproxy.cfg
startsecs=0
autorestart=false
"""


class OldContainer:
    """`state` stands for the volume. `haproxy` has the address and the sockets, but supervisord starts the program."""

    def __init__(self, state: Path) -> None:
        self.state, self.run = state, state / "old"
        self.run.mkdir()
        self.haproxy = HAProxyProcess(self.run)

    @contextmanager
    def running(self, *lines: str, backend: str = "nodes") -> Iterator[None]:
        """`lines` follow the head of the backend."""
        text = self.haproxy.text("old", *lines).replace("backend nodes", f"backend {backend}")
        self.haproxy.config.write_text(text.replace(" 5s", " 5m"))
        (self.run / "supervisord.conf").write_text(SUPERVISORD)
        command = [sys.executable, "-m", "supervisor.supervisord", "-c", self.run / "supervisord.conf"]
        with subprocess.Popen(command) as supervisord:
            try:
                until(self._responds, "the old HAProxy")
                yield
            finally:
                supervisord.terminate()
                # The steps' background processes end with these files.
                shutil.rmtree(self.state / handover.OUTGOING, ignore_errors=True)
                (self.state / "handover.sock").unlink(missing_ok=True)

    def _responds(self) -> bool:
        with suppress(OSError):
            return "Pid" in self.haproxy.ask("@1 show info", self.haproxy.master_socket)
        return False

    def step(self, name: str) -> None:
        environ = os.environ | {"PATH": PATH, "NODE_STATE": str(self.state), "NODE_RUN": str(self.run)}
        environ["ROSTERD_PROXY__RUNTIME_SOCKET"] = str(self.haproxy.runtime_socket)
        subprocess.run([sys.executable, "-I", handover.__file__, name], env=environ, cwd=self.run, check=True)
