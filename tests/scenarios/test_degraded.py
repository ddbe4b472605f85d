"""A version that passes its health check and fails requests is reported, although nobody was watching."""

import urllib.request
from pathlib import Path

from testbed.balancer import Balancer

SERVICES = [{"name": "nodes"}, {"name": "by-design", "hosts": ["other.example"], "degraded_ratio": 0}]


def test_service_is_degraded_while_its_requests_fail(tmp_path: Path) -> None:
    with Balancer(tmp_path, {"services": SERVICES}) as balancer:
        balancer.start()
        daemon, web = balancer.daemon, balancer.add_web()
        balancer.wait_served(web)
        balancer.until(lambda: daemon.command("status", "--check").returncode == 0, "both services")

        def gauges() -> set[str]:
            with urllib.request.urlopen(f"http://{balancer.settings['admin']['listen']}/metrics", timeout=30) as answer:
                return {line for line in answer.read().decode().splitlines() if line.startswith("rosterd_service_deg")}

        def is_logged(event: str) -> bool:
            """Each service gets a multiple of three requests, so that a third of them fails in both."""
            for host in ("balancer", "other.example"):
                for _ in range(3):
                    balancer.get(host)
            return bool(daemon.events(event))

        web.server.fail_some()
        balancer.until(lambda: is_logged("service.degraded"), "the verdict")
        check = daemon.command("status", "--check")
        assert check.returncode == 1
        assert check.stdout.startswith("WARNING: service nodes is degraded: ")
        assert "service nodes is degraded" in daemon.command("top").stdout
        assert daemon.command("status").returncode == 0
        assert daemon.get("/readyz?service=nodes")["ready"]
        assert gauges() == {
            'rosterd_service_degraded{service="nodes"} 1.0',
            'rosterd_service_degraded{service="by-design"} 0.0',
        }

        web.server.fail_none()
        balancer.until(lambda: is_logged("service.recovered"), "the recovery")
        assert daemon.command("status", "--check").returncode == 0
        assert [each["service"] for each in daemon.events("service.degraded")] == ["nodes"]
