"""HAProxy's behaviour on which rosterd relies when it changes servers at run time, on fakes and on a real HAProxy."""

import asyncio
import contextlib
import csv
import http.client
import os
import signal
import socket
import threading
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from ipaddress import ip_address
from pathlib import Path

import pytest

from rosterd.admin.sources import read_traffic
from rosterd.errors import ProxyError
from rosterd.model import (
    Action,
    AddServer,
    AdminState,
    Backend,
    CutSessions,
    EnableChecks,
    IgnoreChecks,
    Nothing,
    RemoveServer,
    RunningServer,
    Runtime,
    Server,
    SetEndpoint,
    SetState,
    SetWeight,
)
from rosterd.proxy.runtime_api.actions import MAX_OPTIONS, Busy, Done, Rejected, Result, is_word, lines_of
from rosterd.proxy.runtime_api.master import version_of
from rosterd.proxy.runtime_api.servers_state import parse_servers_state
from rosterd.proxy.runtime_api.worker import PartialQuery, observation_of
from rosterd.proxy.socket import HAProxySocket, carry_out, observe
from rosterd.reconcile.plan import probes
from rosterd.reconcile.plan.diff import PlanningContext, compare
from rosterd.settings import ProxySettings, ServiceSettings
from testbed.frozen import freeze
from testbed.haproxy_process import HAProxyProcess, running_haproxy, version_under_test
from testbed.loopback import free_address
from testbed.shipped import SHIPPED_SOURCE
from testbed.web_server import WebServer
from tests.contract.subjects import KINDS, Subject, simulated, socket_of, subject
from tests.support.certificate import Certificate
from tests.support.desired import addition_in, parsed_desired
from tests.support.haproxy_fake import HAProxyFake, Mood
from tests.support.observed import Observed
from tests.support.rendering import compile_template, render
from tests.support.waiting import until

WITHIN_S = 60.0

CHECKED = ("option httpchk HEAD /", "timeout check 1m", "timeout connect 1m", "timeout server 5m")
"""Lines of a backend whose servers may be slow. Without `timeout check`, a check must pass within its interval."""


@pytest.fixture(params=KINDS)
async def haproxy(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Subject]:
    """A HAProxy with a backend `nodes` without servers."""
    async with subject(request.param, tmp_path, *CHECKED) as found:
        yield found


@pytest.fixture(params=["simulated", "real"])
async def checking(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Subject]:
    """A HAProxy that checks the health of its servers."""
    async with subject(request.param, tmp_path, *CHECKED) as found:
        yield found


@pytest.fixture(params=["simulated", "real"])
async def failing(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Subject]:
    """The same, with a server `web` that refuses connections, since it has port 1."""
    if request.param == "simulated":
        yield simulated(tmp_path, {"web": "L4CON"})
        return
    async with subject(request.param, tmp_path, *CHECKED) as found:
        yield found


@pytest.fixture
def real(tmp_path: Path) -> Iterator[HAProxyProcess]:
    """A real HAProxy with a backend `nodes` without servers."""
    with running_haproxy(tmp_path, *CHECKED) as process:
        yield process


@pytest.fixture
def web() -> Iterator[WebServer]:
    """A web server."""
    server = WebServer.start()
    yield server
    server.kill()


def runtime_of(haproxy: Subject) -> HAProxySocket:
    """Return a client for the runtime socket."""
    return socket_of(haproxy, haproxy.runtime_socket, WITHIN_S)


async def results_of(haproxy: Subject, *actions: Action) -> list[Result]:
    """Execute these actions, and return their results."""
    results, _ = await carry_out(runtime_of(haproxy), actions)
    return list(results)


def execute_manually(haproxy: Subject, command: str) -> None:
    """Execute a runtime command as an operator does."""
    (haproxy.ask if isinstance(haproxy, HAProxyProcess) else haproxy.execute)(command)


async def server_of(haproxy: Subject, name: str = "web") -> RunningServer | None:
    """Return the state of a server in HAProxy; None if there is no such server."""
    return (await observe(runtime_of(haproxy))).backends.get("nodes", {}).get(name)


def server_at(address: str, port: int, name: str = "web") -> Server:
    """Return a server with this endpoint and the weight 50."""
    return Server(name, 7, ip_address(address), port, 50, AdminState.READY)


