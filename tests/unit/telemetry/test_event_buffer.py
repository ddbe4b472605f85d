"""The event buffer keeps the newest events, and readers continue where they stopped."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from rosterd.telemetry.events import EventBuffer


def log(history: EventBuffer, *names: str) -> None:
    """Log these events."""
    for name in names:
        history.record(None, "info", {"event": name, "level": "info"})


def names(events: tuple[dict[str, Any], ...]) -> list[str]:
    """Return the names of the events."""
    return [event["event"] for event in events]


async def next_of(reader: AsyncIterator[tuple[dict[str, Any], ...]]) -> list[str]:
    """Return the next events of a reader. They must be available at once."""
    return names(await asyncio.wait_for(anext(reader), 5))


def test_event_for_the_log_is_not_changed() -> None:
    """The buffer is one of the processors before the log."""
    event = {"event": "member.joined", "member": "web-1"}
    assert EventBuffer("ab").record(None, "info", event) is event
    assert event == {"event": "member.joined", "member": "web-1"}


def test_events_are_numbered_in_their_order() -> None:
    """The first characters of the number distinguish processes."""
    history = EventBuffer("ab")
    log(history, "one", "two")
    assert [event["id"] for event in history.newest()] == ["ab-1", "ab-2"]
    assert names(history.newest()) == ["one", "two"]


def test_oldest_events_are_removed_above_the_maximum() -> None:
    history = EventBuffer("ab", most=3)
    log(history, *"abcde")
    assert names(history.newest()) == ["c", "d", "e"]
    assert names(history.newest(2)) == ["d", "e"]
    assert history.newest(0) == ()


def test_event_has_only_the_type_of_an_exception() -> None:
    """The log has the traceback. structlog accepts exceptions in several forms."""
    history = EventBuffer("ab")
    error = KeyError("secret")
    try:
        raise error
    except KeyError:
        for given in (True, error, (KeyError, error, error.__traceback__)):
            history.record(None, "error", {"event": "reconcile.failed", "exc_info": given})
    assert [event["exception"] for event in history.newest()] == ["KeyError"] * 3
    assert "secret" not in repr(history.newest())


def test_size_of_an_event_is_bounded() -> None:
    """HAProxy's errors and lists of servers can be long. The log has all of them."""
    history = EventBuffer("ab")
    event = {"event": "reload.failed", "error": "x" * 1_000_000, "reasons": ["y" * 10_000] * 1000, "pid": 7}
    assert history.record(None, "error", event)["error"] == "x" * 1_000_000
    (kept,) = history.newest()
    assert len(repr(kept)) < 120_000
    assert kept["error"].startswith("xxx")
    assert kept["error"].endswith("…")
    assert kept["pid"] == 7


async def test_reader_without_a_position_gets_new_events() -> None:
    """It gets several at once if it was busy meanwhile."""
    history = EventBuffer("ab")
    log(history, "before")
    reader = history.follow("")
    waiting = asyncio.ensure_future(next_of(reader))
    await asyncio.sleep(0)
    log(history, "one")
    assert await waiting == ["one"]
    log(history, "two", "three")
    assert await next_of(reader) == ["two", "three"]


async def test_reader_continues_after_its_last_event() -> None:
    """It sends the id of that event."""
    history = EventBuffer("ab")
    log(history, "one", "two", "three")
    assert await next_of(history.follow("ab-1")) == ["two", "three"]


@pytest.mark.parametrize("place", ["cd-1", "ab-99", "ab-", "ab", "ab-x", "ab--1", "-", "ab-²", "ab-" + "9" * 5000])
async def test_reader_with_an_unknown_position_starts_from_the_beginning(place: str) -> None:
    """The position is that of another process, in the future, or invalid."""
    history = EventBuffer("ab")
    log(history, "one", "two")
    assert await next_of(history.follow(place)) == ["one", "two"]


async def test_slow_reader_gets_the_number_of_missed_events() -> None:
    """It then continues with those that remain."""
    history = EventBuffer("ab", most=2)
    log(history, "one")
    reader = history.follow("ab-1")
    log(history, *"abcde")
    gap, *rest = await asyncio.wait_for(anext(reader), 5)
    assert (gap["event"], gap["missed"]) == ("history.truncated", 3)
    assert [event["event"] for event in rest] == ["d", "e"]
    log(history, "f")
    assert await next_of(reader) == ["f"]


async def test_readers_get_the_last_events_before_the_end() -> None:
    """This also holds for a reader that waits when the daemon stops."""
    history = EventBuffer("ab")
    late, waiting = history.follow("ab-0"), history.follow("")
    log(history, "one")
    assert await next_of(waiting) == ["one"]
    waits = asyncio.ensure_future(anext(waiting))
    await asyncio.sleep(0)
    history.end()
    assert await next_of(late) == ["one"]
    for reader in (waits, anext(late)):
        with pytest.raises(StopAsyncIteration):
            await asyncio.wait_for(reader, 5)


async def test_all_readers_get_each_event() -> None:
    history = EventBuffer("ab")
    waiting = [asyncio.ensure_future(next_of(history.follow(""))) for _ in range(3)]
    await asyncio.sleep(0)
    log(history, "one")
    assert await asyncio.gather(*waiting) == [["one"]] * 3


def changed(history: EventBuffer, *members: str) -> None:
    """Log a change of each of these members."""
    for member in members:
        history.record(None, "info", {"event": "member.updated", "member": member})


def members(history: EventBuffer) -> list[str]:
    """Return the members of the events in their order, and empty text for events of the daemon."""
    return [event.get("member", "") for event in history.newest()]


def test_member_with_many_events_displaces_no_other() -> None:
    """Its events may fill the free room, but only a tenth if others need the room."""
    history = EventBuffer("ab", most=20)
    changed(history, *(f"web-{number}" for number in range(5)))
    log(history, "proxy.reloaded")
    changed(history, *["busy"] * 1000)
    assert members(history) == [*(f"web-{number}" for number in range(5)), "", *["busy"] * 14]
    changed(history, *(f"new-{number}" for number in range(5)))
    assert members(history).count("busy") == 9


def test_events_of_many_members_leave_room_for_those_of_the_daemon() -> None:
    """A quarter is reserved. The oldest events of the members are removed first."""
    history = EventBuffer("ab", most=20)
    log(history, *"abcde")
    changed(history, *(f"evil-{number}" for number in range(1000)))
    assert names(history.newest())[:5] == [*"abcde"]
    assert members(history)[5:] == [f"evil-{number}" for number in range(985, 1000)]


async def test_reader_gets_the_number_of_events_that_were_removed_in_the_middle() -> None:
    """The remaining events are in order."""
    history = EventBuffer("ab", most=10)
    changed(history, "web-1")
    reader = history.follow("ab-1")
    changed(history, *["busy"] * 50, "web-2")
    gap, *rest = await asyncio.wait_for(anext(reader), 5)
    assert (gap["event"], gap["missed"], len(rest)) == ("history.truncated", 42, 9)
    assert rest[-1]["id"] == "ab-52"
