"""Traffic figures in the status of a running daemon, with a real HAProxy that may hang."""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from testbed.balancer import Balancer, Json
from testbed.frozen import freeze


@contextmanager
def waiting_request(balancer: Balancer, seconds: int) -> Iterator[None]:
    """Keep one request running for this long."""
    thread = threading.Thread(target=balancer.get, kwargs={"path": f"/wait/{seconds}"})
    thread.start()
    try:
        yield
    finally:
        thread.join()


@contextmanager
def stopped(pid: int) -> Iterator[None]:
    """Stop a process meanwhile."""
    freeze(pid)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def nodes(balancer: Balancer) -> Json:
    """Return the status of the service."""
    (service,) = balancer.daemon.status()["services"]
    found: Json = service
    return found


def test_status_has_the_traffic_of_servers_and_services(tmp_path: Path) -> None:
    """The figures are running requests, new requests, and the result and age of the last check."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        # After a probe, the server serves before HAProxy has a result for it.
        balancer.until(lambda: balancer.daemon.server(web.name)["check"] == "L7OK", "the result of the check")
        with waiting_request(balancer, 10), balancer.load(50.0):
            balancer.until(lambda: balancer.daemon.server(web.name)["rate_per_s"], "requests in the status")
            balancer.until(lambda: nodes(balancer)["rate_per_s"], "the service's requests in the status")
            balancer.until(lambda: balancer.daemon.server(web.name)["sessions"], "the running request")
            row = balancer.daemon.server(web.name)
            assert (row["check"], row["queue"], row["errors"]) == ("L7OK", 0, 0)
            assert 0 <= row["health_age_s"] < 30
            assert nodes(balancer)["sessions"] >= 1
            balancer.until(lambda: balancer.daemon.status()["traffic"]["age_s"] < 1.5, "new figures")
        balancer.until(lambda: balancer.daemon.server(web.name)["sessions"] == 0, "the end of the request")


def test_status_of_a_haproxy_that_hangs_lacks_only_the_traffic(tmp_path: Path) -> None:
    """The figures are null, with the reason beside them."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        web = balancer.add_web()
        balancer.wait_served(web)
        balancer.until(lambda: balancer.daemon.server(web.name)["sessions"] == 0, "the figures to be known")
        with stopped(balancer.running().pid):
            balancer.until(lambda: balancer.daemon.server(web.name)["sessions"] is None, "the figures to be unknown")
            status = balancer.daemon.status()
            assert "did not answer 'show stat" in status["traffic"]["error"]
            row = balancer.daemon.server(web.name)
            assert (row["weight"], row["check"]) == (100, None)
        balancer.until(lambda: balancer.daemon.server(web.name)["sessions"] == 0, "the figures to be back")
        balancer.wait_converged()
