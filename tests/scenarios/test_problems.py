"""The daemon logs its problems while nobody asks, and every response has all of them."""

import urllib.request
from pathlib import Path

from testbed.balancer import Balancer


def test_second_primary_is_a_problem_until_it_fails_its_check(tmp_path: Path) -> None:
    with Balancer(tmp_path, {"services": [{"name": "nodes", "expected_up": 1}]}) as balancer:
        balancer.start()
        daemon = balancer.daemon
        assert "serf join" in daemon.command("status").stdout
        _, second = balancer.add_web(), balancer.add_web()
        daemon.wait_event("problem.raised", kind="too many up", subject="nodes", severity="critical")
        assert daemon.command("status", "--check").returncode == 2
        with urllib.request.urlopen(f"http://{balancer.settings['admin']['listen']}/metrics", timeout=30) as answer:
            assert 'rosterd_problems{kind="too many up",severity="critical"} 1.0' in answer.read().decode()

        second.server.kill()
        daemon.wait_event("problem.cleared", kind="too many up", subject="nodes")
        assert daemon.command("status", "--check").returncode == 0

        balancer.write_settings({"services": [{"name": "nodes"}]})
        raised = daemon.wait_event("problem.raised", kind="down", subject="nodes")
        assert second.name in raised["text"]
        for query in ("", "?state=up&limit=1"):
            status = daemon.get(f"/v1/status{query}")
            failing = [each["remedy"] for each in status["problems"] if each["severity"] != "ok"]
            assert (status["severity"], failing) == ("warning", [raised["remedy"]])
