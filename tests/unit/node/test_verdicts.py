"""The node reads what the daemon writes, and unknown is neither idle nor back."""

from dataclasses import replace

import pytest

from rosterd.model.member import ServerUse
from rosterd.serf.queries import server_use_query
from rosterd_node.shared.verdicts import NO_SERVICE, QUERY, SILENT, Verdict, not_back, not_idle, verdict_in

GOOD = Verdict(serves=True, checked_s=3.0, services=1)


def test_answer_of_the_daemon_is_read_whole() -> None:
    fields = {"serves": True, "sessions": 2, "not_idle": "a", "unhealthy": "b", "not_back": "c", "checked_s": 3.5}
    fields |= {"services": 4, "slow_start_s": 120.0}
    assert verdict_in(server_use_query.response_of(ServerUse(**fields)).decode()) == Verdict(**fields)
    assert QUERY == server_use_query.QUERY


def test_only_a_balancer_before_its_swap_is_prepared() -> None:
    assert verdict_in(server_use_query.refusal_before_swap()).is_prepared
    assert not verdict_in(server_use_query.refusal_of("it is starting")).is_prepared


@pytest.mark.parametrize("response", ["", "[]", "{}", '{"error": ""}', '{"error": "\\u001b[2J"}'])
def test_balancer_without_a_verdict_blocks_until_it_is_skipped(response: str) -> None:
    verdicts = {"lb1": GOOD, "lb2": verdict_in(response)}
    for (problem,) in (not_idle(verdicts, ()), not_back(verdicts, (), 5)):
        assert (problem.isprintable(), "--skip-balancer lb2" in problem) == (True, True)
    assert not_idle(verdicts, ["lb2"]) == not_back(verdicts, ["lb2"], 5) == []


def test_skipped_balancer_counts_with_what_it_knows() -> None:
    assert not_idle({"new": replace(GOOD, not_idle="1 in progress")}, ["new"])


def test_without_a_balancer_nothing_is_known() -> None:
    assert not_idle({}, ())
    assert not_back({}, (), 5)


def test_back_needs_a_new_check_and_a_service_on_some_balancer() -> None:
    assert not_back({"lb1": GOOD}, (), 2)
    assert not_back({"lb1": GOOD, "lb2": Verdict()}, (), 4) == []
    assert not_back({"lb2": Verdict()}, (), 4) == [NO_SERVICE]
    assert not_back({"lb1": SILENT}, (), 4, drained=True)
