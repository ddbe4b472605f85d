"""A service and its canary on a real balancer: every verdict covers both."""

from functools import partial
from pathlib import Path
from urllib.request import urlopen

from rosterd.api.node_states import last_servers, too_few_left
from testbed.balancer import ADMIN_PORT, Balancer

HOST = "shop.example.org"


def test_blue_can_stop_while_green_serves(tmp_path: Path) -> None:
    def set_percent(percent: int) -> None:
        green = {"name": "green", "match": {"role": "green"}, "canary_of": "blue", "canary_percent": percent}
        balancer.settings["services"] = [{"name": "blue", "hosts": [HOST]}, green]
        balancer.write_settings()

    def verdicts(percent: int) -> tuple[object, ...]:
        set_percent(percent)
        balancer.until(lambda: daemon.status()["services"][1]["routing"]["canary_percent"] == percent, "the edit")
        with urlopen(f"http://{balancer.address}:{ADMIN_PORT}/metrics") as response:
            has_metric = b'rosterd_service_up{service="blue"} 1' in response.read()
        is_explained = [daemon.command("explain", each).returncode == 0 for each in ("blue", f"http://{HOST}/")]
        served = {daemon.status()["healthy"], daemon.get("/readyz?service=blue")["ready"], has_metric, *is_explained}
        return daemon.command("status", "--check").returncode, served

    with Balancer(tmp_path) as balancer:
        daemon = balancer.daemon
        set_percent(100)
        balancer.start()
        blue, green = balancer.add_web(), balancer.add_web(role="green", port_count="1")
        balancer.until(lambda: [each["serving"] for each in daemon.status()["services"]] == [1, 1], "both sides")
        assert HOST in balancer.haproxy.ask(f"get map {tmp_path}/haproxy.cfg.hosts green:CHECK")
        for guard in last_servers, too_few_left:
            refusals = partial(guard, daemon.status(), daemon.get("/v1/members"))
            assert [len(refusals(names)) for names in ([blue.name], [green.name], [blue.name, green.name])] == [0, 0, 2]

        balancer.remove(blue)
        assert balancer.answering(host=HOST) == {green.address}
        assert verdicts(100) == (0, {True})
        assert verdicts(5) == (1, {True})
        assert daemon.events("service.down") == []
        assert verdicts(0) == (2, {False})
        daemon.wait_event("service.down", service="blue", within=10)
