"""Paths and canaries in a real HAProxy."""

import random
import re
import socket
from collections import Counter
from pathlib import Path

import pytest

from rosterd.config.ignored_settings import ignored_settings
from rosterd.config.templates.older_templates import outdated_lines
from rosterd.config.templates.template import Part
from rosterd.proxy.config_text.host_map import host_changes, hosts_in, map_of
from rosterd.proxy.runtime_api.actions import lines_of
from rosterd.services.routes import Router as Routes
from rosterd.settings import ProxySettings, ServiceSettings, Settings
from testbed.balancer import TEMPLATE, Balancer
from testbed.haproxy_process import HAProxyProcess
from testbed.loopback import free_port
from tests.support.rendering import WHOLE_TEMPLATE, compile_template, render

# Each backend has a usable server that is never checked, and answers with what that server would get.
ECHO = """{% extends "base" %}{% block backend %}
    server idle 127.0.0.1:1 id 1 no-check
    http-request return status 200 hdr echo "%[be_name] %[pathq] %[req.fhdr(x-forwarded-prefix)]"
{% endblock %}"""


class Router:
    """HAProxy with the shipped template; later settings reach it only as changes of its map."""

    def __init__(self, directory: Path):
        self.haproxy, self.entries = HAProxyProcess(directory), None
        self.template = compile_template(ECHO, "echo", [Part("base", TEMPLATE.read_text(encoding="utf-8"), "base")])

    def apply(self, *services, trusted=(), unrouted="first_service"):
        haproxy = self.haproxy
        self.services = [ServiceSettings(**each) for each in services]
        proxy = ProxySettings(
            http_bind=f"{haproxy.address}:{haproxy.port}",
            stats_bind=f"{haproxy.address}:{free_port(haproxy.address)}",
            config_file=haproxy.config,
            runtime_socket=haproxy.runtime_socket,
            syslog_socket="",
            trusted_proxies=trusted,
            last_server_grace_s=0,  # a backend without a server responds at once
            unrouted=unrouted,
        )
        text = render(self.template, "0", proxy, self.services, ())
        if self.entries is None:
            proxy.hosts_file.write_text(map_of(text), encoding="utf-8")
            haproxy.config.write_text(text, encoding="utf-8")
            haproxy.start()
        else:
            changes = host_changes(self.entries, hosts_in(text), str(proxy.hosts_file))
            for line in (line for change in changes for line in lines_of(change)):
                assert not haproxy.ask(line).strip()
        self.entries = hosts_in(text)

    def response(self, target="/", host="a.test", header="A: b", source=""):
        with socket.create_connection((self.haproxy.address, self.haproxy.port), 10, (source, 0)) as client:
            client.sendall(f"GET {target} HTTP/1.1\r\nHost: {host}\r\n{header}\r\nConnection: close\r\n\r\n".encode())
            return client.makefile("rb").read().decode()

    def ask(self, *arguments, **options):
        """Return service, path and prefix; or the status if no service got the request."""
        response = self.response(*arguments, **options)
        echo = re.search(r"\necho: (.*)\r", response)
        return echo[1].strip() if echo else response.split()[1]

    def count(self, requests, **options):
        return Counter(self.ask(**options).split()[0] for _ in range(requests))


@pytest.fixture
def router(tmp_path):
    made = Router(tmp_path)
    yield made
    made.haproxy.stop()


def test_prefixes_match_whole_segments_and_are_stripped(router):
    api = {"name": "api", "paths": ["/api", "/a.b/c/"], "strip_path": True}
    site = {"name": "site", "hosts": ["site.test"], "paths": ["/public"]}
    router.apply(api, {"name": "web"}, {"name": "v2", "paths": ["/api/v2"]}, site)
    expected = {
        "/api": "api / /api",
        "/api/": "api / /api",
        "/api?q=/api/v2": "api /?q=/api/v2 /api",
        "/api/api/x%2fy//z/..a?b=../c": "api /api/x%2fy//z/..a?b=../c /api",
        "/a.b/c/d": "api /d /a.b/c",
        "http://a.test/api/x?y": "api /x?y /api",
        "/api/v2/x": "v2 /api/v2/x",
        "/api/v22": "api /v22 /api",
    }
    others = "/apiary /API //api /%61pi /api%2fx /x/api /?/api /api/.. /api/../x /api/%2E%2e/x /api/..%2fx /api/..;/x"
    expected |= {target: f"web {target}" for target in [*others.split(), "/api/a\\..\\x"]}
    assert {target: router.ask(target) for target in expected} == expected
    assert router.ask("/api/x", header="X-Forwarded-Prefix: /forged") == "api /x /api"
    for host in "site.test/public", "site.test:PATH/public/:80":
        assert router.ask("/private", host) in {"web /private", "400"}


