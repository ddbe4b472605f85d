"""A real balancer and five nodes, whose applications record where requests really went."""

from __future__ import annotations

import asyncio
import os
import shlex
import sys
import tempfile
import threading
from collections import Counter
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

from haproxy.node import state_handler
from tests.support import forked_rosterd
from tests.support.balancer import Balancer
from tests.support.loopback import RPC_PORT, free_address, free_port
from tests.support.serf_agent import SerfAgent

ZONES = ("a", "a", "a", "a", "b")
"""The zone of each node. The balancer is in the first."""

WORK_S = 0.01
CLIENTS = 24
"""Requests overlap, as under real load: with idle servers, `leastconn` has no reason to look at weights."""

WITHIN_S = 60.0
MAX_BACKGROUND_REQUESTS = 20_000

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

    @property
    def name(self):
        return self.agent.name

    async def start(self):
        self.port = self.port or free_port(self.address)
        self.server = await asyncio.start_server(self._serve, self.address, self.port)

    async def stop(self):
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
        proxy = {"socket_timeout_s": 2.0, "connect_timeout_s": 10.0}
        services = [self.service]
        if percent := self.service.pop("canary", 0):
            services.append({"name": "new", "match": {"role": "new"}, "canary_of": "nodes", "canary_percent": percent})
        self.balancer = Balancer(directory, {"services": services, "proxy": proxy})
        self.balancer.agent.tags = {**self.balancer.agent.tags, "zone": ZONES[0]}
        self.daemon, self.haproxy, self.until = self.balancer.daemon, self.balancer.haproxy, self.balancer.until
        self.nodes = [Node(f"web{number}", zone) for number, zone in enumerate(ZONES)]
        self._incarnations = count()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)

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
            tags={"role": "backend", "port": str(node.port), "zone": node.zone, "node": node.label},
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
        """Send requests on one keep-alive connection, and on a new one when that ends."""
        writer, path = None, self.service.get("paths", [""])[0] + path
        for _ in numbers:
            head = ""
            with suppress(OSError, asyncio.IncompleteReadError):
                async with asyncio.timeout(WITHIN_S):
                    if writer is None:
                        reader, writer = await asyncio.open_connection(self.balancer.address, self.haproxy.port)
                    writer.write(f"{method} {path} HTTP/1.1\r\nhost: pairs\r\ncontent-length: 0\r\n\r\n".encode())
                    head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            label = head.partition("x-node: ")[2].partition("\r")[0]
            found[label or LOST] += 1
            if writer and (not label or "connection: close" in head):
                writer.close()
                writer = None
            await asyncio.sleep(pause_s)
        if writer:
            writer.close()
