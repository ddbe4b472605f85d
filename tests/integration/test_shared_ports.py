"""A service's requests never reach another application, through a reused address or through an edit."""

from testbed.balancer import Balancer
from testbed.web_server import WebServer

SHOP = {"name": "shop", "match": {"role": "shop"}}
ADMIN = {"name": "admin", "match": {"role": "admin"}, "hosts": ["admin.example"]}


def test_server_is_removed_once_a_member_of_another_service_has_its_address(tmp_path):
    """Serf still reports the killed member as alive, and its health check passes again."""
    with Balancer(tmp_path, {"services": [SHOP, ADMIN]}) as balancer:
        balancer.start()
        killed, other = balancer.add_web(role="shop"), balancer.add_web(role="shop")
        balancer.wait_served(killed, other)
        killed.crash()
        server = WebServer.start(killed.address, killed.server.port)
        admin = balancer.add_web_agent(server, "admin-1", {"role": "admin"})
        balancer.until(lambda: balancer.answering(1, "admin.example"), "the admin application to answer")
        assert balancer.answering() == {other.address}
        assert balancer.daemon.wait_event("server.displaced", server=killed.name)["by"] == admin.name


def test_edit_that_would_move_the_servers_of_another_service_is_rejected(tmp_path):
    api = {"name": "api", "port": 8001, "hosts": ["api.example"]}
    with Balancer(tmp_path, {"services": [{"name": "nodes"}, api]}) as balancer:
        balancer.start()
        green = balancer.add_web(colour="green")
        balancer.wait_served(green)
        edit = {"services": [{"name": "nodes", "match": {"role": "backend", "colour": "blue"}}, api]}
        balancer.write_settings(edit)
        assert "port.api=8001" in balancer.daemon.wait_event("config.candidate_rejected")["error"]
        checked = balancer.daemon.command("check")
        assert (checked.returncode, "port.api=8001" in checked.stderr) == (3, True)
        assert balancer.running_server(green.name, "api").port == 8001

        green.agent.command("tags", "-set", "port.api=8001")
        balancer.until(lambda: "port.api" in balancer.daemon.member(green.name)["tags"], "the tag")
        balancer.write_settings(edit)
        balancer.wait_gone(green.name)
        assert balancer.running_server(green.name, "api").port == 8001


def test_tag_with_the_port_of_the_second_service_leaves_the_first_at_its_own(tmp_path):
    static, app = {"name": "static", "port": 8080}, {"name": "app", "port": 3000, "hosts": ["app.example"]}
    with Balancer(tmp_path, {"services": [static, app]}) as balancer:
        balancer.start()
        web = balancer.add_web_agent(WebServer.start(port=3000))
        files = WebServer.start(web.address, 8080)
        try:
            balancer.until(lambda: balancer.answering(1) and balancer.answering(1, "app.example"), "both to answer")
            assert [balancer.running_server(web.name, each).port for each in ("static", "app")] == [8080, 3000]
        finally:
            files.kill()
        balancer.until(lambda: not balancer.running_server(web.name, "static").up, "only the first to fail")
        assert balancer.answering(1, "app.example") == {web.address}