CHECK = ("check", "inter", "1s")


async def has_sessions(haproxy: Subject) -> bool:
    """True if the server has one running request."""
    return (await observe(runtime_of(haproxy), observation_of([("nodes", 7)]))).sessions == {("nodes", "web"): 1}


async def is_removed(haproxy: Subject) -> bool:
    """Try again to remove the server; return True if it is removed."""
    (result,) = await results_of(haproxy, RemoveServer("nodes", "web"))
    assert result in (Busy(), Done())
    return result == Done()


async def until_checked(haproxy: Subject) -> RunningServer:
    """Wait for the result of the server's first check."""
    async with asyncio.timeout(WITHIN_S):
        while True:
            server = await server_of(haproxy)
            if server is not None and server.checked:
                return server
            await asyncio.sleep(0.005)


async def test_server_is_added_changed_and_removed(haproxy: Subject, web: WebServer) -> None:
    added = AddServer("nodes", server_at(web.address, web.port), CHECK)
    assert await results_of(haproxy, added) == [Done()]
    found = await until_checked(haproxy)
    assert (found.id, str(found.address), found.port) == (7, web.address, web.port)
    assert (found.weight, found.state, found.up) == (50, AdminState.READY, True)

    assert await results_of(haproxy, SetWeight("nodes", "web", 9)) == [Done()]
    changed = await server_of(haproxy)
    assert changed is not None
    assert changed.weight == 9
    gone: list[Action] = [
        SetWeight("nodes", "web", 0),
        SetState("nodes", "web", AdminState.MAINT),
        RemoveServer("nodes", "web"),
    ]
    assert await results_of(haproxy, *gone) == [Done(), Done(), Done()]
    assert await server_of(haproxy) is None
    assert await results_of(haproxy, RemoveServer("nodes", "web")) == [Done()]


async def has_one_state(haproxy: Subject) -> bool:
    """True if a read of only this server agrees with a read of all. A change between the two reads returns False."""
    before, runtime = await observe(runtime_of(haproxy)), runtime_of(haproxy)
    some = PartialQuery.of(before, [("nodes", "web")])
    assert some is not None
    alone, after = some.running_by(await runtime.ask(some.question)), await observe(runtime)
    return before.backends == after.backends and alone is not None and alone.backends == after.backends


async def test_read_of_a_single_server_agrees_with_a_read_of_all(haproxy: Subject, web: WebServer) -> None:
    """This holds from its first check to its removal."""
    added = AddServer("nodes", server_at(web.address, web.port), CHECK)
    empty = await observe(runtime_of(haproxy))
    some = PartialQuery.of(empty, [], [added])
    _, running = await carry_out(runtime_of(haproxy), [added], some=some)
    assert running.backends["nodes"].keys() == {"web"}
    await until(partial(has_one_state, haproxy))
    await until_checked(haproxy)
    for action in SetWeight("nodes", "web", 9), SetState("nodes", "web", AdminState.DRAIN):
        assert await results_of(haproxy, action) == [Done()]
        await until(partial(has_one_state, haproxy))
    last = await observe(runtime_of(haproxy))
    gone: list[Action] = [SetState("nodes", "web", AdminState.MAINT), RemoveServer("nodes", "web")]
    results, running = await carry_out(runtime_of(haproxy), gone, some=PartialQuery.of(last, [], gone))
    assert results == (Done(), Done())
    assert not running.backends.get("nodes")


async def test_traffic_of_selected_servers_agrees_with_that_of_all(real: HAProxyProcess, web: WebServer) -> None:
    """An id without a server is left out."""
    servers = [replace(server_at(web.address, web.port, name), id=number) for number, name in enumerate("abc", 1)]
    await results_of(real, *(AddServer("nodes", server, CHECK) for server in servers))
    everything, some = [(await read_traffic(runtime_of(real), lambda: 1.0, ids)).traffic for ids in (None, (1, 3, 99))]
    assert everything is not None
    assert some is not None
    assert some.services.keys() == everything.services.keys()
    names = {name for service, name in some.servers if service == "nodes"}
    assert names == {name for service, name in everything.servers if service == "nodes"} - {"b"}


