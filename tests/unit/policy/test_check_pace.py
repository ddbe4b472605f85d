"""The number of health checks a second of all services does not exceed the limit of the settings."""

from collections.abc import Mapping
from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Backend, Server
from rosterd.policy import check_interval
from rosterd.settings import CheckSettings, ProxySettings, ServiceSettings, Settings

NUMBERS = st.integers(0, 3000)
SERVERS = tuple(
    Server(f"web-{number}", number + 1, IPv4Address(number + 1), 80, 100, AdminState.READY) for number in range(16_000)
)


def settings(max_checks_per_s: int = 250, **interval_s: float) -> Settings:
    """Return settings with a service for each interval."""
    services = tuple(
        ServiceSettings(name=name, hosts=(f"{name}.example.org",), check=CheckSettings(interval_s=each))
        for name, each in interval_s.items()
    )
    return Settings(proxy=ProxySettings(max_checks_per_s=max_checks_per_s), services=services)


def paced(backends, settings, tracking, before):
    return check_interval.paced(backends, settings.services, settings.proxy.max_checks_per_s, tracking, before)


def backends(**servers: int) -> tuple[Backend, ...]:
    """Return services with these numbers of servers."""
    return tuple(Backend(service, SERVERS[:number]) for service, number in servers.items())


def factors(found: tuple[Backend, ...]) -> Mapping[str, int]:
    """Return the factor of each service."""
    return {each.service: each.check_interval_factor for each in found}


@pytest.mark.parametrize(
    ("servers", "factor"),
    [(0, 1), (1, 1), (475, 1), (476, 2), (950, 2), (951, 4), (1900, 4), (10_000, 32), (15_200, 32)],
)
def test_interval_is_doubled_until_the_checks_fit(servers: int, factor: int) -> None:
    found = paced(backends(nodes=servers), settings(nodes=2.0), (), ())
    assert factors(found) == {"nodes": factor}


def test_small_service_beside_a_large_one_keeps_its_interval() -> None:
    found = paced(backends(small=3, large=10_000), settings(small=2.0, large=2.0), (), ())
    assert factors(found) == {"small": 1, "large": 32}


def test_service_with_more_checks_is_slowed_first() -> None:
    """With equal numbers of servers, the service with the shorter interval has more checks."""
    found = paced(backends(slow=400, fast=400), settings(slow=4.0, fast=1.0), (), ())
    assert factors(found) == {"slow": 1, "fast": 4}


def test_service_without_checks_of_its_own_does_not_count() -> None:
    found = paced(backends(http=400, https=400), settings(http=2.0, https=2.0), {"https"}, ())
    assert factors(found) == {"http": 1, "https": 1}


def test_interval_stays_when_the_first_members_join_after_the_start() -> None:
    """Clusters often have a round number of servers."""
    wanted = settings(nodes=2.0)
    for servers in (500, 1000, 2000, 4000):
        first = paced(backends(nodes=servers), wanted, (), ())
        assert factors(paced(backends(nodes=servers + 50), wanted, (), first)) == factors(first)


def test_interval_does_not_follow_each_small_change_of_the_number_of_servers() -> None:
    wanted, last, seen = settings(nodes=2.0), paced(backends(nodes=475), settings(nodes=2.0), (), ()), []
    for servers in (501, 499, 501, 376, 375, 376, 500):
        last = paced(backends(nodes=servers), wanted, (), last)
        seen.append(last[0].check_interval_factor)
    assert seen == [2, 2, 2, 2, 1, 1, 1]


@given(st.lists(st.sampled_from([1, 2, 10, 10, 64, 100]), min_size=1, max_size=30), st.sampled_from([1, 30, 64, 250]))
def test_busiest_service_is_slowed_until_the_checks_fit_one_after_the_other(sizes: list[int], limit: int) -> None:
    names = [f"s{number:02}" for number in range(len(sizes))]
    found = paced(
        backends(**dict(zip(names, sizes, strict=True))), settings(limit, **dict.fromkeys(names, 1.0)), (), ()
    )
    wanted = slowed(dict(zip(names, sizes, strict=True)), 0.95 * limit)
    are_several = sum(factor > 1 for factor in wanted.values()) > 1
    assert factors(found) == (slowed(dict(zip(names, sizes, strict=True)), 0.75 * limit) if are_several else wanted)


