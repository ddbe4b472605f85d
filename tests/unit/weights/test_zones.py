"""A service prefers the servers in the zone of the balancer. Other zones get the requests that these cannot serve."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import Status
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Facts, weigh
from rosterd.weights.ejection import Ejection
from rosterd.weights.zones import Priorities, shares_of
from tests.support.weights import FOUR_AND_FOUR, SERVICE, UP, entry, inputs, weights

WEIGHTS = st.integers(0, 2000)


def test_own_zone_gets_nearly_all_traffic_while_enough_of_its_servers_serve() -> None:
    assert weights(weigh(inputs(FOUR_AND_FOUR, down="0"), None, 0)) == {
        name: 200 if zone == "eu-1" else 1 for name, zone in FOUR_AND_FOUR.items()
    }


def test_other_zones_get_what_the_own_zone_cannot_serve() -> None:
    """Two of four servers serve. They keep the load of `spill_below` (0.7), which is 0.5 of 0.7 of the traffic."""
    found = weigh(inputs(FOUR_AND_FOUR, down="01"), None, 0)
    assert found.zone is not None
    assert found.zone.serving_ratio == 0.5
    assert found.zone.spilled_ratio == pytest.approx(2 / 7)
    assert weights(found)["web-7"] == 40


def test_unknown_health_counts_as_passing() -> None:
    """After a reload it is unknown for a moment, and the traffic stays where it is."""
    found = weigh(replace(inputs(FOUR_AND_FOUR, down="0123"), running={}), None, 0)
    assert found.zone is not None
    assert (found.zone.serving_ratio, found.zone.spilled_ratio) == (1.0, 0.0)


def test_other_zones_have_their_full_weights_when_the_own_zone_is_down() -> None:
    found = weigh(inputs({**FOUR_AND_FOUR, "web-7": "eu-3"}, down="0123"), None, 0)
    assert found.zone is not None
    assert found.zone.spilled_ratio == 1.0
    assert set(weights(found).values()) == {200}


def test_other_zones_take_traffic_while_the_only_server_of_the_own_zone_is_ejected_or_starts() -> None:
    """Beside weights of 1, a tenth of its weight would still get nearly all traffic."""
    facts = inputs({"web-0": "eu-1", "web-4": "eu-2", "web-5": "eu-2", "web-6": "eu-2"})
    found = weights(weigh(replace(facts, outliers={"web-0": Ejection(10, 10, 1)}), None, 0))
    assert (found["web-0"], found["web-4"]) == (1, 200)
    starts = replace(facts, service=SERVICE.model_copy(update={"slow_start_s": 10}))
    cold = weigh(replace(starts, running={**facts.running, "web-0": replace(UP, up=False)}), None, 0)
    found = weights(weigh(starts, cold, 0))
    assert (found["web-0"], found["web-4"]) == (20, 40)


def test_small_weights_of_the_own_zone_are_scaled_up() -> None:
    found = weights(
        weigh(inputs({"web-0": "eu-1", "web-1": "eu-1", "web-2": "eu-2"}, by_name={"web-0": 1, "web-1": 2}), None, 0)
    )
    assert found == {"web-0": 128, "web-1": 256, "web-2": 1}


def test_weight_of_0_stays() -> None:
    """It is a drain, and must not turn into traffic."""
    found = weights(weigh(inputs(FOUR_AND_FOUR, by_name={"web-0": 0, "web-7": 0}), None, 0))
    assert (found["web-0"], found["web-7"]) == (0, 0)


def test_failed_members_count_for_their_zone_and_those_that_left_do_not() -> None:
    """The server of a failed member is removed after a while, but its zone has still lost capacity."""
    base = inputs({"web-0": "eu-1", "web-4": "eu-2"})
    for status, part in ((Status.FAILED, 0.4), (Status.LEFT, 0.0)):
        entries = {**base.entries, "web-1": entry("web-1", "eu-1", status)}
        found = weigh(replace(base, entries=entries), None, 0)
        assert found.zone is not None
        assert found.zone.shares["eu-2"] == pytest.approx(part)


@pytest.mark.parametrize(
    "case", [inputs(FOUR_AND_FOUR, own=""), replace(inputs(FOUR_AND_FOUR, own=""), service=ServiceSettings(name="web"))]
)
def test_weights_stay_without_a_zone_or_a_preference(case: Facts) -> None:
    assert weigh(case, None, 0).backend == case.backend


TWO_AND_ONE: Priorities = (("eu-1",), ("eu-2", "eu-3"), ("us-1",))


@pytest.mark.parametrize(
    ("serving", "expected"),
    [
        # The own zone, eu-1, has the weight 10, and needs 7 at `spill_below`.
        ((7, 5, 5, 10), (1, 0, 0, 0)),
        ((1, 5, 5, 10), (1, 0.6, 0.6, 0)),
        ((2, 0, 5, 10), (1, 1, 1, 0)),
        ((2, 0, 1, 10), (1, 1, 1, 0.4)),
        ((2, 0, 0, 10), (1, 1, 1, 0.5)),
        ((0, 5, 5, 10), (1, 1, 1, 0)),
        ((0, 5, 0, 10), (1, 1, 1, 0.2)),
        ((0, 0, 0, 10), (1, 1, 1, 1)),
        ((0, 0, 0, 0), (1, 1, 1, 1)),
    ],
)
def test_next_priority_gets_only_what_nearer_zones_cannot_serve(
    serving: tuple[float, ...], expected: tuple[float, ...]
) -> None:
    zones = ("eu-1", "eu-2", "eu-3", "us-1")
    members = dict(zip(zones, (10, 5, 5, 10), strict=True))
    found = shares_of(TWO_AND_ONE, members, dict(zip(zones, serving, strict=True)), 0.7)
    assert found == dict(zip(zones, map(pytest.approx, expected), strict=True))


def test_small_near_zone_does_not_get_all_traffic_of_a_large_one() -> None:
    members = {"eu-1": 10.0, "eu-2": 2.0, "us-1": 10.0}
    found = shares_of((("eu-1",), ("eu-2",), ("us-1",)), members, {**members, "eu-1": 0.0}, 0.7)
    assert found == {"eu-1": 1, "eu-2": 1, "us-1": 0.5}


def test_nearest_zone_replaces_an_own_zone_without_members() -> None:
    """Farther zones get requests only when too few servers of the nearest one serve."""
    serving = {"eu-2": 10.0, "us-1": 10.0}
    order = (("eu-1",), ("eu-2",), ("us-1",))
    assert shares_of(order, serving, serving, 0.7) == {"eu-1": 1, "eu-2": 1, "us-1": 0}
    assert shares_of(order, serving, {**serving, "eu-2": 5.0}, 0.7) == {"eu-1": 1, "eu-2": 1, "us-1": 0.2}


@pytest.mark.parametrize(
    ("spill_priority", "measured", "expected"),
    [
        ((), (), (("eu-2", "us-1", "us-2"),)),
        ((), (("eu-2",), ("us-1", "us-2")), (("eu-2",), ("us-1", "us-2"))),
        (("us-2", "eu-1", "eu-9"), (("eu-2",), ("us-1",)), (("us-2",), ("eu-2", "us-1"))),
    ],
)
def test_order_of_the_settings_takes_precedence_over_the_measured_one(
    spill_priority: tuple[str, ...], measured: Priorities, expected: Priorities
) -> None:
    """The own zone and those without servers are ignored in it, so all balancers can have the same settings."""
    service = ServiceSettings(name="web", prefer="zone", spill_priority=spill_priority)
    base = inputs({"web-0": "eu-1", "web-1": "eu-2", "web-2": "us-1", "web-3": "us-2"})
    zone = weigh(replace(base, service=service, zone_order=measured), None, 0).zone
    assert zone is not None
    assert zone.priorities == expected


@given(zone=WEIGHTS, serving=st.floats(0, 1), others=st.tuples(WEIGHTS, WEIGHTS), spill_below=st.floats(0.05, 1))
def test_no_server_of_the_own_zone_has_more_load_than_at_the_limit(
    zone: int, serving: float, others: tuple[int, int], spill_below: float
) -> None:
    """While others can take the rest, the load is at most that at `spill_below`."""
    here = {"a": int(zone * serving), "b": others[0], "c": others[1]}
    shares = shares_of((("a",), ("b",), ("c",)), {**here, "a": zone}, here, spill_below)
    assert 1 == shares["a"] >= shares["b"] >= shares["c"] >= 0
    load = zone / sum(shares[each] * weight for each, weight in here.items()) if here["a"] else 0
    assert load <= 1 / spill_below * 1.0001 or shares["c"] == 1 or not here["c"]
