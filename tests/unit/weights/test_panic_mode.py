"""Panic mode: when too few servers pass their checks, all servers that may serve take traffic."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Entry, Member, RunningServer, Server, Status
from rosterd.model.running import CheckFailure
from rosterd.weights.panic_mode import RESTART_S, TRIED_EVERY, TRIED_FOR_S, Checks, PanicMode, panic_mode_after

ADDRESS = IPv4Address("10.0.0.1")
NO_TRIAL = TRIED_FOR_S
"""A time without a trial of a check."""

ERROR, REFUSED = CheckFailure.STATUS, CheckFailure.REFUSED
NAMES = "abcdef"


def seen(
    name: str, failure: CheckFailure = CheckFailure.NONE, *, up: bool | None = None, check_off: bool = False
) -> RunningServer:
    """Return a server as HAProxy shows it. It is down if its check fails."""
    return RunningServer(
        name,
        1,
        ADDRESS,
        80,
        100,
        AdminState.READY,
        up=not failure if up is None else up,
        checked=True,
        check_off=check_off,
        check_failure=failure,
    )


def checks(*servers: RunningServer, status: Status = Status.ALIVE) -> Checks:
    """Return a service with these servers, each of which has passed its check once."""
    names = [server.name for server in servers]
    member = Member("a", "a", ADDRESS, "backend", None, None, AdminState.READY, {})
    return Checks(
        "web",
        {name: Server(name, 1, ADDRESS, 80, 100, AdminState.READY) for name in names},
        {name: Entry(name, status, 0.0, None, member) for name in names},
        {server.name: server for server in servers},
        {("web", name) for name in names},
    )


def panic_mode_of(found: Checks, panic_ratio: float, last: PanicMode, now: float) -> PanicMode:
    return panic_mode_after(last, frozenset({*last.checks.servers, *found.servers}), found, panic_ratio, now)


def forced(found: Checks, now: float = NO_TRIAL, panic_ratio: float = 0.5) -> str:
    """Return the names of the forced servers."""
    return "".join(sorted(panic_mode_of(found, panic_ratio, PanicMode(), now).forced))


@pytest.mark.parametrize(("failing", "expected"), [(0, ""), (1, ""), (2, ""), (3, "abc"), (4, "abcd")])
def test_checks_are_ignored_when_too_few_pass(failing: int, expected: str) -> None:
    assert (
        forced(
            checks(
                *(seen(name, ERROR if number < failing else CheckFailure.NONE) for number, name in enumerate("abcd"))
            )
        )
        == expected
    )


@pytest.mark.parametrize("shown", [{"rising": True}, {"state": AdminState.MAINT, "weight": 0}])
def test_server_that_returns_from_maintenance_is_not_forced(shown) -> None:
    assert forced(checks(replace(seen("a", up=False), **shown))) == ""


def test_server_that_accepts_no_connection_gets_no_traffic() -> None:
    assert forced(checks(seen("a", ERROR), seen("b", REFUSED), seen("c", ERROR))) == "ac"


@pytest.mark.parametrize("status", Status)
def test_server_takes_traffic_whatever_gossip_says_of_its_agent(status: Status) -> None:
    assert forced(checks(seen("a", ERROR), status=status)) == "a"


def test_nodes_that_are_gone_start_no_panic_mode() -> None:
    found = checks(seen("a"), seen("b", ERROR), seen("c", REFUSED), seen("d", REFUSED), status=Status.FAILED)
    assert forced(found) == ""


@pytest.mark.parametrize(("after_s", "expected"), [(0.0, {"b"}), (2 * RESTART_S, set())])
def test_agent_that_restarts_under_a_new_name_is_the_same_node(after_s: float, expected: set[str]) -> None:
    old = checks(seen("a", ERROR))
    last = panic_mode_of(old, 0.5, PanicMode(), 0.0)
    last = panic_mode_of(replace(checks(), answered=old.answered), 0.5, last, 0.0)
    new = replace(checks(seen("b", ERROR)), answered=old.answered)
    assert panic_mode_of(new, 0.5, last, after_s).ignored == expected


def test_servers_that_never_passed_do_not_count() -> None:
    """An application that starts fails its checks, and has no answer to requests yet."""
    assert forced(replace(checks(seen("a", ERROR)), answered=())) == ""


def test_few_checks_are_tried_at_a_time() -> None:
    """Forced servers have no check. Those that pass during their trial keep their check."""
    broken = [seen(name, ERROR, up=True, check_off=True) for name in NAMES]
    assert forced(checks(*broken), now=0.0) == "bcdef"
    assert forced(checks(*broken), now=TRIED_EVERY * TRIED_FOR_S) == "acdef"
    assert forced(checks(seen("a"), seen("b"), *broken[2:]), now=0.0, panic_ratio=0.9) == "def"
    assert forced(checks(seen("a"), seen("b"), seen("c"), *broken[3:]), now=0.0) == ""


def test_server_that_goes_down_while_its_check_is_tried_takes_traffic_again() -> None:
    broken = [seen(name, ERROR, up=True, check_off=True) for name in "bcdef"]
    assert forced(checks(seen("a", ERROR), *broken), now=0.0) == NAMES


def test_check_that_fails_is_tried_once_in_a_trial() -> None:
    """Otherwise its server would go down repeatedly, each time until the daemon has read HAProxy."""
    broken = checks(*(seen(name, ERROR, up=True, check_off=True) for name in NAMES))
    down = with_server(broken, seen("a", ERROR), Status.ALIVE)
    first = panic_mode_of(broken, 0.5, PanicMode(), 0.0)
    second = panic_mode_of(down, 0.5, first, 0.5)
    third = panic_mode_of(broken, 0.5, second, 0.6)
    assert [each.tried for each in (first, second, third)] == [{"a"}, set(), set()]
    without_trial = panic_mode_of(broken, 0.5, third, NO_TRIAL)
    assert panic_mode_of(broken, 0.5, without_trial, 6 * TRIED_EVERY * TRIED_FOR_S).tried == {"a"}


def test_check_is_tried_until_haproxy_has_made_one() -> None:
    """Among thousands of servers, each is checked rarely."""
    rare = replace(checks(*(seen(name, ERROR, up=True, check_off=True) for name in NAMES)), interval_s=40.0)
    assert [forced(rare, now=now) for now in (0.0, 49.0, 51.0, 101.0)] == ["bcdef", "bcdef", NAMES, "acdef"]


def test_looks_at_the_requested_times_see_each_trial_begin_and_end() -> None:
    """HAProxy is read rarely without changes, and looks at a regular interval could miss each trial."""
    broken, now, tried = checks(*(seen(name, ERROR, up=True, check_off=True) for name in NAMES)), 100.0, []
    for _ in range(8):
        panic_mode = panic_mode_of(broken, 0.5, PanicMode(), now)
        tried.append("".join(panic_mode.tried))
        pause_s = panic_mode.next_trial_s(now)
        assert pause_s is not None
        now += pause_s + 0.001
    assert [bool(each) for each in tried] == [True, False] * 4
    assert len({*tried}) == 5, "another check each time"
    assert panic_mode_of(checks(seen("a")), 0.5, PanicMode(), now).next_trial_s(now) is None


def test_server_that_accepted_no_connection_gets_no_traffic_from_a_new_worker() -> None:
    """The new worker takes all servers for up until it has checked them."""
    before = panic_mode_of(checks(seen("a"), seen("b", REFUSED), seen("c", ERROR)), 0.9, PanicMode(), NO_TRIAL)
    assert before.forced == {"c"}
    new = checks(*(replace(seen(name), checked=False) for name in "abc"))
    assert panic_mode_of(new, 0.9, before, NO_TRIAL).forced == {"c"}


def test_last_server_is_tried_once_it_passes_a_check_of_the_daemon() -> None:
    alone = checks(seen("a", ERROR, up=True, check_off=True))
    assert forced(alone, now=0.0) == "a"
    assert forced(replace(alone, own_passing={("web", "a")}), now=0.0) == ""


@pytest.mark.parametrize(
    ("servers", "expected"),
    [
        ([seen("a", ERROR)], "a"),
        ([seen("a", ERROR), seen("b", REFUSED)], "a"),
        ([seen("a", ERROR), seen("b", ERROR)], ""),
        ([seen("a", ERROR), seen("b")], ""),
        ([seen("a")], ""),
    ],
)
def test_lone_server_is_the_only_one_that_can_take_traffic(servers: list[RunningServer], expected: str) -> None:
    assert panic_mode_of(checks(*servers), 0.9, PanicMode(), NO_TRIAL).lone_server == expected


def with_server(before: Checks, server: RunningServer, status: Status | None) -> Checks:
    """Return the checks with another server or status, or without the server if there is no status."""
    one, name = checks(server, status=status or Status.ALIVE), server.name
    servers, entries = {**before.servers, **one.servers}, {**before.entries, **one.entries}
    if status is None:
        del servers[name], entries[name]
    return Checks("web", servers, entries, {**before.running, **one.running}, {("web", each) for each in NAMES})


STEPS = st.lists(
    st.tuples(
        st.sampled_from(NAMES),
        st.sampled_from([CheckFailure.NONE, ERROR, REFUSED]),
        st.booleans(),
        st.sampled_from([*Status, None]),
        st.floats(0, 100),
    ),
    max_size=15,
)


@given(steps=STEPS, panic_ratio=st.floats(0, 1))
def test_incremental_result_equals_the_complete_one(
    steps: list[tuple[str, str, bool, Status | None, float]], panic_ratio: float
) -> None:
    """No server is forced that passes its check. While a server can serve, at least one takes traffic."""
    now, last = checks(), PanicMode()
    for name, failure, check_off, status, at in steps:
        now = with_server(now, seen(name, failure, check_off=check_off), status)
        last = panic_mode_after(last, frozenset(name), now, panic_ratio, at)
        complete = panic_mode_of(now, panic_ratio, PanicMode(), at)
        assert (last.results, last.failing, last.unreachable) == (
            complete.results,
            complete.failing,
            complete.unreachable,
        )
        assert (last.passing, last.forced | last.tried) == (complete.passing, complete.forced | complete.tried)
        assert last.forced <= last.failing
        can_serve = {each for each in last.failing if now.running[each].check_failure != REFUSED}
        if can_serve and last.passing < panic_ratio * (last.passing + len(last.failing)):
            assert last.forced or last.passing
