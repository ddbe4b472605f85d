"""Makes the environment of a node's supervisord, and thus of all its programs.

The node definitions (webapp/supervisord.conf, haproxy/supervisord.conf) are those of the container images and name no
place. Only this module sets where a node runs. Of the caller's own environment a node gets only the variables of
`INHERITED`, so that settings of another daemon do not reach the cluster. Secrets are passed by file name.
"""

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from compose import HOME
from demo.local.node import Kind
from demo.local.plain_path import plain
from demo.local.programs import search_path

if TYPE_CHECKING:
    from collections.abc import Mapping

    from demo.local.network import Ports
    from demo.local.node import Node
    from demo.local.run_directory import RunDirectory

INHERITED = ("HOME", "LANG", "LC_ALL", "TZ", "TMPDIR", "USER", "LOGNAME")
TEMPLATE_FILE = "ROSTERD_PROXY__TEMPLATE_FILE"
"""The variable with the path of a balancer's template."""
SETTING = "ROSTERD_"
"""The prefix of all variables that are settings of rosterd."""


def node_environment(node: Node, files: RunDirectory, ports: Ports) -> dict[str, str]:
    """Return the environment of a node, for a cluster with these files and ports."""
    inherited = {key: os.environ[key] for key in INHERITED if key in os.environ}
    own = _web(files, ports) if node.kind is Kind.WEB else _balancer(node, files, ports)
    return inherited | _common(node, files, ports) | own


def settings_to_try(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the caller's own settings, for a command that uses them in place of a balancer's."""
    return {key: value for key, value in environ.items() if key.startswith(SETTING)}


def _common(node: Node, files: RunDirectory, ports: Ports) -> dict[str, str]:
    home, run, shared = plain(HOME), plain(node.directory), plain(files.path)
    return {
        "PATH": search_path(),
        "PYTHONPATH": str(home / "daemon"),
        "NODE": node.name,
        "NODE_ADDRESS": node.address,
        "NODE_HOME": str(home),
        "NODE_PYTHON": str(_python()),
        "NODE_RUN": str(run),
        "NODE_LOGS": str(run / node.logs.name),
        "NODE_LOG_MAX": "16MB",
        "NODE_STATE": str(run),
        "NODE_PARTS": "",
        # For as long as it takes: nothing goes FATAL for what may heal.
        "NODE_START_RETRIES": "1000000",
        "SERF_JOIN_FILE": str(shared / files.seeds.name),
        "SERF_GOSSIP_PORT": str(ports.gossip),
        "SERF_RPC_ADDRESS": f"{node.address}:{ports.rpc}",
        "SERF_RPC_AUTH_FILE": str(_secret(files, "rpc_auth")),
        "SERF_ENCRYPT_KEY_FILE": str(_secret(files, "encrypt_key")),
    }


def _python() -> Path:
    """Return the path of this Python. A .venv is found by the folder above the interpreter, which the link replaces."""
    executable = Path(sys.executable)
    return plain(executable.parent.parent) / executable.parent.name / executable.name


def _secret(files: RunDirectory, name: str) -> Path:
    return plain(files.path) / files.secret(name).relative_to(files.path)


def _web(files: RunDirectory, ports: Ports) -> dict[str, str]:
    return {
        "SERF_ROLE": "backend",
        "SERVICE_PORT": str(ports.service),
        "WEBAPP_SECRET_FILE": str(_secret(files, "webapp")),
    }


def _balancer(node: Node, files: RunDirectory, ports: Ports) -> dict[str, str]:
    home, run = plain(HOME), plain(node.directory)
    return {
        "SERF_ROLE": "balancer",
        "NODE_PARTS": str(home / "haproxy" / "node" / "receiver.conf"),
        "ROSTERD_SETTINGS": str(run / node.settings.name),
        "ROSTERD_SERF__RPC_ADDRESS": f"{node.address}:{ports.rpc}",
        "ROSTERD_SERF__AUTH_KEY_FILE": str(_secret(files, "rpc_auth")),
        "ROSTERD_PROXY__CONFIG_FILE": str(run / "haproxy.cfg"),
        TEMPLATE_FILE: str(run / node.template.name),
        "ROSTERD_PROXY__STATE_DIR": str(run),
        "ROSTERD_PROXY__MASTER_SOCKET": str(run / node.master_socket.name),
        "ROSTERD_PROXY__RUNTIME_SOCKET": str(run / node.runtime_socket.name),
        "ROSTERD_PROXY__SYSLOG_SOCKET": str(run / "syslog.sock"),
        "ROSTERD_PROXY__ERROR_503_FILE": str(home / "haproxy" / "errors" / "503.http"),
        "ROSTERD_PROXY__HTTP_BIND": f"{node.address}:{ports.http}",
        "ROSTERD_PROXY__STATS_BIND": f"{node.address}:{ports.stats}",
        "ROSTERD_ADMIN__LISTEN": f"{node.address}:{ports.admin}",
        "ROSTERD_POLICY__NETWORKS": '["127.0.0.0/8"]',  # all nodes are on this machine
        "ROSTERD_LOG__FORMAT": "json",
    }
