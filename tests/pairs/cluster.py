"""A real balancer and five nodes, whose applications record where requests really went."""

import asyncio
import os
import shlex
import ssl
import sys
import tempfile
import threading
from collections import Counter
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

from rosterd_node import state_handler
from testbed import forked_rosterd
from testbed.authority import authority
from testbed.balancer import Balancer
from testbed.haproxy_process import HAProxyProcess
from testbed.loopback import RPC_PORT, free_address, free_port
from testbed.serf_agent import SerfAgent

ZONES = ("a", "a", "a", "a", "b")
"""The zone of each node. The balancer is in the first."""

WORK_S = 0.01
CLIENTS = 24
"""Requests overlap, as under real load: with idle servers, `leastconn` has no reason to look at weights."""

WITHIN_S = 60.0
MAX_BACKGROUND_REQUESTS = 20_000

HOST, PREFIX = "pairs", "/app"
SERVER_NAME = "app.internal"

# Python has no HTTP/2 server, so a HAProxy stands before the application, and stops and starts with it.
H2_CONFIG = """\
global
    stats socket {haproxy.runtime_socket}
listen application
    mode http
    bind {node.address}:{node.port} {options}
    timeout connect 60s
    timeout client 60s
    timeout server 60s
    retries 0
    server application {node.address}:{port}
"""

LOST = "lost"
"""In place of a node: HAProxy responded itself, or the connection failed."""


@dataclass(eq=False)
class Node:
    """An application and its agent. `fault` is "", "500", or "close" for a POST without a response."""

    label: str
    zone: str
    address: str = field(default_factory=free_address)
    port: int = 0
    fault: str = ""
    passes_checks: bool = True
    agent: SerfAgent | None = None
    server: asyncio.Server | None = None
    connections: set = field(default_factory=set)
    pem: Path | None = None
    h2: HAProxyProcess | None = None

    @property
    def name(self):
        return self.agent.name

    async def start(self):
        self.port = self.port or free_port(self.address)
        if self.h2:
            self.server = await asyncio.start_server(self._serve, self.address, 0)
            options = f"ssl crt {self.pem} alpn h2" if self.pem else "proto h2"
            port = self.server.sockets[0].getsockname()[1]
            self.h2.config.write_text(H2_CONFIG.format(haproxy=self.h2, node=self, options=options, port=port))
            return self.h2.start()
        context = None
        if self.pem:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.pem)
        self.server = await asyncio.start_server(self._serve, self.address, self.port, ssl=context)
        return None

    async def stop(self):
        if self.h2:
            self.h2.stop()
        self.server.close()
        for writer in self.connections:
            writer.transport.abort()
        await asyncio.sleep(0)

    async def _serve(self, reader, writer):
        self.connections.add(writer)
        with suppress(OSError, asyncio.IncompleteReadError):
            while True:
                method, path, _ = (await reader.readuntil(b"\r\n\r\n")).split(b" ", 2)
                if path == b"/check":
                    status = 200 if self.passes_checks else 503
                elif self.fault == "close" and method == b"POST":
                    break
                elif self.fault == "500" or path == b"/broken":
                    status = 500
                elif path.startswith(PREFIX.encode()):
                    break  # `strip_path` has failed
                else:
                    status = 200
                    await asyncio.sleep(WORK_S)
                writer.write(f"HTTP/1.1 {status} -\r\nx-node: {self.label}\r\ncontent-length: 0\r\n\r\n".encode())
        self.connections.discard(writer)
        writer.close()


