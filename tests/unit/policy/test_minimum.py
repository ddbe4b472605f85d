"""Servers that stay only because too few others serve."""

import pytest

from rosterd.model import AdminState, MemberRecord
from rosterd.policy import Decision, Held, PolicyInput, decide
from rosterd.settings import ServiceSettings
from testbed.members import record, table_of
from tests.support.deciding import HOLD, LIMITS, LONGEST, NO_MINIMUM, VIEW, Balancer, names, web


def held(balancer: Balancer) -> dict[str, str]:
    """Return the held servers with their reasons."""
    return {hold.name: hold.why for hold in balancer.decision.held} if balancer.decision else {}


class TestOverdue:
    """No server is removed at the end of its hold while too few others answer."""

    @pytest.mark.parametrize("passes", [True, False])
    def test_only_server_stays_after_its_hold(self, passes: bool) -> None:  # noqa: FBT001  a parameter of the test
        """Whether its check passes or not, there is no better server."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, "failed"))
        balancer.check_of("web-1", passes=passes)
        decision = balancer.decides(LONGEST * 100)
        assert (names(decision), held(balancer), decision.review_at) == (["web-1"], {"web-1": "overdue"}, None)

    def test_server_stays_until_another_one_passes_its_check(self) -> None:
        """The other server has to be up, and not only present."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, "failed"))
        balancer.check_of("web-2", passes=False)
        assert names(balancer.receives(LONGEST * 2, web(1, "failed"), web(2))) == ["web-1", "web-2"]
        balancer.check_of("web-2", passes=True)
        assert names(balancer.decides(LONGEST * 2 + 1)) == ["web-2"]
        balancer.check_of("web-2", passes=False)
        assert names(balancer.decides(LONGEST * 2 + 2)) == ["web-2"]

    @pytest.mark.parametrize("others", [(web(2, weight="0"),), (web(2, state="drain"),), (web(2, role="other"),)])
    def test_server_without_traffic_does_not_count(self, others: tuple[MemberRecord, ...]) -> None:
        """It would serve no client."""
        balancer = Balancer()
        balancer.receives(0, web(1), *others)
        balancer.receives(1, web(1, "failed"), *others)
        balancer.check_of("web-1", passes=True)
        assert "web-1" in names(balancer.decides(1 + LONGEST))

    def test_server_taken_out_on_haproxy_does_not_count(self) -> None:
        """It counts neither among the others nor among the servers that may stay."""
        served = decide(table_of(web(1), web(2)), (ServiceSettings(name="nodes"),), VIEW, LIMITS, 0).lines
        answering = {("nodes", "web-1"): True, ("nodes", "web-2"): True}
        table = table_of(web(1, "failed"), web(2))
        for out, serving in (("web-2", ["web-1", "web-2"]), ("web-1", ["web-2"])):
            view = PolicyInput(
                served=served, answering=answering, health_score=0, manual_states={("nodes", out): AdminState.MAINT}
            )
            assert names(decide(table, (ServiceSettings(name="nodes"),), view, LIMITS, LONGEST)) == serving

    def test_answering_servers_are_kept_before_those_that_failed_last(self) -> None:
        """Only as many as are missing are kept."""
        limits = LIMITS.model_copy(update={"guard_failed_ratio": 1.0})
        balancer = Balancer(ServiceSettings(name="nodes", min_servers=3), limits=limits)
        failed: list[MemberRecord] = []
        nodes = [web(number) for number in range(1, 6)]
        balancer.receives(0, *nodes)
        for number in (1, 2, 3, 4):
            failed.append(web(number, "failed"))
            balancer.receives(number, *failed, *nodes[number:])
            balancer.check_of(f"web-{number}", passes=number == 1)
        late = LONGEST * 2
        assert names(balancer.decides(late)) == ["web-1", "web-4", "web-5"]
        assert held(balancer) == {"web-1": "overdue", "web-4": "overdue"}
        balancer.receives(late + 1, *failed, web(5), web(6))
        assert names(balancer.decides(late + 2)) == ["web-1", "web-5", "web-6"]
        balancer.receives(late + 3, *failed, web(5), web(6), web(7))
        assert names(balancer.decides(late + 4)) == ["web-5", "web-6", "web-7"]

    def test_quarantined_member_stays_after_its_hold_while_no_other_answers(self) -> None:
        """Its last valid line is kept."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, port="0"))
        assert names(balancer.decides(1 + LIMITS.quarantine_hold_s)) == ["web-1"]
        assert held(balancer) == {"web-1": "overdue"}
        assert names(balancer.receives(2 + LIMITS.quarantine_hold_s, web(1, port="0"), web(2))) == ["web-1", "web-2"]
        assert names(balancer.decides(3 + LIMITS.quarantine_hold_s)) == ["web-2"]

    def test_alive_member_gets_the_endpoint_of_an_overdue_server(self) -> None:
        """The failed member cannot be at this address any more."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, "failed"))
        balancer.decides(LONGEST * 2)
        decision = balancer.receives(LONGEST * 2 + 1, web(1, "failed"), record("web-9", "10.0.0.1"))
        assert (names(decision), decision.exclusions) == (["web-9"], ())

    def test_overdue_server_is_removed_without_a_minimum(self) -> None:
        """With `min_servers = 0`, an operator wants no server for longer than its hold."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, web(1))
        balancer.receives(1, web(1, "failed"))
        assert names(balancer.decides(1 + LONGEST)) == []


class TestLeft:
    """A member that left keeps its traffic while no wanted member answers."""

    @pytest.mark.parametrize(
        "departure", [web(1, "leaving"), web(1, "left"), web(1, role="other")], ids=["leaving", "left", "role"]
    )
    def test_last_answering_server_serves_after_its_member_has_left(self, departure: MemberRecord) -> None:
        """Its replacement may have joined before it listens."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.check_of("web-1", passes=True)
        balancer.check_of("web-2", passes=False)
        decision = balancer.receives(1, departure, web(2))
        assert (names(decision), held(balancer), decision.review_at) == (["web-1", "web-2"], {"web-1": "left"}, None)
        assert names(balancer.decides(LONGEST * 10)) == ["web-1", "web-2"]
        balancer.check_of("web-2", passes=True)
        assert names(balancer.decides(LONGEST * 10 + 1)) == ["web-2"]
        balancer.check_of("web-2", passes=False)
        assert names(balancer.decides(LONGEST * 10 + 2)) == ["web-2"]

    def test_last_server_of_a_member_that_left_is_removed_when_it_stops_answering(self) -> None:
        """The node has been stopped, as it had announced."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.check_of("web-2", passes=False)
        assert names(balancer.receives(1, web(1, "left"), web(2))) == ["web-1", "web-2"]
        balancer.check_of("web-1", passes=False)
        assert names(balancer.decides(2)) == ["web-2"]

    @pytest.mark.parametrize("others", [(), (web(2, "left"),), (web(2, state="maint"),), (web(2, role="other"),)])
    def test_member_that_left_is_removed_if_no_other_is_wanted(self, others: tuple[MemberRecord, ...]) -> None:
        """An operator may end a service or take it out."""
        balancer = Balancer()
        balancer.receives(0, web(1), *others)
        balancer.check_of("web-1", passes=True)
        assert "web-1" not in names(balancer.receives(1, web(1, "left"), *others))

    def test_all_answering_servers_of_members_that_left_stay(self) -> None:
        """One alone could not carry the traffic of three."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2), web(3))
        balancer.check_of("web-3", passes=False)
        balancer.check_of("web-4", passes=False)
        decision = balancer.receives(1, web(1, "left"), web(2, "left"), web(3, "left"), web(4))
        assert names(decision) == ["web-1", "web-2", "web-4"]

    def test_failed_member_counts_as_wanted_while_its_server_answers(self) -> None:
        """HAProxy's check has more weight than Serf's status."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-2", passes=True)
        assert names(balancer.receives(1, web(1, "left"), web(2, "failed"))) == ["web-2"]
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-2", passes=False)
        assert names(balancer.receives(1, web(1, "left"), web(2, "failed"))) == ["web-1", "web-2"]
        balancer.decides(LONGEST * 10)
        assert held(balancer) == {"web-1": "left", "web-2": "overdue"}

    def test_damped_member_is_admitted_beside_a_member_that_left(self) -> None:
        """A member that flaps is better than one that has left."""
        served = decide(table_of(web(2)), (ServiceSettings(name="nodes"),), VIEW, LIMITS, 0).lines
        view = PolicyInput(
            served=served, answering={("nodes", "web-2"): True}, health_score=0, damped_until={"web-1": 50.0}
        )
        decision = decide(table_of(web(1), web(2, "left")), (ServiceSettings(name="nodes"),), view, LIMITS, 1)
        assert names(decision) == ["web-1", "web-2"]
        assert decision.exclusions == ()

    def test_drained_server_of_a_member_that_left_gets_no_traffic_back(self) -> None:
        """A daemon that has just started finds it with weight 0, so it has no traffic to keep."""
        line = decide(table_of(web(1, state="drain")), (ServiceSettings(name="nodes"),), VIEW, LIMITS, 0).lines
        view = PolicyInput(served=line, answering={("nodes", "web-1"): True, ("nodes", "web-2"): False}, health_score=0)
        assert names(decide(table_of(web(1, "left"), web(2)), (ServiceSettings(name="nodes"),), view, LIMITS, 1)) == [
            "web-2"
        ]

    def test_member_that_left_is_removed_without_a_minimum(self) -> None:
        """With `min_servers = 0`, leaving applies at once, even if no other server answers."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, web(1))
        balancer.check_of("web-2", passes=False)
        assert names(balancer.receives(1, web(1, "left"), web(2))) == ["web-2"]


