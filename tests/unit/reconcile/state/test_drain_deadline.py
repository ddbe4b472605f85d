"""How long the sessions of a server that is on its way out may last."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.members.table import EMPTY, advance
from rosterd.model import (
    AdminState,
    Backend,
    CutSessions,
    Desired,
    RemoveServer,
    Running,
    RunningServer,
    Server,
    SetState,
    Wait,
)
from rosterd.model.plan import LAST_REQUESTS
from rosterd.reconcile.plan.diff import PlanningContext, compare
from rosterd.reconcile.state.drain_deadline import DrainDeadline
from rosterd.settings import Settings
from tests.support.deciding import web
from tests.support.desired import parsed_desired
from tests.support.rendering import blueprint_of, compile_template

KEY = "web", "web-1"
IN_MAINTENANCE = RunningServer("web-1", 1, IPv4Address("10.0.0.1"), 80, 0, AdminState.MAINT, up=False, checked=True)


def deadline_of(lines="", status="left", service=None, **proxy):
    loop = "{% for server in services.web.servers %}\n{{ server.line }} check\n{% endfor %}"
    text = f"defaults\nmode http\nbackend web\n{lines}\n{loop}\n"
    keys = {"services": [{"name": "web", **(service or {})}], "proxy": {"hard_stop_after_s": 600, **proxy}}
    revision = blueprint_of(Settings.model_validate(keys), compile_template(text, "test"))
    table, _ = advance(EMPTY, [web(1)], 0.0, served=())
    table, _ = advance(table, [web(1, status)], 1.0, served={"web-1"})
    return DrainDeadline.of(revision, table)


@pytest.mark.parametrize(
    ("case", "limit_s"),
    [
        ({}, 600),
        ({"status": "alive"}, 600),
        ({"lines": "cookie S insert"}, 600),
        ({"service": {"hard_stop_after_s": 90}}, 90),
        ({"hard_stop_after_s": 5}, 30),
        ({"drain_timeout_s": 30}, 30),
        ({"drain_timeout_s": 900}, 900),
        ({"status": "failed"}, 30),
        ({"lines": "mode tcp"}, 30),
        ({"lines": "cookie S insert\noption persist"}, 30),
        ({"lines": "cookie S insert\nforce-persist if TRUE"}, 30),
        ({"lines": "default-server on-marked-down shutdown-sessions"}, 30),
    ],
)
def test_limit(case, limit_s):
    deadline = deadline_of(**case)
    assert deadline.limit_s(KEY) == limit_s
    assert limit_s in deadline.limits_s()


@pytest.mark.parametrize(
    ("now", "sessions", "actions"),
    [
        (31, {KEY: 1}, ()),
        (31, {}, ()),
        (31, {KEY: 0}, (RemoveServer(*KEY),)),
        (600, {KEY: 1}, (CutSessions(*KEY, 1), RemoveServer(*KEY))),
    ],
)
def test_finishing_server_stays_until_it_is_idle_or_at_its_limit(now, sessions, actions):
    running = Running("2.6", 1, "digest", {"web": {"web-1": IN_MAINTENANCE}}, sessions)
    context = replace(PlanningContext(now, deadline_of(), {KEY: 0.0}), finishing={KEY})
    plan = compare(Desired("digest", (Backend("web", ()),), ""), running, context)
    assert (plan.actions, plan.waits) == (actions, () if actions else (Wait(*KEY, LAST_REQUESTS),))


@pytest.mark.parametrize(
    ("is_other_up", "lines", "awaits_check"),
    [(True, "", True), (False, "", False), (False, "acl few nbsrv lt 1", True)],
)
def test_finishing_server_returns_as_down_unless_requests_would_fail(is_other_up, lines, awaits_check):
    other = replace(IN_MAINTENANCE, name="web-2", id=2, weight=100, state=AdminState.READY, up=is_other_up)
    running = Running("2.6", 1, "digest", {"web": {"web-1": IN_MAINTENANCE, "web-2": other}}, {KEY: 1})
    servers = tuple(Server(f"web-{each}", each, other.address, 80, 100, AdminState.READY) for each in (1, 2))
    text = "backend web\n" + "".join(f"{each.line} check\n" for each in servers)
    context = PlanningContext(facts=deadline_of(lines).revision.facts, finishing={KEY})
    plan = compare(parsed_desired("digest", (Backend("web", servers),), text), running, context)
    assert SetState(*KEY, AdminState.READY, awaits_check) in plan.actions
