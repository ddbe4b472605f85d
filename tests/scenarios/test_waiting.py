"""With `wait_for_server_s` or `proxy.last_server_grace_s`, requests wait for a server instead of getting 503."""

import csv
import http.client
import socket
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import pytest

from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.master import BACKENDS_SINCE, version_of
from rosterd.proxy.runtime_api.stats import SHOW_SERVER_STAT, parse_sessions
from testbed.balancer import HAPROXY_HOME, Balancer, throughout
from testbed.web_server import WebServer

SERVICE = {"name": "nodes", "wait_for_server_s": 80, "max_waiting": 4}
BRIEF = {"name": "brief", "match": {"role": "none"}, "hosts": ["brief.example"], "wait_for_server_s": 0.2}
IN_WAIT = " fe=rosterd:h1:wait "


@pytest.fixture
def balancer(tmp_path):
    with Balancer(tmp_path, {"services": [SERVICE, BRIEF]}) as made:
        made.start()
        yield made


@pytest.fixture
def clients(balancer):
    with ThreadPoolExecutor(8) as pool:
        yield lambda *methods: [pool.submit(send, balancer, method) for method in methods]
        balancer.haproxy.stop()


def send(balancer, method, host="balancer"):
    connection = http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=90)
    try:
        connection.request(method, "/", b"" if method == "POST" else None, {"Host": host})
        return connection.getresponse().status
    finally:
        connection.close()


@contextmanager
def restarted(web):
    again = WebServer.start(web.address, web.server.port)
    try:
        yield
    finally:
        again.kill()


def wait_until_waiting(balancer, number):
    def waiting():
        return parse_sessions(balancer.haproxy.ask(SHOW_SERVER_STAT))["nodes", WAIT_SERVER]

    balancer.until(lambda: waiting() == number, f"{number} requests to wait")


def test_bounded_number_of_requests_waits_across_a_reload_for_the_first_server(balancer, clients):
    requests = clients("GET", "POST", "GET", "POST")
    balancer.wait_held(4)
    assert send(balancer, "GET") == 503
    assert balancer.get("brief.example")[0] == 503
    balancer.until(lambda: balancer.daemon.status()["services"][0]["waiting"] == 4, "the status to show them")
    service = balancer.daemon.status()["services"][0]
    assert (service["serving"], service["template_servers"]) == (0, [])

    worker = balancer.known_worker
    balancer.write_settings({"proxy": {"client_timeout_s": 77}})
    balancer.wait_other_worker(worker)
    balancer.until(lambda: balancer.haproxy.ask("show sess").count(IN_WAIT) == 4, "the new worker to have them")
    balancer.add_web()
    assert [each.result() for each in requests] == [200] * 4


def test_surplus_requests_take_no_second_connection_and_a_free_place_is_used_again(balancer, clients):
    def connections():
        rows = csv.DictReader(balancer.haproxy.ask("show stat").removeprefix("# ").splitlines())
        return next(row["conn_tot"] for row in rows if row["pxname"] == "rosterd:h1:wait")

    def is_refused_directly():
        before = connections()
        assert send(balancer, "GET") == 503
        return connections() == before

    requests = clients("GET", "POST", "GET")
    with socket.create_connection((balancer.address, balancer.haproxy.port), 30) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        balancer.wait_held(4)
        balancer.until(lambda: is_refused_directly() or is_refused_directly(), "HAProxy itself to refuse a request")
    balancer.wait_held(3)
    balancer.until(lambda: balancer.running_server(WAIT_SERVER).weight, "requests to be admitted again")
    requests += clients("POST")
    balancer.wait_held(4)
    balancer.add_web()
    assert [each.result() for each in requests] == [200] * 4