class TestDrained:
    """The last server that is drained by its tags keeps its traffic while no other server answers."""

    def test_one_of_several_servers_that_are_drained_at_once_keeps_its_traffic(self) -> None:
        """A server that answers is preferred."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2), web(3))
        balancer.check_of("web-1", passes=False)
        decision = balancer.receives(1, *(web(number, state="drain") for number in (1, 2, 3)))
        assert weights(decision) == {"web-1": 0, "web-2": 100, "web-3": 0}
        assert held(balancer) == {"web-2": "drained"}
        assert decision.held == (Held("nodes", "web-2", 0.0, "drained"),)
        assert weights(balancer.decides(LONGEST * 10)) == {"web-1": 0, "web-2": 100, "web-3": 0}

    def test_last_of_several_drained_servers_keeps_its_traffic(self) -> None:
        """It drains as soon as another server answers, and keeps weight 0 after that."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        assert weights(balancer.receives(1, web(1, state="drain"), web(2))) == {"web-1": 0, "web-2": 100}
        drained = (web(1, state="drain"), web(2, state="drain"))
        assert weights(balancer.receives(2, *drained)) == {"web-1": 0, "web-2": 100}
        balancer.check_of("web-3", passes=False)
        assert weights(balancer.receives(3, *drained, web(3))) == {"web-1": 0, "web-2": 100, "web-3": 100}
        balancer.check_of("web-3", passes=True)
        assert weights(balancer.decides(4)) == {"web-1": 0, "web-2": 0, "web-3": 100}
        balancer.check_of("web-3", passes=False)
        assert weights(balancer.decides(5)) == {"web-1": 0, "web-2": 0, "web-3": 100}

    def test_drain_waits_while_all_others_are_down(self) -> None:
        """The others are alive, but their checks fail."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-2", passes=False)
        assert weights(balancer.receives(1, web(1, state="drain"), web(2))) == {"web-1": 100, "web-2": 100}
        balancer.check_of("web-2", passes=True)
        assert weights(balancer.decides(2)) == {"web-1": 0, "web-2": 100}

    def test_member_that_left_is_removed_while_a_drained_server_answers(self) -> None:
        """The drained server keeps its traffic, so no other one is needed."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.check_of("web-2", passes=True)
        assert weights(balancer.receives(1, web(1, state="drain"), web(2, "left"))) == {"web-1": 100}

    def test_last_server_drains_if_its_check_fails(self) -> None:
        """It serves no request anyway."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.check_of("web-1", passes=False)
        assert weights(balancer.receives(1, web(1, state="drain"))) == {"web-1": 0}

    @pytest.mark.parametrize("tags", [{"state": "maint"}, {"weight": "0"}])
    def test_last_server_is_taken_out_by_maintenance_or_weight_0(self, tags: dict[str, str]) -> None:
        """These tags take out the last server too, on purpose."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        assert weights(balancer.receives(1, web(1, **tags))) == {"web-1": 0}

    def test_last_drained_server_that_moves_gets_no_traffic(self) -> None:
        """Its former address may belong to another machine."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        assert weights(balancer.receives(1, record("web-1", "10.0.0.9", state="drain"))) == {"web-1": 0}

    def test_last_server_drains_without_a_minimum(self) -> None:
        """With `min_servers = 0`, the tags apply even if no other server answers."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, web(1))
        assert weights(balancer.receives(1, web(1, state="drain"))) == {"web-1": 0}

    def test_last_server_in_a_manual_state_gets_no_traffic(self) -> None:
        """It had no traffic to keep."""
        lines = decide(table_of(web(1)), (ServiceSettings(name="nodes"),), VIEW, LIMITS, 0).lines
        by_hand = {("nodes", "web-1"): AdminState.MAINT}
        view = PolicyInput(served=lines, answering={}, health_score=0, manual_states=by_hand)
        decision = decide(table_of(web(1, state="drain")), (ServiceSettings(name="nodes"),), view, LIMITS, 1)
        assert weights(decision) == {"web-1": 0}


