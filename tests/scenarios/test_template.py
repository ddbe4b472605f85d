"""The shipped template in a real HAProxy, with real servers and clients."""

import asyncio
import contextlib
import re
import socket
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest

from demo.traffic.client import get
from demo.traffic.http import Answer, read_answer
from demo.traffic.load import Load, LoadPlan, failures
from rosterd.model import AdminState, Backend, Desired, Nothing, Server
from rosterd.proxy.config_check import check
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.host_map import map_of
from rosterd.proxy.installer import Checker, Installer
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.reconcile.plan.diff import compare
from rosterd.settings import CheckSettings, ProxySettings, ServiceSettings
from testbed.frozen import freeze
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.load import PATIENT_S, load_in_a_task
from testbed.loopback import free_address, free_port
from testbed.web_server import WebServer
from tests.support.rendering import compile_template, render
from tests.support.waiting import until

HAPROXY = Path(__file__).parents[2] / "haproxy"
TEMPLATE = HAPROXY / "haproxy.cfg.j2"
STRUCTURE = "0123456789abcdef"
NODES = ServiceSettings(name="nodes")
ANY_TEXT = "\U0001f980" * 200 + "\x00\r\n\"' #\\${HOME}\tbackend evil\n  server"
"""Text with special characters, of which none may act in the configuration."""


class Balancer:
    """A HAProxy with a configuration from the shipped template."""

    def __init__(self, directory: Path) -> None:
        self.haproxy = HAProxyProcess(directory)
        address = self.haproxy.address
        self.stats_port = free_port(address)
        self.syslog_socket = directory / "log.sock"
        self.proxy = ProxySettings(
            http_bind=f"{address}:{self.haproxy.port}",
            stats_bind=f"{address}:{self.stats_port}",
            config_file=self.haproxy.config,
            runtime_socket=self.haproxy.runtime_socket,
            syslog_socket=self.syslog_socket,
            error_503_file=HAPROXY / "errors" / "503.http",
            last_server_grace_s=0,  # the members' servers are the only ones
        )
        self.services: tuple[ServiceSettings, ...] = (NODES,)

    def text(self, *servers: Server, structure: str = STRUCTURE) -> str:
        """Return the configuration with these servers in the first service, and write its map of hosts."""
        template = compile_template(TEMPLATE.read_text(encoding="utf-8"), str(TEMPLATE))
        backends = (Backend(self.services[0].name, servers),)
        text = render(template, structure, self.proxy, self.services, backends)
        self.proxy.hosts_file.write_text(map_of(text) or "", encoding="utf-8")
        return text

    def start(self, *servers: Server) -> None:
        """Start HAProxy with these servers in the first service."""
        self.haproxy.config.write_text(self.text(*servers), encoding="utf-8")
        self.haproxy.start()

    async def ask(self, path: str, *headers: str, method: str = "GET") -> Answer:
        """Send one request on a new connection."""
        reader, writer = await asyncio.open_connection(self.haproxy.address, self.haproxy.port)
        try:
            head = (f"{method} {path} HTTP/1.1", "Host: balancer", *headers, "Content-Length: 0", "", "")
            writer.write("\r\n".join(head).encode())
            return await asyncio.wait_for(read_answer(reader), 10)
        finally:
            writer.close()


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    """A balancer, not started yet."""
    made = Balancer(tmp_path)
    yield made
    made.haproxy.stop()


@pytest.fixture
def web_server() -> Iterator[Callable[..., WebServer]]:
    """Starts web servers; ends them after the test."""
    with contextlib.ExitStack() as stack:

        def start(address: str | None = None) -> WebServer:
            server = WebServer.start(address)
            stack.callback(server.kill)
            return server

        yield start


def line_of(web: WebServer, number: int) -> Server:
    """Return the server line of a web server."""
    return Server(f"node-{number}", number, ip_address(web.address), web.port, 100, AdminState.READY)


