"""rosterd as it is shipped, and with a reload for every change.

Its settings are those of `haproxy/rosterd.toml` with paths and addresses of the benchmark. The template is the shipped
one.
"""

import http.client
import json
import os
import subprocess
from contextlib import closing
from typing import TYPE_CHECKING, ClassVar, override

from testbed.balancer import ADMIN_PORT, PROGRAM, TEMPLATE
from testbed.haproxy_process import HAProxyProcess
from testbed.releases import PRESENT, Release
from tools.bench.accounting import cpu_s
from tools.bench.contenders.contender import Contender, end, replace
from tools.bench.contenders.shipped import master_reloads, settings_text, worker_pid
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from tools.bench.cluster import Node

_ANSWER_S = 2.0
_START_S = 120.0


class DaemonProcess:
    """`rosterd run` beside a HAProxy, with all files in `directory`."""

    def __init__(
        self,
        directory: Path,
        haproxy: HAProxyProcess,
        rpc: tuple[str, int],
        environ: Mapping[str, str],
        release: Release = PRESENT,
    ) -> None:
        self.haproxy = haproxy
        # The files have their own directory, as on a real balancer. rosterd watches it, and logs are elsewhere.
        etc = directory / "etc"
        etc.mkdir()
        self.template = etc / "haproxy.cfg.j2"
        self.settings = etc / "rosterd.toml"
        self._log = directory / "rosterd.log"
        self.admin = (haproxy.address, ADMIN_PORT)
        self._environ = {"PYTHONPATH": release.environ["PYTHONPATH"], **environ}
        self._process: subprocess.Popen[bytes] | None = None
        shipped = release.tree / "haproxy"
        self.template.write_bytes((shipped / TEMPLATE.name).read_bytes())
        self.settings.write_text(settings_text(haproxy, self.template, rpc, self.admin, shipped), encoding="utf-8")

    @property
    def pid(self) -> int:
        """The pid of the running process."""
        if self._process is None:
            raise RuntimeError("rosterd was not started")
        return self._process.pid

    def add_settings(self, text: str) -> None:
        """Append lines to the settings. Keys before any header belong to the last service."""
        replace(self.settings, self.settings.read_text(encoding="utf-8") + text)

    def spawn(self) -> None:
        """Start the daemon, and return at once."""
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [*PROGRAM, "run", "--settings", str(self.settings)],
                env=os.environ | dict(self._environ),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def command(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Start a command of the daemon's version, and return at once."""
        return subprocess.Popen(
            [*PROGRAM, *arguments, "--settings", str(self.settings)],
            env=os.environ | dict(self._environ),
            stdout=subprocess.DEVNULL,
        )

    def is_ready(self) -> bool:
        """Return True if the daemon reports that its first complete state is in force."""
        self._require_running()
        connection = http.client.HTTPConnection(*self.admin, timeout=_ANSWER_S)
        try:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
        except OSError, http.client.HTTPException:
            return False
        finally:
            connection.close()

    def version(self) -> str:
        """Return the version that the running daemon reports."""
        with closing(http.client.HTTPConnection(*self.admin, timeout=_START_S)) as connection:
            connection.request("GET", "/v1/status")
            return str(json.load(connection.getresponse())["version"])

    def start_both(self) -> None:
        """Start the daemon, then HAProxy from the file that it writes, and wait until the daemon is ready."""
        self.spawn()
        until(self._has_written, "rosterd to write the configuration", _START_S)
        self.haproxy.start()
        until(self.is_ready, "rosterd to be ready", _START_S)

    def _has_written(self) -> bool:
        self._require_running()
        return self.haproxy.config.exists()

    def _require_running(self) -> None:
        if self._process is not None and self._process.poll() is not None:
            raise RuntimeError(f"rosterd ended:\n{self._log.read_text(encoding='utf-8')[-2000:]}")

    def end(self) -> None:
        """Stop the daemon without HAProxy."""
        end(self._process)


class Rosterd(Contender):
    """rosterd."""

    name = "rosterd"
    environ: ClassVar[Mapping[str, str]] = {}

    def __init__(self, directory: Path, joins: tuple[str, ...]) -> None:
        super().__init__(directory, joins)
        self._haproxy = HAProxyProcess(directory)
        self._daemon = DaemonProcess(directory, self._haproxy, self.agent.rpc_address, self.environ)

    @property
    @override
    def target(self) -> tuple[str, int]:
        return self._haproxy.address, self._haproxy.port

    @override
    def start(self, nodes: Sequence[Node]) -> None:
        self._daemon.start_both()

    @override
    def stop(self) -> None:
        self._daemon.end()
        self._haproxy.stop()

    @override
    def edit(self, number: int) -> None:
        text = TEMPLATE.read_text(encoding="utf-8")
        replace(
            self._daemon.template,
            text.replace("{% block frontend %}\n", f"{{% block frontend %}}\n    # edit {number}\n"),
        )

    @override
    def proxy_pid(self) -> int:
        return worker_pid(self._haproxy)

    @override
    def reloads(self) -> int:
        return master_reloads(self._haproxy)

    @override
    def control_cpu_s(self) -> float:
        return cpu_s(self._daemon.pid)


class RosterdReload(Rosterd):
    """rosterd without the runtime API."""

    name = "rosterd_reload"
    environ: ClassVar[Mapping[str, str]] = {"ROSTERD_PROXY__APPLY_MODE": "reload"}
