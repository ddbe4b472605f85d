"""A balancer with a small file of an operator's own, for the tests of manual states."""

import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from rosterd.model import AdminState
from rosterd.system.signals import RELOAD
from testbed.balancer import WebNode
from tests.support.ported import Requests, Site

LOOP = """\
{% for server in services["nodes"].servers %}
    {{ server.line }} check inter 200ms
{% endfor %}
"""


class Adopted(Site):
    """A balancer with stock agents, and a small file in which a test writes the backends."""

    def __init__(self, directory: Path, backends: str, **proxy: object) -> None:
        super().__init__("lab", directory)
        self.balancer.settings["proxy"] |= proxy
        self.balancer.write_settings()
        self.balancer.edit_template(
            "global\n    hard-stop-after 15s\n"
            "defaults\n    mode http\n    timeout connect 2s\n    timeout client 30s\n    timeout server 30s\n"
            f"frontend www\n    bind {self.balancer.address}:{self.balancer.haproxy.port}\n"
            "    use_backend %[req.hdr(host)]\n    default_backend nodes\n"
            f"backend nodes\n    balance roundrobin\n{backends}"
        )

    @property
    def tags(self) -> Mapping[str, str]:
        return self._match

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.balancer.daemon.command(*arguments)

    def reload(self) -> None:
        daemon = self.balancer.daemon
        mark = daemon.mark()
        os.kill(daemon.pid, RELOAD)
        daemon.wait_event("proxy.reloaded", mark)
        self.balancer.wait_converged()

    def state(self, name: str, backend: str = "nodes") -> AdminState | None:
        server = self.balancer.running_server(name, backend)
        return server.state if server else None

    def notes(self) -> dict[str, str]:
        return {row["server"]: row["state"] for row in self.balancer.daemon.status()["manual_notes"]}

    def stop_agent(self, node: WebNode) -> None:
        """Make a member with a manual state leave. Its web server stays, and would take any request."""
        self.balancer.leave(node)
        node.agent.wait()
        self.balancer.until(lambda: node.name in self.notes(), f"{node.name} to be away")

    @contextmanager
    def flowing(self, *backends: str) -> Iterator[Requests]:
        """Send requests to these backends in turn, of which none may fail."""
        turns = iter(backends * 100_000)

        def ask() -> str:
            status, _, headers = self.balancer.get(next(turns))
            return headers["x-backend-ip"] if status == 200 else f"status {status}"

        with self.requests(ask) as requests:
            yield requests
        assert requests.failed == ()
