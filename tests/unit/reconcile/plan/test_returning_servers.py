from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.model import AdminState, Running, RunningServer
from rosterd.model.running import CheckFailure
from rosterd.reconcile.plan.returning_servers import MAX_WAIT_S, MEMBER_WAIT_S, ReturningServers
from rosterd_node.shared.stored_servers import with_servers_disabled

STORED = """\
global
    description rosterd:hash
backend web
    server a 192.0.2.1:80 weight 1 check slowstart 30s
    server b 192.0.2.2:80 weight 1 check slowstart 30s
    server drained 192.0.2.3:80 weight 0 check slowstart 30s
    server plain 192.0.2.4:80 weight 1 check
    default-server slowstart 30s
    server out 192.0.2.5:80 weight 0 disabled
"""

FULL = RunningServer("a", 1, IPv4Address("192.0.2.1"), 80, 1, AdminState.READY, up=True, checked=True)
RAMPING = replace(FULL, is_ramping=True)
UNCHECKED = replace(FULL, up=False, checked=False)
FAILED = replace(FULL, up=False, check_failure=CheckFailure.REFUSED)


def restarted():
    returning = ReturningServers()
    returning.load_stored(with_servers_disabled(STORED))
    return returning


def reloads(returning, now, version="3.0.11", **servers):
    returning.update_from(
        Running(pid=1, version=version, structure="hash", backends={"web": servers}, sessions={}), now
    )
    return bool(returning.reasons(now))


def test_only_servers_that_the_container_has_disabled_count():
    assert restarted().keys == {("web", "a"), ("web", "b")}
    untouched = ReturningServers()
    untouched.load_stored(STORED)
    assert not untouched.keys


@pytest.mark.parametrize(
    ("other", "wait_s"),
    [({"b": RAMPING}, 0), ({"b": FAILED}, 0), ({}, MEMBER_WAIT_S), ({"b": UNCHECKED}, MAX_WAIT_S)],
    ids=["back too", "failed", "without its member", "being checked"],
)
def test_reload_waits_for_the_other_server(other, wait_s):
    returning = restarted()
    assert not reloads(returning, 0)
    assert reloads(returning, 3600, a=RAMPING, **other) == (wait_s == 0)
    assert returning.due_at == 3600 + wait_s
    assert reloads(returning, 3600 + wait_s, a=RAMPING, **other)


def test_no_reload_for_a_new_server_a_straggler_or_one_that_was_down():
    assert not reloads(restarted(), 0, a=FULL, b=FULL, new=RAMPING)
    late = restarted()
    assert not reloads(late, 0, a=FULL)
    assert not reloads(late, MAX_WAIT_S, a=FULL, b=RAMPING)
    down = restarted()
    assert not reloads(down, 0, a=FULL, b=FAILED)
    assert not reloads(down, 1, a=FULL, b=RAMPING)


def test_no_reload_where_it_would_begin_the_ramp_anew():
    assert not reloads(restarted(), 0, "3.4.7", a=RAMPING, b=RAMPING)
