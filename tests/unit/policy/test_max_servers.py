"""The maximum number of servers of a service, and servers that never answered."""

import math
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.model import AdminState
from rosterd.policy import Decision, PolicyInput, decide
from rosterd.policy.guard_memory import GuardMemory
from rosterd.policy.inputs import EndpointHistory, EndpointUse
from rosterd.policy.maximum import OUTAGE_PAUSE_S, PAUSE_S, RECOVERY_S, SCRIPTED_RECOVERY_S
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import record, table_of
from tests.support.deciding import HOLD, LIMITS, NODES, VIEW, Balancer, names, web

THREE = ServiceSettings(name="nodes", max_servers=3)
INTRUDERS = tuple(record(f"evil-{number}", f"10.9.{number >> 8}.{number & 255}") for number in range(500))
ONE = ServiceSettings(name="nodes", max_servers=1)


def answering(*passing: str, failing: tuple[str, ...] = ()) -> dict[tuple[str, str], bool]:
    """Return the health of these servers as HAProxy reports it."""
    return {("nodes", name): name in passing for name in (*passing, *failing)}


class TestMaxServers:
    """`max_servers`: the servers that work stay."""

    def test_many_new_members_displace_no_server(self) -> None:
        """The members without room are reported."""
        balancer = Balancer(THREE)
        balancer.receives(0, web(1), web(2))
        decision = balancer.receives(1, web(1), web(2), *INTRUDERS)
        assert {"web-1", "web-2"} < set(names(decision))
        assert len(names(decision)) == 3
        left_out = decision.left_out["nodes"]
        assert ({each.max_servers for each in left_out.values()}, len(left_out)) == ({3}, len(INTRUDERS) - 1)
        assert not {"web-1", "web-2"} & set(left_out)

    def test_servers_of_a_full_service_are_not_replaced(self) -> None:
        """Otherwise each decision would change all servers."""
        balancer = Balancer(THREE)
        first = names(balancer.receives(0, *INTRUDERS))
        assert names(balancer.receives(1, *INTRUDERS, web(1))) == first
        assert names(balancer.decides(2)) == first

    def test_member_that_has_waited_longest_gets_the_free_place(self) -> None:
        """Members wait in the order in which they joined."""
        balancer = Balancer(THREE)
        balancer.receives(0, web(1), web(2), web(3), web(9))
        assert names(balancer.receives(5, web(1), web(2), web(3, "left"), web(4), web(9))) == [
            "web-1",
            "web-2",
            "web-9",
        ]

    def test_service_with_the_maximum_number_of_servers_is_not_full(self) -> None:
        """Full means that members were left out."""
        assert Balancer(THREE).receives(0, web(1), web(2), web(3)).exclusions == ()

    def test_returning_server_replaces_one_that_never_answered(self) -> None:
        """It has another name, at the endpoint where a server answered before."""
        lines = decide(table_of(web(2), *INTRUDERS[:2]), (THREE,), VIEW, LIMITS, 0).lines
        view = PolicyInput(
            served=lines,
            answering=answering("web-2", failing=("evil-0", "evil-1")),
            health_score=0,
            history={("nodes", *lines["nodes"]["web-2"].endpoint): (EndpointUse("web-2"),)},
            answered={("nodes", "web-2")},
        )
        table = table_of(web(2, "left"), record("web-2b", "10.0.0.2"), *INTRUDERS)
        decision = decide(table, (THREE,), view, LIMITS, 1)
        assert names(decision) == ["evil-10", "evil-100", "web-2b"]
        full = decide(table_of(record("web-2b", "10.0.0.2"), *INTRUDERS), (ONE,), view, LIMITS, 1)
        assert names(full) == ["web-2b"]
        never = replace(view, answered=set())
        assert names(decide(table_of(record("web-2b", "10.0.0.2"), *INTRUDERS), (ONE,), never, LIMITS, 1)) == [
            "evil-10"
        ]


@pytest.mark.parametrize(
    ("present", "answered", "newcomer", "stays"),
    [
        pytest.param("web-9", ("web-2", "web-9"), "10.0.0.2", "a", id="a returning server before a dead one"),
        pytest.param("web-9", ("web-2",), "10.0.0.2", "a", id="a returning server before one that never answered"),
        pytest.param("web-9", ("web-2",), "10.0.0.3", "a", id="a new server before one that never answered"),
    ],
)
def test_last_place_is_given_by_earlier_answers(
    present: str, answered: tuple[str, ...], newcomer: str, stays: str
) -> None:
    """`a` is first by name. `web-2` served at 10.0.0.2."""
    lines = decide(table_of(record(present, "10.0.0.9")), (ONE,), VIEW, LIMITS, 0).lines
    view = PolicyInput(
        served=lines,
        answering=answering(failing=(present,)),
        health_score=0,
        history={("nodes", IPv4Address("10.0.0.2"), lines["nodes"][present].port): (EndpointUse("web-2"),)},
        answered={("nodes", name) for name in answered},
    )
    table = table_of(record(present, "10.0.0.9"), record("a", newcomer))
    assert names(decide(table, (ONE,), view, LIMITS, 1)) == [stays]
    assert names(decide(table, (ONE,), replace(view, answering={}), LIMITS, 1)) == [present], "nothing is known"


