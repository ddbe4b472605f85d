"""What an operator has set on the socket, or means by `rise` and `fall`, is not undone."""

import pytest

from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.web_server import WebServer

TEMPLATE = """\
global
    max-spread-checks 10ms
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
    option httpchk GET /check
    timeout check 10s
{%% for server in services["nodes"].servers %%}
    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} weight {{
        0 if server.state.value == "drain" else server.weight }} %(options)s{{
        " disabled" if server.state.value == "maint" }}
{%% endfor %%}
%(more)s
"""


class Site(Balancer):
    def serve(self, count, options="check inter 200ms", more=""):
        self.edit_template(TEMPLATE % {"options": options, "more": more})
        self.start()
        webs = [self.add_web() for _ in range(count)]
        self.wait_served(*webs)
        return webs

    def send(self, command):
        assert not self.haproxy.ask(command).strip()

    def reload(self):
        assert self.daemon.command("reload").returncode == 0

    def settle(self):
        """Return when the daemon has looked at HAProxy, and has acted."""
        extra = self.add_web()
        self.until(lambda: extra.name in self.running_names(), "a join")
        self.remove(extra)

    def manual_state(self, web):
        return self.daemon.server(web.name)["manual_state"]

    def wait_weight(self, web, weight):
        self.until(lambda: self.running_server(web.name).weight == weight, f"the weight {weight}")


@pytest.fixture
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b"), {"policy": {"stable_addresses": True}}) as made:
        yield made


@pytest.mark.parametrize("mode", ["runtime", "reload"])
def test_weight_0_is_a_drain_until_the_next_weight(site, mode):
    site.write_settings({"proxy": {"apply_mode": mode}})
    drained, other = site.serve(2)
    site.send(f"set weight nodes/{drained.name} 0")
    site.until(lambda: site.manual_state(drained) == "drain", "the manual state")
    drained.agent.command("tags", "-set", "weight=50")
    site.until(lambda: site.daemon.server(drained.name)["weight"] == 50, "the tag")
    for _ in range(2):
        site.reload()
        assert site.answering() == {other.address}
    assert site.daemon.command("plan").returncode == 0
    site.send(f"set weight nodes/{drained.name} 100%")
    site.until(lambda: site.manual_state(drained) is None, "the drain to end")
    site.wait_served(drained, other)
    assert site.running_server(drained.name).weight == 50


def test_percentage_ends_weight_0_of_a_server_that_was_added_without_a_weight(site):
    web, other = site.serve(2, options="")
    worker = site.running().pid
    site.send(f"set weight nodes/{web.name} 0")
    site.wait_other_worker(worker)
    site.wait_converged()
    assert site.answering() == {other.address}
    site.send(f"set weight nodes/{web.name} 100%")
    site.wait_served(web, other)
    assert len(site.daemon.events("proxy.reloaded")) == 1


def test_weight_0_ends_by_ready_and_by_a_restart_and_no_other_weight_stays(site):
    web, _ = site.serve(2)
    site.send(f"set weight nodes/{web.name} 7")
    site.wait_weight(web, 100)
    site.send(f"set weight nodes/{web.name} 0")
    site.until(lambda: site.manual_state(web) == "drain", "the manual state")
    assert site.daemon.command("ready", "--local", web.name).returncode == 0
    site.wait_weight(web, 100)
    site.send(f"set weight nodes/{web.name} 0")
    site.until(lambda: site.manual_state(web) == "drain", "the manual state")
    site.kill_haproxy()
    site.start_haproxy()
    site.until(lambda: site.manual_state(web) is None, "the drain to end")
    site.wait_served(web)


def test_drain_by_a_tag_is_not_taken_for_an_operators(site):
    web, _ = site.serve(2)
    web.agent.command("tags", "-set", "state=drain")
    site.wait_weight(web, 0)
    site.reload()
    web.agent.command("tags", "-delete", "state")
    site.wait_weight(web, 100)


def test_check_that_a_script_has_turned_off_stays_off(site):
    down, unchecked = site.serve(2)
    site.send(f"disable health nodes/{down.name}; set server nodes/{down.name} health down")
    site.send(f"disable health nodes/{unchecked.name}")
    for step in site.settle, site.reload, site.restart_daemon, site.reload, site.settle:
        step()
        servers = [site.running_server(each.name) for each in (down, unchecked)]
        assert [(each.check_off, each.up) for each in servers] == [(True, False), (True, True)]
    command = f"enable health nodes/{down.name}"
    assert command in site.daemon.command("explain", down.name).stdout
    site.send(command)
    site.wait_served(down, unchecked)
    assert site.daemon.command("reload", "--from-files").returncode == 0
    assert not site.running_server(unchecked.name).check_off


def test_one_failed_check_after_a_reload_takes_no_server_down(site):
    (web,) = site.serve(1, options="check inter 1h fastinter 1h fall 3")
    web.server.break_checks()
    site.reload()
    site.until(lambda: site.running_server(web.name).check_failure, "the failed check")
    assert site.get()[0] == 200


@pytest.mark.stored_data
@pytest.mark.parametrize("way", ["command", "reload", "no backup"])
def test_former_primary_returns_as_down_beside_a_backup(site, way):
    backup = WebServer.start(free_address())
    try:
        more = f"    server spare {backup.address}:{backup.port} backup check inter 200ms"
        if way == "reload":
            more += (
                '\n    acl members src{% for each in services["nodes"].servers %} {{ each.address }}{% endfor %} ::1'
            )
        site.write_settings({"services": [{"name": "nodes", "min_servers": 0}]})
        (primary,) = site.serve(1, options="check inter 200ms rise 9999999", more=more)
        site.leave(primary)
        site.wait_removed(primary)
        site.restart_daemon()
        if way == "no backup":
            backup.kill()
            site.daemon.wait_event("problem.raised", kind="down")
        returned = site.add_web_agent(primary.server, name="returned")
        if way != "no backup":
            site.until(lambda: (each := site.running_server("returned")) and each.checked and each.rising, "its check")
            site.wait_converged()
            assert site.answering() == {backup.address}
            command = "set server nodes/returned health up"
            site.until(lambda: command in site.daemon.command("status").stdout, "the advice")
            site.send(command)
        site.wait_served(returned)
    finally:
        backup.kill()