async def test_servers_are_added_and_changed_while_a_long_list_is_written(tmp_path: Path, web: WebServer) -> None:
    """A routine poll that gives way to a change leaves such a list behind."""
    lines = [f"server s{number} 127.0.0.1:1" for number in range(8_000)]
    added = AddServer("nodes", replace(server_at(web.address, web.port), id=10_000), CHECK)
    with running_haproxy(tmp_path, *CHECKED, *lines) as real, socket.socket(socket.AF_UNIX) as lister:
        lister.settimeout(WITHIN_S)
        lister.connect(str(real.runtime_socket))
        lister.sendall(b"show servers state\n")
        first = lister.recv(1)  # the rest does not fit into the socket, so HAProxy waits in the middle
        assert await results_of(real, added, SetWeight("nodes", "s7999", 7)) == [Done(), Done()]
        servers = parse_servers_state((first + lister.makefile("rb").read()).decode())["nodes"]
        assert (len(servers), servers["s7999"].weight) == (len(lines) + 1, 7)
        assert await server_of(real) is not None


async def test_each_action_has_its_own_result(haproxy: Subject, web: WebServer) -> None:
    """A refused action does not prevent the next ones."""
    added = AddServer("nodes", server_at(web.address, web.port), CHECK)
    results = await results_of(
        haproxy,
        added,
        replace(added, server=replace(added.server, id=8)),
        SetWeight("nodes", "web", 999),
        RemoveServer("nodes", "web"),
        SetWeight("nodes", "absent", 1),
        SetWeight("nodes", "web", 3),
    )
    assert results == [
        Done(),
        Rejected("Already exists a server with the same name in backend."),
        Rejected("Absolute weight can only be between 0 and 256 inclusive."),
        Rejected("Only servers in maintenance mode can be deleted."),
        Rejected("No such server."),
        Done(),
    ]


@pytest.mark.parametrize("mood", [Mood.CUT_SHORT, Mood.GARBLED, Mood.SILENT])
async def test_invalid_or_missing_answer_to_actions_is_an_error(tmp_path: Path, mood: Mood) -> None:
    """It is unknown then which actions were executed."""
    fake = HAProxyFake(tmp_path, "2.6")
    fake.config.write_text(fake.text("first"), encoding="utf-8")
    await fake.start()
    fake.mood = mood
    try:
        with pytest.raises(ProxyError):
            await carry_out(
                HAProxySocket(fake.runtime_socket, deadline_s=0.2),
                [AddServer("nodes", server_at("127.0.0.1", 1), CHECK)],
            )
    finally:
        await fake.stop()


# --- with health checks -----------------------------------------------------------------------------------------


async def test_endpoint_of_a_server_is_changed(checking: Subject, web: WebServer) -> None:
    """The command succeeds again without a change."""
    assert await results_of(checking, AddServer("nodes", server_at("127.0.0.1", 1), CHECK)) == [Done()]
    move = SetEndpoint("nodes", "web", ip_address(web.address), web.port)
    assert await results_of(checking, move, move) == [Done(), Done()]
    found = await server_of(checking)
    assert found is not None
    assert (str(found.address), found.port) == (web.address, web.port)


async def test_read_of_a_single_server_that_is_down_has_the_reason(failing: Subject) -> None:
    """HAProxy uses another word for it than in a read of all servers."""
    assert await results_of(failing, AddServer("nodes", server_at("127.0.0.1", 1), ("check", "inter", "50ms"))) == [
        Done()
    ]

    async def is_down() -> bool:
        found = await server_of(failing)
        return found is not None and not found.up and found.check_failure != ""

    await until(is_down)
    await until(partial(has_one_state, failing))


async def test_server_is_up_while_its_failing_check_is_ignored(failing: Subject) -> None:
    """The server is down again when the check is enabled."""
    ignored = IgnoreChecks("nodes", "web")
    assert await results_of(failing, AddServer("nodes", server_at("127.0.0.1", 1), ("check", "inter", "50ms"))) == [
        Done()
    ]

    async def is_down() -> bool:
        found = await server_of(failing)
        return found is not None and not found.up and found.check_failure.is_unreachable

    await until(is_down)
    assert await results_of(failing, ignored) == [Done()]
    found = await server_of(failing)
    assert found is not None
    assert (found.up, found.check_off, found.check_failure.is_unreachable) == (True, True, True)
    assert PartialQuery.of(await observe(runtime_of(failing)), [], [ignored]) is None
    assert await results_of(failing, EnableChecks("nodes", "web")) == [Done()]
    await until(is_down)


