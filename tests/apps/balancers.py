"""Two balancers in front of the same servers: rosterd as it is shipped, and a minimal HAProxy as the control."""

import csv
import os
import signal
import tomllib
from contextlib import ExitStack, closing

from testbed.balancer import ADMIN_PORT, HAPROXY_HOME, STATS_PORT, Balancer, replace, until
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.loopback import RPC_PORT
from tests.apps.applications import Server

# Debian's timeouts, and HAProxy's default check, which only connects. The socket is for the tests to read the state.
CONTROL_CONFIG = """\
global
    stats socket {haproxy.runtime_socket}
defaults
    mode http
    timeout connect 5s
    timeout client 50s
    timeout server 50s
listen nodes
    bind {haproxy.address}:{haproxy.port}
    balance roundrobin
"""


class Shipped(Balancer):
    """rosterd with the shipped settings and template; only addresses and paths differ."""

    def _own_settings(self):
        settings = tomllib.loads((HAPROXY_HOME / "rosterd.toml").read_text(encoding="utf-8"))
        settings["serf"]["rpc_address"] = f"{self.address}:{RPC_PORT}"
        settings["admin"]["listen"] = f"{self.address}:{ADMIN_PORT}"
        settings.setdefault("policy", {})["networks"] = [self.network]
        settings["proxy"] |= {
            "binary": BINARY,
            "config_file": str(self.haproxy.config),
            "template_file": str(self.template),
            "error_503_file": str(HAPROXY_HOME / "errors" / "503.http"),
            "state_dir": str(self.directory),
            "master_socket": str(self.haproxy.master_socket),
            "runtime_socket": str(self.haproxy.runtime_socket),
            "syslog_socket": str(self.directory / "log.sock"),
            "http_bind": f"{self.address}:{self.haproxy.port}",
            "stats_bind": f"{self.address}:{STATS_PORT}",
        }
        return settings

    def reload(self, changes=None):
        """Edit the settings, or else the template, and wait until the new worker has taken over."""
        before = self.haproxy.workers()
        if changes:
            self.write_settings(changes)
        else:
            self.edit_template(self.template.read_text(encoding="utf-8") + "    http-response set-header X-Edited 1\n")
        self.until(lambda: has_reloaded(self.haproxy, before), "rosterd to reload")


class Control:
    """A careful operator: edits the file and reloads, and lets the old worker finish before a server is stopped."""

    def __init__(self, directory):
        self.haproxy = HAProxyProcess(directory)

    def apply(self, servers):
        lines = "".join(f"    server {one.name} {one.address}:{one.port} check\n" for one in servers)
        replace(self.haproxy.config, CONTROL_CONFIG.format(haproxy=self.haproxy) + lines)
        if before := self.haproxy.workers():
            os.kill(self.haproxy.pid, signal.SIGUSR2)
            until(lambda: has_reloaded(self.haproxy, before), "the control to reload", details=lambda: self.haproxy.log)
        else:
            self.haproxy.start()

    def close(self):
        self.haproxy.stop()


def has_reloaded(haproxy, old_workers):
    workers = haproxy.workers()
    return bool(workers) and workers.isdisjoint(old_workers)


def statistics(haproxy):
    """Return HAProxy's statistics by server name; none while a reload keeps it from responding."""
    try:
        rows = csv.DictReader(haproxy.ask("show stat -1 4 -1").splitlines())
    except OSError:
        return {}
    return {row["svname"]: row for row in rows if not row["# pxname"].startswith("rosterd:")}


class Cluster(ExitStack):
    """Each event happens to both balancers, and returns when both have dealt with it.

    `fronts` has the HAProxy of rosterd, then that of the control. Results per balancer have the same order.
    """

    def __init__(self, directory, sites):
        super().__init__()
        self.servers = []
        self._directory, self._sites = directory, sites
        self._nodes = {}
        for name in ("rosterd", "control"):
            (directory / name).mkdir()
        self.control = self.enter_context(closing(Control(directory / "control")))
        self.rosterd = self.enter_context(Shipped(directory / "rosterd"))
        self.fronts = (self.rosterd.haproxy, self.control.haproxy)

    def join(self, application, count=1):
        new = [Server(application, self._sites, self._directory) for _ in range(count)]
        for server in new:
            self.callback(server.kill)
            server.spawn()
        for server in new:
            server.wait_listening()
            self._nodes[server] = self.rosterd.add_web_agent(server, server.name)
        self.servers += new
        self.control.apply(self.servers)
        self.wait_healthy()
        return new

    def leave(self, server):
        self.servers.remove(server)
        node = self._nodes[server]
        self.rosterd.wait_joined(node)
        node.agent.interrupt()
        self.control.apply(self.servers)
        self.rosterd.wait_removed(node)
        server.stop()

    def crash(self, servers):
        for server in servers:
            server.crash()
        for server in servers:
            self._nodes[server].crash()
            self.servers.remove(server)
        self.wait_for(servers, "down", lambda row: not row["status"].startswith("UP"), absent=True)

    def freeze(self, server, *, with_agent):
        server.freeze()
        if with_agent:
            self._nodes[server].agent.process.send_signal(signal.SIGSTOP)

    def reload(self):
        self.control.apply(self.servers)
        self.rosterd.reload()

    def wait_healthy(self):
        def is_healthy(row):
            return row["status"] == "UP" and row["check_status"].endswith("OK") and row["weight"] != "0"

        self.wait_for(self.servers, "healthy", is_healthy)

    def wait_for(self, servers, state, holds, *, absent=False):
        """Wait until the statistics of these servers meet a condition on both balancers."""

        def is_reached():
            tables = [statistics(front) for front in self.fronts]
            return all(holds(rows[one.name]) if one.name in rows else absent for rows in tables for one in servers)

        def details():
            fields = ("svname", "status", "check_status", "check_code", "weight")
            rows = (row for front in self.fronts for row in statistics(front).values())
            return "\n".join([*(" ".join(row[field] for field in fields) for row in rows), self.rosterd.daemon.tail()])

        until(is_reached, f"the servers to be {state}", details=details)
