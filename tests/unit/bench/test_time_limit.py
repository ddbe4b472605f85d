"""A run that hangs is reported, loses its processes, and does not hold up the next one."""

import signal
import subprocess
import time

import psutil
import pytest

from tools.bench.__main__ import is_broken, measured
from tools.bench.machine import slowdown
from tools.bench.scenarios.scenario import Bench, Scenario
from tools.bench.time_limit import OutOfTime, not_counted, time_limit

HANG_S = 60


@pytest.fixture(autouse=True)
def keep_pytests_alarm():
    with not_counted():
        yield


def test_run_that_hangs_is_a_failure_and_the_next_one_is_measured(tmp_path):
    started = []

    def hang(_bench):
        started.append(subprocess.Popen(["sleep", str(HANG_S)]))
        left_s, grace_s = signal.getitimer(signal.ITIMER_REAL)
        assert left_s > 0
        signal.setitimer(signal.ITIMER_REAL, 0.001, grace_s)  # the time is up
        time.sleep(HANG_S)

    bench = Bench(tmp_path, quick=True, log=lambda _: None)
    hanging = Scenario(("join",), ("join",), {"slow": hang}, limit_s=500)
    figures = measured(bench, hanging, "slow")["join"]
    assert is_broken(figures)
    assert "time limit of 500 s" in figures["not_measured"]
    assert not psutil.pid_exists(started[0].pid)
    started[0].wait()

    working = Scenario(("join",), ("join",), {"quick": lambda _: {"join": {"p50_s": 1.0}}})
    assert measured(bench, working, "quick") == {"join": {"p50_s": 1.0}}
    assert signal.getitimer(signal.ITIMER_REAL) == (0, 0)


@pytest.mark.parametrize(("python_s", "limit_s"), [(0.01, 100), (0.09, 300)])
def test_limit_is_longer_on_a_slow_machine_and_never_shorter(tmp_path, python_s, limit_s):
    def read_limit(_bench):
        return {"join": {"left_s": signal.getitimer(signal.ITIMER_REAL)[0]}}

    bench = Bench(tmp_path, quick=True, log=lambda _: None)
    scenario = Scenario(("join",), ("join",), {"any": read_limit}, limit_s=100)
    assert measured(bench, scenario, "any", slowdown(python_s))["join"]["left_s"] == pytest.approx(limit_s, abs=30)


def test_clean_up_that_hangs_is_interrupted_too():
    reached = []

    def hang_twice():
        try:
            time.sleep(HANG_S)
        finally:
            time.sleep(HANG_S)
            reached.append("the end of the clean-up")

    with pytest.raises(OutOfTime), time_limit(0.3, grace_s=0.3):
        hang_twice()
    assert not reached


def test_process_from_before_the_run_is_left_alone():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as earlier:
        with time_limit(HANG_S):
            pass
        assert earlier.poll() is None


def test_download_does_not_count():
    with time_limit(HANG_S):
        with not_counted():
            assert signal.getitimer(signal.ITIMER_REAL)[0] == 0
        assert 0 < signal.getitimer(signal.ITIMER_REAL)[0] <= HANG_S