class TestGivingWay:
    def full(self) -> Balancer:
        balancer = Balancer(THREE)
        balancer.receives(0, web(1), web(2), web(3))
        assert names(balancer.receives(1, *map(web, range(1, 6)))) == ["web-1", "web-2", "web-3"]
        return balancer

    def test_default_has_room_for_more_than_a_thousand(self) -> None:
        members = [record(f"web-{number}", f"10.1.{number >> 8}.{number & 255}") for number in range(1_100)]
        assert len(names(Balancer(NODES).receives(0, *members))) == len(members)

    @pytest.mark.parametrize("tags", [{"state": "drain"}, {"state": "maint"}, {"weight": "0"}])
    def test_drained_server_gives_way_to_a_ready_member_only(self, tags: dict[str, str]) -> None:
        balancer = self.full()
        members = [web(1), web(2, **tags), web(3), web(4, **tags)]
        assert names(balancer.receives(2, *members)) == ["web-1", "web-2", "web-3"]
        assert names(balancer.receives(3, *members, web(5))) == ["web-1", "web-3", "web-5"]
        assert names(balancer.receives(100, *map(web, range(1, 6)))) == ["web-1", "web-3", "web-5"]

    def test_dead_members_take_turns_after_a_pause_until_one_works(self) -> None:
        balancer = self.full()
        for name in ("web-2", "web-4", "web-5"):
            balancer.check_of(name, passes=False)
        assert names(balancer.decides(2)) == ["web-1", "web-3", "web-4"]
        assert names(balancer.decides(3)) == ["web-1", "web-3", "web-5"]
        paused = balancer.decides(4)
        assert (names(paused), paused.review_at) == (["web-1", "web-3", "web-5"], 3 + PAUSE_S)
        balancer.check_of("web-2", passes=True)
        assert names(balancer.decides(3 + PAUSE_S)) == ["web-1", "web-2", "web-3"]
        settled = balancer.decides(4 + PAUSE_S)
        assert (names(settled), settled.review_at) == (["web-1", "web-2", "web-3"], None)

    @pytest.mark.parametrize("tags", [{"state": "drain"}, {"state": "maint"}, {"weight": "0"}])
    def test_member_that_gave_way_while_healthy_replaces_a_dead_one_at_once(self, tags):
        balancer = Balancer(ServiceSettings(name="nodes", min_servers=0, max_servers=1))
        assert names(balancer.receives(0, web(1), web(2))) == ["web-1"]
        assert names(balancer.receives(1, web(1, **tags), web(2))) == ["web-2"]
        assert names(balancer.receives(2, web(1), web(2))) == ["web-2"]
        balancer.check_of("web-2", passes=False)
        assert names(balancer.decides(3)) == ["web-1"]
        balancer.check_of("web-1", passes=False)
        paused = balancer.decides(4)
        assert (names(paused), paused.review_at) == (["web-1"], 4 + OUTAGE_PAUSE_S)

    def test_server_of_a_failed_member_stays_while_it_works(self) -> None:
        decision = self.full().receives(2, web(1), web(2, "failed"), web(3), web(4))
        assert names(decision) == ["web-1", "web-2", "web-3"]

    @pytest.mark.parametrize(("is_stable", "served"), [(True, "web-2"), (False, "web-1")])
    def test_manual_state_gives_way_only_if_it_outlasts_its_server(self, *, is_stable: bool, served: str) -> None:
        lines = decide(table_of(web(1)), (ONE,), VIEW, LIMITS, 0).lines
        view = replace(VIEW, served=lines, manual_states={("nodes", "web-1"): AdminState.MAINT})
        limits = PolicySettings(stable_addresses=is_stable)
        assert names(decide(table_of(web(1), web(2)), (ONE,), view, limits, 1)) == [served]

    @pytest.mark.parametrize("is_stable", [True, False])
    @pytest.mark.parametrize(("zeroed", "has_spare_in"), [("1", False), ("12", False), ("123", True)])
    def test_weight_0_from_a_script_keeps_the_place_while_another_server_works(self, zeroed, has_spare_in, is_stable):
        """The script's next weight needs that server, but clients come first."""
        lines = decide(table_of(web(1), web(2), web(3)), (THREE,), VIEW, LIMITS, 0).lines
        keys = frozenset(("nodes", f"web-{number}") for number in zeroed)
        view = replace(VIEW, served=lines, manual_states=dict.fromkeys(keys, AdminState.DRAIN), zeroed=keys)
        limits = PolicySettings(stable_addresses=is_stable)
        decision = decide(table_of(*map(web, range(1, 5))), (THREE,), view, limits, 1)
        assert ("web-4" in names(decision), len(names(decision))) == (has_spare_in, 3)

    @pytest.mark.parametrize(
        ("dead", "down_for_s", "served", "review_at"),
        [
            pytest.param("1", 4, "123", 5 + RECOVERY_S, id="a restart"),
            pytest.param("1", RECOVERY_S, "234", None, id="too long"),
            pytest.param("123", 4, "123", 5 + RECOVERY_S, id="a short outage"),
            pytest.param("123", RECOVERY_S, "145", None, id="a long outage"),
        ],
    )
    def test_dead_server_may_recover(self, dead, down_for_s, served, review_at) -> None:
        lines = decide(table_of(web(1), web(2), web(3)), (THREE,), VIEW, LIMITS, 0).lines
        view = replace(
            VIEW,
            served=lines,
            answering={("nodes", f"web-{number}"): number not in dead for number in "123"},
            down_since={("nodes", f"web-{number}"): 5 for number in dead},
        )
        decision = decide(table_of(*map(web, range(1, 6))), (THREE,), view, LIMITS, 5 + down_for_s)
        assert (names(decision), decision.review_at) == ([f"web-{number}" for number in served], review_at)

    def test_dead_server_of_a_failed_member_gives_way_at_once(self):
        lines = decide(table_of(web(1)), (ONE,), VIEW, LIMITS, 0).lines
        view = replace(VIEW, served=lines, answering=answering(failing=("web-1",)), down_since={("nodes", "web-1"): 5})
        assert names(decide(table_of(web(1, "failed"), web(2)), (ONE,), view, LIMITS, 6)) == ["web-2"]

    @pytest.mark.parametrize("is_stable", [True, False])
    def test_dead_server_with_weight_0_from_a_script_gives_way_in_the_end(self, is_stable):
        lines = decide(table_of(web(1), web(2), web(3)), (THREE,), VIEW, LIMITS, 0).lines
        key = "nodes", "web-1"
        view = replace(
            VIEW,
            served=lines,
            answering=answering("web-2", "web-3", failing=("web-1",)),
            down_since={key: 5},
            manual_states={key: AdminState.DRAIN},
            zeroed=frozenset({key}),
        )
        table, limits = table_of(*map(web, range(1, 5))), PolicySettings(stable_addresses=is_stable)
        waiting = decide(table, (THREE,), view, limits, 100)
        assert (names(waiting), waiting.review_at) == (["web-1", "web-2", "web-3"], 5 + SCRIPTED_RECOVERY_S)
        assert names(decide(table, (THREE,), view, limits, waiting.review_at)) == ["web-2", "web-3", "web-4"]


