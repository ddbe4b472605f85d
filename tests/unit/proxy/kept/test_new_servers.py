"""Selection of the servers that get no requests after a reload until their first check has passed."""

from ipaddress import ip_address

import pytest

from rosterd.model import AdminState, RunningServer
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.kept.untried_rows import untried_rows

OLD = "server old 192.0.2.1:80 check"
ROW = "0 nodes 0 new - 3 0 0 0 0 1 0 0 6 0 0 0 - 80 -\n"


def running_server(name: str, address: str = "192.0.2.1", port: int = 80, *, up: bool = True) -> RunningServer:
    """Return a server as HAProxy runs it."""
    return RunningServer(name, 1, ip_address(address), port, 100, AdminState.READY, up, checked=True)


def text(*lines: str, spread: str = "max-spread-checks 2ms") -> str:
    """Return a configuration whose one backend has these lines."""
    return "\n".join(["global", f"    {spread}", "backend nodes", *lines, ""])


def new_server_rows(backends, configuration):
    return "".join(row.line for row in untried_rows(backends, Configuration(configuration)))


def rows(configuration: str, *running: RunningServer) -> str:
    """Return the rows for a reload to this text from a worker that runs these servers."""
    return new_server_rows({"nodes": {server.name: server for server in running}}, configuration)


def test_new_server_has_a_state_row() -> None:
    """The row has twenty fields. With it, the server gets requests after one passed check."""
    assert rows(text(OLD, "server new 192.0.2.2:80 check"), running_server("old")) == ROW
    assert len(ROW.split()) == 20


@pytest.mark.parametrize("line", ["server new 192.0.2.2:80 check", "server new 192.0.2.1:80 check"])
def test_only_a_server_with_a_new_address_or_port_has_a_row(line: str) -> None:
    found = rows(
        text(OLD, "server b 192.0.2.3:80 check", line),
        running_server("old"),
        running_server("b", "192.0.2.3"),
        running_server("new", port=81),
    )
    assert found == ROW
    assert rows(text(OLD), running_server("old")) == ""


@pytest.mark.parametrize(
    "line",
    [
        "server new 192.0.2.2:80",
        "server new 192.0.2.2:80 cookie check",
        ".if defined(CHECKS)\ndefault-server check\n.endif\nserver new 192.0.2.2:80",
        ".if defined(A)\nserver new 192.0.2.2:80 check\n.else\nserver new 192.0.2.2:81 check\n.endif",
        "server new 192.0.2.2:80 check agent-check agent-port 81",
        "server new 192.0.2.2:80 check init-state up",
        "server new 192.0.2.2:80 check disabled",
        "server new 192.0.2.2:80 check rise 5 fall 1",
        "default-server fall 1\nserver new 192.0.2.2:80 check",
        "server new 192.0.2.2:80 track other/new",
        "server new web.example.org:80 check",
        "server new 192.0.2.2 check",
        "server new /run/new.sock check",
    ],
)
def test_new_server_with_any_other_line_has_no_row(line: str) -> None:
    """Either no check would end the waiting state, or the line itself defines the initial state."""
    assert rows(text(OLD, line), running_server("old")) == ""


def test_fall_of_the_server_line_overrides_the_default() -> None:
    assert (
        rows(text(OLD, "default-server fall 1", "server new 192.0.2.2:80 check fall 3"), running_server("old")) == ROW
    )


def test_no_server_has_a_row_without_a_limit_for_the_first_checks() -> None:
    """Without `max-spread-checks`, the first check could take a whole interval to start."""
    assert rows(text(OLD, "server new 192.0.2.2:80 check", spread="nbthread 1"), running_server("old")) == ""


@pytest.mark.parametrize(
    ("running", "found"),
    [
        ([], ROW.replace("new", "old") + ROW),
        ([running_server("old", up=False)], ROW),
        ([running_server("old"), running_server("gone", "192.0.2.9")], ""),
        ([running_server("old"), running_server("gone", "192.0.2.9", up=False)], ROW),
    ],
)
def test_new_server_has_a_row_unless_most_servers_in_use_go(running: list[RunningServer], found: str) -> None:
    """Otherwise the few remaining servers would get all requests until the first checks have passed."""
    assert rows(text(OLD, "server new 192.0.2.2:80 check"), *running) == found


@pytest.mark.parametrize("out", ["weight 0 check", "weight 100 check disabled"])
def test_server_taken_out_by_the_reload_does_not_count_as_staying(out: str) -> None:
    """Otherwise the service would have no server until the first check of the new server has passed."""
    assert rows(text(f"server old 192.0.2.1:80 {out}", "server new 192.0.2.2:80 check"), running_server("old")) == ""


def test_a_server_that_moves_does_not_stay() -> None:
    """It waits for its first check as well."""
    moved = text("server old 192.0.2.1:81 check", "server new 192.0.2.2:80 check")
    assert rows(moved, running_server("old")) == ""


def test_each_new_server_has_a_row_whatever_its_kind_of_address() -> None:
    found = rows(text(OLD, "server new 192.0.2.2:80 check", "server six [2001:db8::6]:80 check"), running_server("old"))
    assert found == ROW + ROW.replace("new", "six")


def test_new_service_whose_requests_can_wait_has_rows_unless_its_servers_are_in_use() -> None:
    waiting = text("server rosterd:wait abns@wait backup no-check", "server new 192.0.2.2:80 check")
    assert new_server_rows({}, waiting) == ROW
    assert new_server_rows({"former-name": {"new": running_server("new", "192.0.2.2")}}, waiting) == ""


def test_servers_of_a_new_service_serve_at_once_if_requests_cannot_wait() -> None:
    assert new_server_rows({}, text("server new 192.0.2.2:80 check")) == ""


@pytest.mark.parametrize(
    ("heading", "route", "waits"),
    [
        ("backend votes", "", True),
        ("backend votes", "use_backend votes if has_votes", False),
        ("backend votes", "default_backend votes", False),
        ("listen votes", "", False),
    ],
)
def test_new_backend_of_witnesses_waits_for_its_checks(heading, route, waits):
    configuration = text(OLD, "frontend www", "acl has_votes nbsrv(votes) gt 0", route, heading, OLD)
    assert ("votes" in rows(configuration, running_server("old"))) is waits
