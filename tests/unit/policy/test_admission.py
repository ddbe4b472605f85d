"""Admission of members that flap."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

import pytest

from rosterd.model import AdminState, MemberRecord
from rosterd.policy import Category, Decision, Exclusion, PolicyInput, decide
from testbed.members import record, table_of
from tests.support.deciding import LIMITS, NODES, VIEW, names, server, web


class TestFlapping:
    """A member that flaps is not admitted, unless no other would serve."""

    def decided(
        self,
        *records: MemberRecord,
        served: Sequence[str] = (),
        down: Sequence[str] = (),
        was: Mapping[str, MemberRecord] | None = None,
        strictly_damped_until: Mapping[str, float] | None = None,
    ) -> Decision:
        """Decide with web-1 damped until second 50. Those of `served` served before, as in `was` where that differs."""
        table = table_of(*records)
        named = {**{each.name.decode(): each for each in records}, **(was or {})}
        known = table_of(*(each for name, each in named.items() if name in served))
        before = decide(known, (NODES,), VIEW, LIMITS, 0)
        answering = {("nodes", name): name not in down for name in ("web-2", "web-3")}
        damped_until = {"web-1": 50.0}
        view = PolicyInput(
            served=before.lines,
            answering=answering,
            health_score=0,
            damped_until=damped_until,
            strictly_damped_until=strictly_damped_until or {},
        )
        return decide(table, (NODES,), view, LIMITS, 1)

    def test_damped_member_is_reported_and_not_served(self) -> None:
        """The report has the end of the damping, and the decision is reviewed then."""
        decision = self.decided(web(1), web(2), served=["web-2"])
        assert names(decision) == ["web-2"]
        assert decision.exclusions == (Exclusion.flapping("nodes", "web-1", 50.0),)
        assert decision.review_at == 50.0

    def test_damped_member_keeps_its_server(self) -> None:
        """Damping delays admission. An admitted server stays."""
        decision = self.decided(web(1), web(2), served=["web-1", "web-2"])
        assert names(decision) == ["web-1", "web-2"]
        assert decision.exclusions == ()

    def test_damped_server_may_be_drained_but_not_changed_otherwise(self) -> None:
        """Its weight stays as it was."""
        decision = self.decided(web(1, weight="7"), web(2), served=["web-1", "web-2"], was={"web-1": web(1)})
        assert server(decision).weight == 100
        assert decision.exclusions == (Exclusion.flapping("nodes", "web-1", 50.0),)
        decision = self.decided(web(1, state="drain"), web(2), served=["web-1", "web-2"], was={"web-1": web(1)})
        assert (server(decision).weight, server(decision).state) == (0, AdminState.DRAIN)
        assert decision.exclusions == ()

    @pytest.mark.parametrize("tags", [{}, {"state": "maint"}])
    def test_drained_server_stays_drained_while_its_member_is_damped(self, tags: dict[str, str]) -> None:
        """It returns when the damping has ended."""
        drained = {"web-1": web(1, state="drain")}
        decision = self.decided(web(1, **tags), web(2), served=["web-1", "web-2"], was=drained)
        assert (server(decision).weight, server(decision).state) == (0, AdminState.DRAIN)
        assert decision.exclusions == (Exclusion.flapping("nodes", "web-1", 50.0),)

    def test_damped_server_that_moves_is_not_served(self) -> None:
        """There may be no server at its former port any more."""
        decision = self.decided(web(1, port="81"), web(2), served=["web-1", "web-2"], was={"web-1": web(1)})
        assert names(decision) == ["web-2"]
        assert decision.exclusions == (Exclusion.flapping("nodes", "web-1", 50.0),)

    def test_strictly_damped_member_waits_even_if_no_other_would_serve(self) -> None:
        """The decision is reviewed at the end of the strict damping, before that of the usual one."""
        decision = self.decided(web(1), strictly_damped_until={"web-1": 20.0})
        assert names(decision) == []
        assert (decision.exclusions, decision.review_at) == ((Exclusion.flapping("nodes", "web-1", 20.0),), 20.0)

    @pytest.mark.parametrize("others", [(), (web(2, weight="0"),), (web(2, state="drain"),), (web(2, "failed"),)])
    def test_damped_member_is_admitted_if_no_other_serves(self, others: Sequence[MemberRecord]) -> None:
        """Others that have no weight, drain or have failed do not count."""
        assert "web-1" in names(self.decided(web(1), *others))

    def test_damped_member_is_not_admitted_beside_a_server_of_weight_1(self) -> None:
        """Such a server takes traffic, so the service needs no member that flaps."""
        decision = self.decided(web(1), web(2, weight="1"), served=["web-2"])
        assert names(decision) == ["web-2"]

    def test_damped_servers_are_reported_in_the_order_of_their_names(self) -> None:
        """The order of the agent's list differs between balancers, and all of them must report the same."""
        table = table_of(web(3), web(1), web(2), record("calm", "10.0.0.9"))
        view = replace(VIEW, damped_until={"web-1": 50.0, "web-2": 40.0, "web-3": 60.0})
        damped = decide(table, (NODES,), view, LIMITS, 1).excluded[Category.DAMPED]
        assert [(each.name, each.until) for each in damped] == [("web-1", 50.0), ("web-2", 40.0), ("web-3", 60.0)]

    def test_damped_member_is_admitted_if_no_other_answers(self) -> None:
        """The other one is alive, but its health check fails."""
        assert names(self.decided(web(1), web(2), served=["web-2"], down=["web-2"])) == ["web-1", "web-2"]

    def test_damped_member_is_admitted_if_all_others_were_taken_out_on_haproxy(self) -> None:
        """An operator has drained the others, so they take no traffic either."""
        lines = decide(table_of(web(2)), (NODES,), VIEW, LIMITS, 0).lines
        view = PolicyInput(
            served=lines,
            answering={},
            health_score=0,
            manual_states={("nodes", "web-2"): AdminState.DRAIN},
            damped_until={"web-1": 50.0},
        )
        assert names(decide(table_of(web(1), web(2)), (NODES,), view, LIMITS, 1)) == ["web-1", "web-2"]
