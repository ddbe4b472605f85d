"""The daemon acts on, and speaks of, what an operator's section says. `twins/test_sections.py` has joins and leaves."""

import socket
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

import pytest

from rosterd_node.shared.verdicts import QUERY
from testbed.balancer import Balancer, throughout
from testbed.loopback import free_port
from tests.support.own_file import HEAD, backend


@contextmanager
def running(folder, *lines, options="check", head=HEAD, **keys):
    with Balancer(folder, {"services": [{"name": "nodes", **keys}]}) as balancer:
        balancer.edit_template(head + backend("nodes", *lines, options=options))
        balancer.start()
        yield balancer


def why_down(balancer, web):
    balancer.until(lambda: "failed" in balancer.daemon.server(web.name).get("down_reason", ""), "a failed check")
    return balancer.daemon.server(web.name)["down_reason"]


def test_server_that_answers_its_check_with_404_is_drained_and_not_down(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        options = f"check addr 127.0.0.1 port {listener.getsockname()[1]} inter 200ms fall 1000"
        with running(tmp_path, "option httpchk", "http-check disable-on-404", options=options) as balancer:
            web = balancer.add_web()

            def row_after_check(status):
                with listener.accept()[0] as connection, suppress(OSError):
                    connection.recv(4096)
                    connection.sendall(f"HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n".encode())
                return balancer.daemon.server(web.name)

            balancer.until(lambda: row_after_check(200).get("up"), "a passed check")
            balancer.until(lambda: row_after_check(404)["out_by_check"], "the drain")
            assert balancer.daemon.wait_event("server.down")["reason"] == "drained by its check"
            balancer.until(lambda: row_after_check(404) and counts(balancer) == {"drain": 1}, "the count")
            balancer.until(lambda: row_after_check(200) and counts(balancer) == {"up": 1}, "the return")


def counts(balancer):
    return +Counter(balancer.daemon.status()["services"][0]["states"])


def test_ejected_server_gets_no_request_by_leastconn(tmp_path):
    with running(tmp_path, "balance leastconn", error_limit=0.2) as balancer:
        webs = [balancer.add_web() for _ in range(3)]
        balancer.wait_served(*webs)
        webs[0].server.fail_some()

        def is_ejected():
            balancer.answering(30)
            return balancer.daemon.status()["services"][0]["ejected"] and balancer.is_converged()

        balancer.until(is_ejected, "the ejection")
        with ThreadPoolExecutor(6) as clients:
            answers = list(clients.map(lambda _: balancer.get(path="/wait/0.05"), range(24)))
        assert Counter(headers["x-backend-ip"] for _, _, headers in answers)[webs[0].address] == 0


def test_refused_weight_reloads_once_and_the_machine_serves(tmp_path):
    """Under `.if` the algorithm is unknown, so the daemon tries a weight that HAProxy refuses."""
    with running(tmp_path, ".if 1", "balance static-rr", ".endif", slow_start_s=600) as balancer:
        first = balancer.add_web()
        balancer.until(lambda: first.address in balancer.answering(), "the machine to serve")
        balancer.until(lambda: balancer.daemon.status()["plan"]["left"], "the refusal to survive its reload")
        worker = balancer.running().pid
        throughout(lambda: balancer.running().pid == worker, 3, "one worker")
        assert balancer.answering() == {first.address}


def test_drain_does_not_end_while_use_server_sends_requests(tmp_path):
    with running(tmp_path, "use-server %[req.hdr(x-server)] if { req.hdr(x-server) -m found }") as balancer:
        web, other = balancer.add_web(), balancer.add_web()
        balancer.wait_served(web, other)
        web.agent.set_tags(state="drain")
        balancer.until(lambda: balancer.answering() == {other.address}, "the drain")

        def not_idle():
            answer = balancer.agent.command("query", "-timeout=1s", QUERY, web.name)
            return "not_idle" in answer and answer

        with closing(HTTPConnection(balancer.address, balancer.haproxy.port, timeout=20)) as connection:
            connection.request("GET", "/", headers={"x-server": web.name})
            assert connection.getresponse().getheader("x-backend-ip") == web.address
        assert "use-server" in balancer.until(not_idle, "the verdict")


def test_status_and_explain_have_the_files_values(tmp_path):
    port = free_port("127.0.0.1")
    lines = "balance leastconn", "option httpchk GET /up", "http-check expect status 204"
    with running(tmp_path, *lines, options=f"check port {port} inter 10s maxconn 7") as balancer:
        web = balancer.add_web()
        reason = why_down(balancer, web)
        service = balancer.daemon.status()["services"][0]
        assert (service["check_interval_s"], service["server_maxconn"]) == (10, 7)
        assert (service["routing"]["balance"], service["routing"]["mode"]) == ("leastconn", "http")
        assert f"GET /up on port {port}" in reason
        explained = balancer.daemon.command("explain", web.name).stdout
        assert f"port {port} with no Host header and expects 204" in " ".join(explained.split())


def test_redis_check_is_given_no_http_status(tmp_path):
    head = HEAD.replace("mode http", "mode tcp")
    with running(tmp_path, "option redis-check", options="check inter 200ms", head=head) as balancer:
        web = balancer.add_web()
        assert "Redis check" in why_down(balancer, web)
        assert balancer.daemon.status()["services"][0]["routing"]["mode"] == "tcp"
        explained = " ".join(balancer.daemon.command("explain", web.name).stdout.split())
        assert "expect" not in explained


@pytest.mark.parametrize("rule", ["", "http-check send hdr Host a.test", "http-check disable-on-404"])
def test_request_of_an_inherited_check_is_the_one_that_haproxy_sends(tmp_path, rule):
    head = HEAD.replace("mode http", "mode http\noption httpchk GET /up")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        options = f"check addr 127.0.0.1 port {listener.getsockname()[1]} inter 200ms"
        with running(tmp_path, rule, options=options, head=head) as balancer:
            web = balancer.add_web()
            listener.settimeout(60)
            with listener.accept()[0] as connection:
                sent = connection.recv(4096).decode().partition(" HTTP/")[0]
            reason = why_down(balancer, web)
            assert f" {sent} on port" in reason
