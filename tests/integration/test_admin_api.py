"""The answers of a running daemon match the description of its API at every stage of its life."""

import json
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from testbed.balancer import Balancer
from tools.openapi import document, strict_adapters


def check(balancer: Balancer, except_for: str = "") -> None:
    """Validate each answer against its schema."""
    for path, shape in strict_adapters().items():
        if path == except_for:
            continue
        answer = balancer.daemon.get(f"{path}?node=web" if path == "/v1/explain" else path)
        assert answer, path
        shape.validate_python([answer])


def status_of(balancer: Balancer, name: str) -> str:
    """Return the status of a member in the daemon's answer."""
    rows = balancer.daemon.get("/v1/members")["members"]
    return next((str(row["status"]) for row in rows if row["name"] == name), "")


def test_answers_match_the_schema_at_each_stage(tmp_path: Path) -> None:
    """Before HAProxy runs, without members, with serving, draining and crashed nodes, and without the agent."""
    with Balancer(tmp_path) as balancer:
        balancer.agent.start()
        balancer.daemon.start()
        check(balancer)
        balancer.start_haproxy()
        check(balancer)
        stays, drained, crashes, leaves = (balancer.add_web() for _ in range(4))
        balancer.wait_served(stays, drained, crashes, leaves)
        check(balancer)
        drained.agent.set_tags(state="drain")
        crashes.crash()
        balancer.daemon.wait_event("member.failed", member=crashes.name)
        leaves.agent.interrupt()
        # A busy machine may show the member as left before any reply has shown it as leaving.
        balancer.until(lambda: status_of(balancer, leaves.name) in {"leaving", "left"}, "the member to leave")
        check(balancer)
        assert {row["status"] for row in balancer.daemon.get("/v1/members")["members"]} > {"alive", "failed"}
        balancer.agent.kill()
        balancer.daemon.wait_event("agent.lost")
        check(balancer, except_for="/v1/balancers")
        with pytest.raises(urllib.error.HTTPError, match="503") as refused:
            urllib.request.urlopen(f"http://{balancer.settings['admin']['listen']}/v1/balancers", timeout=30)
        refused.value.close()


def test_description_of_the_api_is_served_as_it_is_in_the_repository(tmp_path: Path) -> None:
    with Balancer(tmp_path) as balancer:
        balancer.agent.start()
        balancer.daemon.start()
        url = f"http://{balancer.settings['admin']['listen']}/v1/openapi.json"
        with urllib.request.urlopen(url, timeout=30) as answer:
            assert json.load(answer) == document()