async def test_haproxy_accepts_the_text_without_a_warning(balancer: Balancer, tmp_path: Path) -> None:
    """This holds without servers, and with every kind of server and service."""
    server = Server("a", 1, ip_address("192.0.2.1"), 80, 100, AdminState.READY)
    kinds = (server, replace(server, name="b", id=2, state=AdminState.DRAIN, address=ip_address("2001:db8::1")))
    path = tmp_path / "checked.cfg"
    path.write_text(balancer.text(), encoding="utf-8")
    assert await check(BINARY, path, 10.0) == ()
    balancer.services = (
        NODES,
        ServiceSettings(name="api", hosts=("a.example", "b.example"), server_maxconn=10),
        ServiceSettings(name="db", mode="tcp", bind=":5432", server_maxconn=10),
        ServiceSettings(name="cache", mode="tcp", bind=":6379", check=CheckSettings(send=ANY_TEXT, expect=ANY_TEXT)),
    )
    balancer.proxy = balancer.proxy.model_copy(update={"maxconn": 100, "group": "daemon", "retry_on": "all"})
    path.write_text(balancer.text(*kinds, replace(server, name="c", id=3, state=AdminState.MAINT)), encoding="utf-8")
    assert await check(BINARY, path, 10.0) == ()
    assert path.read_text(encoding="utf-8").endswith("\n")


async def test_running_haproxy_has_the_desired_state(balancer: Balancer) -> None:
    """States, weights, ids, addresses of both families and the structure digest are compared."""
    ready = Server("ready", 7, ip_address("127.0.0.1"), 9, 256, AdminState.READY)
    servers = (
        ready,
        replace(ready, name="draining", id=8, weight=0, state=AdminState.DRAIN),
        replace(ready, name="off", id=2**31 - 1, weight=0, state=AdminState.MAINT),
        replace(ready, name="v6", id=9, address=ip_address("::1"), weight=1),
    )
    balancer.start(*servers)
    running = await observe(HAProxySocket(balancer.haproxy.runtime_socket, deadline_s=60.0))
    desired = Desired(STRUCTURE, (Backend("nodes", servers),), "")
    assert compare(desired, running, None) == Nothing()


@pytest.mark.parametrize(
    ("host", "service"),
    [
        ("www.example.org", "wide"),
        ("a.b.example.org", "wide"),
        ("WWW.Example.ORG:8080", "wide"),
        ("x.api.example.org", "api"),
        ("one.api.example.org", "one"),
        ("ONE.api.example.org:80", "one"),
        ("example.org", "nodes"),
        ("badexample.org", "nodes"),
        ("www.example.org.evil", "nodes"),
        ("[2001:db8::1]:80", "nodes"),
    ],
)
async def test_names_and_wildcards_lead_to_their_services(balancer: Balancer, host: str, service: str) -> None:
    """Exact names have precedence over wildcards, and longer wildcards over shorter ones. Port and case are ignored."""
    balancer.services = (
        NODES,
        ServiceSettings(name="wide", hosts=("*.example.org",)),
        ServiceSettings(name="api", hosts=("*.API.example.org",)),
        ServiceSettings(name="one", hosts=("one.api.example.org",)),
    )
    text = balancer.text()
    for each in balancer.services:
        answer = f"    http-request return status 200 content-type text/plain string {each.name}\n"
        text = re.sub(rf"(\nbackend {each.name} from \S+\n)", rf"\g<1>{answer}", text)
    balancer.haproxy.config.write_text(text, encoding="utf-8")
    balancer.haproxy.start()
    reader, writer = await asyncio.open_connection(balancer.haproxy.address, balancer.haproxy.port)
    try:
        writer.write(f"GET / HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n".encode())
        answered = await asyncio.wait_for(read_answer(reader), 10)
    finally:
        writer.close()
    assert answered.body.decode() == service


