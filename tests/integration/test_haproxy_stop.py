"""A graceful stop of HAProxy beside a running daemon: HAProxy finishes its requests, and is not reloaded."""

import http.client
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from testbed.balancer import Balancer

STOPPING_S = 6
"""Longer than the time after which the daemon reloads a HAProxy without its socket."""


def test_graceful_stop_of_haproxy_causes_no_reload(tmp_path: Path) -> None:
    """The last request is answered, then HAProxy ends; a new HAProxy serves the configuration of the file."""
    with Balancer(tmp_path, {"proxy": {"hard_stop_after_s": 120}}) as balancer, ThreadPoolExecutor(1) as pool:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        mark = balancer.daemon.mark()
        answer = pool.submit(status_of, balancer, "/hold")
        balancer.until(lambda: balancer.daemon.server(web.name)["sessions"] == 1, "the request to be at its server")

        os.kill(balancer.haproxy.pid, signal.SIGUSR1)
        balancer.until(
            lambda: "is being stopped" in str(balancer.daemon.status()["haproxy"]["error"]), "the stop to show"
        )
        time.sleep(STOPPING_S)
        web.server.release()
        assert answer.result() == 200
        balancer.until(balancer.haproxy.has_ended, "HAProxy to end")
        assert balancer.daemon.events("proxy.reloaded", mark) == []
        assert balancer.daemon.events("reload.failed", mark) == []

        balancer.start_haproxy()
        balancer.wait_ready()
        balancer.wait_served(web)


def status_of(balancer: Balancer, path: str) -> int:
    """Send a request through HAProxy and return the status of the answer."""
    connection = http.client.HTTPConnection(balancer.haproxy.address, balancer.haproxy.port, timeout=120)
    with closing(connection):
        connection.request("GET", path, headers={"Connection": "close"})
        with connection.getresponse() as response:
            return response.status
