"""Rules with the daemon: watched files, declared services, maintenance on two balancers, and what is reported."""

import http.client
import json
import urllib.request
from contextlib import closing

import pytest
from click.testing import CliRunner

from rosterd.cli.commands import app
from testbed.balancer import Balancer, replace
from testbed.receivers import webhook
from tests.support.rendering import WHOLE_TEMPLATE
from tests.support.rules import BCRYPT, SHA_512, credentials

OWN_ROUTING = """\
defaults
    mode http
    timeout connect 2s
    timeout client 30s
    timeout server 30s
frontend www
    bind {{ proxy.http_bind }}
    use_backend ROUTING
backend nodes
{% for server in services["nodes"].servers %}
    {{ server.line }} check inter 200ms
{% endfor %}
"""


def status_of(balancer, user="", host="balancer"):
    connection = http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)
    headers = dict([credentials(user).split(": ")] if user else [], Host=host)
    try:
        connection.request("GET", "/", headers=headers)
        return connection.getresponse().status
    finally:
        connection.close()


def wait_status(balancer, status, *request):
    balancer.until(lambda: status_of(balancer, *request) == status, f"status {status} for {request}")


def configured(directory, **settings):
    directory.mkdir(exist_ok=True)
    balancer = Balancer(directory)
    balancer.settings |= settings
    balancer.settings["proxy"]["last_server_grace_s"] = 0.5
    balancer.write_settings()
    return balancer


def test_password_file_is_followed_and_never_opens_the_service(tmp_path):
    users, host = tmp_path / "secrets" / "users", "shop.apps.test"
    users.parent.mkdir()
    users.write_text(f"ada:{BCRYPT}\n")
    keys = {"basic_auth_file": str(users), "request_headers": {"Token": "t0ken"}}
    declared = [{"hosts": ["*.apps.test"], **keys}]
    with configured(tmp_path, services=[{"name": "nodes", **keys}], declared=declared) as balancer:
        daemon = balancer.daemon
        balancer.start()
        balancer.add_web()
        balancer.add_web(role="shop", hosts=host, basic_auth_file="")
        while (status := status_of(balancer, "", host)) != 401:
            assert status == 404
        for each in "balancer", host:
            wait_status(balancer, 200, "ada", each)
        with urllib.request.urlopen(f"http://{balancer.address}:{daemon.admin[1]}/metrics") as metrics:
            assert b'rosterd_requests_refused_total{rule="basic_auth",service="shop"} 1.0' in metrics.read()

        replace(users, f"bob:{SHA_512}\n")
        wait_status(balancer, 200, "bob", host)
        assert (status_of(balancer, "ada"), status_of(balancer, "bob")) == (401, 200)

        replace(users, "ada:$apr1$abcdefgh$0123456789012345678901\n")
        assert "rosterd passwd" in daemon.wait_event("config.candidate_rejected")["error"]
        assert daemon.command("check").returncode != 0
        assert (status_of(balancer), status_of(balancer, "bob")) == (401, 200)

        users.unlink()
        balancer.restart_daemon()
        wait_status(balancer, 401, "bob")
        assert (status_of(balancer), status_of(balancer, "", host)) == (401, 401)
        replace(users, f"ada:{BCRYPT}\n")
        wait_status(balancer, 200, "ada")

        mark = daemon.mark()
        balancer.edit_template(WHOLE_TEMPLATE)
        assert "basic_auth_file" in daemon.wait_event("config.candidate_rejected", mark)["error"]
        status = json.dumps(daemon.status())
        balancer.restart_daemon()
        balancer.wait_ready()
        assert (status_of(balancer), status_of(balancer, "ada")) == (401, 200)

        daemon.end()
        recording = daemon.command("record", "-").stdout
        assert "userlist" in daemon.log
        assert [part for part in (BCRYPT[-20:], SHA_512[-20:]) if part in daemon.log + status + recording] == []
        assert "t0ken" not in recording


def test_service_that_moves_under_a_block_with_rules_is_closed_until_the_reload_brings_them(tmp_path):
    def is_refused():
        status = status_of(balancer, "", "shop.inner.test")
        assert status in {403, 404, 503}
        return status == 403

    blocks = [{"hosts": ["*.open.test"]}, {"hosts": ["*.inner.test"], "allow": ["10.0.0.0/8"]}]
    with configured(tmp_path, declared=blocks, services=[], reload={"debounce_s": 1}) as balancer:
        balancer.start()
        web = balancer.add_web(role="shop", hosts="shop.open.test")
        wait_status(balancer, 200, "", "shop.open.test")
        web.agent.set_tags(hosts="shop.inner.test")
        balancer.until(is_refused, "the rules")


@pytest.fixture
def pair(tmp_path):
    services = [{"name": "nodes", "allow": ["127.0.0.0/8"]}, {"name": "other", "hosts": ["other.test"]}]
    keys = {"services": services, "reload": {"file_debounce_s": 300, "file_max_delay_s": 300}}
    with configured(tmp_path / "1", **keys) as one, configured(tmp_path / "2", **keys) as two:
        one.start()
        two.start()
        yield one, two


