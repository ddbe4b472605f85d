"""Servers with the health and state of servers of another backend (`track`), with a real HAProxy."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.balancer import Balancer, WebNode, replace
from testbed.shipped import SHIPPED_SOURCE

AGAIN = {"name": "again", "hosts": ["again.example"], "match": {"role": "backend"}}
SERVER_LINE = " id {{ server.id }} weight"
TRACKING_LINE = " id {{ server.id }}{% if service.name == 'again' %} track nodes/{{ server.name }}{% endif %} weight"
CHECKS = re.compile(r"(?m)^(    default-server (?:check|rise) .*)$")
"""A server that tracks another one may have no check of its own."""


@pytest.fixture
def balancer(tmp_path: Path) -> Iterator[Balancer]:
    """A balancer of two services with the same members; each server of the second one tracks that of the first."""
    with Balancer(tmp_path, {"services": [{"name": "nodes"}, AGAIN]}) as balancer:
        text = SHIPPED_SOURCE
        assert text.count(SERVER_LINE) == 1
        text = CHECKS.sub(
            r"{% if service.name == 'nodes' %}\n\1\n{% endif %}", text.replace(SERVER_LINE, TRACKING_LINE)
        )
        replace(balancer.template, text)
        balancer.start()
        yield balancer


def wait_both(balancer: Balancer, *webs: WebNode) -> None:
    """Wait until these web nodes serve in both services."""
    balancer.wait_served(*webs)
    wanted = {web.address for web in webs}
    balancer.until(lambda: balancer.answering(host="again.example") == wanted, "answers in the other service")
    balancer.wait_converged()


@pytest.mark.parametrize("state", ["maint", "drain"])
def test_state_of_a_tracked_server_is_no_manual_state_of_the_tracking_server(balancer: Balancer, state: str) -> None:
    """Otherwise the state would stay on the tracking server, over a reload, when the tracked one is ready again."""
    web, other = balancer.add_web(), balancer.add_web()
    wait_both(balancer, web, other)
    mark = balancer.daemon.mark()
    balancer.haproxy.ask(f"set server nodes/{web.name} state {state}")
    assert balancer.daemon.wait_event("server.manual_state_set", mark)["service"] == "nodes"

    def is_shown() -> bool:
        row = balancer.daemon.server(web.name, "again")
        return row.get("out_by_tracked") == state and row["state"] == "ready" and not row["manual_state"]

    balancer.until(is_shown, "the tracked server's state in the status")
    # A new member is a reload here: HAProxy lets no server track one that was added at run time.
    third = balancer.add_web()
    wait_both(balancer, other, third)
    balancer.until(is_shown, "the same state after the reload")
    balancer.haproxy.ask(f"set server nodes/{web.name} state ready")
    wait_both(balancer, web, other, third)
    taken_out = balancer.daemon.events("server.manual_state_set", mark)
    assert {event["service"] for event in taken_out} == {"nodes"}


def test_member_with_a_tracking_server_leaves_and_returns_without_a_failed_request(balancer: Balancer) -> None:
    """Each change is a reload, and none counts as a manual state."""
    web, other = balancer.add_web(), balancer.add_web()
    wait_both(balancer, web, other)
    mark = balancer.daemon.mark()
    with balancer.traffic():
        web.agent.set_tags(role="elsewhere")
        balancer.wait_gone(web.name)
        wait_both(balancer, other)
        web.agent.set_tags(role="backend")
        wait_both(balancer, web, other)
    assert balancer.daemon.events("server.manual_state_set", mark) == []
    assert balancer.daemon.events("runtime.command_rejected", mark, command="AddServer") == []


def test_new_member_after_a_crash_of_the_last_one_serves_in_both_services(balancer: Balancer) -> None:
    """The last server is held until another one answers. Both services must release it together."""
    balancer.settings["policy"]["hold_s"] = 0.5
    balancer.write_settings()
    last = balancer.add_web()
    wait_both(balancer, last)
    mark = balancer.daemon.mark()
    last.crash()
    balancer.daemon.wait_event("server.kept", mark, why="overdue")
    newcomer = balancer.add_web()
    wait_both(balancer, newcomer)
    balancer.wait_gone(last.name)
    assert balancer.daemon.events("reload.failed", mark) == []


def test_range_in_the_tracked_service_is_named_as_the_cause(balancer: Balancer) -> None:
    """A member that the tracked service lacks altogether is barred for another reason."""
    web = balancer.add_web(name="web1", tier="one")
    wait_both(balancer, web)
    port = web.server.port
    web.agent.set_tags(**{"port.nodes": str(port), "port_count.nodes": "2", "port.again": str(port)})

    def barred(server: str) -> str:
        rows = balancer.daemon.status()["barred"]
        return next((row["reason"] for row in rows if row["server"] == server), "")

    balancer.until(lambda: f"web1:{port}-{port + 1}" in barred("web1"), "the range in the status")
    for subject in ("web1", "again"):
        explained = balancer.daemon.command("explain", subject).stdout
        assert "range" in explained
        assert "make the node serve" not in explained

    web.agent.set_tags(**{"port_count.again": "2"})  # as the remedy says
    wait_both(balancer, web)

    balancer.write_settings({"services": [{"name": "nodes", "match": {"tier": "one"}}, AGAIN]})
    balancer.daemon.wait_event("config.candidate_loaded")
    balancer.add_web(name="web2")
    assert "range" not in balancer.until(lambda: barred("web2"), "the other member to be barred")