def test_prefix_of_a_trusted_proxy_is_extended_and_other_paths_get_404(router):
    router.apply({"name": "api", "paths": ["/api"], "strip_path": True}, trusted=["127.0.0.0/8"])
    assert router.ask("/api/x", header="X-Forwarded-Prefix: /outer/") == "api /x /outer/api"
    assert router.ask("/apiary") == "404"


@pytest.mark.parametrize(("unrouted", "expected"), [("not_found", "404"), ("first_service", "admin /")])
def test_request_without_a_route(router, unrouted, expected):
    router.apply({"name": "admin", "hosts": ["admin.test"]}, {"name": "shop", "hosts": ["a.test"]}, unrouted=unrouted)
    assert [router.ask(host=host) for host in ("other.test", router.haproxy.address, "")] == [expected] * 3
    assert (router.ask(host="admin.test"), router.ask()) == ("admin /", "shop /")
    assert bool(Routes(router.services, unrouted).matching("other.test", "/")) is (expected != "404")


def test_rule_on_the_service_sees_requests_of_the_default_service(router):
    rule = "{% block frontend %}\n    http-request deny if { var(txn.service) -m str web }\n{% endblock %}"
    router.template = compile_template(ECHO + rule, "echo", router.template.parts)
    router.apply({"name": "shop", "hosts": ["a.test"]}, {"name": "web"})
    assert (router.ask(), router.ask(host="other.test")) == ("shop /", "403")


@pytest.mark.parametrize(
    "rule",
    [
        "http-request deny if { path_beg /admin } !{ var(txn.service) -m found }",
        "acl routed 'var(txn.service)'  -m found\n    http-request deny if { path_beg /admin } !routed",
    ],
)
def test_template_of_0_2_still_knows_the_default_service_by_the_unset_variable(router, rule):
    def with_rules(*rules):
        lines = "".join(f"    {each}\n" for each in rules)
        return compile_template(f"{ECHO}{{% block frontend %}}\n{lines}{{% endblock %}}", "echo", router.template.parts)

    def answers():
        router.apply({"name": "shop", "hosts": ["a.test"]}, {"name": "web"})
        return [router.ask(path, host=host) for host in ("a.test", "b.test") for path in ("/admin", "/new", "/")]

    of_0_3 = "http-request deny if { path /new } { var(txn.service) -m str web }"
    expected = ["shop /admin", "shop /new", "shop /", "403", "403", "web /"]
    router.template = with_rules(rule, of_0_3)
    assert answers() == expected
    assert list(outdated_lines(router.template, None)) == []
    (warning,) = outdated_lines(router.template, "web")
    router.template = with_rules(warning.split("`")[1], *rule.split("\n")[1:], of_0_3)
    assert answers() == expected
    assert list(outdated_lines(router.template, "web")) == []


def test_haproxy_agrees_with_the_explanation_while_routes_change(router):
    hosts = ["a.test", "b.a.test", "*.test", "*.a.test", "*.c.b.a.test"]
    paths = ["/", "/a", "/a/b", "/ab", "/a/b/c"]
    names = ["a.test", "B.a.test.", "c.b.a.test", "d.c.b.a.test", "x.test", "a.tester", "test"]
    targets = ["/", "/a", "/a/", "/ab", "/abc", "/a/b", "/a/bc", "/a/b/c/d", "/a/../b"]
    routes = [(host, path) for host in ["", *hosts] for path in paths if (host, path) != ("", "/")]
    chance, winners = random.Random(1), Counter()  # noqa: S311
    for _ in range(25):
        services = [
            {"name": f"s{number}", "hosts": [host] if host else [], "paths": [path]}
            for number, (host, path) in enumerate(chance.sample(routes, 6))
        ]
        router.apply({"name": "web"}, *services)
        for host, target in ((host, target) for host in names for target in chance.sample(targets, 5)):
            route, name = Routes(router.services, None).matching(host, target)[0]
            service = next(each for each in router.services if each.name == name)
            assert router.ask(target, f"{host}:80") == f"{service.name} {target}", (host, services)
            winners[route] += 1
    assert len(winners) > 20


def test_canary_gets_its_share_of_each_route_while_it_has_a_server(router):
    def set_percent(percent):
        shop = {"name": "shop", "paths": ["/", "/shop"], "strip_path": True}
        router.apply({"name": "new", "canary_of": "shop", "canary_percent": percent}, shop, other)

    other = {"name": "other", "hosts": ["other.test"]}
    set_percent(20)
    assert 130 < router.count(1000)["new"] < 270  # 5.5 standard deviations
    set_percent(0)
    assert router.count(200) == {"shop": 200}
    set_percent(100)
    assert router.count(200) == {"new": 200}
    assert (router.ask("/shop/x"), router.ask(host="other.test")) == ("new /x /shop", "other /")
    for change in "state drain", "state maint", "weight 0":
        router.haproxy.ask(f"set server new/idle state ready; set server new/idle {change}")
        assert router.count(5) == {"shop": 5}