class Cluster:
    """One service `nodes` with these settings; `configure` changes them."""

    def __init__(self, directory, service):
        self.service = {"name": "nodes", "check": {"path": "/check", "interval_s": 1.0, "timeout_s": 10.0}, **service}
        self.nodes = [Node(f"web{number}", zone) for number, zone in enumerate(ZONES)]
        services = self._prepare(directory)
        proxy = {"socket_timeout_s": 2.0, "connect_timeout_s": 10.0, "last_server_grace_s": 5}
        self.has_prefix, self.tags = "paths" in self.service, {"role": "backend"}
        settings = self._as_block() if "hosts" in self.service else {"services": services}
        self.balancer = Balancer(directory, {**settings, "proxy": proxy})
        self.balancer.agent.tags = {**self.balancer.agent.tags, "zone": ZONES[0]}
        self.daemon, self.haproxy, self.until = self.balancer.daemon, self.balancer.haproxy, self.balancer.until
        self._incarnations = count()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)

    def _prepare(self, directory):
        """Give the nodes and the service what its settings need, and return all services."""
        service, services = self.service, [self.service]
        if "server_tls" in service:
            ca, ca_file, pem = authority(), directory / "ca.pem", directory / "node.pem"
            ca_file.write_bytes(ca.pem)
            pem.write_bytes(ca.issue(SERVER_NAME).bundle)
            service["server_tls"] = {**service["server_tls"], "ca_file": str(ca_file)}
            for node in self.nodes:
                node.pem = pem
        for node in self.nodes if service.get("protocol") == "h2" else ():
            (directory / node.label).mkdir()
            node.h2 = HAProxyProcess(directory / node.label)
        self.static_servers = [f"{free_address()}:1"] if "static_servers" in service else []
        if self.static_servers:
            service |= {"static_servers": self.static_servers, "match": {"role": "backend"}}
        if "paths" in service:
            services.insert(0, {"name": "default", "match": {"role": "default"}, "min_servers": 0})
        if percent := service.pop("canary_percent", None):
            canary = {"name": "canary", "match": {"role": "canary"}, "canary_of": "nodes", "canary_percent": percent}
            services.append(canary)
        return services

    def _as_block(self):
        """Let the nodes declare the service, and return the settings that allow that."""
        self.tags = {"role": self.service.pop("name"), "hosts": HOST}
        if self.has_prefix:
            self.tags |= {"paths": self.service.pop("paths")[0], "strip_path": str(self.service.pop("strip_path"))}
        return {"declared": [self.service]}

    @classmethod
    @contextmanager
    def running(cls, directory, **service):
        cluster = cls(directory, service)
        cluster._thread.start()
        try:
            with cluster.balancer:
                cluster.balancer.agent.start()
                for node in cluster.nodes:
                    cluster.run(node.start())
                    cluster.start_agent(node)
                cluster.daemon.start()
                cluster.balancer.start_haproxy()
                cluster.until(lambda: sum(row["up"] is True for row in cluster.rows().values()) == len(ZONES), "nodes")
                yield cluster
        finally:
            cluster._close()

    def _close(self):
        for node in self.nodes:
            if node.agent:
                node.agent.close()
            if node.server:
                self.run(node.stop())
        self.run(asyncio.sleep(2 * WORK_S))
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(2 * WITHIN_S)

    def start_agent(self, node):
        """Start an agent under a new name, as the shipped nodes do, with the handler for `drain`."""
        handler = [sys.executable, "-I", "-S", state_handler.__file__, f"--rpc-addr={node.address}:{RPC_PORT}"]
        node.agent = SerfAgent(
            node.address,
            Path(tempfile.mkdtemp(dir=self.balancer.directory)),
            name=f"{node.label}-{next(self._incarnations)}",
            tags={**self.tags, "port": str(node.port), "zone": node.zone, "node": node.label},
            join=(self.balancer.agent.gossip,),
            settings={"event_handlers": [f"query:{state_handler.QUERY}={shlex.join(handler)}"]},
        ).start()

    def configure(self, **service):
        """Change settings of the service that need no reload, and wait until they are applied."""
        if {**self.service, **service} != self.service:
            mark = self.daemon.mark()
            self.service.update(service)
            self.balancer.write_settings()
            self.daemon.wait_event("config.candidate_loaded", mark)
            self.balancer.wait_converged()

    def command(self, *arguments):
        """Run a command that has to succeed."""
        done = self.daemon.command(*arguments)
        assert done.returncode == 0, done.stderr

    def roll(self, *options):
        """Roll with a command that does nothing. The settings have to stand before it."""
        arguments = ("roll", "--settings", str(self.daemon.settings_file), *options, "--", "true")
        return forked_rosterd.run(arguments, os.environ, "", 2 * WITHIN_S)

    # --- what status says -------------------------------------------------------------------------------------------

    def rows(self):
        """Return the row of the status for each node whose present agent has one."""
        rows = {row["name"]: row for service in self.daemon.status().get("services", ()) for row in service["servers"]}
        return {node.label: rows[node.name] for node in self.nodes if node.name in rows}

    def reasons(self):
        return {label: row["weight_reason"] for label, row in self.rows().items()}

    # --- where requests go ------------------------------------------------------------------------------------------

    def send(self, requests, method="GET", path="/", clients=CLIENTS):
        """Return how many of these requests each node responded to."""

        async def send_all():
            found, numbers = Counter(), iter(range(requests))
            await asyncio.gather(*(self._client(numbers, found, method, path) for _ in range(clients)))
            return found

        return self.run(send_all())

    @contextmanager
    def background_traffic(self):
        """Send requests meanwhile; yields how many each node has responded to."""
        found, stop = Counter(), threading.Event()
        numbers = (number for number in range(MAX_BACKGROUND_REQUESTS) if not stop.is_set())
        sending = asyncio.run_coroutine_threadsafe(self._client(numbers, found, "GET", "/", WORK_S), self._loop)
        try:
            yield found
        finally:
            stop.set()
            sending.result(2 * WITHIN_S)

    async def _client(self, numbers, found, method, path, pause_s=0.0):
        """Send requests on one keep-alive connection, and on a new one when that ends.

        With `sticky = "source"` each request comes from another address. A client that pauses keeps its cookie.
        """
        writer, cookie, is_by_source = None, "", self.service.get("sticky") == "source"
        path = PREFIX + path if self.has_prefix else path
        for number in numbers:
            source = (f"127.0.{1 + number // 250}.{1 + number % 250}", 0) if is_by_source else None
            head = ""
            with suppress(OSError, asyncio.IncompleteReadError):
                async with asyncio.timeout(WITHIN_S):
                    if writer is None:
                        front = self.balancer.address, self.haproxy.port
                        reader, writer = await asyncio.open_connection(*front, local_addr=source)
                    headers = f"host: {HOST}\r\n{cookie}content-length: 0\r\n"
                    writer.write(f"{method} {path} HTTP/1.1\r\n{headers}\r\n".encode())
                    head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            label = head.partition("x-node: ")[2].partition("\r")[0]
            found[label or LOST] += 1
            if pause_s and (value := head.partition("set-cookie: ")[2].partition(";")[0]):
                cookie = f"cookie: {value}\r\n"
            if writer and (is_by_source or not label or "connection: close" in head):
                writer.close()
                writer = None
            await asyncio.sleep(pause_s)
        if writer:
            writer.close()
