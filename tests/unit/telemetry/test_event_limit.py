"""The number of log events of a member in a window is limited, and omitted events are counted."""

import asyncio
from collections import Counter

import pytest
import structlog
from hypothesis import given, settings
from hypothesis import strategies as st
from structlog.testing import capture_logs

from rosterd.telemetry.events import (
    MAX_MEMBER_EVENTS,
    MAX_OF_A_KIND,
    MAX_OF_NEW,
    MAX_SUBJECTS,
    MEMBER_WINDOW_S,
    NEW_FOR_S,
    NEW_MEMBERS,
    NEW_PER_S,
    REPORT_EVERY_S,
    EventLimit,
    report_omitted,
)


class Limited:
    """A limit in virtual time, with the events that it admitted or dropped."""

    def __init__(self) -> None:
        self.now = 0.0
        self.passed: Counter[str] = Counter()
        self.dropped: Counter[str] = Counter()
        self.reported: Counter[str] = Counter()
        self.limit = EventLimit(lambda: self.now)

    def log(self, subject: str, key: str = "member") -> None:
        """Log one event of this member."""
        try:
            self.limit.admit(None, "info", {"event": "member.updated", key: subject})
        except structlog.DropEvent:
            self.dropped[subject] += 1
        else:
            self.passed[subject] += 1

    def take_report(self) -> None:
        """Take the numbers of omitted events."""
        self.reported.update(self.limit.take_omitted())


def test_events_of_a_member_do_not_count_for_another() -> None:
    limited = Limited()
    for _ in range(1000):
        limited.log("busy")
        limited.log("busy", "server")
    limited.log("web-1")
    assert limited.passed == {"busy": MAX_MEMBER_EVENTS, "web-1": 1}


def test_omitted_events_are_reported_once_their_window_is_over() -> None:
    limited = Limited()
    for _ in range(MAX_MEMBER_EVENTS + 7):
        limited.log("busy")
    limited.take_report()
    assert limited.reported == {}
    limited.now = MEMBER_WINDOW_S
    limited.take_report()
    limited.take_report()
    assert limited.reported == {"busy": 7}


def test_events_without_a_member_are_limited_by_their_name() -> None:
    """Many members change servers in each turn, and each change is an event without a member."""
    limit = EventLimit(lambda: 0.0)
    for _ in range(MAX_OF_A_KIND):
        limit.admit(None, "info", {"event": "servers.changed"})
    with pytest.raises(structlog.DropEvent):
        limit.admit(None, "info", {"event": "servers.changed"})
    limit.admit(None, "info", {"event": "proxy.reloaded"})


def test_new_members_share_a_limit() -> None:
    """Each of many new names stays below the limit of a member."""
    limited = Limited()
    limited.log("web-1")
    limited.now = NEW_FOR_S
    for number in range(2 * MAX_OF_NEW):
        limited.log(f"evil-{number}")
    assert limited.passed.total() == 1 + MAX_OF_NEW
    limited.log("web-1")
    assert limited.passed["web-1"] == 2
    limited.now += MEMBER_WINDOW_S
    limited.take_report()
    assert limited.reported == {NEW_MEMBERS: MAX_OF_NEW}
    for number in range(MAX_OF_NEW):
        limited.log(f"more-{number}")
    assert limited.passed.total() == 2 + MAX_OF_NEW + NEW_PER_S * MEMBER_WINDOW_S


def test_newest_members_are_forgotten_above_the_maximum() -> None:
    """The memory is bounded, and earlier members must not count as new again."""
    limited = Limited()
    limited.log("web-1")
    for number in range(MAX_SUBJECTS):
        limited.log(f"evil-{number}")
        limited.now += 1.0 / NEW_PER_S
    for number in range(2 * MAX_OF_NEW):
        limited.log(f"more-{number}")
    limited.log("web-1")
    limited.log(f"evil-{MAX_SUBJECTS - 2}")
    assert limited.passed["web-1"] == 2
    assert limited.dropped[f"evil-{MAX_SUBJECTS - 2}"] == 1


@given(st.lists(st.tuples(st.sampled_from("abc"), st.floats(0, 10)), max_size=300))
@settings(max_examples=30, deadline=None)
def test_omitted_events_are_counted_and_no_period_has_more_than_twice_the_limit(
    sequence: list[tuple[str, float]],
) -> None:
    """A window begins with its first event, so any period of that length overlaps two windows."""
    limited = Limited()
    times: dict[str, list[float]] = {}
    for subject, pause in sequence:
        before = limited.passed[subject]
        limited.log(subject)
        if limited.passed[subject] > before:
            times.setdefault(subject, []).append(limited.now)
        limited.take_report()
        limited.now += pause / 10
    limited.now += MEMBER_WINDOW_S + REPORT_EVERY_S
    limited.take_report()
    assert limited.reported == limited.dropped
    for passed in times.values():
        for first in passed:
            assert sum(first <= at < first + MEMBER_WINDOW_S for at in passed) <= 2 * MAX_MEMBER_EVENTS


@pytest.mark.parametrize("key", ["member", "server"])
def test_admitted_event_is_not_changed(key: str) -> None:
    event = {"event": "server.kept", key: "web-1"}
    assert EventLimit(lambda: 0.0).admit(None, "info", event) is event


async def test_report_has_the_members_with_the_most_omitted_events() -> None:
    limited = Limited()
    for subject, number in (("few", 1), ("many", 9)):
        for _ in range(MAX_MEMBER_EVENTS + number):
            limited.log(subject)
    limited.now = MEMBER_WINDOW_S
    counted: asyncio.Queue[int] = asyncio.Queue()
    with capture_logs() as events:
        reporting = asyncio.create_task(report_omitted(limited.limit, counted.put_nowait, every_s=0.001))
        async with asyncio.timeout(10):
            assert await counted.get() == 10
        reporting.cancel()
    (event,) = events
    assert (event["event"], event["events"], event["subjects"]) == ("events.omitted", 10, ["many: 9", "few: 1"])
