"""The whole daemon: the health of servers is kept over reloads, and outages are reported."""

import signal
from collections.abc import Iterator

import pytest

from rosterd.model import AdminState
from rosterd.proxy.runtime_api.stats import stat_rows
from testbed.balancer import Balancer, WebNode
from testbed.frozen import freeze

EDITS = 5
ASK_STAT = "show stat -1 4 -1"


@pytest.fixture
def balancer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A running balancer."""
    settings = {"reload": {"min_interval_s": 0.1}, "services": [{"name": "nodes", "check": {"timeout_s": 1}}]}
    with Balancer(tmp_path_factory.mktemp("b"), settings) as made:
        made.start()
        yield made


def sessions_of(balancer: Balancer, node: WebNode) -> int:
    """Return the number of requests that the running worker has sent to a server; checks do not count."""
    rows = stat_rows(ASK_STAT, balancer.haproxy.ask(ASK_STAT), texts=("svname",), numbers=("stot",))
    return next(int(total) for name, total in rows if name == node.name)


def edit(balancer: Balancer, number: int) -> int:
    """Edit the template, and return the number of servers that the reload kept down."""
    mark = balancer.daemon.mark()
    line = f"    http-response set-header x-edited {number}\n"
    before, found, after = balancer.template.read_text().partition("frontend traffic\n")
    balancer.edit_template(before + found + line + after)
    return int(balancer.daemon.wait_event("proxy.reloaded", mark)["kept_down"])


def test_server_that_hangs_gets_no_request_over_reloads_until_it_answers_again(balancer: Balancer) -> None:
    """The server accepts connections and does not answer. A manually drained server gets no request either."""
    nodes = hangs, drained, _ = [balancer.add_web() for _ in range(3)]
    balancer.wait_served(*nodes)
    balancer.haproxy.ask(f"set server nodes/{drained.name} state drain")
    freeze(hangs.server.process.pid)
    try:
        balancer.until(lambda: not is_up(balancer, hangs), "the check to fail")
        with balancer.traffic():
            for number in range(EDITS):
                assert edit(balancer, number) == 1
                balancer.until(lambda: is_drained(balancer, drained), "the manual drain")
                balancer.wait_converged()
                assert sessions_of(balancer, hangs) == 0
                assert sessions_of(balancer, drained) == 0
    finally:
        hangs.server.process.send_signal(signal.SIGCONT)
    balancer.until(lambda: hangs.address in balancer.answering(), "requests to the server that answers again")
    assert is_drained(balancer, drained)
    assert drained.address not in balancer.answering()


def test_outage_is_in_log_status_and_exit_code_although_all_agents_run(balancer: Balancer) -> None:
    """The web servers of two alive members hang: no member changes, and clients get errors."""
    nodes = [balancer.add_web() for _ in range(2)]
    balancer.wait_served(*nodes)
    balancer.wait_converged()
    assert balancer.daemon.command("status", "--check").returncode == 0
    mark = balancer.daemon.mark()
    for left, node in zip((1, 0), nodes, strict=True):
        freeze(node.server.process.pid)
        event = balancer.daemon.wait_event("server.down", mark, server=node.name)
        assert (event["up"], event["wanted"]) == (left, 2)
        assert event["reason"].startswith("health check failed: GET /: response timed out")
    try:
        assert balancer.daemon.wait_event("service.down", mark)["level"] == "error"
        found = balancer.daemon.command("status", "--check")
        assert (found.returncode, found.stdout.split(",")[0]) == (2, "CRITICAL: service nodes is down")
        assert balancer.daemon.command("status").returncode == 1
        status = balancer.daemon.status()
        assert (status["healthy"], status["ready"], status["services"][0]["serving"]) == (False, True, 0)
    finally:
        for node in nodes:
            node.server.process.send_signal(signal.SIGCONT)
    assert balancer.daemon.wait_event("service.up", mark)["down_for_s"] > 0
    for node in nodes:
        balancer.daemon.wait_event("server.up", mark, server=node.name)
    assert balancer.daemon.events("member.failed", mark) == []
    balancer.until(lambda: balancer.daemon.command("status", "--check").returncode == 0, "a healthy balancer")


def is_up(balancer: Balancer, node: WebNode) -> bool:
    """True if HAProxy has a server up."""
    server = balancer.running_server(node.name)
    return server is not None and server.up


def is_drained(balancer: Balancer, node: WebNode) -> bool:
    """True if HAProxy has a server in drain."""
    server = balancer.running_server(node.name)
    return server is not None and server.state is AdminState.DRAIN


def test_check_interval_grows_with_the_number_of_servers(balancer: Balancer) -> None:
    """The change is a reload without a failed request. The status has the new interval."""
    nodes = [balancer.add_web() for _ in range(2)]
    balancer.wait_served(*nodes)
    balancer.write_settings({"proxy": {"max_checks_per_s": 1}})
    balancer.wait_converged()
    assert "inter 2000ms" in balancer.haproxy.config.read_text()
    mark = balancer.daemon.mark()
    with balancer.traffic():
        balancer.wait_served(balancer.add_web())
        changed = balancer.daemon.wait_event("service.check_interval_changed", mark)
        balancer.daemon.wait_event("proxy.reloaded", mark)
        balancer.wait_converged()
    assert (changed["service"], changed["was_s"], changed["interval_s"]) == ("nodes", 2.0, 4.0)
    assert "inter 4000ms fastinter 100ms downinter 500ms" in balancer.haproxy.config.read_text()
    (service,) = balancer.daemon.status()["services"]
    assert (service["check_interval_s"], service["check_interval_factor"]) == (4.0, 2)
    assert "checked every 4 s" in balancer.daemon.command("status").stdout
    assert balancer.daemon.command("plan").returncode == 0
