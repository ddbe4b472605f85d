"""Who makes the first check of a new server, and what the daemon's results do to a plan."""

import asyncio
from dataclasses import replace

import pytest

from rosterd.config.rollout import EditRollout
from rosterd.model import AddServer, AdminState, Reload, Running, RunningServer
from rosterd.model.plan import OWN_CHECK
from rosterd.policy import PolicyInput
from rosterd.proxy.runtime_api.actions import commands_of
from rosterd.reconcile.checks.first_checks import MAX_AT_ONCE, VALID_S, FirstChecks
from rosterd.reconcile.checks.own_checks import MIN_BURST, CheckResult, CheckTarget, Verdict
from rosterd.reconcile.plan.diff import is_settled
from rosterd.reconcile.plan.planner import Planner, WorkerState
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.outcome import Goal
from rosterd.services.steering import Steering
from rosterd.settings import Settings
from testbed.members import table_of
from testbed.shipped import SHIPPED_SOURCE
from tests.support.deciding import web
from tests.support.rendering import EXTENDS, blueprint_of, compile_template, desired_of, extending, outcome_of
from tests.unit.idle_clock import run_in_idle_time

VIEW = PolicyInput(served={}, answering={}, health_score=0)
TLS = {"server_tls": {"name": "app.test"}}
TCP = {"mode": "tcp", "bind": "127.0.0.1:6379"}
DECLARED = {"declared": [{"hosts": ["*.test"]}]}


def revision_of(template=EXTENDS, service=None, **settings):
    given = Settings.model_validate({"services": [{"name": "nodes", **(service or {})}], **settings})
    return blueprint_of(given, compile_template(template, "t.j2"))


class Join:
    """Servers that join a worker which has none."""

    def __init__(self, revision, count=MIN_BURST):
        self.planner = Planner(EditRollout(revision, revision), Membership())
        empty = outcome_of(table_of(), revision, VIEW, 0).desired
        self.running = Running("3.0.11", 1, empty.structure, {}, {})
        self.planner.record_reload(empty, 1, self.running)
        self.outcome = outcome_of(table_of(*map(web, range(1, count + 1))), revision, VIEW, 0)
        self.servers = self.outcome.desired.backends[0].servers

    def plan(self, **worker):
        return self.planner.plan(Goal(self.outcome), WorkerState(running=self.running, **worker), 0.0).plan

    def results(self, *verdicts):
        service = self.outcome.revision.services[0]
        return {
            ("nodes", server.name): CheckResult(CheckTarget(service, server.endpoint), verdict)
            for server, verdict in zip(self.servers, verdicts, strict=False)
        }


@pytest.fixture(scope="module")
def shipped():
    return revision_of()


def checked_by_daemon(plan):
    return [wait.name for wait in plan.waits if wait.what == OWN_CHECK]


def added(plan):
    return [(action.name, action.has_passed) for action in plan.actions if isinstance(action, AddServer)]


@pytest.mark.parametrize(
    ("service", "settings"),
    [
        ({}, {}),
        ({"hosts": ["shop.test"], "check": {"path": "/up?a=1", "status": "200,401", "port": 81}}, DECLARED),
        ({"check": {"path": "/up", "method": "HEAD", "timeout_s": 0.5}, "server_maxconn": 5}, {}),
        ({"check": {"type": "connect"}, "protocol": "h2", "sticky": "cookie"}, {}),
        ({"protocol": "h2"}, {"proxy": {"keep_counters": True}}),
        ({"protocol": "h2", **TLS}, DECLARED),
        ({"check": {"https": True}}, DECLARED),
        ({"check": {"https": True}, "protocol": "h2"}, {}),
        ({"server_tls": {"name": "a.test", "sni": "host", "ca_file": "/ca.pem", "certificate_file": "/c.pem"}}, {}),
        ({"server_tls": {"verify": False}}, {}),
        (TCP, {}),
        ({**TCP, "check": {"send": "PING\r\n", "expect": "PONG"}}, {}),
    ],
)
def test_daemon_checks_a_burst_with_the_shipped_template(service, settings):
    plan = Join(revision_of(service=service, **settings)).plan()
    assert (len(checked_by_daemon(plan)), added(plan)) == (MIN_BURST, [])
    assert not is_settled(plan)


@pytest.mark.parametrize(
    ("template", "service"),
    [
        (extending(backend="    http-check expect string ready"), {}),
        (extending(backend="    option httpchk GET /other"), {}),
        (extending(backend="    option redis-check"), TCP),
        (extending(backend='    "http-check" disable-on-404'), {}),
        (extending(backend="    timeout check 1ms"), {}),
        (extending(backend="    source 127.0.0.9"), {}),
        (extending(backend="    default-server send-proxy"), {}),
        (extending(defaults="    http-check send-state"), {}),
        (extending(server_options="port 81"), {}),
        (extending(server_options="ssl verify none"), {}),
        (extending(server_options="agent-check agent-port 82"), {}),
        (extending(**{"global": "    ssl-default-server-options ssl-min-ver TLSv1.3"}), TLS),
        (SHIPPED_SOURCE.replace("    option httpchk\n", ".if defined(A)\n    option httpchk\n.endif\n"), {}),
        (SHIPPED_SOURCE.replace("status {{ service.check.status }}", "status 204"), {}),
    ],
    ids=range(14),
)
def test_haproxy_checks_where_a_template_changes_the_check(template, service):
    plan = Join(revision_of(template, service)).plan()
    assert checked_by_daemon(plan) == []
    assert [has_passed for _, has_passed in added(plan)] == [False] * MIN_BURST


