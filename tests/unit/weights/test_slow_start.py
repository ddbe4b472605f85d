"""Slow start: the weight of a server that begins to take traffic grows step by step."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Backend, RunningServer, Server
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import Facts, weigh
from rosterd.weights.slow_start import STEPS, part_at

WEB = Server("web", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY)
UP = RunningServer("web", 1, WEB.address, 80, 100, AdminState.READY, up=True, checked=True)
DOWN = replace(UP, up=False)
SERVICE, BACKEND = ServiceSettings(name="web", slow_start_s=10), Backend("web", (WEB,))


def parts(*steps: tuple[float, RunningServer | None]) -> list[float]:
    """Return the part of its weight that a server has at each time and state, with a slow start of 10 s."""
    last, found = None, []
    for now, seen in steps:
        last = weigh(Facts(SERVICE, BACKEND, running={"web": seen} if seen else {}), last, now)
        found.append(last.backend.servers[0].weight / WEB.weight)
    return found


def test_slow_start_of_a_new_server_begins_with_its_first_traffic() -> None:
    """Its first check may take long."""
    waits = replace(UP, weight=0, checked=False)
    assert parts((0, None), (5, waits), (20, UP), (20.9, UP), (21, UP), (25, UP), (29, UP)) == [
        0.1,
        0.1,
        0.1,
        0.1,
        0.2,
        0.6,
        1.0,
    ]


def test_returning_server_has_another_slow_start() -> None:
    """This holds after an outage and after a manual drain. HAProxy may have it back before the daemon looks."""
    drained = replace(UP, state=AdminState.DRAIN)
    assert parts((0, UP), (1, DOWN), (2, UP), (5, UP), (6, drained), (7, UP)) == [1.0, 0.1, 0.1, 0.4, 0.1, 0.1]


def test_running_servers_have_no_slow_start_when_the_daemon_starts() -> None:
    assert parts((0, UP), (1, UP)) == [1.0, 1.0]


@pytest.mark.parametrize(("weights", "expected"), [((100, 50), [10, 50]), ((1, 2), [5, 100]), ((0, 1), [0, 100])])
def test_small_weights_are_scaled_up_and_a_drain_stays(weights: tuple[int, ...], expected: list[int]) -> None:
    servers = tuple(replace(WEB, name=name, weight=weight) for name, weight in zip("ab", weights, strict=True))
    found = weigh(Facts(SERVICE, Backend("web", servers), running={"b": UP}), None, 0)
    assert [each.weight for each in found.backend.servers] == expected


def test_slow_start_of_a_removed_server_is_forgotten() -> None:
    last = weigh(Facts(SERVICE, BACKEND), None, 0)
    last = weigh(Facts(SERVICE, BACKEND, running={"web": UP}), last, 1)
    ramp = weigh(Facts(SERVICE, Backend("web", ())), last, 2).ramp
    assert (ramp.parts, ramp.since) == ({}, {})


def test_slow_start_goes_on_after_an_edit_of_its_time() -> None:
    last = weigh(Facts(SERVICE, BACKEND), None, 0)
    last = weigh(Facts(SERVICE, BACKEND, running={"web": UP}), last, 0)
    shorter = SERVICE.model_copy(update={"slow_start_s": 1.0})
    assert weigh(replace(last.facts, service=shorter), last, 0.5).ramp.parts == {"web": 0.6}


@given(ages=st.lists(st.floats(0, 200), min_size=2), slow_start_s=st.floats(0.01, 100))
def test_part_of_the_weight_never_decreases(ages: list[float], slow_start_s: float) -> None:
    """It begins with the first step, and is the whole weight after the time."""
    found = [part_at(age, slow_start_s) for age in sorted(ages)]
    assert found == sorted(found)
    assert 1 / STEPS <= found[0] <= found[-1] <= 1
    assert part_at(slow_start_s, slow_start_s) == 1