async def test_disabled_check_is_recognised_and_can_be_enabled(checking: Subject, web: WebServer) -> None:
    """An addition that was cut short leaves a server with a disabled check."""
    execute_manually(checking, f"add server nodes/web {web.address}:{web.port} id 7 weight 0 check inter 1s")
    execute_manually(checking, "enable server nodes/web")
    found = await server_of(checking)
    assert found is not None
    assert (found.check_off, found.checked) == (True, False)
    assert await results_of(checking, EnableChecks("nodes", "web")) == [Done()]
    assert (await until_checked(checking)).check_off is False


@pytest.mark.parametrize("cut", [1, 2, 3, 4, 5])
async def test_addition_that_is_cut_short_is_completed(checking: Subject, web: WebServer, cut: int) -> None:
    """This holds after each line. The state is not taken as manual, and no request comes before the first check."""
    server = server_at(web.address, web.port)
    line = f"    server web {web.address}:{web.port} id 7 check inter 1s\n"
    wanted = parsed_desired("first", (Backend("nodes", (server,)),), f"backend nodes\n{line}")
    lines = lines_of(AddServer("nodes", server, CHECK))
    assert len(lines) == 6
    for one in lines[:cut]:
        execute_manually(checking, one)
    observed, found = Observed(0), None
    give_up_at = time.monotonic() + WITHIN_S
    while time.monotonic() < give_up_at:
        running = await observe(runtime_of(checking))
        observed.update(running, 0.0)
        assert observed.manual.all == {}
        found = running.backends["nodes"]["web"]
        assert found.checked or not found.serves or found.weight == 0
        plan = compare(wanted, running, PlanningContext())
        if isinstance(plan, Nothing):
            break
        assert isinstance(plan, Runtime)
        if plan.actions:
            assert all(result == Done() for result in await results_of(checking, *plan.actions))
        await asyncio.sleep(0.01)
    assert found is not None
    assert (found.weight, found.state, found.up) == (server.weight, AdminState.READY, True)


# --- only on a real one -----------------------------------------------------------------------------------------


async def test_overdue_check_is_run_at_once_when_the_server_is_added_again(
    real: HAProxyProcess, web: WebServer
) -> None:
    """The check was due before it was enabled, and HAProxy would run the next one only after `inter`."""
    real.ask(f"add server nodes/web {web.address}:{web.port} id 7 weight 0 check inter 1h")
    real.ask("enable server nodes/web")
    await asyncio.sleep(0.3)  # longer than HAProxy delays a first check
    real.ask("show info")  # a HAProxy that has stood still meanwhile runs its due tasks
    await results_of(real, EnableChecks("nodes", "web"))
    await asyncio.sleep(0.3)
    found = await server_of(real)
    assert found is not None
    assert (found.checked, found.checking, found.check_off) == (False, False, False)
    again: list[Action] = [SetState("nodes", "web", AdminState.MAINT), RemoveServer("nodes", "web")]
    assert await results_of(real, *again, AddServer("nodes", server_at(web.address, web.port), CHECK)) == [Done()] * 3
    assert (await until_checked(real)).up


async def test_new_server_gets_requests_after_its_first_check(tmp_path: Path, web: WebServer) -> None:
    """No further command is necessary."""
    with running_haproxy(tmp_path, "option httpchk GET /hold") as haproxy:
        assert await results_of(haproxy, AddServer("nodes", server_at(web.address, web.port), CHECK)) == [Done()]
        for _ in range(10):
            found = await server_of(haproxy)
            assert found is not None
            assert (found.weight, found.serves) == (50, False)
            assert await asyncio.to_thread(status_of, haproxy, "nodes") == HTTPStatus.SERVICE_UNAVAILABLE

        async def serves() -> bool:
            await asyncio.to_thread(web.release)
            found = await server_of(haproxy)
            return found is not None and found.serves

        await until(serves)
        assert await asyncio.to_thread(status_of, haproxy, "nodes") == HTTPStatus.OK