def test_rule_for_requests_does_not_change_the_check():
    plan = Join(revision_of(extending(backend="    http-request set-header X-Check 1\n    option forwardfor"))).plan()
    assert len(checked_by_daemon(plan)) == MIN_BURST


def test_haproxy_checks_a_few_servers(shipped):
    assert checked_by_daemon(Join(shipped, MIN_BURST - 1).plan()) == []


def test_haproxy_checks_while_it_runs_another_configuration(shipped):
    join = Join(shipped)
    other = RunningServer("old", 9, None, 80, 1, AdminState.READY, up=True, checked=True)
    join.running = replace(join.running, structure="other", backends={"nodes": {"old": other}})
    plan = join.plan(first_checks=join.results(*[Verdict.PASSED] * MIN_BURST))
    assert added(plan) == [(server.name, False) for server in join.servers]


def test_haproxy_checks_the_servers_that_a_deploy_sets_aside_or_gives_another_check(shipped):
    join = Join(shipped)
    steering = Steering({("nodes", "web-1"): AdminState.DRAIN}, (("web-2:PROBE/nodes", "/new"),))
    desired = desired_of(shipped.steered(steering), steering.applied_to(join.outcome.desired.backends))
    join.outcome = join.outcome.with_desired(desired)
    plan = join.plan(first_checks=join.results(*[Verdict.PASSED] * 3))
    assert added(plan) == [("web-3", True), ("web-1", False), ("web-2", False)]


def test_servers_that_have_passed_come_first_and_are_enabled_together(shipped):
    join = Join(shipped)
    plan = join.plan(
        first_checks=join.results(Verdict.LEFT_TO_HAPROXY, Verdict.PASSED, Verdict.PENDING, Verdict.PASSED)
    )
    commands = [" ".join(line.split()[:3]) for _, line in commands_of(plan.actions)]
    steps = [f"{verb} nodes/web-{n}" for verb in ("add server", "enable server", "enable health") for n in (2, 4)]
    assert commands[:7] == [*steps, "add server nodes/web-1"]
    assert added(plan) == [("web-2", True), ("web-4", True), ("web-1", False)]
    assert checked_by_daemon(plan) == ["web-3", "web-5"]


def test_result_for_another_port_or_check_does_not_count(shipped):
    join = Join(shipped)
    results = join.results(Verdict.PASSED, Verdict.PASSED)
    (service, (address, port)), other = results["nodes", "web-1"].target, revision_of(service=TLS).services[0]
    results["nodes", "web-1"] = CheckResult(CheckTarget(service, (address, port + 1)), Verdict.PASSED)
    results["nodes", "web-2"] = CheckResult(CheckTarget(other, join.servers[1].endpoint), Verdict.PASSED)
    assert added(join.plan(first_checks=results)) == []


def test_refused_server_is_a_reason_to_reload_without_another_check(shipped):
    join = Join(shipped)
    (action,) = join.plan(first_checks=join.results(Verdict.PASSED)).actions
    plan = join.plan(refused={action: "no"})
    assert isinstance(plan, Reload)
    assert action.name not in checked_by_daemon(plan)


def test_checks_are_bounded_and_end_with_their_wait(shipped):
    join, running, peak = Join(shipped, MAX_AT_ONCE + 10), set(), []

    async def hang(server, _service):
        running.add(server.name)
        peak.append(len(running))
        try:
            await asyncio.Event().wait()
        finally:
            running.remove(server.name)

    async def scenario():
        woken, waits = asyncio.Event(), join.plan().waits
        checks = FirstChecks(hang, woken.set, lambda: 0.0)
        checks.update_from(waits, join.outcome)
        await asyncio.sleep(0)
        checks.update_from(waits[1:], join.outcome)
        await asyncio.sleep(0)
        assert waits[0].name not in running
        while any(each.verdict is Verdict.PENDING for each in checks.results().values()):
            await asyncio.wait_for(woken.wait(), 30)
            woken.clear()
        return checks.results()

    assert [each.verdict for each in run_in_idle_time(scenario()).values()] == [Verdict.LEFT_TO_HAPROXY] * (
        MAX_AT_ONCE + 9
    )
    assert max(peak) == MAX_AT_ONCE


def test_passed_check_expires(shipped):
    join, now = Join(shipped), [0.0]

    async def passes(_server, _service):
        return True

    async def scenario():
        woken = asyncio.Event()
        checks = FirstChecks(passes, woken.set, lambda: now[0])
        checks.update_from(join.plan().waits, join.outcome)
        await asyncio.wait_for(woken.wait(), 30)
        return checks

    checks = run_in_idle_time(scenario())
    assert {each.verdict for each in checks.results().values()} == {Verdict.PASSED}
    now[0] = 2 * VALID_S
    assert {each.verdict for each in checks.results().values()} == {Verdict.LEFT_TO_HAPROXY}


def test_server_counts_as_checked_until_its_worker_has_a_result():
    new = RunningServer("web-1", 1, None, 80, 1, AdminState.READY, up=True, checked=False)

    def after(*observations):
        state = HAProxyState(0.0)
        state.add_passed([("nodes", "web-1")], 1)
        for pid, server in observations:
            state.update(Running("2.6", pid, "s", {"nodes": {"web-1": server} if server else {}}, {}), 0.0)
            state.update(state.running, 0.0)  # as after a poll of other servers
        return state.answering.get(("nodes", "web-1"))

    assert after((1, new), (1, new)) is True
    assert after((1, new), (1, replace(new, up=False, checked=True))) is False
    assert after((1, new), (2, new)) is None
    assert after((1, new), (1, None), (1, new)) is None
