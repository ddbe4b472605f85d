"""Connections to servers that take seconds to show their behaviour: checks that get 401, pauses, a lost link."""

import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from rosterd.proxy.runtime_api.stats import parse_sessions
from testbed.balancer import Balancer
from testbed.island import Island
from testbed.loopback import free_address
from tests.support.rules import Edge, response_on, served_by

LARGE = 30_000_000
"""More bytes than the buffers of all sockets on the way hold."""


class _App(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests[self.headers["Host"]] += 1
        self.send_response(401 if self.headers["Host"] in self.server.locked else 200)
        self.end_headers()

    def do_POST(self):
        time.sleep(4)
        self.rfile.read(LARGE)
        self.do_GET()

    def log_message(self, *_):
        pass


@contextmanager
def app(*locked):
    with ThreadingHTTPServer((free_address(), 0), _App) as server:
        server.handle_error = lambda *_: None  # checks reset their connections
        server.kill = server.shutdown
        server.requests, server.locked = Counter(), set(locked)
        server.address, server.port = server.server_address
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def test_default_check_that_gets_401_only_connects_also_after_a_restart(tmp_path):
    def requests_during_checks_of_others():
        before = server.requests.copy()
        balancer.until(lambda: (server.requests - before)["chosen.test"] >= 5, "further checks")
        return set(server.requests - before)

    def wait_replaced(service):
        balancer.daemon.wait_event("service.check_unauthorized", service=service)
        balancer.until(lambda: f"{service}.test" not in requests_during_checks_of_others(), "the end of its requests")
        balancer.wait_converged()

    with app("chosen.test", "site.test") as server:
        often = {"interval_s": 0.1}
        settings = {
            "proxy": {"check_after_401": "connect", "last_server_grace_s": 5},
            "services": [
                served_by(server, name="chosen", hosts=["chosen.test"], check={"status": "401", **often}),
                served_by(server, name="later", hosts=["later.test"], check=often),
            ],
            "declared": [{"hosts": ["site.test"], "port": server.port, "check": often}],
        }
        with Balancer(tmp_path, settings) as balancer:
            balancer.start()
            balancer.add_web_agent(server, tags={"role": "site", "hosts": "site.test"})
            wait_replaced("site")
            assert requests_during_checks_of_others() == {"chosen.test", "later.test"}
            server.locked.add("later.test")
            wait_replaced("later")

            worker = balancer.known_worker
            balancer.restart_daemon()
            balancer.wait_converged()
            assert requests_during_checks_of_others() == {"chosen.test"}
            assert (balancer.known_worker, balancer.daemon.command("plan").returncode) == (worker, 0)
            assert balancer.get("site.test")[0] == balancer.get("later.test")[0] == 401

            balancer.write_settings({"proxy": {"check_after_401": "request"}})
            balancer.until(lambda: len(requests_during_checks_of_others()) == 3, "the requests of all checks")


def test_upload_outlasts_a_pause_of_the_server(tmp_path):
    """`ack_timeout_s` would cut it, which is why it has no default."""
    edge = Edge(tmp_path)
    with app() as server:
        edge.start(served_by(server, name="app"))
        try:
            with edge.connect() as client:
                edge.send(client, "/", "a.test", f"Content-Length: {LARGE}", method="POST")
                client.sendall(bytes(LARGE))
                assert response_on(client).status == 200
        finally:
            edge.haproxy.stop()


def test_requests_to_a_lost_machine_are_retried_with_ack_timeout(tmp_path):
    def ask(path):
        return balancer.get(path=path)[0]

    settings = {"services": [{"name": "nodes", "ack_timeout_s": 3}]}
    with Island() as island, Balancer(tmp_path, settings, island=island) as balancer, ThreadPoolExecutor(20) as pool:
        balancer.start()
        lost, other = (balancer.add_web(island.outside()) for _ in range(2))
        balancer.wait_served(lost, other)
        balancer.wait_converged()
        assert set(pool.map(ask, ["/wait/0.2"] * 20)) == {200}  # leaves idle connections to both
        with balancer.traffic():
            accepted = [pool.submit(ask, "/wait/2") for _ in range(10)]
            balancer.until(lambda: _sessions(balancer) >= len(accepted), "requests in progress")
            subprocess.run(["ip", "addr", "del", f"{lost.address}/24", "dev", island.cable], check=True)
            assert {each.result() for each in accepted} == {200}


def _sessions(balancer):
    return sum(parse_sessions(balancer.haproxy.ask("show stat nodes 4 -1")).values())
