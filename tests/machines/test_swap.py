"""`rosterd init --swap` beside a HAProxy that serves: each way in which it fails, and then its success."""

import json

from tests.machines.cluster import WEB_PORT, Cluster, answers, outage, traffic, until
from tests.machines.machine import Machine

HEAD = """\
global
    stats socket /run/haproxy/admin.sock mode 660 level admin
defaults
    mode http
    timeout connect 5s
    timeout client 50s
    timeout server 50s
frontend www
    bind :8443
    bind :80
    default_backend web
backend web
"""
LOOP = "{% for server in services.web.servers %}\n    {{ server.line }} check\n{% endfor %}\n"
SETTINGS = '[[services]]\nname = "web"\nmatch = { role = "web" }\n'
TEMPLATE, OLD_FILE = "/etc/rosterd/haproxy.cfg.j2", "/etc/haproxy/haproxy.cfg"
BREAKS_THE_NEW_ONE = "[Service]\nExecStartPre=+/usr/bin/test ! -e /etc/systemd/system/haproxy.service.d/rosterd.conf\n"


def init(balancer: Machine, options: str) -> dict:
    done = balancer.run(f"rosterd init --json {options} 2>/root/errors")
    outcome = json.loads(done.output)
    assert (done.code == 0) == (outcome["error"] is None), balancer.succeed("cat /root/errors")
    return outcome


def master_of(balancer: Machine) -> str:
    """Return the pid and the command line of the running HAProxy."""
    return balancer.succeed("ps -o pid=,args= $(systemctl show --property=MainPID --value haproxy)")


def test_old_haproxy_serves_until_a_swap_succeeds(cluster: Cluster) -> None:
    web, balancer = cluster.web_node("web1"), cluster.balancer("lb1")
    old_text = f"{HEAD}    server web1 {web.address}:{WEB_PORT} check\n"
    balancer.succeed(f"cat >{OLD_FILE}; systemctl restart haproxy", old_text)
    balancer.succeed("cat >/etc/rosterd/rosterd.toml", SETTINGS)
    balancer.succeed(f"cat >{TEMPLATE}", HEAD + LOOP)
    until(lambda: answers(balancer) == {"web1"}, "the old HAProxy")
    old = master_of(balancer)

    with traffic(cluster, balancer):
        assert "web would have no server" in init(balancer, "--swap")["error"]
        assert init(balancer, "--prepare") == {
            "changed": True,
            "changes": ["agent", "daemon"],
            "serves": False,
            "error": None,
        }
        again = init(balancer, "--prepare --with-token")
        assert not again["changed"]
        web.succeed(f"rosterd-node join - --role web --port {WEB_PORT} --timeout 3", again["token"])

        balancer.succeed(f"cat >{TEMPLATE}", HEAD.replace("global\n", "global\n    uid 200\n") + LOOP)
        assert "would not start" in init(balancer, "--swap")["error"]
        balancer.succeed(f"cat >{TEMPLATE}; echo nonsense >>{OLD_FILE}", HEAD + LOOP)
        assert "could not start again" in init(balancer, "--swap")["error"]
        balancer.succeed(f"cat >{OLD_FILE}", old_text)

        balancer.succeed(f"cat >{TEMPLATE}", old_text.replace("server web1", "server old") + LOOP)
        assert "--accept unequal-weights" in init(balancer, "--swap")["error"]
        balancer.succeed(f"cat >{TEMPLATE}", HEAD + LOOP)
    assert master_of(balancer) == old

    breaking = "/etc/systemd/system/haproxy.service.d/breaks.conf"
    balancer.succeed(f"install -D -m 644 /dev/stdin {breaking}", BREAKS_THE_NEW_ONE)
    with outage(cluster, balancer, "a new HAProxy that does not start"):
        assert "does not start" in init(balancer, "--swap")["error"]
    assert OLD_FILE in master_of(balancer)

    balancer.succeed(f"rm {breaking}; cat >{TEMPLATE}", HEAD + LOOP.replace("check", "check port 1"))
    with outage(cluster, balancer, "a new HAProxy whose checks fail"):
        assert "no server of web has passed" in init(balancer, "--swap")["error"]
    assert OLD_FILE in master_of(balancer)

    balancer.succeed(f"cat >{TEMPLATE}", HEAD + LOOP)
    with outage(cluster, balancer, "the swap"):
        assert init(balancer, "--swap") == {
            "changed": True,
            "changes": ["daemon", "haproxy"],
            "serves": True,
            "error": None,
        }
    new = master_of(balancer)
    with traffic(cluster, balancer):
        assert not init(balancer, "--swap")["changed"]
        assert not init(balancer, "--prepare")["changed"]
    assert master_of(balancer) == new
    assert balancer.succeed("cat /etc/rosterd/rosterd.toml") == SETTINGS
    balancer.reboot()
    until(lambda: balancer.run("rosterd status").code == 0, "the daemon")
    assert answers(balancer) == {"web1"}
