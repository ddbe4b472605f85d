"""What rosterd has built over the runtime API routes as a fresh HAProxy does from the same file.

Machines join, leave, drain and fail in a seeded order. After each step, a second HAProxy starts from the balancer's
file, and both get the same requests. A reload makes any two equal, so backends that need one have their own balancer.
"""

import http.client
import random
from contextlib import ExitStack, closing, contextmanager

import pytest

from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS, parse_servers_state
from testbed.balancer import Balancer
from testbed.haproxy_process import HAProxyProcess
from testbed.web_server import WebServer

NAMES = ("m1", "m2", "m3", "m4")
STEPS = 10
COOKIES_AT_RUN_TIME = (2, 8)

HEAD = """\
global
    httpclient.ssl.verify none
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
    timeout check 5s
    option httpchk GET /check
    default-server check inter 200ms rise 1 fall 2
frontend traffic
    bind {{ proxy.http_bind }}
    use_backend %[req.hdr(host)]
"""
SORRY = "server sorry SORRY id 1 backup"

# By backend: the options of each member's server, and the lines below them.
ONE_WRITER = {"writer": ("{{ 'backup' if not loop.first }}", "")}
BACKUPS = {"backups": ("backup", SORRY)}
AT_RUN_TIME = {
    "first": ("maxconn 50", f"balance first\n{SORRY}"),
    "hash": ("", "balance uri\nhash-type consistent"),
    "allbackups": ("backup", "option allbackups\nbalance uri\nhash-type consistent"),
}
COOKIES = {
    "cookie": ("cookie {{ server.node }}", "balance first\ncookie S insert"),
    "dynamic": ("", "balance uri\nhash-type consistent\ncookie S insert dynamic\ndynamic-cookie-key k"),
}


class Machines:
    """The members of one balancer, and the state that HAProxy should show for each."""

    def __init__(self, balancer, services):
        self.balancer, self.services = balancer, services
        self.nodes, self.drained, self.failing, self.history = {}, set(), set(), []

    def possible_steps(self):
        """The last good machine is not taken out, since rosterd would keep it."""
        good = self.nodes.keys() - self.drained - self.failing
        yield from (("join", name) for name in NAMES if name not in self.nodes)
        yield from (("ready", name) for name in self.drained)
        yield from (("recover", name) for name in self.failing)
        if len(good) > 1:
            yield from ((step, name) for step in ("leave", "drain", "fail") for name in good)

    def take(self, step, name):
        self.history.append(f"{step} {name}")
        match step:
            case "join":
                self.nodes[name] = self.balancer.add_web(name=f"{name}-{len(self.history)}")
                self.balancer.wait_joined(self.nodes[name])
            case "leave":
                self.balancer.leave(self.nodes.pop(name))
            case "drain":
                self.drained.add(name)
                self.nodes[name].agent.set_tags(state="drain")
            case "ready":
                self.drained.remove(name)
                self.nodes[name].agent.set_tags("state")
            case "fail":
                self.failing.add(name)
                self.nodes[name].server.break_checks()
            case "recover":
                self.failing.remove(name)
                self.nodes[name].server.mend_checks()
        self.wait_shown(self.balancer.haproxy)
        self.balancer.wait_converged()

    def wait_shown(self, haproxy):
        wanted = {node.name: name not in self.drained | self.failing for name, node in self.nodes.items()}

        def is_shown():
            backends = parse_servers_state(haproxy.ask(SHOW_SERVERS))
            return all(
                {name: each.serves for name, each in backends.get(service, {}).items() if name != "sorry"} == wanted
                for service in self.services
            )

        self.balancer.until(is_shown, f"HAProxy to follow {self.history}")

    def routes(self, haproxy):
        """Return the server and the new cookie for each backend, and for each of some paths and cookies."""
        self.wait_shown(haproxy)
        found = {}
        with closing(http.client.HTTPConnection(haproxy.address, haproxy.port, timeout=30)) as connection:
            for service in self.services:
                for number, cookie in enumerate([""] * 20 + [node.name for node in self.nodes.values()]):
                    connection.request(
                        "GET", f"/page{number * 7919}", headers={"Host": service, "Cookie": f"S={cookie}"}
                    )
                    response = connection.getresponse()
                    response.read()
                    assert response.status == 200
                    found[service, number] = response.getheader("x-backend-ip"), response.getheader("set-cookie")
        return found

    def assert_same_routes(self):
        built = self.balancer.haproxy
        directory = self.balancer.directory / f"f{len(self.history)}"
        directory.mkdir()
        fresh = HAProxyProcess(directory)
        text = built.config.read_text().replace(str(built.runtime_socket), str(fresh.runtime_socket))
        fresh.config.write_text(text.replace(f"{built.address}:{built.port}", f"{fresh.address}:{fresh.port}"))
        try:
            fresh.start()
            assert self.routes(built) == self.routes(fresh), self.history
        finally:
            fresh.stop()

    def reloads(self):
        return [each["reasons"] for each in self.balancer.daemon.events("proxy.reloaded")]


@contextmanager
def machines_of(backends, directory):
    services = [{"name": name, "match": {"role": "backend"}} for name in backends]
    template = HEAD
    for name, (options, below) in backends.items():
        loop = f"{{% for server in services[{name!r}].servers %}}\n{{{{ server.line }}}} {options}\n{{% endfor %}}"
        template += f"backend {name}\n{loop}\n{below}\n"
    with ExitStack() as stack:
        sorry = WebServer.start()
        stack.callback(sorry.kill)
        settings = {"services": services, "reload": {"file_debounce_s": 0.05}}
        balancer = stack.enter_context(Balancer(directory, settings))
        balancer.edit_template(template.replace("SORRY", f"{sorry.address}:{sorry.port}"))
        balancer.start()
        yield Machines(balancer, list(backends))


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.release) for seed in (2, 3))])
@pytest.mark.parametrize("backends", [BACKUPS, AT_RUN_TIME, COOKIES], ids="-".join)
def test_history_routes_like_its_file(backends, seed, tmp_path):
    chance = random.Random(seed)  # noqa: S311  a seeded test
    with machines_of(backends, tmp_path) as machines:
        for name in chance.sample(NAMES, 3):
            machines.take("join", name)
        for _ in range(STEPS):
            machines.take(*chance.choice(sorted(machines.possible_steps())))
            machines.assert_same_routes()
        takes_cookies = machines.balancer.haproxy.version >= COOKIES_AT_RUN_TIME
        if backends is AT_RUN_TIME or (backends is COOKIES and takes_cookies):
            assert machines.reloads() == []
        assert len(machines.reloads()) <= sum(step.startswith("join") for step in machines.history)


def test_second_by_name_follows_the_writer_whenever_it_has_joined(tmp_path):
    with machines_of(ONE_WRITER, tmp_path) as machines:
        for name in ("m1", "m3", "m2", "m4"):
            machines.take("join", name)
        machines.take("fail", "m1")
        machines.assert_same_routes()
        assert machines.balancer.answering(host="writer") == {machines.nodes["m2"].address}
        assert len(machines.reloads()) == 1