@pytest.mark.parametrize(("percent", "expected"), [(0.01, "new"), (0, "shop")])
def test_released_canary_stands_in_for_a_service_without_a_server(router, percent, expected):
    router.apply({"name": "shop"}, {"name": "new", "canary_of": "shop", "canary_percent": percent})
    router.haproxy.ask("set server shop/idle state maint")
    assert router.count(5) == {expected: 5}


@pytest.mark.parametrize("sticky", ["cookie", "source"])
def test_client_of_a_sticky_service_stays_on_its_side_of_the_canary(router, sticky):
    def new_client(number):
        cookie = re.search(r"set-cookie: (rosterd_canary=\d+);", router.response())
        return {"header": f"Cookie: a=b; {cookie[1]}"} if sticky == "cookie" else {"source": f"127.0.0.{number}"}

    shop, canary = {"name": "shop", "sticky": sticky}, {"name": "new", "canary_of": "shop"}
    router.apply(shop, canary | {"canary_percent": 50})
    clients = [new_client(number) for number in range(1, 31)]
    sides = [tuple(router.count(5, **client)) for client in clients]
    assert set(sides) == {("shop",), ("new",)}
    assert "rosterd_canary" not in router.response(**clients[0])
    router.apply(shop, canary | {"canary_percent": 60})
    assert all(router.ask(**each) == "new /" for each, side in zip(clients, sides, strict=True) if side == ("new",))


def test_whole_template_without_the_lookups_is_warned_of():
    api = {"name": "api", "paths": ["/api"], "strip_path": True}
    settings = Settings(services=[api, {"name": "web"}, {"name": "new", "canary_of": "web", "canary_percent": 1}])
    assert list(ignored_settings(compile_template(TEMPLATE.read_text(encoding="utf-8"), "t"), settings)) == []
    warnings = "".join(ignored_settings(compile_template(WHOLE_TEMPLATE, "t"), settings))
    assert all(key in warnings for key in ("services.paths", "strip_path", "canary_of", "default service"))


def test_routes_and_canary_lose_no_request_through_edits_a_join_a_drain_and_a_reload(tmp_path):
    def set_services(percent, *paths):
        balancer.settings["services"] = [
            {"name": "nodes"},
            {"name": "api", "match": {"role": "api"}, "hosts": ["balancer"], "paths": paths, "strip_path": True},
            {"name": "new", "match": {"role": "new"}, "canary_of": "nodes", "canary_percent": percent},
        ]
        balancer.settings["services"][2]["check"] = {"path": "/check", "interval_s": 0.1}
        balancer.write_settings()

    def wait_for(*webs):
        balancer.until(lambda: balancer.answering() == {web.address for web in webs}, "these servers to answer")

    def explained(url):
        return balancer.daemon.command("explain", url).stdout

    def reaches_api(path):
        _, body, headers = balancer.get(path=f"{path}/x")
        return headers.get("x-backend-ip") == api.address and body.startswith("GET /x ")

    with Balancer(tmp_path) as balancer:
        set_services(50, "/api")
        balancer.start()
        old, api = balancer.add_web(), balancer.add_web(role="api")
        balancer.wait_served(old)
        balancer.until(lambda: reaches_api("/api"), "the path")
        worker = balancer.running().pid
        with balancer.traffic():
            new = balancer.add_web(role="new")
            wait_for(old, new)
            balancer.until(lambda: "/x reaches nodes and new\n" in explained("/x"), "the explanation")
            assert "servers get /x," in explained("http://Balancer:80/api/x?y")
            routing = balancer.daemon.status()["services"][2]["routing"]
            assert (routing["canary_of"], routing["canary_percent"], routing["is_default"]) == ("nodes", 50, False)
            set_services(100, "/v1")
            wait_for(new)
            assert (reaches_api("/v1"), reaches_api("/api")) == (True, False)
            assert balancer.running().pid == worker

            balancer.write_settings({"proxy": {"client_timeout_s": 59}})
            balancer.wait_other_worker(worker)
            wait_for(new)
            assert reaches_api("/v1")

            new.server.break_checks()
            wait_for(old)
            assert balancer.daemon.command("status").returncode == 0
            new.server.mend_checks()
            wait_for(new)

            balancer.wait_joined(new)
            new.agent.set_tags(state="drain")
            wait_for(old)
