"""Ejection of servers that answer far too often with an error."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model.counters import Counters
from rosterd.weights.ejection import MAX_S, MIN_ERRORS, Outliers, max_out, outliers_after


class Service:
    """A service with servers that answer 30 requests each second. `errors` has the number of errors among them."""

    def __init__(self, names: str = "abc") -> None:
        self.now = 0.0
        self.totals = dict.fromkeys(names, Counters(1000, 1000, 500))
        self.outliers = Outliers()

    def runs(self, seconds: int, max_ejected_ratio: float = 0.3, **errors: int) -> str:
        """Let time pass, and return the names of the servers that are out then."""
        for _ in range(seconds):
            self.now += 1
            for name, each in self.totals.items():
                if name not in self.outliers.out:
                    self.totals[name] = Counters(each.sent + 30, each.sent + 30, each.status_5xx + errors.get(name, 0))
            self.outliers = outliers_after(self.outliers, self.totals, 0.2, max_ejected_ratio, self.now)
        return "".join(sorted(self.outliers.out))


def test_server_with_errors_is_ejected_and_returns_after_its_time() -> None:
    service = Service()
    assert service.runs(1, a=30) == "", "responses before the first look do not count"
    assert service.runs(1, a=15, b=5) == "a"
    assert service.runs(9) == "a"
    assert service.runs(1) == ""
    assert service.runs(60) == ""


def test_ejection_time_doubles_while_the_errors_continue() -> None:
    service = Service()
    out = [bool(service.runs(1, a=10)) for _ in range(100)]
    lengths = [len(each) for each in "".join("x" if each else " " for each in out).split()]
    assert lengths[:3] == [10, 20, 40]


def test_ejection_time_is_reset_after_a_long_time_without_errors() -> None:
    service = Service()
    service.runs(2, a=10)
    service.runs(40)
    service.runs(2, a=30)
    assert service.outliers.ejections["a"].lasts_s == 10


def test_few_errors_eject_no_server() -> None:
    assert Service().runs(9, a=(MIN_ERRORS - 1) // 4) == ""


def test_all_responses_of_a_new_worker_count() -> None:
    service = Service()
    service.runs(3)
    service.totals = dict.fromkeys("abc", Counters())
    assert service.runs(1, a=10) == "a"


def test_counters_that_lack_a_few_responses_are_not_taken_for_new_ones() -> None:
    """Otherwise errors of an hour ago would count as those of now."""
    before = Counters(1000, 1000, 900)
    assert Counters(998, 998, 898).since(before).errors == 0
    assert Counters(20, 20, 5).since(before).ratio == 0.25


@pytest.mark.parametrize(
    ("counters", "errors"),
    [
        (Counters(sent=20, responses=10, broken=10), 10),
        (Counters(sent=20, responses=10), 10),
        (Counters(sent=20, responses=10, active=10), 0),
        (Counters(sent=20, responses=10, aborted=10), 0),
        (Counters(sent=20, responses=20, active=20), 0),
    ],
)
def test_missing_response_is_an_error_unless_it_is_awaited_or_given_up(counters: Counters, errors: int) -> None:
    assert counters.since(Counters()).errors == errors


@pytest.mark.parametrize("ratio", [0.2, 0.5, 1.0])
def test_server_that_is_like_its_peers_stays(ratio: float) -> None:
    service, rng = Service(), random.Random(1)  # noqa: S311
    for _ in range(120):
        assert service.runs(1, **{name: sum(rng.random() < ratio for _ in range(30)) for name in "abc"}) == ""


def test_server_that_is_worse_than_its_failing_peers_is_ejected() -> None:
    assert Service().runs(3, a=30, b=8, c=8) == "a"


@pytest.mark.parametrize(("errors_of_peer", "seconds_out"), [(15, 10), (0, 56)])
def test_server_whose_peer_is_on_standby_is_compared_with_it_once_that_has_stood_in(
    errors_of_peer: int, seconds_out: int
) -> None:
    totals, outliers, out = dict.fromkeys("ab", Counters()), Outliers(), 0
    for now in range(60):
        name, errors = ("b", errors_of_peer) if outliers.out else ("a", 15)
        last = totals[name]
        totals = {**totals, name: Counters(last.sent + 30, last.sent + 30, last.status_5xx + errors)}
        outliers = outliers_after(outliers, totals, 0.2, 0.3, now)
        out += "a" in outliers.out
    assert out == pytest.approx(seconds_out, abs=1)


@pytest.mark.parametrize(("servers", "share", "expected"), [(1, 1.0, 0), (2, 0.1, 1), (10, 0.3, 3), (10, 1.0, 9)])
def test_ejected_servers_do_not_exceed_their_share(servers: int, share: float, expected: int) -> None:
    assert max_out(servers, share) == expected


@given(
    steps=st.lists(st.fixed_dictionaries({name: st.integers(0, 30) for name in "abcdef"}), max_size=40),
    share=st.floats(0, 1),
)
def test_ejected_servers_never_exceed_the_maximum_number_and_time(steps: list[dict[str, int]], share: float) -> None:
    service = Service("abcdef")
    for errors in steps:
        assert len(service.runs(1, share, **errors)) <= max_out(6, share)
        assert all(each.lasts_s <= MAX_S for each in service.outliers.ejections.values())
