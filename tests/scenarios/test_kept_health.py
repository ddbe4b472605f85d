"""Health over a reload, with a real HAProxy: a server that was down gets no request until its checks pass."""

import asyncio
import contextlib
import re
import socket
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path

import pytest
import structlog.testing

from rosterd.errors import ConfigRefused, ProxyError
from rosterd.model import AdminState, Backend, Running, RunningServer, Server
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.state_file import NO_HEALTH
from rosterd.proxy.installer import Applied, Checker, Installer
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.settings import CheckSettings, ProxySettings, ServiceSettings
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.loopback import free_address, free_port
from tests.support.rendering import compile_template, extending, render
from tests.support.waiting import until

CHECK_PATH = "/check"
CHECK_LINE = b"PING\r\n"
WEB = ServiceSettings(
    name="nodes", check=CheckSettings(method="GET", path=CHECK_PATH, down_interval_s=0.1, timeout_s=1)
)
RELOADS = 5
REQUESTS = 400
"""The maximum in one flow."""

MANY = 20
WITHIN_S = 60.0
SLOW_S = 0.3


@dataclass
class Node:
    """A web server in this process. Its check answers slowly while it is ill; every other request is counted."""

    address: str = field(default_factory=free_address)
    port: int = 0
    is_ill: bool = False
    is_stopping: bool = False
    requests: int = 0
    tasks: set[asyncio.Task[None]] = field(default_factory=set)

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection."""
        task = asyncio.create_task(self.serve(reader, writer))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        task.add_done_callback(lambda _: writer.close())  # also if it is cancelled before it begins

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await self.answer(reader, writer)

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one request."""
        head = await reader.readuntil(b"\r\n\r\n")
        if CHECK_PATH.encode() in head:
            status = 503 if self.is_ill else 404 if self.is_stopping else 200
            await asyncio.sleep(SLOW_S if self.is_ill else 0)
        else:
            self.requests += 1
            status = 500 if self.is_ill else 200
        writer.write(f"HTTP/1.1 {status} X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".encode())
        await writer.drain()

    async def has_requests(self) -> bool:
        """True if a request came that is no check."""
        return self.requests > 0

    async def has_many_requests(self) -> bool:
        """True if so many requests came that any other server in use would have received one."""
        return self.requests >= MANY

    def line(self, number: int, weight: int = 100) -> Server:
        """Return the server's line in the configuration."""
        return Server(f"node-{number}", number, ip_address(self.address), self.port, weight, AdminState.READY)


@dataclass
class Replica(Node):
    """A server with a line protocol. While it is ill it accepts connections and answers nothing."""

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer line by line."""
        while line := await reader.readline():
            self.requests += line != CHECK_LINE
            if not self.is_ill:
                writer.write(b"+PONG\r\n")


@dataclass
class Agent(Node):
    """An agent for `agent-check` that reports up or down."""

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:  # noqa: ARG002
        """Send the state."""
        writer.write(b"down\n" if self.is_ill else b"up 50%\n")
        await writer.drain()


@dataclass
class WordAgent(Node):
    """An agent for `agent-check` that sends `word`; without a word it accepts connections and answers nothing."""

    word: str = field(default="", kw_only=True)

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Send the word."""
        if self.word:
            writer.write(f"{self.word}\n".encode())
            await writer.drain()
        else:
            await reader.read()


@asynccontextmanager
async def serving(*nodes: Node) -> AsyncIterator[None]:
    """Run these servers meanwhile."""
    async with contextlib.AsyncExitStack() as stack:
        for node in nodes:
            node.port = node.port or free_port(node.address)
            server = await asyncio.start_server(node.accept, node.address, node.port)
            stack.callback(server.close)
        yield
    tasks = [task for node in nodes for task in node.tasks]
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    await asyncio.sleep(0)  # for the transports to close


