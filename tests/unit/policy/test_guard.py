"""The isolation guard: when this balancer is probably cut off, and what that changes."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.members.table import inherit
from rosterd.model import AdminState, Server
from rosterd.policy import PolicyInput, decide
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import record, table_of
from tests.support.deciding import HOLD, LIMITS, LONGEST, NO_MINIMUM, NODES, Balancer, names, web


class TestGuard:
    """The guard engages when it is more likely that this balancer is cut off than that its servers have failed."""

    def test_agent_with_a_bad_health_score_removes_no_failed_server(self) -> None:
        """The guard has no time limit and ignores the checks. When the score is better, the holds count again."""
        balancer = Balancer()
        others = [web(number) for number in (2, 3, 4)]
        balancer.receives(0, web(1), *others)
        balancer.receives(1, web(1, "failed"), *others)
        balancer.check_of("web-1", passes=False)
        balancer.health_score = 3
        decision = balancer.decides(LONGEST * 10)
        assert "web-1" in names(decision)
        assert decision.guard == "the local agent's health score is 3"
        balancer.health_score = 2
        decision = balancer.decides(LONGEST * 10 + 1)
        assert names(decision) == ["web-2", "web-3", "web-4"]
        assert decision.guard == ""

    def test_silent_agent_does_not_engage_the_guard_for_a_server_that_never_answered(self) -> None:
        """The server had no traffic in this service that could be kept. It may have answered in another service."""
        table = table_of(web(1, "failed"))
        line = Server("web-1", 1, IPv4Address("10.0.0.1"), 3000, 100, AdminState.READY)
        view = PolicyInput(served={"nodes": {"web-1": line}}, answering={}, health_score=0, agent_answers=False)
        never = replace(view, answered=frozenset({("other", "web-1")}))
        once = replace(view, answered=frozenset({("nodes", "web-1")}))
        assert [decide(table, (NODES,), each, LIMITS, 1.0).guard for each in (never, once)] == [
            "",
            "the local agent does not answer",
        ]

    def test_server_without_a_known_member_does_not_engage_the_guard(self) -> None:
        """HAProxy may run a server before the table has its member."""
        line = Server("web-1", 1, IPv4Address("10.0.0.1"), 3000, 100, AdminState.READY)
        served = {"nodes": {name: replace(line, name=name) for name in ("web-1", "web-2", "web-3")}}
        for agent_answers in (True, False):
            view = PolicyInput(served=served, answering={}, health_score=0, agent_answers=agent_answers)
            assert decide(table_of(web(1)), (NODES,), view, LIMITS, 1.0).guard == ""

    @pytest.mark.parametrize("status", ["leaving", "left"])
    def test_guard_does_not_hold_members_that_leave(self, status: str) -> None:
        """The node itself has announced that."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2))
        balancer.health_score = 7
        assert names(balancer.receives(1, web(1, status), web(2))) == ["web-2"]

    def test_alive_member_gets_the_address_of_a_failed_one_despite_the_guard(self) -> None:
        """The failed member cannot be at this address any more."""
        balancer = Balancer()
        balancer.receives(0, web(1))
        balancer.health_score = 7
        assert names(balancer.receives(1, web(1, "failed"), record("web-9", "10.0.0.1"))) == ["web-9"]

    @pytest.mark.parametrize(
        ("servers", "failed", "guarded"),
        [
            (1, 1, False),
            (2, 1, False),
            (2, 2, True),
            (3, 1, False),
            (3, 2, True),
            (4, 2, False),
            (4, 3, True),
            (5, 2, False),
            (5, 3, True),
        ],
    )
    def test_guard_engages_when_most_servers_have_failed(self, servers: int, failed: int, guarded: bool) -> None:  # noqa: FBT001  a parameter of the test
        """At least two servers must have failed. Without the guard, all of them are removed after their hold."""
        balancer = Balancer(NO_MINIMUM)
        balancer.receives(0, *(web(number) for number in range(1, servers + 1)))
        balancer.receives(
            1, *(web(number, "failed" if number <= failed else "alive") for number in range(1, servers + 1))
        )
        for number in range(1, servers + 1):
            balancer.check_of(f"web-{number}", passes=False)
        decision = balancer.decides(1 + LONGEST)
        assert len(names(decision)) == (servers if guarded else servers - failed)
        assert bool(decision.guard) is guarded

    def test_ratio_of_the_guard_is_a_setting(self) -> None:
        """With 1 the guard would need more than all servers, so it never engages."""
        balancer = Balancer(limits=PolicySettings(guard_failed_ratio=1))
        balancer.receives(0, web(1), web(2))
        assert balancer.receives(1, web(1, "failed"), web(2, "failed")).guard == ""

    def test_health_score_of_the_guard_is_a_setting(self) -> None:
        """No agent reports a score of 8."""
        balancer = Balancer(limits=PolicySettings(guard_health_score=8))
        balancer.health_score = 7
        assert balancer.receives(0, web(1)).guard == ""

    def test_guard_lasts_until_enough_members_return(self) -> None:
        """The hold of the other members has ended meanwhile."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2), web(3))
        balancer.receives(1, web(1, "failed"), web(2, "failed"), web(3))
        for name in ("web-1", "web-2"):
            balancer.check_of(name, passes=False)
        assert names(balancer.decides(1 + LONGEST)) == ["web-1", "web-2", "web-3"]
        assert names(balancer.receives(2 + LONGEST, web(1, "failed"), web(2), web(3))) == ["web-2", "web-3"]

    def test_guard_of_one_service_protects_all_services(self) -> None:
        """The suspicion is about the balancer and not about the service."""
        cache = ServiceSettings(name="cache", match={"role": "cache"}, hosts=("cache.example",))
        balancer = Balancer(NODES, cache)
        caches = [record(f"cache-{number}", f"10.0.1.{number}", role="cache") for number in range(5)]
        balancer.receives(0, web(1), web(2), *caches)
        failed = record("cache-0", "10.0.1.0", "failed", role="cache")
        decision = balancer.receives(1, web(1, "failed"), web(2, "failed"), failed, *caches[1:])
        assert decision.guard == "2 of 2 servers of nodes are failed or unseen"
        assert "cache-0" in names(balancer.decides(1 + LONGEST), "cache")


class TestOverride:
    """An operator can override the guard once."""

    def test_holds_end_as_usual_while_the_guard_is_overridden(self) -> None:
        """The reason of the guard is still reported."""
        balancer = Balancer()
        balancer.receives(0, web(1), web(2), web(3))
        reply = (web(1, "failed"), web(2, "failed"), web(3))
        for name in ("web-1", "web-2"):
            balancer.check_of(name, passes=False)
        assert names(balancer.receives(1, *reply)) == ["web-1", "web-2", "web-3"]
        engaged = balancer.decides(1 + HOLD)
        assert names(engaged) == ["web-1", "web-2", "web-3"]
        answering = {**balancer.answering, ("nodes", "web-3"): True}
        view = PolicyInput(served=engaged.lines, answering=answering, health_score=0, guard_overridden=True)
        decision = decide(balancer.table, (NODES,), view, LIMITS, 1 + HOLD)
        assert names(decision) == ["web-3"]
        assert (decision.guard, decision.guard_overridden) == ("", engaged.guard)

    def test_override_ends_when_the_guard_would_not_be_engaged(self) -> None:
        """The reason is empty then, by which the daemon recognizes the end."""
        view = PolicyInput(served={}, answering={}, health_score=0, guard_overridden=True)
        assert decide(table_of(web(1)), (NODES,), view, LIMITS, 0).guard_overridden == ""


def test_no_server_is_removed_while_the_agent_does_not_answer() -> None:
    """A member that was failed or unseen when the agent stopped answering is kept without a time limit."""
    table = inherit(["web-1"], 0.0)
    line = Server("web-1", 7, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY)
    down = {("nodes", "web-1"): False}
    silent = PolicyInput(served={"nodes": {"web-1": line}}, answering=down, health_score=0, agent_answers=False)
    decision = decide(table, [NO_MINIMUM], silent, LIMITS, 10 * LONGEST)
    assert decision.guard == "the local agent does not answer"
    assert names(decision) == ["web-1"]
    answers_again = replace(silent, agent_answers=True)
    assert names(decide(table, [NO_MINIMUM], answers_again, LIMITS, 10 * LONGEST)) == []
