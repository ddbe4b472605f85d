"""nginx, reloaded for each change.

The setup is that of a competent operator: connections to the servers are kept, a failed request is sent to the next
server (`proxy_next_upstream`), and a server is excluded for two seconds after three failures. The free version of nginx
has no active health checks and cannot add servers without a reload.
"""

import http.client
import subprocess
from typing import TYPE_CHECKING, override

from testbed.loopback import is_free
from tools.bench.accounting import children_of
from tools.bench.children import WEB_PORT
from tools.bench.contenders.contender import end, found, replace
from tools.bench.contenders.driven import DrivenByFile
from tools.bench.waiting import FINE_S, until

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from tools.bench.cluster import Node

_PORT = 8080
_RELOAD_S = 10.0
_ANSWER_S = 5.0

_CONFIGURATION = """\
# edit {edit}
daemon off;
worker_processes auto;
worker_shutdown_timeout 30s;
error_log {directory}/error.log;
pid {directory}/nginx.pid;
events {{
    worker_connections 8192;
}}
http {{
    access_log off;
    keepalive_requests 100000;
    client_body_temp_path {directory}/body;
    proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi;
    uwsgi_temp_path {directory}/uwsgi;
    scgi_temp_path {directory}/scgi;
{upstream}
    server {{
        listen {address}:{port} backlog=1024;
        location = /edit {{
            return 200 "{edit}";
        }}
        location / {{
            {action}
            proxy_http_version 1.1;
            proxy_set_header Connection "";
            proxy_set_header Host $host;
            proxy_connect_timeout 1s;
            proxy_next_upstream error timeout http_502 http_503 http_504;
            proxy_next_upstream_tries 4;
        }}
    }}
}}
"""


class Nginx(DrivenByFile):
    """nginx with `-s reload`."""

    name = "nginx"
    files_apart_s = 0.3  # for the old workers to end

    def __init__(self, directory: Path, joins: tuple[str, ...]) -> None:
        super().__init__(directory, joins)
        self._config = directory / "nginx.conf"
        self._master: subprocess.Popen[bytes] | None = None
        self._reloads = 0
        self._edit = 0

    @classmethod
    @override
    def missing(cls) -> str:
        return "" if found("nginx") else "nginx is not installed (compose/setup bench installs it)"

    @classmethod
    @override
    def ports(cls) -> tuple[int, ...]:
        return (_PORT,)

    @property
    @override
    def target(self) -> tuple[str, int]:
        return self.address, _PORT

    @override
    def start(self, nodes: Sequence[Node]) -> None:
        self.launch()
        self.begin_following()

    @override
    def launch(self) -> None:
        replace(self._config, self.text())
        self._master = subprocess.Popen(self._command(), stdin=subprocess.DEVNULL)
        until(lambda: not is_free(self.address, _PORT), "nginx to listen")

    @override
    def take(self, text: str) -> None:
        replace(self._config, text)
        # This command reads and checks the configuration itself before it signals the master.
        subprocess.run([*self._command(), "-s", "reload"], capture_output=True, timeout=_RELOAD_S, check=True)
        self._reloads += 1

    @override
    def stop(self) -> None:
        self.end_following()
        end(self._master)

    @override
    def edit(self, number: int) -> None:
        with self.one_at_a_time:  # each text differs from the one before
            self.serve()

    @override
    def loader_pid(self) -> int:
        if self._master is None:
            raise RuntimeError("nginx was not started")
        return self._master.pid

    @override
    def proxy_pid(self) -> int:
        # Old workers finish their requests beside the new ones, which have higher pids.
        return max(children_of(self.loader_pid()), default=0)

    @override
    def reloads(self) -> int:
        return self._reloads

    def _command(self) -> list[str]:
        return [found("nginx"), "-c", str(self._config), "-p", str(self.directory), "-e", f"{self.directory}/error.log"]

    @override
    def wait_in_force(self) -> None:
        until(lambda: self._edit_in_force() == self._edit, "nginx to use its new file", every_s=FINE_S)

    def _edit_in_force(self) -> int:
        """Return the number of the last edit in force. A new connection is used, because old workers accept none."""
        connection = http.client.HTTPConnection(*self.target, timeout=_ANSWER_S)
        try:
            connection.request("GET", "/edit")
            return int(connection.getresponse().read())
        except OSError, http.client.HTTPException:  # an old worker has closed it
            return 0
        finally:
            connection.close()

    @override
    def text(self) -> str:
        self._edit += 1
        lines = "".join(
            f"        server {row.address}:{WEB_PORT} max_fails=3 fail_timeout=2s;\n" for row in self.servers
        )
        # An upstream without servers is an error in nginx.
        upstream = f"    upstream nodes {{\n{lines}        keepalive 128;\n    }}" if lines else ""
        return _CONFIGURATION.format(
            edit=self._edit,
            directory=self.directory,
            address=self.address,
            port=_PORT,
            upstream=upstream,
            action="proxy_pass http://nodes;" if lines else "return 503;",
        )
