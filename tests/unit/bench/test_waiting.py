"""A wait ends so soon after its condition holds that it can serve as a measurement."""

import time

import pytest

from tools.bench.waiting import FINE_S, until


class VirtualTime:
    def __init__(self):
        self.now = 0.0
        self.cpu_s = 0.0

    def sleep(self, seconds):
        self.now += seconds

    def work(self, seconds):
        self.now += seconds
        self.cpu_s += seconds


def measure(true_s, poll_cost_s):
    clock = VirtualTime()

    def has_happened():
        clock.work(poll_cost_s)
        return clock.now >= true_s

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: clock.now)
        patch.setattr(time, "thread_time", lambda: clock.cpu_s)
        patch.setattr(time, "sleep", clock.sleep)
        until(has_happened, "the event", within_s=10, every_s=FINE_S)
    return clock.now


@pytest.mark.parametrize("poll_cost_s", [0.004, 0.0003, 0])
@pytest.mark.parametrize("true_s", [0.012, 0.25, 5])
def test_wait_is_late_by_at_most_one_poll_and_one_percent(true_s, poll_cost_s):
    assert true_s <= measure(true_s, poll_cost_s) <= 1.01 * true_s + FINE_S + poll_cost_s


def test_wait_gives_up_and_names_what_it_awaited():
    with pytest.raises(TimeoutError, match="10 s for the event"):
        measure(true_s=11, poll_cost_s=0)