def slowed(checks_per_s: Mapping[str, int], limit: float) -> Mapping[str, int]:
    """Return the factors with which there are at most `limit` checks a second."""
    found = dict.fromkeys(checks_per_s, 1)
    while sum(number / found[name] for name, number in checks_per_s.items()) > limit:
        paces = {name: number / found[name] for name, number in checks_per_s.items()}
        found[max(found, key=lambda name: (paces[name], [-ord(each) for each in name]))] *= 2
    return found


def test_service_that_has_not_changed_stays_the_same_object() -> None:
    """The next steps compare objects by identity to find what has changed."""
    wanted = settings(small=2.0, large=2.0)
    few, many = backends(small=3, large=10_000)
    last = paced((few, many), wanted, (), ())
    assert last[0] is few
    again = paced((few, Backend("large", many.servers)), wanted, (), last)
    assert [new is old for new, old in zip(again, last, strict=True)] == [True, True]


@given(st.tuples(NUMBERS, NUMBERS, NUMBERS), st.tuples(NUMBERS, NUMBERS, NUMBERS), st.integers(1, 1000))
def test_checks_never_exceed_the_limit_and_a_second_call_changes_nothing(
    before: tuple[int, int, int], now: tuple[int, int, int], limit: int
) -> None:
    interval_s = {"a": 0.5, "b": 2.0, "c": 7.0}
    wanted = settings(limit, **interval_s)
    first = paced(backends(**dict(zip("abc", before, strict=True))), wanted, (), ())
    found = paced(backends(**dict(zip("abc", now, strict=True))), wanted, (), first)
    per_s = sum(len(each.servers) / interval_s[each.service] / each.check_interval_factor for each in found)
    assert per_s <= limit * (1 + 1e-9)
    assert paced(found, wanted, (), found) == found


def test_new_service_among_a_thousand_changes_no_interval_of_the_others() -> None:
    """When an interval has to be longer, as at the start, the new intervals leave room for some more services."""
    changed: list[int] = []
    last: tuple[Backend, ...] = ()
    for services in (900, 901, 1000, 1250, 1251, 1300):
        names = [f"s{number}" for number in range(services)]
        found = paced(backends(**dict.fromkeys(names, 10)), settings(250, **dict.fromkeys(names, 2.0)), (), last)
        before, now = factors(last), factors(found)
        changed.append(sum(now[name] != factor for name, factor in before.items()))
        last = found
    assert changed[3] > 0
    assert changed[:3] + changed[4:] == [0] * 5


def test_changed_number_of_servers_among_a_thousand_services_changes_no_interval() -> None:
    """A service may also have twice as many servers for a while, or none."""
    names = [f"s{number}" for number in range(1000)]
    wanted, usual = settings(250, **dict.fromkeys(names, 2.0)), dict.fromkeys(names, 10)
    last = first = paced(backends(**usual), wanted, (), ())
    for number in 11, 20, 9, 0, 10:
        last = paced(backends(**{**usual, "s7": number}), wanted, (), last)
        assert factors(last) == factors(first)


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(0, 700)), max_size=12), st.sampled_from([(), ("b",)]))
def test_pacer_gives_what_a_look_at_all_services_does(changes, tracking):
    wanted, pacer = settings(a=0.5, b=2.0, c=7.0), check_interval.Pacer()
    given, last = list(backends(a=1, b=1, c=1)), ()
    for place, number in changes:
        given[place] = Backend(given[place].service, SERVERS[:number])
        expected = paced(given, wanted, tracking, last)
        last = pacer.paced(tuple(given), wanted.services, wanted.proxy.max_checks_per_s, tracking, last)
        assert last == expected
