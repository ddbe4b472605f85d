"""The query for the use of a server on each balancer, and how often queries are answered."""

import json
from dataclasses import asdict

import pytest

from rosterd.cli.cluster import ANSWER_WITHIN_S
from rosterd.model.member import ServerUse
from rosterd.serf.queries.balancer_query import MAX_PAYLOAD, InvalidPayload
from rosterd.serf.queries.server_use_query import asked_in, payload_for, refusal_of, response_of
from rosterd.serf.responder import MAX_PAUSE_S, MAX_TIME_SHARE, ResponseBudget
from rosterd_node.shared.verdicts import Verdict, verdict_in


@pytest.mark.parametrize("services", [(), ("shop",), ("shop", "cache")])
def test_query_is_parsed_as_it_was_written(services: tuple[str, ...]) -> None:
    assert asked_in(payload_for("web1-a1", services)) == ("web1-a1", services)


@pytest.mark.parametrize("payload", [b"", b"/shop", b"web1/", b"web 1", b"\xff", b"web1;show env", b"x" * 900])
def test_query_without_a_valid_server_is_refused(payload: bytes) -> None:
    with pytest.raises(InvalidPayload):
        asked_in(payload)


@pytest.mark.parametrize(
    "use", [ServerUse(serves=True, sessions=0), ServerUse(False, 7, "a", '"b"', "c\\", 3.5, 2, 120)]
)
def test_answer_is_parsed_as_it_was_written(use: ServerUse) -> None:
    assert verdict_in(response_of(use)) == Verdict(**asdict(use))


@pytest.mark.parametrize("reason", ["x" * 999, '"\\' * 999, "\x1b\ud800\u20ac" * 999])
def test_reasons_are_printable_and_fit_into_an_answer(reason: str) -> None:
    answer = response_of(ServerUse(False, 10**9, reason, reason, reason, 123456.789, 10**4, 123456.789))
    assert len(answer) <= MAX_PAYLOAD
    assert not verdict_in(answer).unknown
    for refusal in (refusal_of(reason), json.dumps({"error": reason}).encode()):
        unknown = verdict_in(refusal).unknown
        assert unknown
        assert unknown.isprintable()


@pytest.mark.parametrize(
    "answer", [b"", b"[1]", b"\xff", b"{}", b'{"serves": 1, "sessions": 1}', b'{"serves": true, "sessions": -1}']
)
def test_invalid_answer_is_a_reason(answer: bytes) -> None:
    """The command shows the reason and continues to wait."""
    assert verdict_in(answer).unknown


@pytest.mark.parametrize("took_s", [0.001, 0.1])
def test_answers_take_at_most_a_tenth_of_the_time(took_s: float) -> None:
    assert took_s == pytest.approx(MAX_TIME_SHARE * (took_s + rests_s(took_s, 2000)[-1]))


def test_queries_of_a_deploy_need_no_rest() -> None:
    assert not any(rests_s(0.05, 20))


def rests_s(took_s: float, count: int) -> list[float]:
    budget, now, rests = ResponseBudget(), 0.0, []
    for _ in range(count):
        rests.append(budget.pause_s(now, now + took_s))
        now += took_s + rests[-1]
    return rests


def test_slow_answer_does_not_delay_the_next_one_beyond_its_deadline() -> None:
    """`rosterd roll --at-most 2` sends a query for each node, one immediately after the other."""
    assert max(rests_s(0.5, 20)) + 0.5 < ANSWER_WITHIN_S
    assert rests_s(60.0, 1) == [MAX_PAUSE_S]
