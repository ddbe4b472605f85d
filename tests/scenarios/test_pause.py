"""A site that is stopped first, on a real balancer."""

import socket
from contextlib import ExitStack

import pytest

from rosterd.releases.script import engines_in
from rosterd_ctl.remote.deploys import Deploys
from rosterd_ctl.remote.hosts import Host
from rosterd_node.shared.deploy_protocol import Aftermath, Judging, Report, Request, Verb
from tests.support import deploying
from tests.support.deploying import DECLARED, MAX_STEPS, LocalEngine, ask

cluster = deploying.cluster


def release(site, on_start, on_restore=None, *, grace_period_s=0.0, on_message=lambda _: None):
    """Return the last answer and all messages. Each action follows the stop of the version that has run."""
    deploys = Deploys(Host("", LocalEngine(site.balancer.daemon), "web1", "", "", ""))
    request = Request(
        "shop/app", "ann", ("web1",), Judging(600, watch_s=3), stops_first=True, grace_period_s=grace_period_s
    )
    actions, state, messages = {Verb.START: on_start, Verb.RESTORE: on_restore}, "", []

    def report():
        return Report(number, state, request, engines_in(site.report(), is_approved=True))

    def show(message):
        messages.append(message)
        on_message(message)

    with deploys.site() as number:
        for _ in range(MAX_STEPS):
            answer = deploys.request(report, show, patience_s=30)
            state = answer.state
            if answer.exit_code is not None:
                return answer, "\n".join(messages)
            for command in answer.commands:
                if action := actions.get(command.verb):
                    site.remove(*site.containers)
                    action()
    raise AssertionError(messages)


@pytest.mark.parametrize(
    ("new", "old", "expected"),
    [
        ({"GET /": 400}, {}, Aftermath("gives 400, the old one 200", new_serves=True)),
        ({"CHECK /": 500}, {"GET /": 500}, Aftermath("returned 500", old_failure="gives 500, and gave 200")),
    ],
)
def test_old_version_is_the_measure_without_any_visitor(cluster, new, old, expected):
    _, site = cluster(replicas=1)
    answer, messages = release(site, lambda: site.start("2", new), lambda: site.start("1", old, number=1))
    found = answer.aftermath
    assert (answer.exit_code, found.new_serves, bool(found.old_failure)) == (1, expected.new_serves, bool(old)), (
        messages
    )
    assert expected.new_failure in found.new_failure
    assert expected.old_failure in found.old_failure


@pytest.mark.parametrize(
    ("old", "failure"), [({}, ""), ({"GET /": 500}, "to GET / it gives 500, and gave 200 before its stop")]
)
def test_stopped_server_that_still_counts_as_up_does_not_speak_for_the_old_version(cluster, old, failure):
    rare_checks = DECLARED | {"declared": [{"hosts": ["*"], "check": {"interval_s": 600}}]}
    [balancer], site = cluster(settings=rare_checks, replicas=1)
    site.removed_members_leave = False

    def is_up(name):
        server = balancer.running().backends["shop"].get(name)
        # Not `checked`: if HAProxy skips the first check, a probe lets the server in, and the next is 600 s away.
        return server is not None and server.serves and not server.stopping

    def restore():
        restored = site.start("1", old, number=1)
        balancer.until(lambda: is_up(restored.name), "it to be in service")

    answer, messages = release(site, lambda: site.start("2", {"GET /": 400}), restore)
    assert (answer.exit_code, answer.aftermath.old_failure) == (1, failure), messages


def test_the_pause_waits_for_running_writes_but_not_for_reads_or_later_writes(cluster):
    [balancer], site = cluster(replicas=1, statuses={"GET /events": "hang"})
    statuses = []

    def begin(request, rest=""):
        connection = stack.enter_context(socket.create_connection((balancer.address, balancer.haproxy.port), 30))
        running = sessions()
        connection.sendall(f"{request} HTTP/1.1\r\nHost: shop\r\n{rest}\r\n".encode())
        balancer.until(lambda: sessions() > running, f"{request} to reach its server")
        return connection

    def sessions():
        return balancer.haproxy.ask("show sess").count(" be=shop ")

    def finish_upload(message):
        if "1 write in progress" in message and not statuses:
            statuses.append(ask(balancer, "GET /").status)
            begin("PUT /later", "Content-Length: 2\r\n")
            upload.sendall(b"ok")
            statuses.append(int(upload.recv(100).split()[1]))

    with ExitStack() as stack:
        begin("GET /events")
        upload = begin("PATCH /upload", "Content-Length: 2\r\n")
        answer, messages = release(site, lambda: site.start("2"), grace_period_s=600, on_message=finish_upload)
    assert (answer.exit_code, statuses) == (0, [200, 200]), messages


def test_requests_that_time_out_in_the_pause_are_counted_once(cluster):
    [balancer], site = cluster(settings=DECLARED | {"declared": [{"hosts": ["*"], "wait_for_server_s": 1}]}, replicas=1)

    def start_slowly():
        site.start("2")
        assert [ask(balancer, request).status for request in ("GET /", "POST /cart")] == [503, 503]

    answer, messages = release(site, start_slowly)
    assert answer.exit_code == 0, messages
    assert "held 2 requests" in messages
    assert "0 served, 0 rescued by the old version, 0 refused, 2 failed, 0 unanswered" in messages