async def test_server_gets_headers_with_the_clients_address_port_and_protocol(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    """Headers that the client sends for port and protocol are replaced."""
    balancer.start(line_of(web_server(), 1))
    head = (await balancer.ask("/", "X-Forwarded-Port: 1", "X-Forwarded-Proto: https")).body.decode().lower()
    assert "x-forwarded-for: 127." in head
    assert head.count("x-forwarded-port:") == 1
    assert f"x-forwarded-port: {balancer.haproxy.port}" in head
    assert head.count("x-forwarded-proto:") == 1
    assert "x-forwarded-proto: http\r" in head


async def test_statistics_page_is_served_at_its_port(balancer: Balancer) -> None:
    balancer.start()
    page = await raw(balancer.haproxy.address, balancer.stats_port, "GET / HTTP/1.0\r\n\r\n")
    assert page.startswith("HTTP/1.1 200")
    assert "Statistics Report for HAProxy" in page


async def test_statistics_page_cannot_change_servers(balancer: Balancer, web_server: Callable[..., WebServer]) -> None:
    """The request is that of the form with which HAProxy's page for administrators sets a server into maintenance."""
    web = web_server()
    balancer.start(line_of(web, 1))
    body = "s=node-1&action=maint&b=nodes"
    head = f"POST / HTTP/1.0\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {len(body)}\r\n\r\n"
    answer = await raw(balancer.haproxy.address, balancer.stats_port, head + body)
    assert "st=DONE" not in answer
    (state,) = (
        row.split()[6] for row in balancer.haproxy.ask("show servers state nodes").splitlines() if " node-1 " in row
    )
    assert state == "0", "the server is not in maintenance"


async def test_requests_are_logged_to_the_syslog_socket(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    """Each request is one line in HAProxy's HTTP format. Requests for the statistics page are not logged."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
        syslog.bind(str(balancer.syslog_socket))
        syslog.settimeout(5)
        balancer.start(line_of(web_server(), 1))
        await raw(balancer.haproxy.address, balancer.stats_port, "GET / HTTP/1.0\r\n\r\n")
        await balancer.ask("/page")
        line = line_with_request(syslog)
    assert " traffic nodes/node-1 " in line
    assert line.rstrip().endswith('"GET /page HTTP/1.1"')


async def test_requests_are_served_without_a_syslog_socket(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    """Only the log lines are lost."""
    balancer.start(line_of(web_server(), 1))
    assert not balancer.syslog_socket.exists()
    assert (await balancer.ask("/")).status == 200


async def test_service_without_servers_answers_503_with_a_page_and_retry_after(balancer: Balancer) -> None:
    balancer.start()
    answer = await balancer.ask("/")
    assert answer.status == 503
    assert b"No server is available for this service" in answer.body
    assert answer.headers["retry-after"] == "5"


async def test_only_ready_servers_get_requests(balancer: Balancer, web_server: Callable[..., WebServer]) -> None:
    """Servers in drain or maintenance get none, and the others get shares by their weights."""
    webs = [web_server() for _ in range(4)]
    states = (AdminState.READY, AdminState.READY, AdminState.DRAIN, AdminState.MAINT)
    lines = [replace(line_of(web, n), state=state) for n, (web, state) in enumerate(zip(webs, states, strict=True), 1)]
    balancer.start(replace(lines[0], weight=30), replace(lines[1], weight=10), *lines[2:])
    served = [(await balancer.ask("/")).headers["x-backend-ip"] for _ in range(40)]
    assert [served.count(web.address) for web in webs] == [30, 10, 0, 0]


async def test_server_with_an_ipv6_address_gets_requests(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    balancer.start(line_of(web_server("::1"), 1))
    assert (await balancer.ask("/")).headers["x-backend-ip"] == "::1"


async def test_host_names_choose_the_service(balancer: Balancer, web_server: Callable[..., WebServer]) -> None:
    """Case and port are ignored; requests for every other name go to the first service."""
    balancer.services = (NODES, ServiceSettings(name="api", hosts=("api.example",)))
    web = web_server()
    template = compile_template(TEMPLATE.read_text(encoding="utf-8"), str(TEMPLATE))
    backends = (Backend("nodes", ()), Backend("api", (line_of(web, 1),)))
    text = render(template, STRUCTURE, balancer.proxy, balancer.services, backends)
    ConfigFile(balancer.haproxy.config, balancer.haproxy.config.parent).write(text)
    balancer.haproxy.start()
    assert (await status_for(balancer, "api.example")) == 200
    assert (await status_for(balancer, "API.example:8080")) == 200
    assert (await status_for(balancer, "other.example")) == 503


# --- failures ---------------------------------------------------------------------------------------------------


async def test_no_get_fails_when_a_server_is_killed(balancer: Balancer, web_server: Callable[..., WebServer]) -> None:
    """HAProxy sends the requests that the server did not answer to another one, and soon has the server down."""
    webs = [web_server() for _ in range(3)]
    balancer.start(*(line_of(web, n) for n, web in enumerate(webs, 1)))
    async with loaded(balancer, rate=300.0) as load:
        await asyncio.sleep(1.0)
        webs[0].kill()
        await asyncio.sleep(2.0)
    assert failures(load.samples, 0.0, time.monotonic()) == ()
    assert {sample.backend for sample in load.samples[-100:]} == {web.address for web in webs[1:]}


async def test_check_of_a_server_that_hangs_ends_before_the_next_interval(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    """The server accepts connections and never answers. Checks that last a whole interval would keep it up for long."""
    frozen = web_server()
    freeze(frozen.process.pid)
    balancer.services = (NODES.model_copy(update={"check": CheckSettings(interval_s=5.0, timeout_s=0.1)}),)
    balancer.start(line_of(frozen, 1))
    haproxy = HAProxySocket(balancer.haproxy.runtime_socket, deadline_s=60.0)
    fields: dict[str, str] = {}
    async with asyncio.timeout(60.0):
        while fields.get("check_status") != "L7TOUT":  # the shown status has a star while the next check runs
            await asyncio.sleep(0.05)
            header, row, *_ = (await haproxy.ask("show stat nodes 4 -1")).removeprefix("# ").splitlines()
            fields = dict(zip(header.split(","), row.split(","), strict=True))
    assert 100 <= int(fields["check_duration"]) < 4000


async def test_no_request_fails_in_ten_reloads(balancer: Balancer, web_server: Callable[..., WebServer]) -> None:
    """Half of the requests use kept connections."""
    lines = [line_of(web_server(), n) for n in (1, 2)]
    balancer.start(*lines)
    master = Master(HAProxySocket(balancer.haproxy.master_socket, 5.0), 60.0)
    file = ConfigFile(balancer.haproxy.config, balancer.haproxy.config.parent)
    installer = Installer(file, Checker(BINARY, 60.0), master, time.monotonic)
    async with loaded(balancer, rate=300.0) as load:
        for number in range(10):
            await installer.reload(balancer.text(*lines, structure=f"{number:016x}"), 99)
            enough = len(load.samples) + 60
            await until(lambda enough=enough: len(load.samples) >= enough)
    assert (await master.processes()).reloads == 10
    assert failures(load.samples, 0.0, time.monotonic()) == ()


@pytest.mark.parametrize(("retry_on", "begun"), [("safe", 1), ("none", 1), ("all", 4)])
async def test_post_is_sent_again_only_if_retry_on_is_all(
    balancer: Balancer, web_server: Callable[..., WebServer], retry_on: str, begun: int
) -> None:
    """A server that ends during a request may have executed it already."""
    webs = [web_server() for _ in range(2)]
    balancer.proxy = balancer.proxy.model_copy(update={"retry_on": retry_on, "retries": 3})
    balancer.start(*(line_of(web, n) for n, web in enumerate(webs, 1)))
    assert (await balancer.ask("/die", method="POST")).status == 502
    assert await deaths(webs) == begun


async def test_get_is_sent_again_until_all_retries_have_failed(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    """With three retries a safe request is sent four times before the client gets an error."""
    webs = [web_server() for _ in range(2)]
    balancer.proxy = balancer.proxy.model_copy(update={"retries": 3})
    balancer.start(*(line_of(web, n) for n, web in enumerate(webs, 1)))
    assert (await balancer.ask("/die")).status == 502
    assert await deaths(webs) == 4


async def test_post_is_sent_to_another_server_if_the_first_one_refuses_the_connection(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    """The first server has received nothing, so this holds for every value of `retry_on`."""
    alive, dead = web_server(), web_server()
    balancer.start(line_of(alive, 1), line_of(dead, 2))
    dead.kill()
    for _ in range(4):
        answer = await balancer.ask("/", method="POST")
        assert (answer.status, answer.headers["x-backend-ip"]) == (200, alive.address)


async def test_no_request_fails_when_ten_servers_fail_at_once_and_nothing_is_replayed(
    balancer: Balancer, web_server: Callable[..., WebServer]
) -> None:
    """They have nearly all traffic, like a preferred zone. One failed connection is enough to set a server down."""
    balancer.services = (NODES.model_copy(update={"check": CheckSettings(interval_s=1.0, down_interval_s=60.0)}),)
    balancer.proxy = balancer.proxy.model_copy(update={"retry_on": "none"})
    alive, address = web_server(), free_address()
    dead = [
        Server(f"dead-{n}", n, ip_address(address), free_port(address), 200, AdminState.READY) for n in range(2, 12)
    ]
    balancer.start(replace(line_of(alive, 1), weight=1), *dead)
    haproxy = HAProxySocket(balancer.haproxy.runtime_socket, deadline_s=60.0)
    await until_counted(haproxy, "show stat nodes 4 -1", ",DOWN,", len(dead))  # by the check at the start
    await haproxy.ask(";".join(f"set server nodes/{server.name} health up" for server in dead))
    statuses = [(await balancer.ask("/")).status for _ in range(10)]
    assert statuses == [200] * 10
    assert (await haproxy.ask("show stat nodes 4 -1")).count(",DOWN,") == len(dead)


async def test_request_of_a_client_that_left_goes_to_no_other_server(balancer: Balancer) -> None:
    """Otherwise a long request without a client would keep one server after the other busy."""
    begun: asyncio.Queue[bytes] = asyncio.Queue()

    async def answer_checks_alone(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        if b"rosterd-health-check" in head:
            writer.write(b"HTTP/1.0 200 OK\r\n\r\n")
        else:
            begun.put_nowait(head)
            await reader.read()  # until HAProxy closes the connection of the client that has left
        writer.close()

    async with contextlib.AsyncExitStack() as stack:
        lines = []
        for number in (1, 2):
            server = await asyncio.start_server(answer_checks_alone, balancer.haproxy.address, 0)
            await stack.enter_async_context(server)
            address, port = server.sockets[0].getsockname()
            lines.append(Server(f"node-{number}", number, ip_address(address), port, 100, AdminState.READY))
        await asyncio.to_thread(balancer.start, *lines)
        _, writer = await asyncio.open_connection(balancer.haproxy.address, balancer.haproxy.port)
        writer.write(b"GET / HTTP/1.1\r\nHost: balancer\r\n\r\n")
        async with asyncio.timeout(60.0):
            await begun.get()
            writer.close()
        await until_counted(HAProxySocket(balancer.haproxy.runtime_socket, 60.0), "show sess", " fe=traffic ", 0)
        assert begun.empty()


# --- helpers ----------------------------------------------------------------------------------------------------


def loaded(balancer: Balancer, rate: float) -> contextlib.AbstractAsyncContextManager[Load]:
    """Send requests meanwhile, for two minutes at most."""
    plan = LoadPlan(balancer.haproxy.address, balancer.haproxy.port, rate=rate, timeout_s=PATIENT_S, longest_s=120.0)
    return load_in_a_task(plan)


async def until_counted(haproxy: HAProxySocket, question: str, text: str, count: int) -> None:
    """Repeat the question to HAProxy until the answer has a text so many times."""
    deadline = time.monotonic() + 30.0
    while (await haproxy.ask(question)).count(text) != count:
        assert time.monotonic() < deadline, f"{text!r} is not {count} times in the answer to {question!r}"
        await asyncio.sleep(0.05)


async def status_for(balancer: Balancer, host: str) -> int:
    """Return the status of the answer to a request for this host."""
    reader, writer = await asyncio.open_connection(balancer.haproxy.address, balancer.haproxy.port)
    writer.write(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
    answer = await asyncio.wait_for(read_answer(reader), 10)
    writer.close()
    return answer.status


async def raw(address: str, port: int, question: str) -> str:
    """Return the whole response to `question`, until the other side closes the connection."""
    reader, writer = await asyncio.open_connection(address, port)
    try:
        writer.write(question.encode())
        return (await asyncio.wait_for(reader.read(), 10)).decode()
    finally:
        writer.close()


async def deaths(webs: list[WebServer]) -> int:
    """Return the number of requests for `/die` that reached a server."""
    return sum([int((await get(web.address, web.port, "/deaths", 5.0)).body) for web in webs])


def line_with_request(syslog: socket.socket) -> str:
    """Return the first log line of a request; HAProxy's lines about its servers are skipped."""
    for _ in range(20):
        line = syslog.recv(65536).decode()
        if " HTTP/1." in line:
            return line
    raise AssertionError("no request was logged")
