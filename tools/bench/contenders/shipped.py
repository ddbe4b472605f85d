"""The configuration that rosterd ships, used by rosterd and by the other contenders with HAProxy.

They must differ only in the way servers are added and removed, not in timeouts, retries or checks.
"""

import json
import subprocess
import sys
import tomllib
from contextlib import suppress
from typing import TYPE_CHECKING

from rosterd.paths import HOST_MAP_SUFFIX
from rosterd.proxy.config_text.host_map import map_of
from testbed.balancer import ADMIN_PORT, HAPROXY_HOME, STATS_PORT, TEMPLATE
from testbed.loopback import RPC_PORT
from tools.bench.children import WEB_PORT
from tools.bench.waiting import FINE_S, until

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from testbed.haproxy_process import HAProxyProcess

_RENDER_S = 60.0


def settings_text(
    haproxy: HAProxyProcess, template: Path, rpc: tuple[str, int], admin: tuple[str, int], home: Path = HAPROXY_HOME
) -> str:
    """Return the settings of rosterd.toml in `home` with other paths and addresses. Its services come last."""
    state_dir = haproxy.config.parent / "state"
    state_dir.mkdir(exist_ok=True)
    own: dict[str, dict[str, object]] = {
        "serf": {"rpc_address": f"{rpc[0]}:{rpc[1]}"},
        "proxy": {
            "binary": haproxy.binary,
            "config_file": haproxy.config,
            "template_file": template,
            "state_dir": state_dir,
            "master_socket": haproxy.master_socket,
            "runtime_socket": haproxy.runtime_socket,
            "http_bind": f"{haproxy.address}:{haproxy.port}",
            "stats_bind": f"{haproxy.address}:{STATS_PORT}",
            "runtime_bind": "",
            "syslog_socket": "",
            "error_503_file": home / "errors" / "503.http",
        },
        "policy": {"networks": ["127.0.0.0/8"]},
        "admin": {"listen": f"{admin[0]}:{admin[1]}"},
    }
    head, *services = (home / "rosterd.toml").read_text(encoding="utf-8").partition("[[services]]")
    shipped, lines = tomllib.loads(head), []
    for section in shipped | own:
        values = shipped.get(section, {}) | own.get(section, {})
        lines += [f"[{section}]", *(f"{key} = {json.dumps(value, default=str)}" for key, value in values.items())]
    return "\n".join([*lines, "".join(services)])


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


def ask(haproxy: HAProxyProcess, line: str, socket: Path | None = None) -> str:
    """Return the response to a command, which is repeated while a reload refuses or cuts the connection."""

    def response() -> str:
        with suppress(OSError):
            return haproxy.ask(line, socket)
        return ""

    return until(response, f"HAProxy to answer {line}", every_s=FINE_S)


def worker_pid(haproxy: HAProxyProcess) -> int:
    """Return the pid of the current worker."""
    lines = haproxy.ask("show info").splitlines()
    return int(next(line for line in lines if line.startswith("Pid:")).split()[1])


def master_reloads(haproxy: HAProxyProcess) -> int:
    """Return the number of reloads, which is the third column of the master's own line."""
    for line in ask(haproxy, "show proc", haproxy.master_socket).splitlines():
        columns = line.split()
        if len(columns) > 2 and columns[1] == "master":
            return int(columns[2])
    raise RuntimeError("the master does not list itself")
