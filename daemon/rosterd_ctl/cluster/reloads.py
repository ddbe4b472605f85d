"""Makes a balancer's HAProxy read the files that were written for it, such as a list or a Lua script."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Final

from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_ctl.waiting import wait_until
from rosterd_node.shared.setups import BY_ROSTERCTL

UNKNOWN_COMMAND: Final = 2
"""The exit code of `rosterd reload` on a balancer older than 0.7.0."""

FILE_WITHIN_S: Final = 60.0

_ON_OLDER_BALANCER: Final = r"""
import asyncio, os, re, sys, time
from pathlib import Path
from rosterd.errors import RosterdError
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.installer import Checker, Installer
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket
from rosterd.settings import load

def is_read(name, text):
    is_named = re.search(r"[\s/(,\"']" + re.escape(Path(name).name) + r"[\s),\"']", text)
    is_in_named_folder = "/" in name and re.search("/" + re.escape(Path(name).parent.name) + r"/?[\s\"']", text)
    return is_named or is_in_named_folder or name.endswith(".lua")

try:
    settings = load(Path(os.environ["ROSTERD_SETTINGS"]))
    proxy, limits = settings.proxy, settings.reload
    file = ConfigFile(proxy.config_file, proxy.state_dir)
    text = file.read() or ""
    lines = re.sub(r"(?m)^\s*#.*", "", text).replace(str(proxy.tls_dir), "")
    if any(is_read(name, lines) for name in sys.argv[1:]):
        master = Master(HAProxySocket(proxy.master_socket, proxy.socket_timeout_s), proxy.reload_timeout_s)
        installer = Installer(file, Checker(proxy.binary, proxy.validate_timeout_s), master, time.monotonic)
        asyncio.run(installer.reload(text, limits.max_old_workers, ends_oldest=limits.on_worker_limit != "wait"))
except RosterdError as error:
    sys.exit(str(error))
"""
"""The daemon of such a balancer cannot be asked for a reload. This makes one with that release's own code, which
validates the configuration and keeps the health of the servers. The arguments are the changed files."""


def load_files(balancer: Host, names: Collection[str]) -> str:
    """Reload HAProxy if it lacks the content of a file; return why that has failed, or nothing.

    `names` are the files that were written. HAProxy reads none of the certificates, passwords and templates itself.
    """
    if not names:
        return ""
    command = ["env", f"{BY_ROSTERCTL}=1", "rosterd", "reload", "--if-changed"]
    exit_code, _, errors = balancer.engine.execute(BALANCER, command)
    if exit_code == UNKNOWN_COMMAND:
        # A reload from a file that lacks the newest servers would take them out for a moment.
        if not wait_until(lambda: _is_file_current(balancer), limit_s=FILE_WITHIN_S, poll_s=1.0):
            return f"its configuration file was not up to date within {FILE_WITHIN_S:g} s, so HAProxy was not reloaded"
        command = ["/opt/venv/bin/python", "-c", _ON_OLDER_BALANCER, *sorted(names)]
        exit_code, _, errors = balancer.engine.execute(BALANCER, command)
    if not exit_code:
        return ""
    lines = (line.removeprefix("rosterd: ") for line in errors.splitlines())
    return "\n".join(lines) or f"the reload of HAProxy has ended with code {exit_code}"


def _is_file_current(balancer: Host) -> bool:
    _, output, _ = balancer.engine.execute(BALANCER, ["rosterd", "status", "--json"])
    return bool(json.loads(output or "{}").get("file", {}).get("in_sync"))
