"""A real balancer and real web servers with a fake Serf agent, whose members change as fast as a test likes."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.serf_fake import FakeAgent, FakeMember
from testbed.shipped import OUTLINE
from testbed.web_server import WebServer


class FakeCluster:
    """A fake agent in a thread of its own."""

    def __init__(self) -> None:
        self.agent = FakeAgent()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def start(self) -> None:
        """Start the thread and the agent."""
        self._thread.start()
        asyncio.run_coroutine_threadsafe(self.agent.start(), self._loop).result(10)

    def stop(self) -> None:
        """Close the agent's connections, and end the thread."""
        asyncio.run_coroutine_threadsafe(self.agent.close(), self._loop).result(10)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)
        self._loop.close()

    def do(self, change: Callable[..., object], *arguments: object) -> None:
        """Call a method of the agent in its thread."""
        self._loop.call_soon_threadsafe(change, *arguments)


@contextmanager
def cluster() -> Iterator[FakeCluster]:
    """Run a fake agent."""
    fake = FakeCluster()
    fake.start()
    try:
        yield fake
    finally:
        fake.stop()


@contextmanager
def balancer_of(
    fake: FakeCluster, directory: Path, settings: dict[str, Any], template: str = OUTLINE
) -> Iterator[Balancer]:
    """Run a balancer that reads its members from the fake agent."""
    host, port = fake.agent.rpc_address
    with Balancer(directory, {**settings, "serf": {"rpc_address": f"{host}:{port}"}}) as balancer:
        balancer.edit_template(template)
        balancer.daemon.start()
        balancer.start_haproxy()
        yield balancer


@contextmanager
def web_servers(number: int) -> Iterator[list[WebServer]]:
    """Run web servers at addresses of their own."""
    servers: list[WebServer] = []
    try:
        servers.extend(WebServer.start(free_address()) for _ in range(number))
        yield servers
    finally:
        for server in servers:
            server.kill()


def member(name: str, server: WebServer, **tags: str) -> FakeMember:
    """Return a member with the address and port of this web server."""
    return FakeMember(name, server.address, tags={"role": "backend", "port": str(server.port), **tags})
