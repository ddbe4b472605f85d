"""Servers whose own agent sets weight and state (`agent-check`), with a real HAProxy and a real agent on TCP."""

import csv
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

import pytest

from testbed.balancer import Balancer, WebNode, throughout
from testbed.loopback import free_address, free_port
from testbed.shipped import SHIPPED_SOURCE

LEVEL_FOR_S = 10.0
AGENT_LINE = "    default-server agent-check agent-addr {} agent-port {} agent-inter 200ms\n"


class _Agent(socketserver.ThreadingTCPServer):
    """An agent that answers each connection with `answer`."""

    daemon_threads = True
    allow_reuse_address = True
    answer = b"50%\n"


class _Connection(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        assert isinstance(self.server, _Agent)
        self.request.sendall(self.server.answer)


@contextmanager
def running_agent() -> Iterator[_Agent]:
    """Run an agent at an address of its own."""
    address = free_address()
    with _Agent((address, free_port(address)), _Connection) as agent:
        thread = threading.Thread(target=agent.serve_forever, daemon=True)
        thread.start()
        yield agent
        agent.shutdown()
        thread.join()


@dataclass(frozen=True, slots=True)
class Checked:
    """A balancer with two web nodes, and the agent that reports weight and state of their servers."""

    balancer: Balancer
    web: WebNode
    other: WebNode
    agent: _Agent


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Checked]:
    """A balancer whose template gives its servers the agent."""
    with running_agent() as agent, Balancer(tmp_path_factory.mktemp("b")) as balancer:
        text = SHIPPED_SOURCE
        mark = "    default-server check inter "
        assert text.count(mark) == 1
        balancer.edit_template(text.replace(mark, AGENT_LINE.format(*agent.server_address) + mark))
        balancer.start()
        yield Checked(balancer, balancer.add_web(), balancer.add_web(), agent)


@pytest.fixture
def checked(running: Checked) -> Checked:
    """The same balancer, with both servers in use and half the weight for that of `web`."""
    running.agent.answer = b"ready up 100%\n"
    running.balancer.wait_served(running.web, running.other)
    running.agent.answer = b"50%\n"
    running.balancer.until(lambda: stat_of(running.balancer, running.web)["weight"] == "50", "half the weight")
    return running


def stat_of(balancer: Balancer, web: WebNode) -> dict[str, str]:
    """Return the server's row of HAProxy's statistics."""
    lines = balancer.haproxy.ask("show stat -1 4 -1").removeprefix("# ").splitlines()
    return next(row for row in csv.DictReader(filter(None, lines)) if row["svname"] == web.name)


def is_out_by_agent(balancer: Balancer, web: WebNode, state: str | None) -> bool:
    """True if the status has this state as set by the server's agent; None for no state."""
    return balancer.daemon.server(web.name).get("out_by_agent") == state


def commands(balancer: Balancer, mark: int) -> list[str]:
    """Return the commands that the daemon has sent since the mark."""
    return [line for event in balancer.daemon.events("servers.changed", mark) for line in event["commands"]]


def test_daemon_does_not_correct_the_weight_that_an_agent_sets(checked: Checked) -> None:
    """The agent halves the effective weight; that is no drift from the configured weight."""
    balancer, web = checked.balancer, checked.web
    mark = balancer.daemon.mark()
    throughout(lambda: stat_of(balancer, web)["weight"] == "50", LEVEL_FOR_S, "half the weight")
    assert commands(balancer, mark) == []
    assert balancer.daemon.events("proxy.drifted", mark) == []
    assert balancer.daemon.status()["reloads"] == 0


def test_state_that_the_agent_sets_is_not_manual(checked: Checked) -> None:
    """Drain and maintenance end when the agent ends them, and the status names the agent as their source."""
    balancer, web, agent = checked.balancer, checked.web, checked.agent
    mark = balancer.daemon.mark()
    for answer, state in (("drain", "drain"), ("maint", "maint"), ("0%", "drain")):
        agent.answer = f"{answer}\n".encode()
        balancer.until(partial(is_out_by_agent, balancer, web, state), f"{state} in the status")
        assert balancer.daemon.server(web.name)["manual_state"] is None
        balancer.until(lambda: web.address not in balancer.answering(), "no request to the server")
        agent.answer = b"ready 100%\n"
        balancer.until(lambda: web.address in balancer.answering(), "requests to the server")
        balancer.until(partial(is_out_by_agent, balancer, web, None), "the status without a state of the agent")
    assert commands(balancer, mark) == []


def test_server_that_its_tag_drains_gets_no_request_whatever_its_agent_reports(checked: Checked) -> None:
    """When the tag is ready again, the server follows its agent."""
    balancer, web, agent = checked.balancer, checked.web, checked.agent
    agent.answer = b"ready 100%\n"
    for state in ("drain", "maint"):
        web.agent.set_tags(role="backend", state=state)
        balancer.until(lambda: stat_of(balancer, web)["weight"] == "0", "the drain")
        throughout(lambda: stat_of(balancer, web)["weight"] == "0", 2, "no weight")
        assert web.address not in balancer.answering()
        web.agent.set_tags(role="backend", state="ready")
        balancer.until(lambda: stat_of(balancer, web)["weight"] == "100", "the weight")
    agent.answer = b"50%\n"
    balancer.until(lambda: stat_of(balancer, web)["weight"] == "50", "the weight that the agent names")
    balancer.until(lambda: web.address in balancer.answering(), "requests to the server")
    assert balancer.daemon.status()["reloads"] == 0


def test_server_with_an_agent_check_leaves_and_comes_back(checked: Checked) -> None:
    """The agent gives no weight to a server that leaves, or to a new one before its first check."""
    balancer, web, agent = checked.balancer, checked.web, checked.agent
    agent.answer = b"drain 100%\n"
    balancer.until(partial(is_out_by_agent, balancer, web, "drain"), "the agent's drain")
    web.agent.set_tags(role="elsewhere")
    balancer.wait_gone(web.name)
    agent.answer = b"ready 50%\n"
    web.agent.set_tags(role="backend")
    balancer.wait_served(web)
    balancer.until(lambda: stat_of(balancer, web)["weight"] == "50", "the weight that the agent names")
    assert balancer.daemon.server(web.name)["manual_state"] is None
    assert balancer.daemon.status()["reloads"] == 0


def test_maintenance_by_the_agent_just_before_a_leave_is_not_manual(tmp_path) -> None:
    """No poll comes between the two. As a manual state, it would keep the machine out after its return."""
    services = [{"name": "nodes", "min_servers": 0}]  # the agent takes both servers out, and the last would be kept
    settings = {"proxy": {"observe_interval_s": 600}, "policy": {"stable_addresses": True}, "services": services}
    with running_agent() as agent, Balancer(tmp_path, settings) as balancer:
        mark = "    default-server check inter "
        balancer.edit_template(SHIPPED_SOURCE.replace(mark, AGENT_LINE.format(*agent.server_address) + mark))
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web, balancer.add_web())
        balancer.until(lambda: stat_of(balancer, web)["weight"] == "50", "the agent's weight")
        balancer.wait_converged()
        agent.answer = b"maint\n"
        balancer.until(lambda: stat_of(balancer, web)["status"] == "MAINT", "the agent's maintenance")
        web.agent.leave()
        states_set = partial(balancer.daemon.events, "server.manual_state_set")
        balancer.until(lambda: states_set() or web.name not in balancer.running().backends["nodes"], "the removal")
        assert states_set() == []
