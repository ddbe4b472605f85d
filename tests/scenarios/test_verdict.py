"""The rehearsal, and the verdict by route, with HAProxy's own counts."""

import socket
import time
from contextlib import ExitStack

import pytest

from rosterd.releases.verdict import MIN_WATCH_S
from tests.support import deploying
from tests.support.deploying import DECLARED, Run, ask, failed, visitors

cluster = deploying.cluster

WATCH = ["--watch=90"]
UPGRADE = {"Connection": "upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}


def page(script):
    return f'<script src="{script}"></script><a href="/logout"></a>'


def test_bad_page_meets_no_visitor_and_an_open_page_finds_its_files(cluster):
    [balancer], site = cluster(replicas=1, statuses={"GET /": page("/app-1a8e3d.js")})
    new_page = page("/app-2b7f9c.js")
    for statuses, named in (({"GET /": "http://shop/"}, "loop"), ({"GET .*": new_page}, "/app-2b7f9c.js")):
        run = Run(site, "bad", statuses)
        assert run.finish() == 1, run.messages
        assert named in run.messages
    assert balancer.daemon.events("deploy.switched") == []

    run = Run(site, "2", {"GET /export": 403, "GET (?!/app-2b).*": new_page}, ["--watch=8"]).until("gets all requests")
    assert ask(balancer, "GET /app-1a8e3d.js").version == "1"
    assert ask(balancer, "GET /view/app.js", Accept="text/html").version == "2"
    assert {ask(balancer, "GET /export").status for _ in range(9)} == {403}
    assert set(run.started[0].server.seen()[:2]) == {"GET /", "GET /app-2b7f9c.js"}

    # The script is dead from here on.
    balancer.daemon.wait_event("deploy.abandoned", within=90)
    balancer.until(lambda: ask(balancer, "GET /app-1a8e3d.js").version == "2", "the end of the fallback")
    assert run.finish() == 0, run.messages
    assert "9 refused (GET /export)" in run.messages


@pytest.mark.parametrize("rules", [{}, {"rate_limit_per_s": 1000, "sticky": "cookie"}], ids=["plain", "with rules"])
def test_each_route_is_judged_by_the_old_version(cluster, rules):
    settings = DECLARED | {"declared": [{"hosts": ["*"], **rules}]}
    [balancer], site = cluster(settings=settings, replicas=1, statuses={"GET /live": 101})
    [old] = site.containers.values()
    for _ in range(15):
        assert ask(balancer, "GET /live", **UPGRADE).status == 101
        assert not failed([ask(balancer, "POST /order"), ask(balancer, "GET /slow")])

    rows = [({"POST .*": 403}, "POST /order", {}, "--closes /order")]
    if not rules:
        rows += [
            ({"GET /item/.*": 500}, "GET /item/{}", {}, "rescued by the old version (GET /item/*)"),
            ({"GET /cart": "http://shop/cart"}, "GET /cart", {}, "GET /cart got a redirect loop"),
            ({"GET /live": 404}, "GET /live", UPGRADE, "WebSocket /live got 404"),
        ]
    for statuses, request, headers, named in rows:
        run = Run(site, "bad", statuses, WATCH).until("gets all requests")
        for number in range(5):
            ask(balancer, request.format(number), **headers)
        assert run.finish() == 1, run.messages
        assert named in run.messages
    assert old.server.seen().count("POST /order") == 15

    if rules:
        run = Run(site, "bad", {"GET /slow": "hang"}, WATCH).until("gets all requests")
        with ExitStack() as stack:
            for _ in range(3):
                client = stack.enter_context(socket.create_connection((balancer.address, balancer.haproxy.port)))
                client.sendall(b"GET /slow HTTP/1.1\r\nHost: shop\r\n\r\n")
            balancer.until(lambda: len(balancer.daemon.events("deploy.undone")) == 2, "the verdict")
        assert run.finish() == 1, run.messages
        assert "3 unanswered (GET /slow)" in run.messages


def test_users_may_be_sent_to_the_login_but_not_to_an_installer(cluster):
    """No stranger has come, so the balancer has to find the login itself."""
    with_login = {"stranger GET /(bills|stats|history).*": "http://shop/login?next=x"}
    [balancer], site = cluster(replicas=1, statuses=with_login)
    site.removed_members_leave = False  # the next deploy may begin before the rejected version has left

    def browse():
        return {ask(balancer, f"GET {path}", Cookie="s=1").status for path in ("/bills", "/stats", "/history/4711")}

    assert browse() == {200}
    run = Run(site, "bad", {"GET /(bills|stats)": "/create?id=1", "GET /hist.*": "http://shop/create"}, WATCH)
    run.until("gets all requests")
    browse()
    assert run.finish() == 1, run.messages
    assert "3 pages of clients with a login lead to /create" in run.messages

    run = Run(site, "2", {"GET /(bills|stats|history).*": "/login?next=y"}, ["--watch=8"]).until("gets all requests")
    assert browse() == {302}
    assert run.finish() == 0, run.messages
    assert "warning: 3 pages of clients with a login lead to /login" in run.messages


def test_watch_begins_again_when_a_restart_has_erased_its_evidence(cluster):
    [balancer], site = cluster(replicas=1)
    run = Run(site, "2", options=[]).until("gets all requests").until("watching for up to")
    assert balancer.daemon.end() == 0
    restarted_at = time.monotonic()
    balancer.daemon.start()
    run.until("not worse")
    assert time.monotonic() - restarted_at >= MIN_WATCH_S, run.messages
    assert run.finish() == 0, run.messages


def test_release_may_close_writes_and_change_its_name(cluster):
    tags = {"role": "shop", "hosts": "shop", "check": "/health"}
    [balancer], site = cluster(replicas=1, tags=tags)
    with visitors([balancer], ("GET /a", "GET /b", "GET /c", "POST /order/7")):
        run = Run(site, "2", {"POST .*": 403, "host new": 400}, ["--watch=3", "--closes=/order"])
        assert run.finish() == 0, run.messages
        assert "POST /order/* (403)" in run.messages
        run = Run(site, "3", {"host shop": 400}, tags={"hosts": "new"})
        assert run.finish() == 0, run.messages
    balancer.until(lambda: ask(balancer, "GET /").status == 404, "the end of the old name")
    assert ask(balancer, "GET /", Host="new").version == "3"


@pytest.mark.parametrize(("options", "reads"), [([], 2), (["--no-fallback"], 1)])
def test_users_read_is_repeated_to_find_the_login_only_with_the_fallback(cluster, options, reads):
    [balancer], site = cluster(replicas=1)
    [old] = site.containers.values()
    assert ask(balancer, "GET /export", Cookie="s=1").status == 200
    run = Run(site, "2", options=["--watch=1", *options]).until("gets all requests")
    assert old.server.seen().count("GET /export") == reads
    assert run.finish() == 0, run.messages