class Proxy:
    """A HAProxy with a configuration from a template, and the installer that reloads it.

    Slow work runs in threads: the nodes share the test's event loop, and would fail their checks while it is blocked.
    """

    def __init__(self, directory: Path, service: ServiceSettings = WEB) -> None:
        self.haproxy = HAProxyProcess(directory)
        address = self.haproxy.address
        self.bind = f"{address}:{self.haproxy.port}"
        self.service = service
        self.settings = ProxySettings(
            config_file=self.haproxy.config,
            http_bind=self.bind,
            stats_bind=f"{address}:{free_port(address)}",
            runtime_bind=None,
            runtime_socket=self.haproxy.runtime_socket,
            syslog_socket=None,
            validate_timeout_s=20,
            # With their abstract sockets, HAProxy 2.6 does not survive a reload that cannot bind.
            last_server_grace_s=0,
            deploy_fallback=False,
        )
        self.source = extending()
        master = Master(HAProxySocket(self.haproxy.master_socket, deadline_s=5.0), reload_deadline_s=WITHIN_S)
        self.file = ConfigFile(self.haproxy.config, directory)
        self.installer = Installer(self.file, Checker(BINARY, 20.0), master, time.monotonic)
        self._number = 0

    def text(self, *servers: Server) -> str:
        """Return a configuration with these servers; each has a new structure digest."""
        self._number += 1
        template = compile_template(self.source, "template")
        backends = (Backend(self.service.name, servers),)
        return render(template, f"{self._number:016x}", self.settings, (self.service,), backends)

    async def start(self, *servers: Server) -> None:
        """Start HAProxy with these servers."""
        self.file.recover()
        self.file.write(await asyncio.to_thread(self.text, *servers))
        await asyncio.to_thread(self.haproxy.start)

    async def reload(self, *servers: Server) -> Applied:
        """Reload HAProxy with these servers."""
        applied = await self.installer.reload(await asyncio.to_thread(self.text, *servers), 99)

        async def new_worker_answers() -> bool:
            return (await self.running()).pid == applied.proof.worker_pid

        await until(new_worker_answers)  # the old worker may still answer for a moment
        return applied

    async def running(self) -> Running:
        """Return the state of the running HAProxy."""
        return await observe(HAProxySocket(self.haproxy.runtime_socket, deadline_s=WITHIN_S))

    async def server(self, number: int, service: str = "") -> RunningServer:
        """Return the state of a server in HAProxy."""
        running = await self.running()
        return running.backends[service or self.service.name][f"node-{number}"]

    async def until(self, number: int, *, up: bool) -> None:
        """Wait until a server is up or down."""

        async def is_so() -> bool:
            return (await self.server(number)).up is up

        await until(is_so)

    @property
    def version(self) -> tuple[int, int]:
        """The version of the running HAProxy."""
        found = re.search(r"(?m)^Version: (\d+)\.(\d+)", self.haproxy.ask("show info"))
        assert found
        return int(found[1]), int(found[2])

    def extend(self, **blocks):
        self.source = extending(**blocks)

    @asynccontextmanager
    async def flow(self, question: bytes = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n") -> AsyncIterator[list[bytes]]:
        """Send requests meanwhile, each on a connection of its own; yield the first lines of the answers."""
        answers: list[bytes] = []
        is_over = asyncio.Event()

        async def ask() -> None:
            while len(answers) < REQUESTS and not is_over.is_set():
                reader, writer = await asyncio.open_connection(self.haproxy.address, self.haproxy.port)
                writer.write(question)
                answers.append(await asyncio.wait_for(reader.readline(), WITHIN_S))
                writer.close()
                await writer.wait_closed()
                await asyncio.sleep(0.005)

        async with asyncio.TaskGroup() as group:
            group.create_task(ask())
            try:
                yield answers
            finally:
                is_over.set()


@contextmanager
def proxy_in(directory: Path, service: ServiceSettings = WEB) -> Iterator[Proxy]:
    """Yield a proxy that is not started yet, and stop it at the end."""
    made = Proxy(directory, service)
    try:
        yield made
    finally:
        made.haproxy.stop()


@pytest.fixture
def proxy(tmp_path: Path) -> Iterator[Proxy]:
    """A proxy for web servers."""
    with proxy_in(tmp_path) as made:
        yield made


async def test_server_that_was_down_before_a_reload_gets_no_request_after_it(proxy: Proxy) -> None:
    """The check needs 0.3 s to fail: a new worker without the old health would send requests for so long."""
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        lines = (ill.line(1), well.line(2))
        await proxy.start(*lines)
        await proxy.until(1, up=False)
        ill.requests = 0
        async with proxy.flow() as answers:
            for _ in range(RELOADS):
                applied = await proxy.reload(*lines)
                assert applied.kept_down == 1
                await asyncio.sleep(0.4)
        assert len(answers) > 2 * RELOADS
        assert set(answers) == {b"HTTP/1.1 200 X\r\n"}
        assert ill.requests == 0


async def test_tcp_server_that_was_down_before_a_reload_gets_no_connection_after_it(tmp_path: Path) -> None:
    """The server accepts connections and answers nothing, so its check fails by a timeout."""
    check = CheckSettings(send=CHECK_LINE.decode(), expect="+PONG", timeout_s=0.5)
    service = ServiceSettings(name="cache", mode="tcp", bind=":1", check=check)
    with proxy_in(tmp_path, service) as proxy:
        proxy.service = service.model_copy(update={"bind": proxy.bind})
        ill, well = Replica(is_ill=True), Replica()
        async with serving(ill, well):
            lines = (ill.line(1), well.line(2))
            await proxy.start(*lines)
            await proxy.until(1, up=False)
            ill.requests = 0
            async with proxy.flow(b"GET key\r\n") as answers:
                for _ in range(RELOADS):
                    assert (await proxy.reload(*lines)).kept_down == 1
                    await asyncio.sleep(0.4)
            assert len(answers) > 2 * RELOADS
            assert set(answers) == {b"+PONG\r\n"}
            assert ill.requests == 0


async def test_server_that_recovers_during_the_reload_serves_again(proxy: Proxy) -> None:
    """It gets requests when its checks have passed."""
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        lines = (ill.line(1), well.line(2))
        await proxy.start(*lines)
        await proxy.until(1, up=False)
        ill.is_ill = False
        assert (await proxy.reload(*lines)).kept_down in {0, 1}  # a check may have passed twice already
        await proxy.until(1, up=True)
        ill.requests = 0
        async with proxy.flow() as answers:
            await until(ill.has_requests)
        assert set(answers) == {b"HTTP/1.1 200 X\r\n"}


async def test_server_returns_with_its_first_check_after_a_broken_check_is_corrected(proxy: Proxy) -> None:
    """`rise` is out of reach. The server that is ill under the corrected check too gets no request."""
    ill, well = Node(is_ill=True), Node()
    check = WEB.check.model_copy(update={"rise": 100, "fast_interval_s": 0.1})
    proxy.service = WEB.model_copy(update={"check": check.model_copy(update={"status": "418"})})
    async with serving(ill, well):
        lines = (ill.line(1), well.line(2))
        await proxy.start(*lines)
        await proxy.until(1, up=False)
        await proxy.until(2, up=False)
        proxy.service = WEB.model_copy(update={"check": check.model_copy(update={"fast_interval_s": 60.0})})
        async with proxy.flow():
            await proxy.reload(*lines)
            await until(well.has_many_requests)

        async def is_down_again() -> bool:
            return not (await proxy.server(1)).stopping

        await until(is_down_again)
        assert ill.requests == 0


async def test_weight_and_state_after_a_reload_come_from_the_configuration(proxy: Proxy) -> None:
    """The state file restores only the health."""
    ill, other, well = Node(is_ill=True), Node(is_ill=True), Node()
    async with serving(ill, other, well):
        await proxy.start(ill.line(1), other.line(2, weight=0), well.line(3))
        await proxy.until(1, up=False)
        await proxy.until(2, up=False)
        proxy.haproxy.ask("set server nodes/node-1 state drain")
        assert (await proxy.reload(ill.line(1, weight=0), other.line(2, weight=7), well.line(3))).kept_down == 2
        first, second = await proxy.server(1), await proxy.server(2)
        assert (first.weight, first.state, first.up) == (0, AdminState.READY, False)
        assert (second.weight, second.state, second.up) == (7, AdminState.READY, False)


async def test_server_in_maintenance_is_not_kept_down(proxy: Proxy) -> None:
    """HAProxy does not check a server in maintenance, so its health is unknown."""
    one, well = Node(), Node()
    async with serving(one, well):
        await proxy.start(one.line(1), well.line(2))
        proxy.haproxy.ask("set server nodes/node-1 state maint")
        assert (await proxy.reload(one.line(1), well.line(2))).kept_down == 0


async def test_server_before_its_first_check_gets_no_request_after_a_reload(proxy: Proxy) -> None:
    """The server was added at run time with weight 0; the reloaded configuration has its full weight."""
    slow, well = Node(is_ill=True), Node()
    async with serving(slow, well):
        await proxy.start(well.line(2))
        command = (
            f"add server nodes/node-1 {slow.address}:{slow.port} check inter 10s id 1 weight 0;"
            "enable server nodes/node-1;enable health nodes/node-1"
        )
        proxy.haproxy.ask(command)
        async with proxy.flow():
            assert (await proxy.reload(slow.line(1), well.line(2))).kept_down == 1
            await asyncio.sleep(2 * SLOW_S)
        assert (await proxy.server(1)).weight == 100
        assert slow.requests == 0


async def test_server_that_a_reload_adds_gets_no_request_before_its_first_check(proxy: Proxy) -> None:
    """A server that is still starting answers its check with 503; a server that is ready gets requests soon."""
    loads, ready, well = Node(is_ill=True), Node(), Node()
    async with serving(loads, ready, well):
        await proxy.start(well.line(3))
        async with proxy.flow() as answers:
            await until(well.has_requests)
            assert (await proxy.reload(loads.line(1), ready.line(2), well.line(3))).kept_down == 0
            await until(ready.has_requests)
            await proxy.until(1, up=False)
        assert loads.requests == 0
        assert set(answers) == {b"HTTP/1.1 200 X\r\n"}
        loads.is_ill = False
        async with proxy.flow():
            await until(loads.has_requests)


async def test_server_before_its_first_check_is_not_reported_down(proxy: Proxy) -> None:
    """Otherwise each reload with new servers would be a false alarm."""
    check = CheckSettings(method="GET", path=CHECK_PATH, interval_s=60.0, fast_interval_s=60.0)
    proxy.service = WEB.model_copy(update={"check": check})
    proxy.settings = proxy.settings.model_copy(update={"health_check_spread_s": 60.0})
    old, new = Node(), Node()
    async with serving(old, new):
        await proxy.start(old.line(1))
        for _ in range(2):  # the second worker gets the state from the first
            await proxy.reload(old.line(1), new.line(2))
            assert (await proxy.server(2)).is_untried


async def test_new_server_with_fall_1_serves_at_once(proxy: Proxy) -> None:
    """With `fall 1`, HAProxy would keep a server in the state file down for `rise` checks."""
    check = CheckSettings(method="GET", path=CHECK_PATH, rise=100, fall=1, down_interval_s=60.0)
    proxy.service = WEB.model_copy(update={"check": check})
    old, new = Node(), Node()
    async with serving(old, new):
        await proxy.start(old.line(1))
        await proxy.reload(old.line(1), new.line(2))
        assert (await proxy.server(2)).up


async def test_server_with_a_new_address_waits_for_its_first_check(proxy: Proxy) -> None:
    """Another machine may have the old name."""
    before, after, well, other = Node(), Node(is_ill=True), Node(), Node()
    async with serving(before, after, well, other):
        await proxy.start(before.line(1), well.line(2), other.line(3))
        async with proxy.flow():
            await proxy.reload(after.line(1), well.line(2), other.line(3))
            await proxy.until(1, up=False)
        assert after.requests == 0


async def test_new_servers_serve_at_once_if_the_reload_replaces_most_servers(proxy: Proxy) -> None:
    """Otherwise the service would have no or few servers until the first checks have passed."""
    old, new = Node(), Node(is_ill=True)
    async with serving(old, new):
        await proxy.start(old.line(1))
        async with proxy.flow():
            await proxy.reload(new.line(2))
            await until(new.has_requests)


async def test_new_servers_serve_at_once_if_the_reload_drains_most_servers(proxy: Proxy) -> None:
    """Without a server, the service would answer 503 until the first check of the new one has passed."""
    old, new = Node(), Node(is_ill=True)
    async with serving(old, new):
        await proxy.start(old.line(1))
        async with proxy.flow():
            await proxy.reload(old.line(1, weight=0), new.line(2))
            await until(new.has_requests)


async def test_state_file_is_empty_after_the_reload(proxy: Proxy) -> None:
    """A restarted HAProxy must not read health that may be hours old."""
    proxy.service = WEB.model_copy(update={"check": WEB.check.model_copy(update={"rise": 100})})
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        lines = (ill.line(1), well.line(2))
        await proxy.start(*lines)
        await proxy.until(1, up=False)
        ill.is_ill = False  # by its checks it would be up after ten seconds
        assert (await proxy.reload(*lines)).kept_down == 1
        assert not (await proxy.server(1)).up
        assert proxy.file.server_state.read_text() == NO_HEALTH
        proxy.haproxy.stop()
        await asyncio.to_thread(proxy.haproxy.start)
        assert (await proxy.server(1)).up


async def test_state_file_is_empty_after_a_failed_reload(proxy: Proxy) -> None:
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        await proxy.start(ill.line(1), well.line(2))
        await proxy.until(1, up=False)
        with socket.create_server((free_address(), 0)) as taken:
            address, port = taken.getsockname()
            proxy.extend(sections=f"frontend other\n    bind {address}:{port}")
            with pytest.raises(ProxyError):
                await proxy.reload(ill.line(1), well.line(2))
        assert proxy.file.server_state.read_text() == NO_HEALTH
        assert (await proxy.server(1)).up is False


async def test_edit_that_removes_the_check_keeps_no_server_down(proxy: Proxy) -> None:
    """Without a check nothing would bring the server up."""
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        await proxy.start(ill.line(1), well.line(2))
        await proxy.until(1, up=False)
        proxy.extend(server_options="no-check observe none")
        assert (await proxy.reload(ill.line(1), well.line(2))).kept_down == 0
        assert (await proxy.server(1)).up


async def test_servers_come_up_after_an_edit_corrects_their_check(proxy: Proxy) -> None:
    """The check used a wrong port before."""
    node, well = Node(), Node()
    async with serving(node, well):
        proxy.extend(backend=f"default-server port {free_port(node.address)}")
        await proxy.start(node.line(1), well.line(2))
        await proxy.until(1, up=False)
        await proxy.until(2, up=False)
        proxy.extend()
        assert (await proxy.reload(node.line(1), well.line(2))).kept_down == 2
        await proxy.until(1, up=True)


@pytest.mark.parametrize("state", ["up", "fully-up", "down"])
async def test_kept_health_overrides_init_state(proxy: Proxy, state: str) -> None:
    """HAProxy 3.1 and newer have `init-state`, for servers of unknown health; older ones refuse the keyword."""
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        await proxy.start(ill.line(1), well.line(2))
        await proxy.until(1, up=False)
        proxy.extend(backend=f"default-server init-state {state}")
        if proxy.version < (3, 1):
            with pytest.raises(ConfigRefused, match="init-state"):
                await proxy.reload(ill.line(1), well.line(2))
            return
        ill.requests = 0
        async with proxy.flow():
            assert (await proxy.reload(ill.line(1), well.line(2))).kept_down == 1
            await asyncio.sleep(2 * SLOW_S)
        assert ill.requests == 0
        ill.is_ill = False
        await proxy.until(1, up=True)


async def test_server_with_a_new_address_does_not_get_the_health_of_the_old_one(proxy: Proxy) -> None:
    """The name alone does not identify a server."""
    ill, new, well = Node(is_ill=True), Node(), Node()
    async with serving(ill, new, well):
        await proxy.start(ill.line(1), well.line(2))
        await proxy.until(1, up=False)
        assert (await proxy.reload(new.line(1), well.line(2))).kept_down == 0
        assert (await proxy.server(1)).up


async def test_servers_of_the_template_are_kept_down_too(proxy: Proxy) -> None:
    """The health of backends that are no services is kept too, and that of servers that track another one."""
    node = Node()
    async with serving(node):
        at = f"{free_address()}:9"
        own = f"\nbackend own\n    server node-1 {at} check inter 100ms\n    server node-2 {at} track own/node-1\n"
        proxy.extend(sections=own)
        await proxy.start(node.line(1))

        async def is_down() -> bool:
            return not (await proxy.server(2, "own")).up

        await until(is_down)
        proxy.extend(sections=own.replace("100ms", "10s fall 2"))  # after the reload no check fails soon
        assert (await proxy.reload(node.line(1))).kept_down == 1
        assert not (await proxy.server(1, "own")).up
        assert not (await proxy.server(2, "own")).up


async def test_server_that_its_agent_sets_down_stays_down_until_the_agent_sets_it_up(proxy: Proxy) -> None:
    """This holds although its check passes. The agent's percentage then refers to the configured weight."""
    node, well = Node(), Node()
    agent = Agent(node.address, is_ill=True)
    agent.port = free_port(agent.address)
    async with serving(node, well, agent):
        # The second server has no agent: an agent that does not answer changes nothing.
        proxy.extend(backend=f"default-server agent-check agent-port {agent.port}")
        lines = (node.line(1), well.line(2))
        await proxy.start(*lines)
        await proxy.until(1, up=False)
        node.requests = 0
        async with proxy.flow():
            assert (await proxy.reload(*lines)).kept_down == 1
            await asyncio.sleep(3 * SLOW_S)
        assert node.requests == 0
        agent.is_ill = False
        await proxy.until(1, up=True)
        assert "50 (initial 100)" in proxy.haproxy.ask("get weight nodes/node-1")


@pytest.mark.parametrize("word", ["drain", "maint", "0%"])
async def test_state_that_an_agent_has_set_holds_over_reloads(proxy: Proxy, word: str) -> None:
    """The agent does not answer during and after the reload, and its last state must remain."""
    node, well = Node(), Node()  # the second server has no agent: an agent that does not answer changes nothing
    agent = WordAgent(node.address, free_port(node.address), word=word)
    option = f"agent-check agent-port {agent.port} agent-inter 100ms"
    proxy.extend(backend=f"default-server {option}")
    async with serving(node, well, agent):
        lines = (node.line(1), well.line(2))
        await proxy.start(*lines)

        async def is_out() -> bool:
            return (await proxy.server(1)).out_by_agent is not AdminState.READY

        await until(is_out)
        agent.word = ""
        node.requests = 0
        for _ in range(2):
            assert (await proxy.reload(*lines)).kept_down == 1
            well.requests = 0
            async with proxy.flow():
                await until(well.has_many_requests)
        assert node.requests == 0
        agent.word = "ready up 100%"
        async with proxy.flow():
            await until(node.has_requests)


async def test_stopping_server_keeps_its_sticky_clients_over_a_reload(proxy: Proxy) -> None:
    """A server whose check returns 404 (`disable-on-404`) gets no new clients, but keeps those with its cookie."""
    node, well = Node(), Node()
    # HAProxy 3.4 ignores `disable-on-404` in a backend that inherits its check.
    check = f"option httpchk GET {CHECK_PATH}\nhttp-check disable-on-404"
    proxy.extend(backend=f"{check}\ncookie SRV insert", server_options="cookie c{{ server.id }}")
    async with serving(node, well):
        lines = (node.line(1), well.line(2))
        await proxy.start(*lines)
        await proxy.until(1, up=True)
        node.is_stopping = True
        await proxy.until(1, up=False)
        assert (await proxy.reload(*lines)).kept_down == 1
        node.requests = well.requests = 0
        async with proxy.flow():
            await until(well.has_many_requests)
        assert node.requests == 0
        async with proxy.flow(b"GET / HTTP/1.1\r\nHost: x\r\nCookie: SRV=c1\r\n\r\n"):
            await until(node.has_many_requests)
        node.is_stopping = False
        await proxy.until(1, up=True)


async def test_health_is_kept_over_a_reload_in_two_steps(proxy: Proxy) -> None:
    """Both reloads, that to the intermediate worker too, keep the health."""
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        lines = (ill.line(1), well.line(2))
        await proxy.start(*lines)
        await proxy.until(1, up=False)
        ill.requests = 0
        async with proxy.flow() as answers:
            texts = [await asyncio.to_thread(proxy.text, *lines) for _ in range(2)]
            applied = await proxy.installer.reload_by(*texts, 99)
            await asyncio.sleep(2 * SLOW_S)
        assert applied.kept_down == 1
        assert set(answers) == {b"HTTP/1.1 200 X\r\n"}
        assert ill.requests == 0


async def test_reload_succeeds_if_the_state_file_cannot_be_written(proxy: Proxy) -> None:
    """The loss is logged, and HAProxy checks its servers as after any start."""
    node = Node()
    async with serving(node):
        await proxy.start(node.line(1))
        proxy.file.server_state.unlink()
        proxy.file.server_state.mkdir()
        with structlog.testing.capture_logs() as logs:
            assert (await proxy.reload(node.line(1))).kept_down == 0
        assert logs[0]["event"] == "reload.health_lost"
        assert str(proxy.file.server_state) in logs[0]["error"]


async def test_first_servers_of_an_empty_service_wait_for_their_check(proxy: Proxy) -> None:
    ill, well = Node(is_ill=True), Node()
    async with serving(ill, well):
        await proxy.start()
        await proxy.reload(ill.line(1), well.line(2))
        assert not (await proxy.server(1)).up
        async with proxy.flow():
            await until(well.has_many_requests)
    assert ill.requests == 0
