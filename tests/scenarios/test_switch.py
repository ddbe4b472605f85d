"""A deploy switches all requests at once, and the old version answers the reads that the new one fails."""

import json
import os
import signal
import socket
from contextlib import suppress
from itertools import groupby

from tests.support import deploying
from tests.support.deploying import DECLARED, SHOP, Run, ask, failed, visitors

cluster = deploying.cluster

MIXED = ("GET /", "GET /cart", "HEAD /", "POST /order", "GET /api/items")


def test_bad_releases_cost_no_read_and_a_good_one_no_file(cluster):
    balancers, site = cluster(2, statuses={r"GET /app-2b7f9c\.js": 404, "GET /broken": 500})
    workers = [each.known_worker for each in balancers]
    for statuses in ({"(?!CHECK).* /.+": 500}, {"(GET|HEAD) /.+": 0}, {"(?!CHECK).*": 403}, {"(?!CHECK).* /.+": 404}):
        with visitors(balancers, MIXED) as answers:
            run = Run(site, "bad", statuses, ("--watch=20",))
            assert run.finish() == 1, run.messages
        assert "worse than the old version" in run.messages
        assert {request for request, _ in failed(answers)} <= {"POST /order"}, statuses
        assert len(site.containers) == 2

    # Each balancer is asked for the files of both versions, and a poller fails on both.
    run = Run(site, "2", {r"GET /app-1a8e3d\.js": 404, "GET /broken": 500}, ["--watch=10"])
    with visitors(balancers, ("GET /", "GET /app-2b7f9c.js", "GET /app-1a8e3d.js", "GET /broken", "GET /")) as answers:
        assert run.finish() == 0, run.messages
    switched = next(index for index, each in enumerate(answers) if (each.request, each.version) == ("GET /", "2"))
    assert set(failed(answers[switched : switched + 30])) == {("GET /broken", 500)}
    pages_of_one_balancer = (each.version for each in answers[::2] if each.request == "GET /")
    assert [version for version, _ in groupby(pages_of_one_balancer)] == ["1", "2"]
    assert list(site.containers.values()) == run.started
    assert [each.known_worker for each in balancers] == workers


