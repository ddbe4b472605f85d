"""No server is deleted during a check with ALPN, on the versions of HAProxy that would crash."""

from ipaddress import ip_address

import pytest

from rosterd.model import AddProbe, AdminState, RemoveServer, Running, RunningServer, Runtime, Server, SetWeight, Wait
from rosterd.proxy.config_text.parser import read_contents
from rosterd.reconcile.plan.alpn_checks import LAST_CHECK, AlpnChecks
from rosterd.reconcile.plan.running_config import RunningConfig

ADDRESS = ip_address("10.0.0.1")
KEY = "nodes", "web"
PLAIN = "server web 10.0.0.1:80 check ssl cookie alpn"
INHERITED = f"{PLAIN} alpn h2,http/1.1"
ALPN = f"{PLAIN} check-alpn h2"
BY_RULE = f"http-check connect ssl alpn h2\n {PLAIN}"
UNKNOWN = ""
RUNNING_CHECK = {"nodes": ["web"]}


def rule(lines, version="3.0.11", state=AdminState.MAINT, checking=RUNNING_CHECK):
    contents = read_contents(f"backend nodes\n {lines}\n", {"nodes": {"web"}})
    server = RunningServer("web", 1, ADDRESS, 80, 0, state, up=False, checked=True)
    running = Running(version, 1, "structure", {"nodes": {"web": server}}, {}, checking=checking)
    return AlpnChecks(running, RunningConfig(1, contents, options=contents.options))


@pytest.mark.parametrize(
    ("checks", "waits"),
    [
        (rule(ALPN), True),
        (rule(ALPN, version="3.2.26"), True),
        (rule(INHERITED), True),
        (rule(INHERITED, version="3.2.26"), True),
        (rule(f"default-server alpn h2\n {PLAIN}"), True),
        (rule(BY_RULE), True),
        (rule(UNKNOWN), True),
        (rule(ALPN, checking=None), True),
        (rule(ALPN, checking={}, state=AdminState.READY), True),
        (rule(ALPN, checking={}), False),
        (rule(PLAIN), False),
        (rule(ALPN, version="2.8.25"), False),
        (rule(ALPN, version="3.4.7"), False),
    ],
)
def test_deletion_waits_until_the_server_is_seen_in_maintenance_without_a_check(checks, waits):
    other = SetWeight("nodes", "other", 0)
    plan = Runtime((other, RemoveServer(*KEY)), ())
    assert checks.guarded(plan) == (Runtime((other,), (Wait(*KEY, LAST_CHECK),)) if waits else plan)


@pytest.mark.parametrize(("line", "is_allowed"), [(ALPN, False), (INHERITED, False), (PLAIN, True)])
def test_server_with_alpn_gets_no_probe_and_keeps_its_lost_check(line, is_allowed):
    probe = AddProbe("nodes", Server("web", 1, ADDRESS, 80, 100, AdminState.READY), tuple(line.split()[3:]))
    assert bool(rule(line).guarded(Runtime((probe,), ())).actions) == is_allowed
    assert bool(rule(line).restartable(frozenset({KEY}))) == is_allowed