def turns(places, dead, *, seconds=100, limits=LIMITS):
    """Return the servers of each half second. `dead` has the time from and to which each member's check fails."""
    table, services = table_of(*map(web, dead)), (ServiceSettings(name="nodes", max_servers=places),)
    history, memory, answered, before, lines, served = EndpointHistory(), GuardMemory(), set(), {}, {}, {}
    view = VIEW
    for now in (step / 2 for step in range(2, 2 * seconds)):
        health = {("nodes", f"web-{number}"): not begin <= now < end for number, (begin, end) in dead.items()}
        checks = {key: passes for key, passes in health.items() if key[1] in lines.get("nodes", ())}
        answered |= {key for key, passes in checks.items() if passes}
        memory.record_checks({key: None for key, passes in checks.items() if not passes}, now)
        history = history.after(before, lines, limits.max_hold_s, now, view)
        known = {"history": history.uses, "answered": set(answered), "down_since": memory.down_since}
        view = replace(VIEW, served=lines, answering=checks, **known)
        before, lines = lines, decide(table, services, view, limits, now).lines
        served[now] = "".join(name.removeprefix("web-") for name in lines["nodes"])
    return served


ALWAYS, NEVER = (0, math.inf), (0, 0)


@pytest.mark.parametrize("limits", [LIMITS, PolicySettings(hold_s=0, max_hold_s=0)], ids=["default", "no hold"])
class TestTurns:
    def test_short_outage_of_all_members_moves_no_place(self, limits):
        """So sticky clients stay, and two balancers keep the same servers."""
        served = turns(2, dict.fromkeys(range(1, 9), (5, 4 + RECOVERY_S)), limits=limits)
        assert set(served.values()) == {"12"}

    @pytest.mark.parametrize("back_at", [16, 25, 26, 27, 75, 76, 77])
    def test_former_server_waits_in_the_place_of_a_member_that_never_worked(self, back_at, limits):
        served = turns(1, {1: (5, back_at), 2: ALWAYS}, limits=limits)
        assert {each for now, each in served.items() if now > back_at} == {"1"}

    def test_members_that_never_worked_are_seldom_tried_in_a_long_outage(self, limits):
        served = turns(2, dict.fromkeys(range(1, 7), (5, 90)), limits=limits)
        assert (list(served.values()).count("34"), served[99]) == (2, "12")

    def test_slow_first_start_is_noticed_soon(self, limits):
        served = turns(1, {1: (0, 30), 2: ALWAYS}, limits=limits)
        assert served[32 + OUTAGE_PAUSE_S] == "1"

    def test_former_server_returns_soon_if_its_successor_dies(self, limits):
        served = turns(1, {1: (5, 17), 2: (18, math.inf)}, limits=limits)
        assert (served[17], served[19 + RECOVERY_S]) == ("2", "1")

    def test_two_former_servers_do_not_keep_a_healthy_member_out(self, limits):
        served = turns(1, {1: (5, math.inf), 2: (20, math.inf), 3: NEVER}, limits=limits)
        assert served[21 + RECOVERY_S] == served[99] == "3"

    def test_dead_members_are_seldom_tried_while_another_server_works(self, limits):
        served = turns(2, {1: NEVER, 2: (5, math.inf), 3: ALWAYS, 4: (0, 100)}, seconds=200, limits=limits)
        assert (list(served.values()).count("13"), served[100 + PAUSE_S]) == (3, "14")