@pytest.mark.parametrize("state", ["fully-up", "up", "down", "fully-down"])
async def test_server_with_init_state_gets_no_request_before_its_first_check(
    tmp_path: Path, web: WebServer, state: str
) -> None:
    """HAProxy 3.1 and newer have `init-state`; older ones refuse the keyword."""
    with running_haproxy(tmp_path, "option httpchk GET /hold") as haproxy:
        added = AddServer("nodes", server_at(web.address, web.port), (*CHECK, "init-state", state))
        (result,) = await results_of(haproxy, added)
        assert isinstance(result, Done if version_under_test() >= (3, 1) else Rejected)
        for _ in range(10):
            assert await asyncio.to_thread(status_of, haproxy, "nodes") == HTTPStatus.SERVICE_UNAVAILABLE


async def test_new_server_whose_first_check_fails_is_down(real: HAProxyProcess) -> None:
    assert await results_of(real, AddServer("nodes", server_at(free_address(), 1), CHECK)) == [Done()]
    assert (await until_checked(real)).up is False


async def test_server_cannot_be_removed_before_its_last_request_has_ended(real: HAProxyProcess, web: WebServer) -> None:
    """Meanwhile the request is counted, and it gets its answer.

    HAProxy 2.8 keeps the idle connection of that request for three times `pool-purge-delay`.
    """
    options = (*CHECK, "pool-purge-delay", "500ms")
    assert await results_of(real, AddServer("nodes", server_at(web.address, web.port), options)) == [Done()]
    await until_checked(real)
    assert await results_of(real, SetWeight("nodes", "web", 50)) == [Done()]
    with long_request(real, "/hold") as answer:
        await until(lambda: has_sessions(real))
        out: list[Action] = [
            SetWeight("nodes", "web", 0),
            SetState("nodes", "web", AdminState.MAINT),
            RemoveServer("nodes", "web"),
        ]
        assert await results_of(real, *out) == [Done(), Done(), Busy()]

        async def is_answered() -> bool:
            await asyncio.to_thread(web.release)  # the server may get the request later than HAProxy counts it
            return not answer.is_alive()

        await until(is_answered)
    await until(lambda: is_removed(real))
    assert await server_of(real) is None
    assert answer.status == "200"


async def test_cut_ends_the_running_requests(real: HAProxyProcess, web: WebServer) -> None:
    """The server can be removed at once afterwards."""
    assert await results_of(real, AddServer("nodes", server_at(web.address, web.port), CHECK)) == [Done()]
    await until_checked(real)
    await results_of(real, SetWeight("nodes", "web", 50))
    with long_request(real, "/hold"):
        await until(lambda: has_sessions(real))
        await results_of(real, SetState("nodes", "web", AdminState.MAINT), CutSessions("nodes", "web", 1))
        await until(lambda: is_removed(real))
    assert await server_of(real) is None


