"""Plans for the runtime API: which action comes next, and what it waits for. `test_diff_laws.py` has the properties."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.model import (
    Action,
    AddProbe,
    AddServer,
    AdminState,
    AgentCheck,
    Backend,
    CutSessions,
    Desired,
    DisableAgent,
    EnableAgent,
    EnableChecks,
    IgnoreChecks,
    Nothing,
    Plan,
    ReasonKind,
    Reload,
    RemoveProbe,
    RemoveServer,
    Running,
    RunningServer,
    Runtime,
    Server,
    SetEndpoint,
    SetState,
    SetWeight,
)
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.plan import FIRST_CHECK, NEXT_STEP, REPLACEMENT, acts
from rosterd.model.running import WAIT_SERVER, CheckFailure, Probe, ProbeResult
from rosterd.proxy.runtime_api.actions import lines_of
from rosterd.reconcile.plan.diff import PlanningContext, compare, is_settled, max_additions, state_in_haproxy
from rosterd.reconcile.plan.probes import LARGE_BACKEND
from rosterd.reconcile.state.drain_deadline import DrainDeadline
from tests.support.desired import parsed_desired

DRAIN_S = 30.0
READY, DRAIN, MAINT = AdminState.READY, AdminState.DRAIN, AdminState.MAINT


def server(number: int, weight: int = 100, state: AdminState = READY, port: int = 80) -> Server:
    """Return the server of a member."""
    return Server(f"web-{number}", number, IPv4Address(f"10.0.0.{number}"), port, weight, state)


def shown(wanted: Server, **changes: object) -> RunningServer:
    """Return the server as HAProxy shows it once all actions are done, with these changes."""
    found = RunningServer(
        wanted.name, wanted.id, wanted.address, wanted.port, wanted.weight, state_in_haproxy(wanted), True, True
    )
    return replace(found, **changes)  # type: ignore[arg-type]


def desired(*servers: Server, balance: str = "roundrobin", structure: str = "digest") -> Desired:
    """Return a desired state with its text."""
    lines = "".join(f"    server {each.name} {each.address}:{each.port} id {each.id} check\n" for each in servers)
    return parsed_desired(structure, (Backend("nodes", servers),), f"backend nodes\n    balance {balance}\n{lines}")


def running(*servers: RunningServer, sessions: Mapping[str, int] | None = None) -> Running:
    """Return what HAProxy runs, with `sessions` where the daemon has asked for them."""
    counted = {("nodes", name): number for name, number in (sessions or {}).items()}
    return Running("2.6.12", 1, "digest", {"nodes": {each.name: each for each in servers}} if servers else {}, counted)


def actions(plan: Plan) -> list[Action]:
    """Return the actions of a plan without a reload."""
    assert isinstance(plan, Runtime)
    return list(plan.actions)


def waits(plan: Plan) -> list[tuple[str, str]]:
    """Return the names of the servers that wait, each with what it waits for."""
    assert isinstance(plan, Runtime)
    assert {wait.service for wait in plan.waits} <= {"nodes"}
    return [(wait.name, wait.what) for wait in plan.waits]


def departed(number: int, since: float) -> PlanningContext:
    """Return the means at 100 s, with a server that has been on its way out since this time."""
    return PlanningContext(100.0, DrainDeadline(DRAIN_S), {("nodes", f"web-{number}"): since})


def test_plan_that_only_waits_does_not_act() -> None:
    waiting = compare(desired(server(1)), running(shown(server(1), weight=0, checked=False)), PlanningContext())
    assert waits(waiting) == [("web-1", FIRST_CHECK)]
    reload = compare(desired(server(1)), running(), None)
    plans = None, Nothing(), waiting, compare(desired(server(1)), running(), PlanningContext()), reload
    assert [acts(plan) for plan in plans] == [False, False, False, True, True]
    assert [is_settled(plan) for plan in plans if plan] == [True, False, False, False]


# --- sticky cookies ---------------------------------------------------------------------------------------------

COOKIES = PlanningContext(100.0, DrainDeadline(DRAIN_S), cookies={"nodes"})


@pytest.mark.parametrize(
    ("other", "wanted", "is_taken_out"),
    [
        (shown(server(1)), [server(1)], True),
        (replace(shown(server(1)), name="static"), [], True),
        (replace(shown(server(1)), name=WAIT_SERVER), [], False),
        (shown(server(1), up=False, check_failure=CheckFailure.REFUSED), [server(1)], False),
        (shown(server(1)), [server(1, 0, DRAIN)], False),
        (shown(server(1)), [], False),
    ],
    ids=["member", "static", "wait server", "down", "drains too", "leaves too"],
)
def test_leaver_with_sticky_clients_goes_into_maintenance_while_another_server_stays(other, wanted, is_taken_out):
    context = PlanningContext(100.0, DrainDeadline(DRAIN_S), facts={"nodes": BackendFacts(leaves_by_maintenance=True)})
    goal, static = desired(*wanted), dict.fromkeys([("nodes", "static"), ("nodes", WAIT_SERVER)])
    goal = replace(goal, contents=replace(goal.contents, template_servers=static))
    planned = actions(compare(goal, running(other, shown(server(2))), context))
    assert SetWeight("nodes", "web-2", 0) in planned
    assert (SetState("nodes", "web-2", MAINT) in planned) is is_taken_out


def test_drained_server_with_cookies_returns_as_down() -> None:
    plan = compare(desired(server(1)), running(shown(server(1, 0, MAINT), up=False)), COOKIES)
    assert [line for action in actions(plan) for line in lines_of(action)] == [
        "set server nodes/web-1 state ready",
        "set server nodes/web-1 health down",
        "set server nodes/web-1 weight 100",
    ]


def test_last_server_stays_until_a_returning_one_is_up_or_has_failed() -> None:
    def plan(**health: object) -> Plan:
        return compare(desired(server(1)), running(shown(server(1), **health), shown(server(2))), COOKIES)

    rising = plan(up=False, rising=True)
    assert (actions(rising), waits(rising)) == ([], [("web-2", REPLACEMENT)])
    taken_out = [SetWeight("nodes", "web-2", 0), SetState("nodes", "web-2", MAINT)]
    assert actions(plan()) == actions(plan(up=False, check_failure=CheckFailure.REFUSED)) == taken_out


def test_returning_server_that_was_never_checked_gets_no_probe() -> None:
    late = replace(COOKIES, unchecked={("nodes", "web-1"): 0.0}, check_s=1.0)
    plan = compare(desired(server(1)), running(shown(server(1), weight=0, up=False, checked=False, rising=True)), late)
    assert (actions(plan), waits(plan)) == ([], [("web-1", FIRST_CHECK)])


# --- joining ----------------------------------------------------------------------------------------------------


def test_new_server_waits_for_its_first_check() -> None:
    """The server is added with the options of its line. HAProxy sends it requests once its check has passed."""
    plan = compare(desired(server(1)), running(), PlanningContext())
    assert actions(plan) == [AddServer("nodes", server(1), ("check", "pool-max-conn", "-1", "pool-purge-delay", "5s"))]
    assert waits(plan) == [("web-1", FIRST_CHECK)]
    untried = running(shown(server(1), up=False, checked=False, stopping=True))
    plan = compare(desired(server(1)), untried, PlanningContext())
    assert (actions(plan), waits(plan), is_settled(plan)) == ([], [("web-1", FIRST_CHECK)], False)
    assert (is_settled(plan, {("nodes", "web-1")}), is_settled(plan, {("nodes", "web-2")})) == (True, False)


def test_weight_of_a_new_server_is_changed_before_its_first_check() -> None:
    untried = running(shown(server(1), up=False, checked=False, stopping=True))
    plan = compare(desired(server(1, 7)), untried, PlanningContext())
    assert (actions(plan), waits(plan)) == ([SetWeight("nodes", "web-1", 7)], [("web-1", FIRST_CHECK)])
    assert actions(compare(desired(server(1, 0)), untried, PlanningContext())) == [SetWeight("nodes", "web-1", 0)]


def test_plan_does_not_wait_for_a_server_without_a_check() -> None:
    text = "backend nodes\n    server web-1 10.0.0.1:80 id 1\n"
    plan = compare(parsed_desired("digest", desired(server(1)).backends, text), running(), PlanningContext())
    assert isinstance(plan, Runtime)
    assert ([type(each) for each in plan.actions], plan.waits) == ([AddServer], ())


def test_check_is_enabled_after_an_interrupted_addition() -> None:
    """HAProxy or its socket failed before the check was enabled."""
    plan = compare(
        desired(server(1)), running(shown(server(1), weight=0, checked=False, check_off=True)), PlanningContext()
    )
    assert actions(plan) == [EnableChecks("nodes", "web-1")]
    assert waits(plan) == [("web-1", FIRST_CHECK)]


@pytest.mark.parametrize("weight", [1, 100])
def test_interrupted_addition_has_no_weight_until_its_first_check(weight: int) -> None:
    """HAProxy has added the server with the weight of its line, and has received no further command."""
    fresh = shown(server(1, weight), state=MAINT, up=False, checked=False, check_off=True)
    plan = compare(desired(server(1, weight)), running(fresh), PlanningContext())
    assert actions(plan) == [
        SetWeight("nodes", "web-1", 0),
        SetState("nodes", "web-1", READY),
        EnableChecks("nodes", "web-1"),
    ]
    assert waits(plan) == [("web-1", FIRST_CHECK)]


UNTRIED = shown(server(1), up=False, checked=False, stopping=True)
INTERRUPTED = shown(server(1), weight=0, checked=False)
SKIPPED = PlanningContext(100.0, unchecked={("nodes", "web-1"): 99.5}, check_s=0.5)


def with_probe(found: Running, result: ProbeResult, port: int = 80) -> Running:
    return replace(found, probes={("nodes", "web-1"): Probe(7, server(1).address, port, result)})


@pytest.mark.parametrize("idle", [UNTRIED, INTERRUPTED], ids=["new", "interrupted"])
def test_server_whose_first_check_was_skipped_gets_a_probe(idle: RunningServer) -> None:
    wanted, found = desired(server(1)), running(idle)
    assert actions(compare(wanted, found, replace(SKIPPED, check_s=0.6))) == []
    # What HAProxy ran at 99.9 s does not show what has happened since.
    assert actions(compare(wanted, found, replace(SKIPPED, polled_at=99.9))) == []
    plan = compare(wanted, found, SKIPPED)
    (probe,) = actions(plan)
    assert (type(probe), probe.server, probe.options[-2:]) == (AddProbe, server(1), ("inter", "10ms"))
    assert (waits(plan), is_settled(plan)) == ([("web-1", FIRST_CHECK)], False)
    assert actions(compare(wanted, with_probe(found, ProbeResult.PENDING), SKIPPED)) == []


def test_server_gets_no_probe_whose_command_would_be_too_long() -> None:
    text = f"backend nodes\n    server web-1 10.0.0.1:80 id 1 check{' maxconn 9' * 24}\n"
    wanted = parsed_desired("digest", (Backend("nodes", (server(1),)),), text)
    assert list(map(type, actions(compare(wanted, running(), SKIPPED)))) == [AddServer]
    assert actions(compare(wanted, running(UNTRIED), SKIPPED)) == []


def test_server_of_a_large_backend_comes_with_its_probe() -> None:
    others = [replace(server(2), name=f"other-{number}", id=100 + number) for number in range(LARGE_BACKEND)]
    wanted, there = desired(server(1), *others), list(map(shown, others))
    assert list(map(type, actions(compare(wanted, running(*there), PlanningContext())))) == [AddProbe, AddServer]
    just_added = replace(SKIPPED, check_s=5.0)
    assert actions(compare(wanted, with_probe(running(UNTRIED, *there), ProbeResult.PENDING), just_added)) == []


def test_server_gets_its_traffic_when_its_probe_has_passed() -> None:
    new, interrupted = (with_probe(running(each), ProbeResult.PASSED) for each in (UNTRIED, INTERRUPTED))
    assert actions(compare(desired(server(1)), new, SKIPPED)) == [RemoveProbe("nodes", "web-1", marks_up=True)]
    assert actions(compare(desired(server(1)), interrupted, SKIPPED)) == [
        RemoveProbe("nodes", "web-1"),
        SetWeight("nodes", "web-1", 100),
    ]


@pytest.mark.parametrize(
    ("result", "port", "interval"), [(ProbeResult.TIMED_OUT, 80, "510ms"), (ProbeResult.PASSED, 81, "10ms")]
)
def test_probe_that_timed_out_or_checked_another_port_is_replaced(result, port, interval) -> None:
    removal, probe = actions(compare(desired(server(1)), with_probe(running(UNTRIED), result, port), SKIPPED))
    assert (removal, probe.server.port, probe.options[-1]) == (RemoveProbe("nodes", "web-1"), 80, interval)


@pytest.mark.parametrize("servers", [(), (server(1),)], ids=["gone", "checked"])
def test_probe_that_no_server_needs_is_removed(servers) -> None:
    found = with_probe(running(*map(shown, servers)), ProbeResult.PASSED)
    assert actions(compare(desired(*servers), found, PlanningContext())) == [RemoveProbe("nodes", "web-1")]


@pytest.mark.parametrize("up", [True, False])
def test_added_server_gets_its_weight_after_the_first_result_of_its_check(up: bool) -> None:  # noqa: FBT001  a table's column
    """This also holds for a failed check: from then on HAProxy itself keeps requests away from the server."""
    plan = compare(desired(server(1)), running(shown(server(1), weight=0, up=up)), PlanningContext())
    assert actions(plan) == [SetWeight("nodes", "web-1", 100)]


@pytest.mark.parametrize(
    ("wanted", "added", "is_awaited"),
    [
        (server(1, 1), [], True),
        (server(1, 0, DRAIN), [], False),
        (server(1, 0, MAINT), [SetState("nodes", "web-1", MAINT)], False),
        (server(1, 9, DRAIN), [SetState("nodes", "web-1", DRAIN)], True),
    ],
)
def test_new_server_that_is_out_of_service_stays_out(wanted: Server, added: list[Action], is_awaited: bool) -> None:  # noqa: FBT001  a table
    """A tag has taken it out, or an operator before HAProxy was restarted. Without a weight, no check is awaited."""
    plan = compare(desired(wanted), running(), PlanningContext())
    assert actions(plan)[1:] == added
    assert waits(plan) == ([("web-1", FIRST_CHECK)] if is_awaited else [])


def test_no_server_is_added_to_a_service_whose_servers_get_other_options() -> None:
    """The reason names the first of the new servers. Existing servers are changed all the same."""
    wanted = desired(server(1, 7), *(server(number) for number in range(2, 6)))
    plan = compare(wanted, running(shown(server(1))), PlanningContext(closed=frozenset({"nodes"})))
    assert isinstance(plan, Reload)
    assert [(reason.kind, reason.detail) for reason in plan.reasons] == [
        (ReasonKind.SERVER_ADDED, "nodes: web-2, web-3, web-4 with the other options that servers beside it get")
    ]
    assert plan.actions == (SetWeight("nodes", "web-1", 7),)
    closed = PlanningContext(closed=frozenset({"nodes"}))
    assert compare(desired(server(1)), running(shown(server(1))), closed) == Nothing()


def test_reload_is_planned_where_it_is_faster_than_the_additions() -> None:
    """The limits were measured on an empty backend and on full ones."""
    assert (max_additions(0), max_additions(1_000), 60 < max_additions(10_000) < 80) == (700, 350, True)
    many = tuple(replace(server(1), name=f"web-{number}", id=number) for number in range(1, 702))
    plan = compare(desired(*many), running(), PlanningContext())
    assert isinstance(plan, Reload)
    assert [(reason.kind, reason.detail) for reason in plan.reasons] == [
        (ReasonKind.SERVER_ADDED, "nodes: 701 servers to add, a reload is faster")
    ]
    assert plan.actions == ()
    assert len(actions(compare(desired(*many[:700]), running(), PlanningContext()))) == 700


def test_many_joins_beside_far_more_servers_are_added_in_slices_after_the_drains() -> None:
    """A reload would hold up every other change for seconds. The first slice must not get all the traffic, though."""
    everyone = [replace(server(1), name=f"web-{number}", id=number) for number in range(1, 3_301)]
    old, limit = everyone[:3_000], max_additions(3_000)
    worker = running(*map(shown, old))
    plan = compare(desired(*everyone[1:]), worker, PlanningContext())
    drain, *additions = (each for each in actions(plan) if not isinstance(each, AddProbe))
    assert drain == SetWeight("nodes", "web-1", 0)
    assert [each.name for each in additions] == [each.name for each in everyone[3_000 : 3_000 + limit]]
    assert sum(what == NEXT_STEP for _, what in waits(plan)) == 300 - limit
    assert isinstance(compare(desired(*everyone[3_000:]), worker, PlanningContext()), Reload)


def test_many_servers_whose_first_check_was_skipped_are_probed_in_slices() -> None:
    wanted = [replace(server(1), name=f"web-{number}", id=number) for number in range(1, 1_001)]
    context = PlanningContext(9.0, unchecked={("nodes", each.name): 1.0 for each in wanted}, check_s=0.01)
    plan = compare(desired(*wanted), running(*(shown(each, weight=0, checked=False) for each in wanted)), context)
    assert sum(isinstance(each, AddProbe) for each in actions(plan)) == max_additions(1_000)
    assert [what for _, what in waits(plan)] == [FIRST_CHECK] * 1_000


# --- changing ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("before", "wanted", "expected"),
    [
        ({}, server(1, 7), [SetWeight("nodes", "web-1", 7)]),
        ({}, server(1, port=81), [SetEndpoint("nodes", "web-1", IPv4Address("10.0.0.1"), 81)]),
        (
            {"address": IPv4Address("10.0.0.9")},
            server(1),
            [SetEndpoint("nodes", "web-1", IPv4Address("10.0.0.1"), 80)],
        ),
        ({}, server(1, 0, DRAIN), [SetWeight("nodes", "web-1", 0)]),
        ({}, server(1, 0, MAINT), [SetWeight("nodes", "web-1", 0), SetState("nodes", "web-1", MAINT)]),
        (
            {"state": MAINT, "weight": 0},
            server(1),
            [SetState("nodes", "web-1", READY), SetWeight("nodes", "web-1", 100)],
        ),
        ({"weight": 0}, server(1, 100, DRAIN), [SetState("nodes", "web-1", DRAIN), SetWeight("nodes", "web-1", 100)]),
        ({"weight": 3}, server(1), [SetWeight("nodes", "web-1", 100)]),
        ({"weight": 3, "checked": False}, server(1), [SetWeight("nodes", "web-1", 100)]),
        ({"weight": 0}, server(1, 1), [SetWeight("nodes", "web-1", 1)]),
        ({"weight": 1}, server(1, 0), [SetWeight("nodes", "web-1", 0)]),
        ({"check_off": True, "checked": False}, server(1), [EnableChecks("nodes", "web-1")]),
        (
            {"weight": 0, "checked": False},
            server(1, 100, DRAIN),
            [SetState("nodes", "web-1", DRAIN), SetWeight("nodes", "web-1", 100)],
        ),
    ],
)
def test_changed_field_is_one_command(before: dict[str, object], wanted: Server, expected: list[Action]) -> None:
    assert actions(compare(desired(wanted), running(shown(server(1), **before)), PlanningContext())) == expected


@pytest.mark.parametrize(
    ("context", "is_ours"),
    [({}, False), ({"ignored": {("nodes", "web-1")}}, True), ({"may_panic": {"nodes"}}, True)],
)
def test_only_a_check_that_we_have_turned_off_is_turned_on(context, is_ours):
    forced = shown(server(1), check_off=True, check_failure=CheckFailure.REFUSED)
    plan = compare(desired(server(1)), running(forced), PlanningContext(**context))
    assert plan == (Runtime((EnableChecks("nodes", "web-1"),), ()) if is_ours else Nothing())


@pytest.mark.parametrize(
    ("before", "expected"),
    [
        ({"up": False}, [IgnoreChecks("nodes", "web-1")]),
        ({"up": True}, [IgnoreChecks("nodes", "web-1")]),
        ({"up": False, "check_off": True}, [IgnoreChecks("nodes", "web-1")]),
    ],
)
def test_forced_server_has_no_check(before: dict[str, object], expected: list[Action]) -> None:
    wanted = replace(desired(server(1)), forced=frozenset({("nodes", "web-1")}))
    assert actions(compare(wanted, running(shown(server(1), **before)), PlanningContext())) == expected
    served = shown(server(1), up=True, check_off=True)
    assert compare(wanted, running(served), PlanningContext()) == Nothing()


def test_server_whose_check_was_disabled_keeps_its_weight() -> None:
    """HAProxy has no check result for it then, as for a server that was just added, which is in maintenance."""
    found, wanted = running(shown(server(1), checked=False, check_off=True)), desired(server(1))
    assert compare(replace(wanted, forced=frozenset({("nodes", "web-1")})), found, PlanningContext()) == Nothing()
    assert actions(compare(wanted, found, PlanningContext())) == [EnableChecks("nodes", "web-1")]


def test_another_id_needs_a_reload() -> None:
    """HAProxy has no command that changes the id of a server."""
    plan = compare(desired(server(1)), running(shown(server(1), id=5)), PlanningContext())
    assert isinstance(plan, Reload)
    assert plan.reasons[0].detail == "nodes/web-1: id 5 to 1"


# --- leaving ----------------------------------------------------------------------------------------------------


def test_leaving_server_is_drained_and_then_removed() -> None:
    """It gets no new requests, its running requests end, and only then it is removed."""
    gone, means = desired(), departed(1, 99.0)
    plan = compare(gone, running(shown(server(1))), means)
    assert (actions(plan), waits(plan)) == ([SetWeight("nodes", "web-1", 0)], [("web-1", "running requests")])
    drained = shown(server(1), weight=0)
    plan = compare(gone, running(drained), means)
    assert (actions(plan), is_settled(plan)) == ([], True)
    assert waits(plan) == [("web-1", "running requests")]
    assert waits(compare(gone, running(drained, sessions={"web-1": 2}), means)) == [("web-1", "2 running requests")]
    assert waits(compare(gone, running(drained, sessions={"web-1": 1}), means)) == [("web-1", "1 running requests")]
    last = [SetWeight("nodes", "web-1", 0), SetState("nodes", "web-1", MAINT), RemoveServer("nodes", "web-1")]
    assert actions(compare(gone, running(drained, sessions={"web-1": 0}), means)) == last
    busy = running(shown(server(1), weight=0, state=MAINT), sessions={"web-1": 0})
    assert actions(compare(gone, busy, means)) == [RemoveServer("nodes", "web-1")]


def test_requests_are_cut_at_the_drain_deadline() -> None:
    """The action contains the number of requests that are cut."""
    drained = running(shown(server(1), weight=0), sessions={"web-1": 2})
    assert actions(compare(desired(), drained, departed(1, 100.0 - DRAIN_S + 0.1))) == []
    assert actions(compare(desired(), drained, departed(1, 100.0 - DRAIN_S))) == [
        SetWeight("nodes", "web-1", 0),
        SetState("nodes", "web-1", MAINT),
        CutSessions("nodes", "web-1", 2),
        RemoveServer("nodes", "web-1"),
    ]


@pytest.mark.parametrize("weight", [1, 100])
def test_server_that_was_drained_manually_is_removed(weight: int) -> None:
    """Its weight is set to 0 before its maintenance, which would look like a manual one otherwise."""
    drained = running(shown(server(1, weight), state=DRAIN), sessions={"web-1": 0})
    assert actions(compare(desired(), drained, departed(1, 99.0))) == [
        SetWeight("nodes", "web-1", 0),
        SetState("nodes", "web-1", MAINT),
        RemoveServer("nodes", "web-1"),
    ]


def test_returning_server_gets_its_weight_at_once() -> None:
    assert actions(compare(desired(server(1)), running(shown(server(1), weight=0)), PlanningContext())) == [
        SetWeight("nodes", "web-1", 100)
    ]


def test_last_server_stays_until_its_replacement_has_passed_its_first_check() -> None:
    """Otherwise the service would have no server for a moment."""
    old = shown(server(1))
    plan = compare(desired(server(2)), running(old), departed(1, 100.0))
    assert ("web-1", REPLACEMENT) in waits(plan)
    plan = compare(desired(server(2)), running(old, shown(server(2), weight=0, checked=False)), departed(1, 100.0))
    assert (actions(plan), is_settled(plan)) == ([], False)
    plan = compare(desired(server(2)), running(old, shown(server(2), weight=0)), departed(1, 100.0))
    assert actions(plan) == [SetWeight("nodes", "web-2", 100)]


def test_server_is_removed_although_its_replacement_fails_its_check() -> None:
    """The replacement has its weight already. `policy` decides which servers are desired."""
    down = shown(server(2), up=False)
    plan = compare(desired(server(2)), running(shown(server(1)), down), departed(1, 0.0))
    assert SetWeight("nodes", "web-1", 0) in actions(plan)
    for state in (DRAIN, MAINT):
        plan = compare(desired(server(1, 0, state), server(2)), running(shown(server(1)), down), PlanningContext())
        assert SetWeight("nodes", "web-1", 0) in actions(plan)


def test_only_a_server_that_answers_is_kept_until_its_replacement_answers() -> None:
    """A server that is down serves no request, so it need not be kept and replaces no other."""
    plan = compare(desired(server(2)), running(shown(server(1), up=False)), departed(1, 100.0))
    assert SetWeight("nodes", "web-1", 0) in actions(plan)
    found = running(shown(server(1)), shown(server(2), up=False))
    assert ("web-1", REPLACEMENT) in waits(compare(desired(server(2), server(3)), found, departed(1, 100.0)))


def test_server_stays_while_its_replacement_has_its_weight_but_no_check_result() -> None:
    untried = shown(server(2), up=False, checked=False, stopping=True)
    plan = compare(desired(server(2)), running(shown(server(1)), untried), departed(1, 100.0))
    assert (actions(plan), waits(plan)) == ([], [("web-1", REPLACEMENT), ("web-2", FIRST_CHECK)])


def test_server_that_is_about_to_drain_is_no_replacement() -> None:
    """Both old servers serve until the third one does."""
    found = running(shown(server(1)), shown(server(2)))
    plan = compare(desired(server(2, 0, DRAIN), server(3)), found, departed(1, 100.0))
    assert waits(plan) == [("web-1", REPLACEMENT), ("web-2", REPLACEMENT), ("web-3", FIRST_CHECK)]


@pytest.mark.parametrize("state", [DRAIN, MAINT])
def test_server_does_not_wait_for_one_that_was_taken_out_manually(state: AdminState) -> None:
    """The other server has its weight, but takes no requests."""
    plan = compare(desired(server(2, 100, state)), running(shown(server(1))), departed(1, 100.0))
    assert SetWeight("nodes", "web-1", 0) in actions(plan)


def test_leaving_server_does_not_wait_while_another_one_serves() -> None:
    plan = compare(desired(server(2), server(3)), running(shown(server(1)), shown(server(2))), departed(1, 100.0))
    assert SetWeight("nodes", "web-1", 0) in actions(plan)


def test_server_with_weight_1_serves_like_one_with_weight_100() -> None:
    """It waits for its replacement, and it is a replacement for others."""
    plan = compare(desired(server(2, 1)), running(shown(server(1, 1))), departed(1, 100.0))
    assert waits(plan) == [("web-1", REPLACEMENT), ("web-2", FIRST_CHECK)]
    both = running(shown(server(1, 1)), shown(server(2, 1)))
    assert actions(compare(desired(server(2, 1)), both, departed(1, 100.0))) == [SetWeight("nodes", "web-1", 0)]


def test_last_server_waits_for_a_server_of_the_template_that_a_reload_adds() -> None:
    """Servers of another service do not wait."""
    for service, expected in (("nodes", [("web-1", REPLACEMENT)]), ("other", [("web-1", "running requests")])):
        means = replace(departed(1, 100.0), awaited=frozenset({service}))
        assert waits(compare(desired(), running(shown(server(1))), means)) == expected


# --- reloads ----------------------------------------------------------------------------------------------------


def test_server_is_not_added_to_a_service_that_haproxy_may_not_have_yet() -> None:
    """HAProxy shows no backend without servers, so a new service looks like an empty one."""
    text = "".join(f"backend {name}\n    server web-1 10.0.0.1:80 id 1 check\n" for name in ("new", "nodes"))
    wanted = parsed_desired("new", (Backend("new", (server(1),)), Backend("nodes", (server(1, 7),))), text)
    plan = compare(wanted, running(shown(server(1))), PlanningContext())
    assert isinstance(plan, Reload)
    assert plan.actions == (SetWeight("nodes", "web-1", 7),)


def test_servers_are_changed_at_run_time_before_a_reload_for_another_structure() -> None:
    """The reload may be delayed or fail."""
    wanted = desired(server(1, 7), server(2), structure="new")
    plan = compare(wanted, running(shown(server(1)), shown(server(3))), departed(3, 100.0))
    assert isinstance(plan, Reload)
    assert [reason.kind for reason in plan.reasons] == [ReasonKind.STRUCTURE]
    assert {type(action) for action in plan.actions} == {AddServer, SetWeight}


def test_configuration_of_another_program_gets_no_runtime_actions() -> None:
    """Its backend has the name of a service by chance."""
    foreign = replace(running(shown(server(1))), structure="")
    assert compare(desired(server(2)), foreign, PlanningContext()) == Reload(
        compare(desired(server(1)), foreign, PlanningContext()).reasons  # type: ignore[union-attr]
    )


def test_refused_command_is_a_reason_to_reload() -> None:
    """The reason quotes HAProxy. The same worker does not get the command again."""
    plan = compare(desired(server(1)), running(), PlanningContext())
    (action,) = actions(plan)
    plan = compare(desired(server(1)), running(), PlanningContext(refused={action: "no."}))
    assert isinstance(plan, Reload)
    assert (plan.reasons[0].kind, plan.actions, plan.waits) == (ReasonKind.COMMAND_REJECTED, (), ())
    assert plan.reasons[0].detail == "nodes/web-1: HAProxy refused: no."


def test_server_that_cannot_be_added_at_run_time_is_a_reason_to_reload() -> None:
    """`balance static-rr` takes no new servers. The leaving server serves until the reload has added the other."""
    plan = compare(desired(server(1), balance="static-rr"), running(shown(server(2))), departed(2, 0.0))
    assert isinstance(plan, Reload)
    assert [(reason.kind, reason.detail) for reason in plan.reasons] == [
        (
            ReasonKind.SERVER_ADDED,
            "nodes/web-1 at 10.0.0.1 port 80: 'balance static-rr' takes no servers at run time",
        )
    ]
    assert (plan.actions, [(wait.name, wait.what) for wait in plan.waits]) == ((), [("web-2", REPLACEMENT)])


class TestAgent:
    """Servers whose own agent sets weight and state (`agent-check`)."""

    def agent_on(self, wanted: Server, **changes: object) -> RunningServer:
        """Return a server as HAProxy shows it while its agent is on."""
        changes = {"agent": AgentCheck.ON, "initial_weight": 100, "weight": 100, **changes}
        return shown(replace(wanted, weight=100), **changes)

    @pytest.mark.parametrize("by_agent", [READY, DRAIN, MAINT])
    def test_what_the_agent_sets_is_no_difference(self, by_agent: AdminState) -> None:
        """This holds with runtime actions, and where only reloads are used."""
        found = running(self.agent_on(server(1), out_by_agent=by_agent))
        assert (
            compare(desired(server(1)), found, PlanningContext())
            == compare(desired(server(1)), found, None)
            == Nothing()
        )

    def test_agent_check_is_disabled_before_the_server_drains(self) -> None:
        """The agent would set the weight again."""
        plan = compare(desired(server(1, weight=0)), running(self.agent_on(server(1))), PlanningContext())
        assert actions(plan) == [DisableAgent("nodes", "web-1"), SetWeight("nodes", "web-1", 0)]

    def test_agent_check_stays_enabled_when_the_maintenance_of_the_server_ends(self) -> None:
        """The server takes traffic from then on, as its agent decides."""
        found = running(self.agent_on(server(1), state=MAINT))
        assert actions(compare(desired(server(1)), found, PlanningContext())) == [SetState("nodes", "web-1", READY)]

    def test_agent_check_of_a_server_with_weight_0_stays_enabled(self) -> None:
        """The line of the server has weight 0, and the agent sets a percentage of that."""
        found = running(self.agent_on(server(1), weight=0, initial_weight=0))
        assert compare(desired(server(1, weight=0)), found, PlanningContext()) == Nothing()

    def test_state_that_the_agent_has_set_is_cleared_when_its_check_is_disabled(self) -> None:
        """The state would look like a manual one otherwise."""
        found = running(self.agent_on(server(1), out_by_agent=DRAIN))
        expected = [
            DisableAgent("nodes", "web-1"),
            SetWeight("nodes", "web-1", 0),
            SetState("nodes", "web-1", READY),
        ]
        leaving = compare(desired(), found, PlanningContext())
        assert actions(leaving) == expected
        assert waits(leaving) == [("web-1", "running requests")]
        assert actions(compare(desired(server(1, weight=0)), found, PlanningContext())) == expected

    def test_agent_check_is_disabled_before_maintenance(self) -> None:
        """HAProxy also asks the agents of servers in maintenance."""
        plan = compare(desired(server(1, weight=0, state=MAINT)), running(self.agent_on(server(1))), PlanningContext())
        assert actions(plan) == [
            DisableAgent("nodes", "web-1"),
            SetWeight("nodes", "web-1", 0),
            SetState("nodes", "web-1", MAINT),
        ]

    def test_agent_check_of_a_returning_server_is_enabled_with_its_weight(self) -> None:
        """A new server gets both after its first check."""
        out = self.agent_on(server(1), agent=AgentCheck.OFF, weight=0)
        back = [SetWeight("nodes", "web-1", 100), EnableAgent("nodes", "web-1")]
        assert actions(compare(desired(server(1)), running(out), PlanningContext())) == back
        new = replace(out, checked=False)
        assert actions(compare(desired(server(1)), running(new), PlanningContext())) == []

    def test_agent_check_is_enabled_once_the_health_check_passes(self) -> None:
        """The commands for the agent make HAProxy send requests to the server, which may be new."""
        out = self.agent_on(
            server(1), agent=AgentCheck.OFF, weight=0, up=False, check_failure=CheckFailure.CONNECT_TIMEOUT
        )
        assert compare(desired(server(1)), running(out), PlanningContext()) == Nothing()
        passes = replace(out, up=True, check_failure=CheckFailure.NONE)
        assert EnableAgent("nodes", "web-1") in actions(compare(desired(server(1)), running(passes), PlanningContext()))

    def test_agent_check_that_was_disabled_manually_stays_disabled(self) -> None:
        """Weight and state are then set as for any other server."""
        found = self.agent_on(server(1), agent=AgentCheck.OFF, weight=30)
        assert actions(compare(desired(server(1)), running(found), PlanningContext())) == [
            SetWeight("nodes", "web-1", 100)
        ]

    @pytest.mark.parametrize(
        ("agent", "weight", "commands"),
        [(AgentCheck.ON, 100, []), (AgentCheck.OFF, 100, [60]), (AgentCheck.OFF, 0, [60]), (AgentCheck.OFF, 60, [])],
    )
    def test_changed_weight_of_a_line_with_agent_check_is_a_reason_to_reload(
        self, agent: AgentCheck, weight: int, commands: list[int]
    ) -> None:
        """An agent sets a percentage of this weight, which no command changes. It stays disabled until the reload."""
        found = self.agent_on(server(1), agent=agent, weight=weight)
        plan = compare(desired(server(1, weight=60)), running(found), PlanningContext())
        assert isinstance(plan, Reload)
        assert [reason.detail for reason in plan.reasons] == [
            "nodes/web-1: weight 100 to 60, on a line with agent-check"
        ]
        assert list(plan.actions) == [SetWeight("nodes", "web-1", weight) for weight in commands]


def test_old_server_that_stays_for_a_slow_first_check_leaves_the_plan_settled() -> None:
    both = running(shown(server(1)), shown(server(2), up=False, checked=False, stopping=True))
    plan = compare(desired(server(2)), both, PlanningContext())
    assert waits(plan) == [("web-1", REPLACEMENT), ("web-2", FIRST_CHECK)]
    assert (is_settled(plan), is_settled(plan, {("nodes", "web-2")})) == (False, True)