def test_request_of_a_client_that_left_ends_and_is_never_delivered(balancer):
    for body in (b"", b"sent after the head"):
        with socket.create_connection((balancer.address, balancer.haproxy.port), 30) as client:
            client.sendall(b"POST /die HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body))
            wait_until_waiting(balancer, 1)
            client.sendall(body)
        balancer.until(lambda: IN_WAIT not in balancer.haproxy.ask("show sess"), "the request to end", 30)
    balancer.wait_served(balancer.add_web())
    assert balancer.get(path="/deaths")[1] == "0"


def test_requests_wait_for_the_restart_of_the_only_server_while_the_daemon_is_down(balancer, clients):
    """HAProxy has not noticed the stop yet, so the first request is sent to the server."""
    web = balancer.add_web()
    balancer.wait_served(web)
    balancer.daemon.end()
    web.server.kill()
    requests = clients("POST", "GET")
    wait_until_waiting(balancer, 2)
    with restarted(web):
        assert [each.result() for each in requests] == [200, 200]


RULES = """\
{% extends "rosterd:shipped" %}
{% block backend %}
    http-request set-path /v1%[path]
    http-request add-header X-Source %[src]
    http-request deny unless { src 127.0.0.0/8 }
    http-response add-header X-Response 1
    http-after-response add-header X-After 1
{% endblock %}
"""


@pytest.mark.parametrize("size", [0, 40_000])
def test_request_that_waited_is_like_one_that_did_not(tmp_path, size):
    def exchange():
        with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=90)) as connection:
            connection.request("POST", "/api/x", bytes(size))
            response = connection.getresponse()
            return response.status, sorted(response.getheaders()), response.read()

    service = SERVICE | {"paths": ["/api"], "strip_path": True}
    with Balancer(tmp_path, {"services": [service]}) as balancer, ThreadPoolExecutor() as pool:
        balancer.edit_template(RULES)
        balancer.start()
        waited = pool.submit(exchange)
        wait_until_waiting(balancer, 1)
        balancer.add_web()
        assert waited.result()[2].startswith(b"POST /v1/x ")
        assert waited.result() == exchange()


def test_requests_for_http2_servers_wait_in_bounded_number(tmp_path):
    def first_bytes():
        with server.accept()[0] as connection, suppress(ConnectionResetError):  # a check sends none
            return connection.recv(14)

    service = SERVICE | {"protocol": "h2", "max_waiting": 1, "check": {"type": "connect"}}
    with Balancer(tmp_path, {"services": [service]}) as balancer, ThreadPoolExecutor() as pool:
        balancer.start()
        pool.submit(send, balancer, "POST")
        balancer.wait_held(1)
        assert send(balancer, "POST") == 503
        web = balancer.add_neighbour("web", {"role": "none"})
        with socket.create_server((web.address, 0)) as server:
            server.settimeout(60)
            web.command("tags", "-set", "role=backend", "-set", f"port={server.getsockname()[1]}")
            balancer.until(lambda: first_bytes() == b"PRI * HTTP/2.0", "the request")


def test_request_waits_longer_than_a_client_may_be_silent(tmp_path):
    with Balancer(tmp_path, {"services": [SERVICE], "proxy": {"client_timeout_s": 0.2}}) as balancer:
        balancer.start()
        with ThreadPoolExecutor() as pool:
            request = pool.submit(send, balancer, "POST")
            wait_until_waiting(balancer, 1)
            throughout(lambda: not request.done(), 0.6, "the request waits")
            balancer.add_web()
        assert request.result() == 200


def test_clients_that_use_up_maxconn_leave_room_to_wait(tmp_path):
    settings = {"services": [SERVICE | {"max_waiting": 30}], "proxy": {"maxconn": 20}}
    with Balancer(tmp_path, settings) as balancer, ThreadPoolExecutor(25) as pool:
        balancer.start()
        requests = [pool.submit(send, balancer, "GET") for _ in range(25)]
        wait_until_waiting(balancer, 20)
        balancer.add_web()
        assert [each.result() for each in requests] == [200] * 25


