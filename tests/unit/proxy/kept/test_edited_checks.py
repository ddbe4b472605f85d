"""Which edits let a server that is down return with one passed check."""

import pytest

from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.config_text.state_rows import UNTRIED, OpState
from rosterd.proxy.kept.server_rows import OldProcess, kept_rows
from tests.unit.proxy.config_text.shown_states import DOWN, answer

TEXT = """\
defaults
    timeout check 1s
    timeout server 5s
backend app
    server a 192.0.2.1:80 check inter 10s rise 3
    option httpchk GET /broken
"""
CORRECTED = TEXT.replace("/broken", "/health")


def rows(old, new, op_state, beside=()):
    shown = DOWN | {"be_name": "app", "srv_op_state": str(op_state), "srvrecord": "-"}
    process = OldProcess(Configuration(old), answer(shown, *(shown | each for each in beside)))
    return list(kept_rows(process, Configuration(new), (), {}).rows.values())


def state_after(new, old=TEXT):
    [row] = rows(old, new, op_state=0)
    return row.op_state


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("/broken", "/health"),
        ("    option httpchk GET /broken\n", ""),
        ("/broken", "/broken\n    http-check expect status 404"),
        ("timeout check 1s", "timeout check 2s"),
        ("rise 3", "rise 3 port 81"),
        ("rise 3", "rise 3 check-ssl verify none"),
        ("timeout server 5s", "default-server addr 192.0.2.2"),
    ],
)
def test_edit_of_the_check_makes_the_server_wait_for_one_check(before, after):
    [row] = rows(TEXT, TEXT.replace(before, after), op_state=0)
    assert (row.op_state, row.check) == (OpState.STOPPING, UNTRIED)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("timeout server 5s", "timeout server 6s"),
        ("rise 3", "rise 3 maxconn 5 weight 7"),
        ("rise 3", "rise 9"),
        ("inter 10s", "inter 20s"),
        ("GET /broken", "GET   /broken  # why"),
        ("backend app", "backend other\n    option httpchk GET /other\nbackend app"),
    ],
)
def test_unrelated_edit_keeps_the_server_down(before, after):
    assert state_after(TEXT.replace(before, after)) is OpState.DOWN


def test_interval_counts_where_it_is_the_timeout():
    old = TEXT.replace("    timeout check 1s\n", "")
    assert state_after(old.replace("inter 10s", "inter 20s"), old) is OpState.STOPPING


@pytest.mark.parametrize(
    "lines",
    [
        "cookie S insert",
        "stick on src",
        "use-server a if TRUE",
        "backend other\n    cookie S insert\n    server b 192.0.2.1:81 track app/a cookie b",
    ],
)
def test_server_that_sticky_clients_would_reach_stays_down(lines):
    assert state_after(f"{CORRECTED}    {lines}\n") is OpState.DOWN


@pytest.mark.parametrize(
    ("lines", "state"),
    [
        ("frontend www\n    use_backend app if { srv_is_up(app/a) }", OpState.DOWN),
        ("http-request deny if { nbsrv lt 1 }", OpState.DOWN),
        ("backend other\n    acl up nbsrv gt 0\n    server b 192.0.2.1:81 track app/a", OpState.DOWN),
        ("backend other\n    acl up nbsrv gt 0", OpState.STOPPING),
        ("http-request deny if { var(txn.service),nbsrv lt 1 }", OpState.STOPPING),
    ],
)
def test_server_whose_health_a_rule_reads_stays_down(lines, state):
    assert state_after(f"{CORRECTED}    {lines}\n") is state


@pytest.mark.parametrize(
    ("other", "state"),
    [
        ({"srv_name": "b", "srv_op_state": "2"}, OpState.DOWN),
        ({"srv_name": "b", "srv_op_state": "0"}, OpState.STOPPING),
        ({"srv_name": "b", "srv_op_state": "2", "srv_uweight": "0"}, OpState.STOPPING),
        ({"srv_name": "b", "srv_op_state": "2", "be_name": "other"}, OpState.STOPPING),
        ({"srv_name": "rosterd:wait", "srv_op_state": "2"}, OpState.STOPPING),
    ],
)
def test_server_stays_down_while_another_one_of_its_backend_serves(other, state):
    [row] = rows(TEXT, CORRECTED, op_state=0, beside=[other])
    assert row.op_state is state


@pytest.mark.parametrize("options", ["init-state fully-down", "agent-check agent-port 9", "fall 1"])
def test_line_that_decides_how_the_server_starts_keeps_it_down(options):
    assert state_after(CORRECTED.replace("rise 3", f"rise 3 {options}")) is OpState.DOWN


def test_server_that_is_up_gets_no_row():
    assert rows(TEXT, CORRECTED, op_state=2) == []
