"""The event loop's selector measures how late the loop is, for any reason."""

import asyncio
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from selectors import EVENT_READ

import pytest
from structlog.testing import capture_logs

from rosterd.telemetry.metrics import (
    LOGGED_EVERY_S,
    MIN_COUNTED_S,
    MIN_LOGGED_CPU_S,
    MIN_LOGGED_S,
    LagReport,
    LagSelector,
)


@contextmanager
def selector_at(times: Sequence[float], notes: list[float]) -> Iterator[LagSelector]:
    """Yield a selector that always has an event.

    Its clock shows `times`: one at the start, then one before and one after each wait.
    """
    here, there = socket.socketpair()
    with here, there, LagSelector(iter(times).__next__, time.thread_time) as selector:
        there.send(b"x")
        selector.register(here, EVENT_READ)
        selector.note = lambda lag_s, _cpu_s: notes.append(lag_s)
        yield selector


@pytest.mark.parametrize(
    ("timeout", "times", "expected"),
    [
        pytest.param(None, (0, 0, 7, 7, 7), [], id="the loop waits for an event"),
        pytest.param(None, (0, 0, 7, 9, 9), [2], id="callbacks take long"),
        pytest.param(5.0, (0, 0, 5, 5, 5), [], id="a timer is due"),
        pytest.param(5.0, (0, 0, 8, 8, 8), [3], id="the machine paused, so that a timer is late"),
        pytest.param(5.0, (0, 0, 8, 9, 9), [4], id="both"),
        pytest.param(0, (0, 0, 0, 2, 2), [2], id="more callbacks are ready"),
        pytest.param(None, (0, 0, 7, 7 + MIN_COUNTED_S / 2, 8), [], id="the callbacks are short"),
    ],
)
def test_delay_is_counted(timeout: float | None, times: tuple[float, ...], expected: list[float]) -> None:
    notes: list[float] = []
    with selector_at(times, notes) as selector:
        selector.select(timeout)
        selector.select(timeout)
    assert notes == expected


def test_processor_time_is_that_of_the_delay() -> None:
    cpu_times = iter([10.0, 20.0, 20.5, 20.5])
    notes: list[tuple[float, float]] = []
    with LagSelector(iter([0.0, 0.0, 1.0, 2.0, 2.0]).__next__, cpu_times.__next__) as selector:
        selector.select(0)
        selector.note = lambda lag_s, cpu_s: notes.append((lag_s, cpu_s))
        selector.select(0)
    assert notes == [(2.0, 0.5)]


def test_callback_that_blocks_a_real_loop_is_logged() -> None:
    counted: list[float] = []

    async def hold() -> None:
        selector.note = LagReport(counted.append, time.monotonic).note
        await asyncio.sleep(0)
        time.sleep(MIN_LOGGED_S)  # noqa: ASYNC251  the loop is blocked on purpose
        await asyncio.sleep(0.01)

    selector = LagSelector(time.monotonic, time.thread_time)
    with (
        capture_logs() as lines,
        asyncio.Runner(loop_factory=partial(asyncio.SelectorEventLoop, selector)) as runner,
    ):
        runner.run(hold())
    assert max(counted) >= MIN_LOGGED_S
    assert [line["event"] for line in lines] == ["loop.lagged"]
    assert lines[0]["cpu_s"] < lines[0]["lag_s"]


def test_delays_shortly_after_each_other_are_one_log_line() -> None:
    async def lag() -> None:
        now = 0.0
        report = LagReport(lambda _: None, lambda: now)
        for _ in range(3):
            report.note(1.0, 0.5)
        await asyncio.sleep(0)
        now = LOGGED_EVERY_S
        report.note(2.0, 0.5)
        await asyncio.sleep(0)

    with capture_logs() as lines:
        asyncio.run(lag())
    assert [(line["lag_s"], line["suppressed"]) for line in lines] == [(1.0, 0), (2.0, 2)]


@pytest.mark.parametrize(
    ("lag_s", "cpu_s", "is_logged"),
    [
        pytest.param(MIN_LOGGED_CPU_S, MIN_LOGGED_CPU_S, True, id="the daemon works long without a pause"),
        pytest.param(
            MIN_LOGGED_CPU_S, MIN_LOGGED_CPU_S / 2, False, id="the daemon has no processor for a part of the delay"
        ),
        pytest.param(MIN_LOGGED_CPU_S / 2, MIN_LOGGED_CPU_S, False, id="some of the work was before the delay"),
        pytest.param(MIN_LOGGED_S, 0.0, True, id="the machine pauses"),
    ],
)
def test_delay_is_logged_by_its_cause(lag_s: float, cpu_s: float, is_logged: bool) -> None:  # noqa: FBT001
    async def lag() -> None:
        LagReport(lambda _: None, lambda: 0.0).note(lag_s, cpu_s)
        await asyncio.sleep(0)

    with capture_logs() as lines:
        asyncio.run(lag())
    assert [line["event"] for line in lines] == ["loop.lagged"] * is_logged