def test_maintenance_reaches_every_balancer_without_a_reload_and_lasts(pair):
    one, two = pair
    one.add_web()
    wait_status(one, 200)
    wait_status(one, 200, "", "other.test")
    worker = one.running().pid
    assert one.daemon.command("maint", "--service", "nodes").returncode == 0
    status, _, headers = one.get()
    assert (status, headers["retry-after"], status_of(one, "", "other.test")) == (503, "60", 200)
    assert one.running().pid == worker
    assert [each["maintenance"] for each in one.daemon.status()["services"]] == [True, False]
    assert "rosterd ready --service nodes" in one.daemon.command("explain", "/").stdout
    one.until(lambda: one.daemon.command("plan").returncode == 0, "the file to have the map's new entries")

    one.write_settings({"proxy": {"client_timeout_s": 59}})
    one.wait_other_worker(worker)
    one.restart_daemon()
    one.wait_ready()
    one.wait_converged()
    assert status_of(one) == 503

    two.agent.command("join", one.agent.gossip)
    wait_status(two, 200, "", "other.test")
    two.until(lambda: two.get()[2].get("retry-after") == "60", "the new balancer to catch up")
    ended = two.daemon.command("ready", "--service", "nodes", "--timeout", "30", "--json")
    assert [each["problem"] for each in json.loads(ended.stdout)["balancers"]] == ["", ""]
    assert (status_of(one), status_of(two)) == (200, 200)

    two.daemon.end()
    partly = one.daemon.command("maint", "--service", "nodes", "--timeout", "1")
    assert (partly.returncode, two.agent.name in partly.stderr, status_of(two)) == (10, True, 200)
    two.daemon.start()
    wait_status(two, 503)
    assert one.daemon.command("maint", "--service", "nosuch").returncode == 10
    assert one.daemon.command("maint", "--service", "nodes", "web1").returncode == 2


@pytest.mark.parametrize("routing", ["nodes", "%[req.hdr(host),map({{ proxy.hosts_file }},nodes)]"], ids=["own", "map"])
def test_maintenance_that_the_template_ignores_is_not_reported_and_silences_nothing(tmp_path, routing):
    with webhook() as hook, configured(tmp_path, notify={"urls": [hook.url], "after_s": 1}) as balancer:
        balancer.edit_template(OWN_ROUTING.replace("ROUTING", routing))
        balancer.start()
        web = balancer.add_web()
        wait_status(balancer, 200)
        assert balancer.daemon.command("maint", "--service", "nodes", "--timeout", "1").returncode == 10
        balancer.daemon.wait_event("service.maintenance_switched")
        assert status_of(balancer) == 200
        assert [each["maintenance"] for each in balancer.daemon.status()["services"]] == [False]

        earlier = len(hook.messages)
        web.server.kill()
        balancer.until(lambda: any("CRITICAL" in each for each in hook.messages[earlier:]), "the alert", 60)


def test_login_at_a_declared_auth_server_fails_no_request_in_a_reload_or_a_restart(tmp_path):
    """The auth server is a web server, which allows everything and names its address in X-Backend-Ip."""
    host = "shop.apps.test"
    sso = {"forward_auth": {"service": "auth", "path": "/verify", "headers": ["X-Backend-Ip"]}}
    declared = [{"hosts": ["*.apps.test"], "rules": ["sso"]}, {"hosts": ["auth.test"]}]
    with configured(tmp_path, rules={"sso": sso}, services=[], declared=declared) as balancer:
        daemon = balancer.daemon
        balancer.start()
        balancer.add_web(role="shop", hosts=host)
        wait_status(balancer, 503, "", host)
        assert "no member declares the service auth" in " ".join(
            daemon.command("explain", f"http://{host}/").stdout.split()
        )
        status = daemon.command("status")
        assert (status.returncode, "forward_auth.service" in status.stdout) == (1, True)
        balancer.add_web(role="auth", hosts="auth.test")
        wait_status(balancer, 200, "", host)
        assert "forward_auth.service" not in daemon.command("status").stdout

        def has_new_rule():
            with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)) as connection:
                connection.request("GET", "/", headers={"Host": host})
                response = connection.getresponse()
                assert (response.status, b"x-backend-ip: " in response.read()) == (200, True)
                return "X-Edited" in response.headers

        balancer.write_settings({"rules": {"sso": {**sso, "response_headers": {"X-Edited": "1"}}}})
        balancer.until(has_new_rule, "the edit of the set applies")
        balancer.restart_daemon()
        assert has_new_rule()

        recording = str(tmp_path / "recording")
        assert daemon.command("record", recording).returncode == 0
        assert CliRunner().invoke(app, ["replay", recording]).exit_code == 0
