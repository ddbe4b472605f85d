"""When a watch ends, what it concludes, and what it accepts from the network."""

import asyncio
import json

import pytest

from rosterd.cli.rolling import watch
from rosterd.cli.rolling.watch import IDLE_S, LIMIT_S, QUIET_S, Seen
from rosterd.errors import SerfError
from rosterd.model.counters import Sample
from rosterd.releases.comparison import Comparison
from rosterd.serf.node_names import Node
from rosterd.serf.queries.balancer_query import MAX_PAYLOAD, InvalidPayload
from rosterd.serf.queries.server_use_query import refusal_of
from rosterd.serf.queries.watch_query import Counted, Figures, asked_in, counted_in, payloads_for, response_of


def side_by_side(requests: int, errors: int = 0) -> Comparison:
    return Comparison.of(Sample(requests, errors), Sample(requests, 0))


@pytest.mark.parametrize(
    ("services", "missing", "verdict"),
    [
        ([side_by_side(300)], {}, "not_worse"),
        ([], {}, "too_little_traffic"),
        ([side_by_side(300), side_by_side(5)], {}, "too_little_traffic"),
        ([side_by_side(300)], {"lb2": "silent"}, "unknown"),
        ([side_by_side(300), side_by_side(20, 20)], {"lb2": "silent"}, "worse"),
    ],
)
def test_only_full_knowledge_is_not_worse(services: list[Comparison], missing: dict[str, str], verdict: str) -> None:
    assert Seen({f"s{number}": each for number, each in enumerate(services)}, missing).verdict == verdict


@pytest.mark.parametrize(
    ("rate", "errors", "limit_s", "ends_s"),
    [
        (100, 0, None, 3),
        (10, 0, None, 30),
        (1, 0, None, QUIET_S),
        (0, 0, None, IDLE_S),
        (0, 0, 90, 90),
        (1, 1, None, LIMIT_S),
        (100, 6, None, LIMIT_S),
    ],
)
def test_watch_lasts_while_it_can_learn_more(rate: int, errors: int, limit_s: float | None, ends_s: float) -> None:
    ends = (s for s in range(1, 100) if Seen({"shop": side_by_side(rate * s, errors)}, {}).is_final(s, limit_s))
    assert next(ends) == ends_s


def test_any_number_of_nodes_is_asked_for() -> None:
    nodes = [f"shop-app-{number}/shop" for number in range(200)]
    payloads = list(payloads_for("a1", nodes))
    assert max(map(len, payloads)) <= MAX_PAYLOAD
    assert [node for payload in payloads for node in asked_in(payload)[1]] == nodes


@pytest.mark.parametrize("payload", [b"", b"a1", b"a1 web1;show", b"a1 web1/", b"a1 \xff"])
def test_query_without_valid_nodes_is_refused(payload: bytes) -> None:
    with pytest.raises(InvalidPayload):
        asked_in(payload)


def test_response_is_whole_or_a_reason() -> None:
    figures = Figures(10, 2, 20, 1, 10, -1.25)
    assert counted_in(response_of(Counted("c", {"shop": figures}))) == Counted("c", {"shop": figures})
    assert isinstance(counted_in(response_of(Counted("c", {f"shop{n}": figures for n in range(99)}))), str)
    for row in [1, 2, 0, 0, 0, 0], [1, 0, 1, 0, 1, float("nan")], [1, 0, 1, 0, 2, 0], [1], None:
        assert isinstance(counted_in(json.dumps({"count": "c", "services": {"shop": row}}).encode()), str)


LOST: dict[str, bytes] = {}
COUNTED = {"lb1": response_of(Counted("a", {"shop": Figures(0, 0, 0, 0, 0, 0.0, 0, 0)}))}


@pytest.mark.parametrize(
    ("status", "responses", "verdict"),
    [
        pytest.param("alive", [LOST, COUNTED], "too_little_traffic", id="one query is lost"),
        pytest.param("alive", [LOST, LOST], "unknown", id="silent"),
        pytest.param("alive", [SerfError("gone"), SerfError("gone")], "unknown", id="no agent"),
        pytest.param("alive", [{"lb1": refusal_of("it is starting")}], "unknown", id="refusal"),
        pytest.param("failed", [], "unknown", id="failed"),
    ],
)
async def test_short_watch_asks_twice_before_it_calls_a_balancer_silent(monkeypatch, status, responses, verdict):
    left = list(responses)

    async def ask_balancers(*_):
        response = left.pop(0) if left else await asyncio.Future()
        if isinstance(response, SerfError):
            raise response
        return response

    async def balancers():
        return [Node("lb1", "lb1", status, "ready")]

    monkeypatch.setattr(watch, "ask_balancers", ask_balancers)
    monkeypatch.setattr(watch, "RESPONSE_S", 0.05)
    monkeypatch.setattr(watch, "INTERVAL_S", 0.01)
    async with asyncio.timeout(30):
        seen = await watch.Watch(("127.0.0.1", 0), None, balancers, (), limit_s=0.001).run(["web1"])
    assert (seen.verdict, left) == (verdict, [])
