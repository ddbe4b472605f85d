"""With `wait_for_server_s`, requests wait for a server instead of getting 503."""

import http.client
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.stats import SHOW_SERVER_STAT, parse_sessions
from tests.support.balancer import Balancer
from tests.support.web_server import WebServer

SERVICE = {"name": "nodes", "wait_for_server_s": 80, "max_waiting": 4}
BRIEF = {"name": "brief", "match": {"role": "none"}, "hosts": ["brief.example"], "wait_for_server_s": 0.2}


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


def send(balancer, method):
    connection = http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=90)
    try:
        connection.request(method, "/", b"" if method == "POST" else None)
        return connection.getresponse().status
    finally:
        connection.close()


def wait_until_waiting(balancer, number):
    def waiting():
        return parse_sessions(balancer.haproxy.ask(SHOW_SERVER_STAT))["nodes", WAIT_SERVER]

    balancer.until(lambda: waiting() == number, f"{number} requests to wait")


def test_bounded_number_of_requests_waits_across_a_reload_for_the_first_server(balancer, clients):
    requests = clients("GET", "POST", "GET", "POST")
    wait_until_waiting(balancer, 4)
    assert send(balancer, "GET") == 503
    assert balancer.get("brief.example")[0] == 503
    balancer.until(lambda: balancer.daemon.status()["services"][0]["waiting"] == 4, "the status to show them")
    service = balancer.daemon.status()["services"][0]
    assert (service["serving"], service["template_servers"]) == (0, [])

    worker = balancer.known_worker
    balancer.write_settings({"proxy": {"client_timeout_s": 77}})
    balancer.wait_other_worker(worker)
    balancer.until(
        lambda: balancer.haproxy.ask("show sess").count(" fe=nodes:wait ") == 4, "the new worker to have them"
    )
    balancer.add_web()
    assert [each.result() for each in requests] == [200] * 4


def test_request_of_a_client_that_left_ends_and_is_never_delivered(balancer):
    with socket.create_connection((balancer.address, balancer.haproxy.port), 30) as client:
        client.sendall(b"POST /die HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
        wait_until_waiting(balancer, 1)
    balancer.until(lambda: " fe=nodes:wait " not in balancer.haproxy.ask("show sess"), "the request to end", 30)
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
    again = WebServer.start(web.address, web.server.port)
    try:
        assert [each.result() for each in requests] == [200, 200]
    finally:
        again.kill()
