"""What the health check asks, what passes, and how a failure is reported."""

import re
from urllib.request import urlopen

import pytest

from testbed.balancer import ADMIN_PORT, Balancer
from testbed.frozen import freeze
from testbed.web_server import WebServer


@pytest.fixture(scope="module")
def balancer(tmp_path_factory):
    with Balancer(tmp_path_factory.mktemp("checks")) as made:
        made.start()
        yield made


@pytest.fixture
def web(balancer):
    node = balancer.add_web()
    yield node
    balancer.remove(node)


def configure(balancer, **service):
    """The change must be one that needs a reload on every version."""
    worker = balancer.known_worker
    balancer.write_settings({"services": [{"name": "nodes", **service}]})
    balancer.wait_other_worker(worker)
    balancer.wait_converged()


def down_reason(balancer):
    (row,) = balancer.daemon.status()["services"][0]["servers"]
    return row["down_reason"]


def test_failure_names_request_and_status_and_status_decides_what_passes(balancer, web):
    configure(balancer, check={"path": "/check", "interval_s": 0.2})
    balancer.wait_served(web)
    mark = balancer.daemon.mark()
    web.server.break_checks()
    reason = "health check failed: GET /check returned 503"
    # The event does not wait for the status, which is read from HAProxy separately.
    without_status = "health check failed: GET /check: unexpected status"
    assert balancer.daemon.wait_event("server.down", mark)["reason"] in (reason, without_status)
    balancer.until(lambda: down_reason(balancer) == reason, "the status to name it")
    configure(balancer, check={"path": "/check", "status": [200, "5xx"]})
    balancer.wait_served(web)


def test_host_of_the_check_follows_the_hosts_without_a_reload(balancer, web):
    def wait_check_of(host):
        head = f"GET / HTTP/1.1\r\nhost: {host}\r\n"
        balancer.until(
            lambda: balancer.get("shop.example.org", "/last-check")[1].startswith(head), f"a check of {host}"
        )

    check = {"interval_s": 0.2, "timeout_s": 30}
    configure(balancer, check=check)
    balancer.wait_served(web)
    wait_check_of("localhost")
    configure(balancer, check=check, hosts=["a.example.org"])  # it stops being the default service, which reloads
    worker = balancer.known_worker
    for service, host in (
        ({"hosts": ["*.example.org", "shop.example.org"]}, "shop.example.org"),
        ({"hosts": ["*.example.org"]}, "www.example.org"),
        ({"hosts": ["*.example.org"], "check": {**check, "host": "internal:8000"}}, "internal:8000"),
    ):
        balancer.write_settings({"services": [{"name": "nodes", "check": check, **service}]})
        wait_check_of(host)
    assert balancer.known_worker == worker


def test_server_line_that_haproxy_refuses_is_rejected_before_there_is_a_member(balancer):
    good, mark = balancer.template.read_text(), balancer.daemon.mark()
    balancer.edit_template(good.replace(" id {{ server.id }} ", " id {{ server.id }} nonsense "))
    assert "`server`" in balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
    balancer.edit_template(good)
    balancer.daemon.wait_event("config.candidate_accepted", mark)


def test_check_goes_to_its_own_port_also_for_a_server_added_at_run_time(balancer):
    probe = WebServer.start()
    try:
        configure(balancer, check={"port": probe.port, "interval_s": 0.2, "timeout_s": 31})
        worker, node = balancer.known_worker, balancer.add_web(probe.address)
        balancer.wait_served(node)
        assert balancer.known_worker == worker
    finally:
        probe.kill()
    balancer.until(
        lambda: f"GET / on port {probe.port}: connection refused" in down_reason(balancer),
        "the check of the other port to fail",
    )
    balancer.remove(node)


def test_new_server_that_never_responds_does_not_keep_a_restarted_daemon_unready(balancer, web):
    configure(balancer, check={"timeout_s": 600})
    balancer.wait_served(web)
    hung = WebServer.start()
    freeze(hung.process.pid)
    node = balancer.add_web_agent(hung)
    try:
        balancer.until(lambda: len(balancer.daemon.status()["services"][0]["servers"]) == 2, "the second server")
        balancer.until(lambda: balancer.daemon.status()["plan"]["waits"], "its first check to be awaited")
        balancer.restart_daemon()
        balancer.wait_ready()
        assert balancer.answering() == {web.address}
    finally:
        hung.kill()
        balancer.remove(node)


def test_retries_of_a_service_bound_the_deliveries_and_are_counted(balancer, web):
    configure(balancer, retries=2)
    balancer.wait_served(web)
    balancer.until(lambda: counted_retries(balancer) is not None, "the first reading")
    before = counted_retries(balancer)
    assert balancer.get(path="/die")[0] == 502
    assert balancer.get(path="/deaths")[1] == "3"
    balancer.until(lambda: counted_retries(balancer) >= before + 2, "the retries to be counted")


def counted_retries(balancer):
    with urlopen(f"http://{balancer.address}:{ADMIN_PORT}/metrics", timeout=30) as response:
        found = re.search(r'rosterd_retries_total{service="nodes"} (.+)', response.read().decode())
    return float(found[1]) if found else None