def test_request_that_falls_back_is_like_any_other(cluster, tmp_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
        syslog.bind(str(tmp_path / "log"))
        syslog.setblocking(False)
        proxy = {"syslog_socket": syslog.getsockname(), "access_log_format": "json", "trusted_proxies": ["127.0.0.0/8"]}
        block = {"hosts": ["*"], "allow": ["192.0.2.0/24"], "response_headers": {"X-Rule": "on"}, "sticky": "cookie"}
        settings = {"services": [], "declared": [block], "proxy": proxy | {"deploy_fallback": True}}
        [balancer], site = cluster(settings=settings, tags=SHOP | {"paths": "/api", "strip_path": "true"}, replicas=1)
        client = {"X-Forwarded-For": "192.0.2.7"}
        cookie = ask(balancer, "GET /api/", **client).headers["set-cookie"].partition(";")[0]
        [old] = site.containers.values()
        run = Run(site, "2", {"(GET|POST) /cart": 507}, ("--watch=60",)).until("gets all requests")

        def logged():
            lines = []
            with suppress(BlockingIOError):
                while True:
                    lines.append(syslog.recv(65536).decode())
            return [json.loads(line[line.index("{") :]) for line in lines if '"path": "/api/cart"' in line]

        logged()
        rescued = ask(balancer, "GET /api/cart", **client)
        assert (rescued.status, rescued.version, rescued.headers["x-rule"]) == (200, "1", "on")
        assert "set-cookie" not in rescued.headers
        assert rescued.body.startswith("GET /cart ")
        assert "x-forwarded-for: 192.0.2.7, 127." in rescued.body
        assert "rosterd-switch" not in rescued.body
        [line] = balancer.until(logged, "the line of the access log")
        assert (line["status"], line["backend"], line["server"]) == (200, "shop", old.name)
        assert line["client"] == "192.0.2.7"
        assert f"x-request-id: {line['request_id']}" in rescued.body

    assert ask(balancer, "GET /api/cart").status == 403
    assert ask(balancer, "POST /api/cart", **client).status == 507
    assert "POST /cart" not in old.server.seen()
    moved = ask(balancer, "GET /api/", Cookie=cookie, **client)
    assert moved.version == "2"
    assert not moved.headers["set-cookie"].startswith(cookie)
    assert run.finish("--interrupted") == 1
    assert ask(balancer, "GET /api/", Cookie=cookie, **client).version == "1"


def test_site_without_traffic_is_tried_before_the_switch(cluster):
    [balancer], site = cluster(replicas=1)
    for statuses, options in (({"GET /cart": 500}, ["--try=/", "--try=/cart"]), ({"CHECK .*": 400}, [])):
        run = Run(site, "bad", statuses, options)
        assert run.finish() == 1, run.messages
        assert "worse than the old version" in run.messages
    assert balancer.daemon.events("deploy.switched") == []

    run = Run(site, "2", options=["--watch=1"])
    assert run.finish() == 0
    assert "not verified" not in run.messages


def test_health_check_moves_in_one_deploy(cluster):
    [balancer], site = cluster(tags=SHOP | {"check": "/health"}, statuses={"CHECK /healthz": 404})
    with visitors([balancer], MIXED) as answers:
        run = Run(site, "2", {"CHECK /health": 404}, tags={"check": "/healthz"})
        assert run.finish() == 0, run.messages
        balancer.until(lambda: '"/healthz"' in balancer.haproxy.config.read_text(), "the check of the service")
        balancer.wait_converged()
    assert not failed(answers)


def test_second_deploy_is_refused_and_a_dead_one_is_cleared_up(cluster):
    [balancer], site = cluster()
    with visitors([balancer], MIXED) as answers:
        first = Run(site, "2", options=["--watch=15"]).until("gets all requests")
        second = Run(site, "3")
        for _ in range(10):
            first.step()
            second.step()
            if second.exit_code is not None:
                break
        assert (second.exit_code, second.started) == (2, [])
        assert "run-2" in second.messages

        # The first run and the daemon die. HAProxy goes on alone, and the daemon remembers the switch.
        balancer.daemon.end(signal.SIGKILL)
        assert ask(balancer, "GET /").version == "2"
        balancer.daemon.start()
        balancer.wait_ready()
        balancer.wait_converged()
        assert {ask(balancer, "GET /").version for _ in range(8)} == {"2"}

        third = Run(site, "3")
        assert third.finish() == 0, third.messages
    assert "finishing the deploy that run-2 has left" in third.messages
    assert list(site.containers.values()) == third.started
    assert not failed(answers)


def test_crash_of_the_new_version_returns_to_the_old_one_without_the_script(cluster):
    [balancer], site = cluster(replicas=1)
    with visitors([balancer], ("GET /",)) as answers:
        run = Run(site, "2", options=["--watch=60"]).until("gets all requests")
        os.kill(run.started[0].server.process.pid, signal.SIGKILL)
        balancer.daemon.wait_event("deploy.undone")
        assert ask(balancer, "POST /order").version == "1"
        assert run.finish() == 1
    assert not failed(answers)


def test_fallback_can_be_turned_off_and_slow_start_stays(cluster):
    settings = DECLARED | {"declared": [{"hosts": ["*"], "slow_start_s": 6}]}
    [balancer], site = cluster(settings=settings, replicas=1)
    [old] = site.containers.values()
    with visitors([balancer], ("GET /once",)) as answers:
        assert Run(site, "bad", {"GET /once": 500}, ["--no-fallback"]).finish() == 1
    assert set(failed(answers)) == {("GET /once", 500)}
    assert old.server.seen().count("GET /once") == sum(each.status == 200 for each in answers)

    with visitors([balancer], ("GET /",)) as answers:
        assert Run(site, "2").finish() == 0
    assert len(list(groupby(each.version for each in answers))) > 10
    assert not failed(answers)


def test_template_whose_backend_rule_needs_the_frontend_gets_no_fallback(cluster):
    [balancer], site = cluster(replicas=1)
    balancer.edit_template(
        '{% extends "rosterd:shipped" %}\n'
        "{% block frontend %}\n    http-request set-var(txn.closed) bool(1) if { path /admin }\n{% endblock %}\n"
        "{% block backend %}\n    http-request deny if { var(txn.closed) -m found }\n{% endblock %}\n"
    )
    balancer.until(lambda: ask(balancer, "GET /admin").status == 403, "the rule")
    run = Run(site, "2", options=["--watch=60"]).until("gets all requests")
    assert "will not fall back" in run.messages
    assert (ask(balancer, "GET /admin").status, ask(balancer, "GET /").version) == (403, "2")


def test_sticky_site_returns_to_the_old_version_without_a_gap(cluster):
    [balancer], site = cluster(tags=SHOP | {"sticky": "cookie"}, replicas=1)
    with visitors([balancer], ("GET /cart", "POST /order"), rate=40) as answers:
        assert Run(site, "bad", {"(?!CHECK).* /.+": 500}, ["--watch=20"]).finish() == 1
    assert set(failed(answers)) <= {("POST /order", 500)}
    assert balancer.daemon.events("server.down") == []


def test_settings_without_the_fallback_still_switch_and_roll_back(cluster):
    [balancer], site = cluster(settings=DECLARED | {"proxy": {"deploy_fallback": False}}, replicas=1)
    with visitors([balancer], ("GET /cart",)) as answers:
        run = Run(site, "bad", {"GET /cart": 500}, ["--watch=20"])
        assert run.finish() == 1
    assert "proxy.deploy_fallback" in run.messages
    assert (set(failed(answers)), answers[-1].status) == ({("GET /cart", 500)}, 200)


def test_dropped_version_stays_aside_until_its_member_has_left(cluster):
    [balancer], site = cluster(replicas=1)
    site.remove = site.containers.pop  # as if no balancer had heard of the removal yet
    with visitors([balancer], ("GET /cart",)) as answers:
        assert Run(site, "bad", {"GET /cart": 500}, ["--watch=20"]).finish() == 1
        sent = len(answers)
        balancer.until(lambda: len(answers) > sent + 20, "requests after the deploy")
    assert not failed(answers)