@pytest.mark.parametrize("waits", [{"wait_for_server_s": 80}, {}], ids=["wait", "grace"])
def test_requests_wait_for_a_canary_that_has_all_traffic(tmp_path, waits):
    canary = {"name": "next", "match": {"role": "next"}, "canary_of": "nodes", "canary_percent": 100}
    settings = {"services": [{"name": "nodes", **waits}, canary], "proxy": {"last_server_grace_s": 0 if waits else 60}}
    with Balancer(tmp_path, settings) as balancer, ThreadPoolExecutor() as pool:
        balancer.start()
        first = pool.submit(send, balancer, "POST")
        web = balancer.add_web(role="next")
        assert first.result() == 200
        balancer.until(lambda: balancer.running_server(WAIT_SERVER, "next").weight, "the next outage to be awaited")
        web.server.kill()
        requests = [pool.submit(send, balancer, "POST") for _ in range(4)]
        balancer.until(lambda: balancer.haproxy.ask("show sess").count(IN_WAIT) == 4, "them to wait")
        with restarted(web):
            assert [each.result() for each in requests] == [200] * 4


def give_up_soon(balancer):
    """HAProxy counts the request of a client that leaves as a response with 400."""
    with socket.create_connection((balancer.address, balancer.haproxy.port), 0.2) as client, suppress(TimeoutError):
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        client.recv(1)


def test_last_server_has_one_grace_period_in_each_outage(tmp_path):
    with Balancer(tmp_path, {"proxy": {"last_server_grace_s": 3}}) as balancer, ThreadPoolExecutor() as pool:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        web.server.kill()
        began = time.monotonic()
        request = pool.submit(send, balancer, "GET")
        balancer.until(lambda: give_up_soon(balancer) or request.done(), "the grace period to end", 30)
        assert request.result() == 503
        assert time.monotonic() - began >= 3
        assert balancer.running_server(WAIT_SERVER).weight == 0, "further requests get 503 at once"
        with restarted(web):
            balancer.until(lambda: balancer.running_server(WAIT_SERVER).weight, "the outage to end")
        request = pool.submit(send, balancer, "POST")
        wait_until_waiting(balancer, 1)
        with restarted(web):
            assert request.result() == 200


def test_declared_site_has_its_grace_period_and_needs_no_reload_where_haproxy_adds_backends(tmp_path):
    shipped = tomllib.loads((HAPROXY_HOME / "rosterd.toml").read_text())
    settings = {
        "proxy": {"last_server_grace_s": 5, "unrouted": "not_found"},
        "services": shipped["services"],
        "declared": [{"hosts": ["*.apps.test"], "max_waiting": 2}],
    }
    with Balancer(tmp_path, settings) as balancer, ThreadPoolExecutor() as pool:
        balancer.start()
        worker, is_live = balancer.running().pid, version_of(balancer.running().version) >= BACKENDS_SINCE
        other = balancer.add_web()
        web = balancer.add_web(role="shop", hosts="shop.apps.test")
        balancer.until(lambda: balancer.answering(3, "shop.apps.test") == {web.address}, "the site")
        balancer.wait_converged()

        web.server.kill()
        requests = [pool.submit(send, balancer, "POST", "shop.apps.test") for _ in range(2)]
        balancer.wait_held(2)
        assert send(balancer, "POST", "shop.apps.test") == 503
        other.server.kill()
        requests.append(pool.submit(send, balancer, "POST"))
        wait_until_waiting(balancer, 1)
        with restarted(web), restarted(other):
            assert [each.result() for each in requests] == [200] * 3

        balancer.leave(web)
        balancer.daemon.wait_event("service.vacated", service="shop")
        assert balancer.daemon.command("forget", "shop").returncode == 0
        balancer.until(lambda: "shop" not in balancer.running().backends, "the site to be removed")
        assert (balancer.running().pid == worker) is is_live


def test_backup_server_of_a_template_takes_over_without_a_grace_period(tmp_path):
    sorry = WebServer.start()
    line = f"    server sorry {sorry.address}:{sorry.port} backup\n"
    try:
        with Balancer(tmp_path, {"proxy": {"last_server_grace_s": 60}}) as balancer:
            balancer.edit_template(f'{{% extends "rosterd:shipped" %}}{{% block backend %}}\n{line}{{% endblock %}}')
            balancer.start()
            assert balancer.answering(3) == {sorry.address}
    finally:
        sorry.kill()
