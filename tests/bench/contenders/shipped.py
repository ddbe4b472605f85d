"""The configuration that rosterd ships, used by rosterd and by the other contenders with HAProxy.

They must differ only in the way servers are added and removed, not in timeouts, retries or checks.
"""

from __future__ import annotations

import json
import subprocess
import sys
from typing import TYPE_CHECKING

from rosterd.paths import HOST_MAP_SUFFIX
from rosterd.proxy.config_text.host_map import map_of
from tests.bench.children import WEB_PORT
from tests.support.balancer import ADMIN_PORT, HAPROXY_HOME, STATS_PORT, TEMPLATE
from tests.support.haproxy_process import BINARY, HAProxyProcess
from tests.support.loopback import RPC_PORT

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

_RENDER_S = 20.0

GRACE = "last_server_grace_s = 5"


def settings_text(haproxy: HAProxyProcess, template: Path, rpc: tuple[str, int], admin: tuple[str, int]) -> str:
    """Return the settings of haproxy/rosterd.toml with other paths and addresses."""
    state_dir = haproxy.config.parent / "state"
    state_dir.mkdir(exist_ok=True)
    return "\n".join(
        [
            "[serf]",
            f'rpc_address = "{rpc[0]}:{rpc[1]}"',
            "[proxy]",
            f'binary = "{BINARY}"',
            f'config_file = "{haproxy.config}"',
            f'template_file = "{template}"',
            f'state_dir = "{state_dir}"',
            f'master_socket = "{haproxy.master_socket}"',
            f'runtime_socket = "{haproxy.runtime_socket}"',
            f'http_bind = "{haproxy.address}:{haproxy.port}"',
            f'stats_bind = "{haproxy.address}:{STATS_PORT}"',
            'runtime_bind = ""',
            'syslog_socket = ""',
            f'error_503_file = "{HAPROXY_HOME}/errors/503.http"',
            'unrouted = "not_found"',
            GRACE,
            "[policy]",
            'networks = ["127.0.0.0/8"]',
            "[admin]",
            f'listen = "{admin[0]}:{admin[1]}"',
            "[[services]]",
            'name = "nodes"',
            'match = { role = "backend" }',
            f"port = {WEB_PORT}",
            "weight = 100",
            'balance = "roundrobin"',
            "",
        ]
    )


def rendered(haproxy: HAProxyProcess, directory: Path, servers: Iterable[tuple[str, str]]) -> str:
    """Return rosterd's configuration for these servers, given by name and address."""
    settings = directory / "shipped.toml"
    settings.write_text(
        settings_text(haproxy, TEMPLATE, (haproxy.address, RPC_PORT), (haproxy.address, ADMIN_PORT)), encoding="utf-8"
    )
    members = [
        {"name": name, "address": address, "status": "alive", "tags": {"role": "backend", "port": str(WEB_PORT)}}
        for name, address in servers
    ]
    done = subprocess.run(
        [sys.executable, "-m", "rosterd", "render", "--settings", str(settings), "--members", "-"],
        input=json.dumps({"members": members}),
        capture_output=True,
        text=True,
        timeout=_RENDER_S,
        check=False,
    )
    if done.returncode != 0:
        raise RuntimeError(f"rosterd render: {done.stderr}")
    # HAProxy opens the map of host names when it starts, even if it is empty.
    haproxy.config.with_name(f"{haproxy.config.name}{HOST_MAP_SUFFIX}").write_text(map_of(done.stdout) or "", "utf-8")
    return done.stdout


def worker_pid(haproxy: HAProxyProcess) -> int:
    """Return the pid of the current worker."""
    lines = haproxy.ask("show info").splitlines()
    return int(next(line for line in lines if line.startswith("Pid:")).split()[1])


def master_reloads(haproxy: HAProxyProcess) -> int:
    """Return the number of reloads, which is the third column of the master's own line."""
    for line in haproxy.ask("show proc", haproxy.master_socket).splitlines():
        columns = line.split()
        if len(columns) > 2 and columns[1] == "master":
            return int(columns[2])
    raise RuntimeError("the master does not list itself")