def weights(decision: Decision) -> dict[str, int]:
    """Return the weight of each server."""
    return {name: line.weight for name, line in decision.lines["nodes"].items()}


def test_minimum_does_not_end_other_holds() -> None:
    balancer = Balancer()
    balancer.receives(0, web(1), web(2))
    balancer.receives(1, web(1, "failed"), web(2))
    balancer.check_of("web-1", passes=False)
    assert held(balancer) == {"web-1": "failed"}
    assert names(balancer.decides(HOLD)) == ["web-1", "web-2"]
    assert names(balancer.decides(1 + HOLD)) == ["web-2"]


class TestCanary:
    """The last server of a service and its canary is the last of both."""

    @pytest.mark.parametrize(
        ("percent", "drains", "serving"),
        [
            (100, [{1}], {"web-2"}),
            (100, [{2}], {"web-1"}),
            (100, [{1}, {1, 2}], {"web-2"}),
            (100, [{2}, {1, 2}], {"web-1"}),
            (100, [{1, 2}], {"web-1", "web-2"}),
            (0, [{1}], {"web-1", "web-2"}),
        ],
    )
    def test_drain(self, percent: int, drains: list[set[int]], serving: set[str]) -> None:
        canary = ServiceSettings(name="new", match={"role": "new"}, canary_of="nodes", canary_percent=percent)
        balancer = Balancer(ServiceSettings(name="nodes"), canary)
        for now, drained in enumerate([set(), *drains]):
            states = ["drain" if number in drained else "ready" for number in (1, 2)]
            decision = balancer.receives(now, web(1, state=states[0]), web(2, role="new", state=states[1]))
        assert {each.name for backend in decision.backends for each in backend.servers if each.weight} == serving
