"""A playbook disables a server, reboots its machine, and enables the server before the agent is back."""

import csv
from collections.abc import Iterator
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from urllib.request import urlopen

import pytest
from click.testing import CliRunner

from rosterd.cli.commands import app
from testbed.balancer import ADMIN_PORT, Balancer, WebNode
from testbed.web_server import WebServer
from tests.support.adopted import LOOP, Adopted


class Module:
    """Sends what Ansible's `haproxy` module does with `wait`. Like it, this skips a server that is not listed."""

    def __init__(self, balancer: Balancer) -> None:
        self._balancer = balancer

    def status(self, name: str) -> str | None:
        rows = csv.DictReader(self._balancer.haproxy.ask("show stat").lstrip("# ").splitlines())
        return next((row["status"] for row in rows if (row["pxname"], row["svname"]) == ("nodes", name)), None)

    def disabled(self, name: str) -> None:
        self._run(name, f"get weight nodes/{name}; disable server nodes/{name}", "MAINT")

    def drain(self, name: str) -> None:
        self._run(name, f"set server nodes/{name} state drain", "DRAIN")

    def enabled(self, name: str) -> None:
        self._run(name, f"get weight nodes/{name}; enable server nodes/{name}", "UP")

    def _run(self, name: str, commands: str, status: str) -> None:
        if self.status(name) is not None:
            self._balancer.haproxy.ask(commands)
            self._balancer.until(lambda: status in self.status(name), f"{name} to be {status}")


@pytest.fixture
def servers() -> Iterator[list[WebServer]]:
    with ExitStack() as stack:
        started = [WebServer.start() for _ in range(2)]
        for server in started:
            stack.callback(server.kill)
        yield started


def shut_down(site: Adopted, node: WebNode, *, crashes: bool = False) -> None:
    """End the agent, and wait until the server is away. The web server stands for an app that is back early."""
    if crashes:
        node.agent.kill()
    else:
        site.balancer.leave(node)
        node.agent.wait()
    site.balancer.until(lambda: node.name in site.notes(), f"{node.name} to be away")
    site.balancer.wait_converged()


def only_waits(balancer: Balancer) -> bool:
    """Return whether the file is written, and the daemon has no command left that it could send now."""
    status = balancer.daemon.status()
    return bool(status["file"]["in_sync"] and status["plan"]["waits"] and not status["plan"]["commands"])


def is_alive(site: Adopted, name: str) -> bool:
    return site.balancer.daemon.member(name)["status"] == "alive"


def boot(site: Adopted, node: WebNode) -> None:
    site.join(node.server, node.name)
    site.balancer.until(lambda: is_alive(site, node.name), f"{node.name} to be back")


def admin_text(balancer: Balancer, path: str) -> str:
    with urlopen(f"http://{balancer.address}:{ADMIN_PORT}{path}", timeout=30) as response:
        return response.read().decode()


def test_rolling_reboot_fails_no_request(tmp_path, servers):
    """One machine leaves, and the other crashes. The second goes out before the agent of the first is back."""
    with Adopted(tmp_path, LOOP) as site:
        balancer, module = site.balancer, Module(site.balancer)
        site.start()
        one, two = (site.join(server, f"web{number}") for number, server in enumerate(servers, 1))
        balancer.wait_served(one, two)

        with site.flowing("nodes"):
            module.disabled("web1")
            shut_down(site, one)
            assert module.status("web1") == "MAINT"
            assert [row["name"] for row in balancer.daemon.status()["services"][0]["servers"]] == ["web2"]
            assert one.address not in admin_text(balancer, "/v1/targets")
            assert 'rosterd_servers{service="nodes",state="maint"} 0.0' in admin_text(balancer, "/metrics")
            assert "server web1 " not in site.run("render", "--static").stdout
            assert "server web1 " in site.run("render").stdout
            assert site.run("plan").returncode == 0
            module.enabled("web1")

            module.disabled("web2")
            shut_down(site, two, crashes=True)
            assert balancer.answering() == {one.address}
            assert balancer.daemon.server("web1")["kept"] == "enabled"
            assert site.run("plan").returncode == 0
            module.enabled("web2")
            for node in (one, two):
                boot(site, node)
            balancer.wait_served(one, two)
        assert site.notes() == {}
        assert [balancer.daemon.server(name)["kept"] for name in ("web1", "web2")] == ["", ""]
        assert site.reloads() == 0
        assert site.run("record", str(tmp_path / "recording")).returncode == 0
        assert CliRunner().invoke(app, ["replay", str(tmp_path / "recording")]).exit_code == 0


@pytest.mark.parametrize("mode", ["runtime", pytest.param("reload", marks=pytest.mark.release)])
def test_away_server_outlasts_reloads_and_restarts(tmp_path, servers, mode):
    with Adopted(tmp_path, LOOP, apply_mode=mode) as site:
        balancer, module = site.balancer, Module(site.balancer)
        site.start()
        one, two = (site.join(server, f"web{number}") for number, server in enumerate(servers, 1))
        balancer.wait_served(one, two)

        def disturb() -> Iterator[None]:
            site.reload()
            yield
            worker = balancer.known_worker
            balancer.kill_haproxy()
            balancer.start_haproxy()
            balancer.wait_other_worker(worker)
            balancer.wait_converged()
            yield
            balancer.restart_daemon()
            balancer.wait_ready()
            balancer.wait_converged()
            yield

        is_drain = mode == "runtime"
        (module.drain if is_drain else module.disabled)("web1")
        shut_down(site, one)
        balancer.until(lambda: module.status("web1") == "MAINT", "the drain to end")
        for _ in disturb():
            assert module.status("web1") == "MAINT"
            assert site.notes() == {"web1": "drain" if is_drain else "maint"}
        boot(site, one)
        balancer.until(lambda: module.status("web1").startswith("DRAIN" if is_drain else "MAINT"), "the state")
        assert balancer.answering() == {two.address}
        module.enabled("web1")

        module.disabled("web2")
        shut_down(site, two)
        module.enabled("web2")
        balancer.until(lambda: site.notes() == {}, "the note to end")
        balancer.until(lambda: "disabled" not in (tmp_path / "haproxy.cfg").read_text(), "the file to follow")
        for _ in disturb():
            balancer.wait_served(one, two)


def test_drained_server_finishes_its_request_before_its_maintenance(tmp_path, servers):
    with Adopted(tmp_path, LOOP.replace("200ms", "200ms on-marked-down shutdown-sessions")) as site:
        balancer, module = site.balancer, Module(site.balancer)
        site.start()
        one = site.join(servers[0], "web1")
        balancer.wait_served(one)
        with closing(HTTPConnection(balancer.address, balancer.haproxy.port, timeout=60)) as held:
            held.request("GET", "/hold")
            balancer.until(lambda: "srv=web1" in balancer.haproxy.ask("show sess"), "the request to arrive")
            module.drain("web1")
            balancer.leave(one)
            one.agent.wait()
            balancer.until(lambda: one.name in site.notes(), "web1 to be away")
            balancer.until(lambda: only_waits(balancer), "the daemon to wait for the request")
            one.server.release()
            assert held.getresponse().status == 200
        balancer.until(lambda: module.status("web1") == "MAINT", "the maintenance")
