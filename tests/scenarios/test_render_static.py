"""A plain HAProxy serves the output of `rosterd render --static` as the balancer has served the template."""

import json

from testbed.balancer import Balancer

FILE = """\
global
    stats socket {{ proxy.runtime_socket }} mode 660 level admin expose-fd listeners
defaults
    mode http
    timeout connect 2s
    timeout client 30s
    timeout server 30s
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
backend nodes
    balance roundrobin
    cookie S insert
    server old localhost:1 weight 100 init-addr "${ROSTERD_INIT_ADDR-last,libc,none}"  # no check
{% for server in services["nodes"].servers %}
    {{ server.line }} check inter 200ms cookie {{ server.node }}
{% endfor %}
"""
NO_MEMBERS = json.dumps({"members": []})


def test_plain_haproxy_has_the_same_servers_states_and_cookies(tmp_path):
    with Balancer(tmp_path) as balancer:
        balancer.edit_template(FILE)
        balancer.start()
        balancer.haproxy.ask("disable server nodes/old")
        serving, manual = balancer.add_web(name="web1-a", node="s1", weight="70"), balancer.add_web(name="web2")
        balancer.wait_served(serving, manual)
        tagged = balancer.add_web(name="web3", port_count="2")
        ports = [f"web3:{tagged.server.port + offset}" for offset in range(2)]
        balancer.until(lambda: balancer.daemon.server(ports[0]).get("up"), "the range")
        tagged.agent.set_tags(state="drain")
        balancer.until(lambda: balancer.daemon.server(ports[0]).get("state") == "drain", "the drain")
        balancer.wait_converged()
        balancer.haproxy.ask("set server nodes/web2 state drain")
        before = balancer.running().backends["nodes"]

        printed = balancer.daemon.command("render", "--static")
        assert printed.returncode == 0, printed.stderr
        assert {name for name in before if f"nodes/{name} " in printed.stderr} == {"old", "web2", *ports}
        assert "rosterd" not in printed.stdout.replace(str(tmp_path), "").lower()

        balancer.daemon.end()
        refused = balancer.daemon.command("render", "--static")
        assert (refused.returncode, refused.stdout, "--members" in refused.stderr) == (7, "", True)

        balancer.haproxy.stop()
        balancer.haproxy.config.write_text(printed.stdout)
        balancer.haproxy.start()
        after = balancer.running().backends["nodes"]
        assert after.keys() == before.keys()
        assert (after["web1-a"].id, after["web1-a"].weight) == (before["web1-a"].id, 70)
        for _ in range(8):
            status, _, headers = balancer.get()
            assert (status, headers["set-cookie"]) == (200, "S=s1; path=/")


def test_shipped_template_is_refused(tmp_path):
    refused = Balancer(tmp_path).daemon.command("render", "--static", "--members", "-", stdin=NO_MEMBERS)
    assert (refused.returncode, refused.stdout, "map" in refused.stderr) == (4, "", True)


def test_empty_service_and_files_that_no_line_names_are_named(tmp_path):
    (tmp_path / "sites").write_text("/etc/rosterd/listed.pem example.org\n")
    (tmp_path / "link").symlink_to("/etc/rosterd/linked.lst")
    balancer = Balancer(tmp_path)
    balancer.daemon.environ = {"LISTS": "/etc/rosterd"}
    balancer.edit_template(
        f"global\n    crt-base /etc/rosterd/tls\n{FILE}"
        f"frontend tls\n    bind :8443 ssl crt based.pem crt-list {tmp_path}/sites\n"
        f'    acl a src -f {tmp_path}/link -f "$LISTS/a.lst"\n'
    )
    printed = balancer.daemon.command("render", "--static", "--members", "-", stdin=NO_MEMBERS)
    for named in "tls/based.pem", "by /etc/haproxy/listed.pem", "linked.lst", "write /etc/haproxy/a.lst", "no member":
        assert named in printed.stderr
