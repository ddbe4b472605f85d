"""Drains in an adopted haproxy.cfg: stock agents, old `server` lines, and the file's own cookie."""

import http.client
import subprocess
from contextlib import closing
from functools import partial

from testbed.balancer import PROGRAM
from testbed.web_server import WebServer
from tests.support.ported import Site


def visit(balancer, node):
    """Send a request with a node's cookie, and return the address of the server that responds."""
    with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)) as connection:
        connection.request("GET", "/", headers={"Cookie": f"S={node.name}"})
        return connection.getresponse().getheader("x-backend-ip")


def test_only_a_checked_server_at_another_endpoint_takes_over(tmp_path):
    with Site("lab", tmp_path) as site:
        balancer, moved, old = site.balancer, WebServer.start(), WebServer.start()
        site.also(moved)
        site.also(old)
        lines = f"""
    server same {moved.address}:{moved.port} check
    server unchecked {old.address}:{old.port}
    server sorry {old.address}:{old.port} check backup
    server down {old.address}:1 check
    server old {old.address}:{old.port} check weight 0
"""
        balancer.edit_template(site.source.replace("\nlisten stats", f"{lines}\nlisten stats"))
        site.start()
        node = site.join(moved, "web1")
        balancer.wait_served(node)
        assert "no server would be left" in balancer.daemon.command("drain", "web1").stderr
        node.agent.set_tags(state="drain")
        balancer.until(
            lambda: "no other server is up" in balancer.daemon.command("drain", "--force", "--wait=1", "web1").stderr,
            "the last server to be kept",
        )

        balancer.haproxy.ask("set weight nodes/old 1")
        balancer.until(lambda: balancer.running_server("web1").weight == 0, "the drain")
        unfinished = balancer.daemon.command("drain", "--force", "--wait=1", "web1")
        assert (unfinished.returncode, "nodes/same" in unfinished.stderr) == (10, True)
        assert balancer.daemon.get("/v1/explain?node=same")["gets_traffic"]
        balancer.haproxy.ask("set weight nodes/same 0")
        assert balancer.daemon.command("drain", "--force", "--wait=30", "web1").returncode == 0
        assert balancer.running_server("web1").weight == 0

        node.agent.set_tags("state")
        assert balancer.daemon.command("ready", "--wait=30", "--watch=0", "web1").returncode == 0
        assert "no server would be left" in balancer.daemon.command("maint", "web1").stderr
        assert balancer.daemon.command("drain", "--timeout=1", "web1").returncode == 0
        assert balancer.running_server("web1").weight == 0

        recording = str(tmp_path / "decisions")
        for options in ((), ("--anonymous",)):
            assert balancer.daemon.command("record", recording, *options).returncode == 0
            replayed = subprocess.run([*PROGRAM, "replay", recording], capture_output=True, timeout=60, check=False)
            assert replayed.returncode == 0, replayed


def test_drain_is_not_finished_while_sticky_requests_arrive(tmp_path):
    with Site("lab", tmp_path) as site:
        balancer = site.balancer
        with_cookie = site.source.replace("balance roundrobin", "cookie S insert indirect nocache")
        balancer.edit_template(with_cookie.replace(" check\n", " check cookie {{ server.name }}\n"))
        site.start()
        one, two = (site.join(WebServer.start(), name) for name in ("web1", "web2"))
        balancer.wait_served(one, two)
        with site.requests(partial(visit, balancer, one)) as requests:
            one.agent.set_tags(state="drain")
            balancer.until(lambda: balancer.running_server("web1").weight == 0, "the drain")
            waited = balancer.daemon.command("drain", "--wait=2", "web1")
            assert waited.returncode != 0
            assert 'sticky = "cookie"' in waited.stderr
            assert requests.turns == [one.address]

            balancer.write_settings({"services": [{**balancer.settings["services"][0], "sticky": "cookie"}]})
            assert balancer.daemon.command("drain", "--wait=30", "web1").returncode == 0
            assert visit(balancer, one) == two.address

            one.agent.set_tags("state")
            balancer.until(lambda: visit(balancer, one) == one.address, "the server to be back")
        assert requests.failed == ()