class TestNeverAnswered:
    """Servers with a check that fails and has never passed."""

    def decided(self, *never_answered: str, status: str = "failed") -> Decision:
        """Decide on web-1 to web-3, all with this status. All but `never_answered` have answered once."""
        nodes = [web(number) for number in (1, 2, 3)]
        lines = decide(table_of(*nodes), (NODES,), VIEW, LIMITS, 0).lines
        have_answered = {("nodes", name) for name in ("web-1", "web-2", "web-3") if name not in never_answered}
        view = PolicyInput(
            served=lines,
            answering=answering(failing=("web-1", "web-2", "web-3")),
            health_score=0,
            answered=have_answered,
        )
        return decide(table_of(*(web(number, status) for number in (1, 2, 3))), (NODES,), view, LIMITS, 1)

    def test_server_that_never_passed_a_check_is_not_held(self) -> None:
        """It has no traffic to keep."""
        decision = self.decided("web-2", "web-3")
        assert names(decision) == ["web-1"]
        assert [hold.name for hold in decision.held] == ["web-1"]

    def test_failed_member_that_never_passed_a_check_does_not_engage_the_guard(self) -> None:
        """Its failure is no sign that this balancer is cut off."""
        assert self.decided("web-1", "web-2", "web-3").guard == ""
        assert self.decided("web-3").guard == "2 of 2 servers of nodes are failed or unseen"

    def test_server_without_a_first_check_result_does_not_engage_the_guard(self) -> None:
        """Many intruders may join and leave one after another, each in the place of the last one."""
        lines = decide(table_of(*INTRUDERS[:3]), (NODES,), VIEW, LIMITS, 0).lines
        view = PolicyInput(served=lines, answering={}, health_score=0, answered=set())
        gone = [each._replace(status=b"failed") for each in INTRUDERS[:3]]
        assert decide(table_of(*gone), (NODES,), view, LIMITS, 1).guard == ""

    def test_server_that_never_passed_a_check_stays_while_its_member_is_alive(self) -> None:
        """Its check may pass later."""
        assert names(self.decided("web-1", "web-2", "web-3", status="alive")) == ["web-1", "web-2", "web-3"]

    def test_server_of_unknown_health_is_held(self) -> None:
        """HAProxy has not reported it yet."""
        lines = decide(table_of(web(1)), (NODES,), VIEW, LIMITS, 0).lines
        view = PolicyInput(served=lines, answering={}, health_score=0, answered=set())
        assert names(decide(table_of(web(1, "failed")), (NODES,), view, LIMITS, HOLD - 1)) == ["web-1"]
