"""The rule that calls new servers worse, and the requests that it is given."""

from collections.abc import Callable
from random import Random

import pytest

from rosterd.model.counters import Counters, Sample, Tally, total
from rosterd.releases.comparison import Batches, Comparison, Judgement
from rosterd.releases.error_rates import ENOUGH

KEY = "shop", "web1"


def deploy(
    random: Random, share: Callable[[int], float], new: Callable[[int], float], old: Callable[[int], float]
) -> bool:
    """Return whether any of 60 readings of 10 requests is "worse"; the arguments give the chances at each."""
    batches = Batches()
    for tick in range(60):
        on_new = sum(random.random() < share(tick) for _ in range(10))
        sides = ((on_new, new(tick)), (10 - on_new, old(tick)))
        batches = batches.after(*(Sample(n, sum(random.random() < chance for _ in range(n))) for n, chance in sides))
        if batches.comparison.judgement() is Judgement.WORSE:
            return True
    return False


@pytest.mark.parametrize(
    ("share", "errors"),
    [
        pytest.param(lambda _: 0.5, lambda _: 0.05, id="steady"),
        pytest.param(lambda _: 0.05, lambda _: 0.05, id="canary"),
        pytest.param(
            lambda tick: 0.01 if tick < 50 else 0.5, lambda tick: 0.8 * (tick > 50), id="outage at full share"
        ),
    ],
)
def test_equal_servers_are_rarely_worse(share: Callable[[int], float], errors: Callable[[int], float]) -> None:
    random = Random(1)  # noqa: S311  seeded
    assert sum(deploy(random, share, errors, errors) for _ in range(200)) <= 2


def test_version_that_fails_a_tenth_of_its_requests_is_worse() -> None:
    random = Random(1)  # noqa: S311  seeded
    assert sum(deploy(random, lambda _: 0.5, lambda _: 0.1, lambda _: 0.005) for _ in range(100)) >= 95


def test_requests_that_come_one_at_a_time_are_compared() -> None:
    batches, verdicts = Batches(), []
    for _ in range(6):
        batches = batches.after(Sample(1, 1), Sample(0, 0)).after(Sample(0, 0), Sample(1, 0))
        verdicts.append(batches.comparison.judgement())
    assert verdicts == [Judgement.TOO_LITTLE_TRAFFIC] * 5 + [Judgement.WORSE]
    assert batches.comparison.judgement(tests=10) is Judgement.TOO_LITTLE_TRAFFIC


def test_version_that_refuses_most_requests_is_worse_unless_the_old_one_does_too() -> None:
    refusing, serving = Sample(40, 0, 38), Sample(40, 0, 2)
    assert Comparison.of(refusing, serving).judgement() is Judgement.WORSE
    assert str(Comparison.of(refusing, serving)) == "38 of 40 requests failed, against 2 of 40"
    assert Comparison.of(refusing, Sample(40, 0, 36)).judgement() is not Judgement.WORSE
    assert Comparison.of(Sample(400, 0, 100), Sample(400, 0)).judgement() is Judgement.NOT_WORSE


def test_errors_of_the_old_version_do_not_excuse_refusals() -> None:
    assert Comparison.of(Sample(400, 0, 400), Sample(400, 20)).judgement() is Judgement.WORSE


def test_not_worse_needs_enough_requests_on_both_sides_at_the_same_time() -> None:
    enough, few, none = Sample(ENOUGH, 0), Sample(1, 0), Sample(0, 0)
    assert Comparison.of(enough, enough).judgement() is Judgement.NOT_WORSE
    one_after_the_other = Batches().after(few, enough).after(Sample(ENOUGH, ENOUGH), none).comparison
    for comparison in Comparison.of(enough, few), Comparison.of(few, enough), one_after_the_other:
        assert comparison.judgement() is Judgement.TOO_LITTLE_TRAFFIC
    assert one_after_the_other.new == Sample(ENOUGH + 1, ENOUGH)


def counted(*readings: tuple[int, Counters]) -> Sample:
    tally, samples = Tally(), list[Sample]()
    for pid, counters in readings:
        tally = tally.after(pid, {KEY: counters})
        samples += tally.ended.values()
    return total(samples)


@pytest.mark.parametrize("first", [Counters(3, 3), Counters(104, 104, 50)], ids=["from zero", "kept counters"])
def test_new_worker_adds_only_its_own_requests(first: Counters) -> None:
    later = first._replace(sent=first.sent + 10, responses=first.responses + 10, status_5xx=first.status_5xx + 1)
    assert counted((1, Counters(95, 95, 50)), (1, Counters(100, 100, 50)), (2, first), (2, later)) == Sample(15, 1)


def test_server_that_was_added_again_begins_anew() -> None:
    assert counted((1, Counters(10, 10, 5)), (1, Counters(8, 8)), (1, Counters(9, 9))) == Sample(1, 0)


def test_request_that_is_lost_after_a_reading_counts_once() -> None:
    readings = Counters(), Counters(1, active=1), Counters(2, active=1), Counters(3, 2, active=1), Counters(3, 2)
    assert counted(*((1, each) for each in readings)).errors == 1
