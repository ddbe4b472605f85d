"""Servers that hang, restart, overflow or start slowly: each is judged beside its peers."""

import time
from datetime import datetime

import pytest

from tests.apps.applications import FLASK, FLASK_SHORT_BACKLOG, NODE, NODE_LISTENS_EARLY
from tests.apps.balancers import statistics
from tests.apps.clients import AT_ONCE, during, failed, load, request, send


@pytest.mark.parametrize(("servers", "with_agent"), [(3, True), (6, False)])
def test_hung_server_loses_its_traffic_and_gets_it_back(cluster, report, servers, with_agent):
    hung, *_ = cluster.join(NODE, servers)
    balancer, took = cluster.rosterd, []

    def hang():
        began = time.monotonic()
        cluster.freeze(hung, with_agent=with_agent)
        balancer.until(lambda: statistics(balancer.haproxy)[hung.name]["status"] == "DOWN", "it to be out", 30)
        took.append(time.monotonic())
        report(NODE, f"1 of {servers} hangs: seconds until it is out", round(took[0] - began, 1), "never")

    ours, control = during(hang, [load(front, NODE, timeout_s=3) for front in cluster.fronts])
    report(NODE, f"1 of {servers} hangs", ours, control)
    assert [sample for sample in failed(ours) if sample.sent > took[0]] == []
    assert "overdue" in balancer.daemon.wait_event("server.down", server=hung.name)["reason"]
    verdict = balancer.daemon.command("status", "--check")
    assert (verdict.returncode, "overdue" in verdict.stdout) == (1, True), verdict.stdout
    hung.thaw()
    balancer.daemon.wait_event("server.up", server=hung.name)


def test_short_restart_of_the_only_server_loses_no_request(cluster, report):
    """A request that is on the server at the moment of its end may be lost.

    A later one fails only if the machine stalls one of HAProxy's threads just then. Another thread borrows its idle
    connections, not knowing that they are closed, and spends the request's retry on them.
    """
    [server], closed = cluster.join(NODE), []

    def restart():
        server.kill()
        closed.append(time.monotonic())
        time.sleep(1.5)
        server.spawn()
        server.wait_listening()

    ours, control = during(restart, [load(front, NODE) for front in cluster.fronts])
    report(NODE, "the only server is closed for 1.5 s", ours, control)
    assert [sample for sample in failed(ours) if sample.sent > closed[0]] == []


def test_burst_beyond_the_backlog_of_the_only_worker_loses_no_request(cluster, report):
    cluster.join(FLASK_SHORT_BACKLOG)
    ours, control = (send(load(front, FLASK, path="/sleep/0.03", rate=AT_ONCE, most=400)) for front in cluster.fronts)
    report(FLASK, "400 at once, backlog of 128", ours, control)
    assert (len(ours), failed(ours)) == (400, [])


def test_server_that_listens_before_it_responds_is_served_soon(cluster, report):
    """It never responds on a connection from its first 1.5 seconds, so HAProxy's check of it would take a minute."""
    [server] = cluster.join(NODE_LISTENS_EARLY)
    daemon = cluster.rosterd.daemon
    first, *_, last = (datetime.fromisoformat(each["time"]) for each in daemon.events("servers.changed"))
    report(NODE, "listens 1.5 s early: seconds until served", round((last - first).total_seconds(), 1), "-")
    assert request(cluster.rosterd.haproxy, "/") == (200, b"Hello")
    assert daemon.events("server.down") == [], "the first check has not run into its timeout"

    server.kill()
    daemon.wait_event("server.down")
    server.spawn()
    daemon.wait_event("server.up", within=30)