async def test_haproxy_accepts_the_maximum_number_of_options(real: HAProxyProcess) -> None:
    """HAProxy 2.6 crashes with its master if a command has 64 words."""
    options = ("check", *("inter", "1s") * ((MAX_OPTIONS - 1) // 2))
    assert len(options) == MAX_OPTIONS
    assert await results_of(real, AddServer("nodes", server_at("127.0.0.1", 1), options)) == [Done()]
    assert await server_of(real) is not None


async def test_long_batch_has_a_reply_for_each_command(haproxy: Subject, web: WebServer) -> None:
    """HAProxy up to 3.0 resets the connection if a client closes its half before HAProxy has read everything."""
    assert await results_of(haproxy, AddServer("nodes", server_at(web.address, web.port), CHECK)) == [Done()]
    weights = [SetWeight("nodes", "web", number % 200) for number in range(4_000)]
    attempts = 20 if isinstance(haproxy, HAProxyProcess) else 1  # the reset is a race, which no fake has
    for _ in range(attempts):
        assert set(await results_of(haproxy, *weights)) == {Done()}


@pytest.mark.parametrize("mark", "!$%&*+>=?@^`{|}~[](),./:_-")
async def test_haproxy_reads_allowed_characters_unchanged(real: HAProxyProcess, mark: str) -> None:
    """Its error for an unknown protocol has the name as HAProxy has read it."""
    for word in (f"a{mark}b", f"{mark}ab", f"ab{mark}"):
        assert is_word(word)
        assert await results_of(real, AddServer("nodes", server_at("127.0.0.1", 1), ("proto", word))) == [
            Rejected(f"'proto' :  unknown MUX protocol '{word}'.")
        ]


class TestSameAsInTheFile:
    """A server that is added at run time is equal to the same server in the file."""

    SERVICE = ServiceSettings(name="nodes", server_maxconn=17)
    COUNTERS = frozenset(
        {"status", "lastchg", "downtime", "check_status", "check_code", "check_duration", "last_chk", "check_desc"}
        | {"chkdown", "chkfail", "hanafail", "act", "bck", "check_health", "agg_server_status", "throttle"}
        | {"agg_server_check_status", "agg_check_status", "stot", "lastsess", "qtime", "ctime", "rtime", "ttime"}
        | {"srid"}
    )
    """Fields that depend on the past, not on the configuration; `srid` counts, from 3.0 on, the reuses of a name."""

    @pytest.mark.parametrize("server_options", ["", " backup maxqueue 9 send-proxy pool-max-conn 5"])
    async def test_all_fields_are_equal(self, tmp_path: Path, web: WebServer, server_options: str) -> None:
        """The fields are those of `show servers state` and `show stat`, with and without additional options."""
        haproxy = HAProxyProcess(tmp_path)
        server = server_at(web.address, web.port)
        source = SHIPPED_SOURCE.replace(" id {{ server.id }}", f" id {{{{ server.id }}}}{server_options}")
        text = render(
            compile_template(source, "template"),
            "0123456789abcdef",
            self.proxy(haproxy),
            [self.SERVICE],
            [Backend("nodes", (server,))],
        )
        self.proxy(haproxy).hosts_file.touch()
        haproxy.config.write_text(text, encoding="utf-8")
        haproxy.start()
        try:
            await until_checked(haproxy)
            from_file = self.rows(haproxy)
            version = (await observe(runtime_of(haproxy))).version
            addition = addition_in(text, version)
            assert addition.obstacle == ""
            gone: list[Action] = [SetState("nodes", "web", AdminState.MAINT), RemoveServer("nodes", "web")]
            assert await results_of(haproxy, *gone) == [Done(), Done()]
            assert await results_of(haproxy, AddServer("nodes", server, addition.options)) == [Done()]
            await until_checked(haproxy)
            assert await results_of(haproxy, SetWeight("nodes", "web", server.weight)) == [Done()]
            await asyncio.sleep(0.05)
            added = self.rows(haproxy)
        finally:
            haproxy.stop()
        assert added == from_file
        assert len(added) > 60

    async def test_connections_are_reused(self, tmp_path: Path) -> None:
        """Requests of one client connection share one connection to the server, in both cases."""
        webs = [WebServer.start() for _ in range(2)]
        with running_haproxy(tmp_path, f"server web {webs[0].address}:{webs[0].port} id 7") as haproxy:
            text = haproxy.text("first", f"server added {webs[1].address}:{webs[1].port} id 8")
            version = (await observe(runtime_of(haproxy))).version
            options = addition_in(text, version, name="added").options
            server = replace(server_at(webs[1].address, webs[1].port, "added"), id=8)
            added = await results_of(haproxy, AddServer("nodes", server, options), SetWeight("nodes", "added", 1))
            assert added == [Done(), Done()]
            with contextlib.closing(http.client.HTTPConnection(haproxy.address, haproxy.port, timeout=30)) as client:
                for _ in range(40):
                    client.request("GET", "/")
                    assert client.getresponse().read()
            table = [line for line in haproxy.ask("show stat nodes 4 -1").removeprefix("# ").splitlines() if line]
            connects = {row["svname"]: int(row["connect"]) for row in csv.DictReader(table)}
        for web in webs:
            web.kill()
        assert connects.keys() == {"web", "added"}
        assert max(connects.values()) < 5, connects

    @pytest.mark.parametrize("sni", ["", " sni str(web.example)"])
    async def test_tls_options_are_equal(self, tmp_path: Path, sni: str) -> None:
        """Checks and requests reach a server that accepts only TLS.

        Since HAProxy 3.3 the Host header of a request is the name that the server must prove, `verifyhost` or not, on
        a line without `sni`. The name here is that of the server's certificate only where the line has `sni`.
        """
        certificate = Certificate.make(tmp_path, "web.example", "127.0.0.1")
        servers = [await tls_server(certificate) for _ in range(2)]
        address, port = servers[1].sockets[0].getsockname()
        lines = [
            *CHECKED,
            "default-server check inter 1s",
            f"default-server ssl verify required ca-file {certificate.certificate} verifyhost web.example{sni}",
            "server web {}:{} id 7".format(*servers[0].sockets[0].getsockname()),
        ]
        with running_haproxy(tmp_path, *lines) as haproxy:
            await until(partial(is_up, haproxy, "web"))
            text = haproxy.text("first", *lines, f"server added {address}:{port} id 8")
            version = (await observe(runtime_of(haproxy))).version
            options = addition_in(text, version, name="added").options
            server = replace(server_at(address, port, "added"), id=8)
            assert await results_of(haproxy, AddServer("nodes", server, options)) == [Done()]
            await until(partial(is_up, haproxy, "added"))
            from_file = await asyncio.to_thread(status_of, haproxy, "other.example")
            assert await results_of(haproxy, SetWeight("nodes", "added", 1), SetWeight("nodes", "web", 0)) == [
                Done(),
                Done(),
            ]
            added = await asyncio.to_thread(status_of, haproxy, "other.example")
        for each in servers:
            each.close()
        is_host_the_name = not sni and version_of(version) >= (3, 3)
        assert (from_file, added) == ((503, 503) if is_host_the_name else (204, 204))

    async def test_error_limit_of_observe_is_equal(self, tmp_path: Path) -> None:
        """One failed connection sets no server down, since the default of `error-limit` is ten."""
        webs = [WebServer.start() for _ in range(2)]
        line = "id {} check inter 1s fall 100 observe layer4 on-error mark-down"
        lines = [
            f"server {name} {web.address}:{web.port} {line}" for name, web in zip(("web", "added"), webs, strict=True)
        ]
        first, second = lines[0].format(7), lines[1].format(8)
        with running_haproxy(tmp_path, "retries 0", first) as haproxy:
            version = (await observe(runtime_of(haproxy))).version
            options = addition_in(haproxy.text("first", second), version, name="added").options
            server = replace(server_at(webs[1].address, webs[1].port, "added"), id=8)
            assert await results_of(haproxy, AddServer("nodes", server, options)) == [Done()]
            await until(partial(is_up, haproxy, "added"))
            assert await results_of(haproxy, SetWeight("nodes", "added", 1)) == [Done()]
            for web in webs:
                web.kill()
            for _ in range(4):
                with contextlib.closing(
                    http.client.HTTPConnection(haproxy.address, haproxy.port, timeout=30)
                ) as client:
                    await asyncio.to_thread(client.request, "GET", "/")
                    assert (await asyncio.to_thread(client.getresponse)).status == 503
            assert await is_up(haproxy, "web")
            assert await is_up(haproxy, "added")

    def proxy(self, haproxy: HAProxyProcess) -> ProxySettings:
        """Return the settings for the template."""
        return ProxySettings(
            config_file=haproxy.config,
            runtime_socket=haproxy.runtime_socket,
            http_bind=f"{haproxy.address}:{haproxy.port}",
            stats_bind=f"{haproxy.address}:1936",
            last_server_grace_s=0,  # the server is the only one of its backend
            runtime_bind=None,
            syslog_socket=None,
        )

    def rows(self, haproxy: HAProxyProcess) -> dict[str, str]:
        """Return every field of the server that does not depend on the past."""
        table = [line for line in haproxy.ask("show stat nodes 4 -1").removeprefix("# ").splitlines() if line]
        (stat,) = list(csv.DictReader(table))
        _, header, row = haproxy.ask("show servers state nodes").splitlines()[:3]
        state = dict(zip(header.removeprefix("# ").split(" "), row.split(" "), strict=True))
        fields = {f"stat {key}": value for key, value in stat.items() if key and key not in self.COUNTERS}
        past = {"srv_time_since_last_change", "srv_check_health", "srv_op_state"}
        return fields | {f"state {key}": value for key, value in state.items() if key not in past}


def status_of(haproxy: HAProxyProcess, host: str) -> int:
    """Return the status of the answer to a request for this host."""
    with contextlib.closing(http.client.HTTPConnection(haproxy.address, haproxy.port, timeout=30)) as client:
        client.request("GET", "/", headers={"Host": host})
        return client.getresponse().status


async def tls_server(certificate: Certificate) -> asyncio.Server:
    """Start a server that answers each request with 204, and accepts only TLS."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while await reader.readuntil(b"\r\n\r\n"):
                writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
                await writer.drain()
        writer.close()

    return await asyncio.start_server(answer, free_address(), 0, ssl=certificate.server_context())


async def is_up(haproxy: Subject, name: str) -> bool:
    """True if a server has passed its check."""
    found = await server_of(haproxy, name)
    return found is not None and found.checked and found.up


# --- a long request ---------------------------------------------------------------------------------------------


class _Answer(threading.Thread):
    """Sends one request and stores the status of its answer."""

    def __init__(self, haproxy: HAProxyProcess, path: str) -> None:
        super().__init__()
        self.status = ""
        self._client = socket.create_connection((haproxy.address, haproxy.port), timeout=30)
        self._client.sendall(f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())

    def run(self) -> None:
        with contextlib.suppress(OSError):
            words = self._client.recv(65536).decode().split(" ")
            self.status = words[1] if len(words) > 1 else ""
        self._client.close()


@contextlib.contextmanager
def long_request(haproxy: HAProxyProcess, path: str) -> Iterator[_Answer]:
    """Keep a request running meanwhile."""
    answer = _Answer(haproxy, path)
    answer.start()
    try:
        yield answer
    finally:
        answer.join(WITHIN_S)
        assert not answer.is_alive(), "the request has not ended"


async def test_requests_are_counted_although_a_frontend_has_the_name_of_the_service(tmp_path: Path) -> None:
    """A ported `haproxy.cfg` often has both. HAProxy 3.3 and newer refuse such a file."""
    haproxy = HAProxyProcess(tmp_path)
    text = haproxy.text("first", "server web 127.0.0.1:1 id 7").replace("frontend traffic", "frontend nodes")
    haproxy.config.write_text(text, encoding="utf-8")
    if version_under_test() >= (3, 3):
        with pytest.raises(RuntimeError, match="has the same name as frontend"):
            haproxy.start()
        return
    try:
        haproxy.start()
        running = await observe(runtime_of(haproxy), observation_of([("nodes", 7)]))
    finally:
        haproxy.stop()
    assert running.sessions == {("nodes", "web"): 0}


async def test_probe_passes_in_maintenance_and_keeps_rising(checking: Subject, web: WebServer) -> None:
    """At full health it would repeat its check at its short `inter`."""
    server, runtime = server_at(web.address, web.port), runtime_of(checking)
    options = probes.options_of((*CHECK, "rise", "1"), has_cookies=False)
    assert await results_of(checking, *probes.next_steps("nodes", server, options, None, 0.0)) == [Done()]

    async def has_passed() -> bool:
        return probes.has_passed((await observe(runtime)).probes["nodes", "web"], server)

    await until(has_passed)
    _, header, row = (await runtime.ask("show servers state")).strip().splitlines()
    shown = dict(zip(header.split()[1:], row.split(), strict=True))
    assert shown["srv_admin_state"] == "1"
    if version_of((await observe(runtime)).version) < (3, 1):  # later versions start a check at full health
        assert int(shown["srv_check_health"]) < int(options[options.index("rise") + 1])


@pytest.mark.parametrize(
    "ask", [observe, partial(carry_out, actions=[SetWeight("nodes", "web1", 5)])], ids=["poll", "set"]
)
async def test_haproxy_survives_questions_that_were_given_up(tmp_path: Path, ask) -> None:
    """3.2.26 crashes after a client has disconnected within `show servers state`."""
    with running_haproxy(tmp_path, "server-template web 3000 127.0.0.1:1") as haproxy:
        (worker,) = haproxy.workers()
        for _ in range(6):
            freeze(worker)
            with pytest.raises(ProxyError):
                await ask(HAProxySocket(haproxy.runtime_socket, 0.05))
            await asyncio.sleep(0)  # the transport closes in the next turn of the loop
            os.kill(worker, signal.SIGCONT)
            assert haproxy.ask("show servers state").endswith("\n\n")
        assert haproxy.workers() == {worker}
