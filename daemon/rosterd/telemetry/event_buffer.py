"""The event buffer: the newest log events, for requests and for readers that follow.

HTTP responses have the same events as the log, with the same names and fields, so docs/log-events.md lists both. Rules:

- The buffer is bounded in events and in the size of each. If it is full, an event is dropped, whether or not all
  readers have read it: the oldest one of the member or server with the most events, if that exceeds its share of the
  buffer; else the oldest one of all members, if these exceed theirs; else the oldest event. A reader that is too slow
  gets the number of events that it missed; it delays no other reader and costs no memory.
- Each event has an id, `process-number`, with which a reader continues after a reconnection. A reader with the id of
  another process gets the whole buffer.
- A traceback is only in the log. Here the event has the kind of the error.
"""

from __future__ import annotations

import asyncio
import re
import sys
from collections import Counter
from collections.abc import AsyncIterator, MutableMapping
from typing import Any

from rosterd import compat
from rosterd.telemetry.event_limit import subject_of

Json = dict[str, Any]
"""One event, as a response has it."""

MAX_EVENTS = 1000
MAX_SHARE_OF_ONE = 0.1
"""Maximum share of the buffer for one member or server, once the buffer is full."""
MAX_SHARE_OF_ALL = 0.75
"""Maximum share of the buffer for all members and servers, once the buffer is full."""
MAX_TEXT = 2000
MAX_LIST = 50

_NUMBER = re.compile(r"[0-9]{1,18}")


class EventBuffer:
    """Events in order, the newest last. Not thread-safe: it belongs to one event loop."""

    def __init__(self, process: str, most: int = MAX_EVENTS, *, old_names: bool = False) -> None:
        """Keep at most `most` events; `process` distinguishes the ids of this process from those of others."""
        self._process = process
        self._most = most
        self._old_names = old_names
        self._events: dict[int, Json] = {}
        self._subjects: dict[int, str] = {}
        self._per_subject: Counter[str] = Counter()
        self._count = 0
        self._news = asyncio.Event()
        self._is_over = False

    def record(self, _logger: object, _method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        """Keep an event and return it as it is published; a processor of structlog."""
        self._count += 1
        kept = {"id": f"{self._process}-{self._count}", **{key: _bounded(value) for key, value in event.items()}}
        error = event.get("exc_info")
        kept.pop("exc_info", None)
        if error:
            kept["exception"] = _kind(error)
        self._events[self._count] = kept
        if subject := subject_of(event):
            self._subjects[self._count] = subject
            self._per_subject[subject] += 1
        if len(self._events) > self._most:
            self._forget(self._number_to_drop())
        self._wake()
        return self.published(event)

    def published(self, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        """Return an event as the log and the API have it; the buffer itself has current names only."""
        return compat.published_event(event, old_name=self._old_names)

    @property
    def count(self) -> int:
        """Number of events so far, dropped ones included."""
        return self._count

    def _number_to_drop(self) -> int:
        """Return the number of the event to drop."""
        if self._subjects:
            heaviest, number = max(self._per_subject.items(), key=lambda item: item[1])
            if number > max(1.0, MAX_SHARE_OF_ONE * self._most):
                return next(number for number, subject in self._subjects.items() if subject == heaviest)
            if len(self._subjects) > MAX_SHARE_OF_ALL * self._most:
                return next(iter(self._subjects))
        return next(iter(self._events))

    def _forget(self, number: int) -> None:
        del self._events[number]
        if (subject := self._subjects.pop(number, "")) and self._per_subject[subject] == 1:
            del self._per_subject[subject]
        elif subject:
            self._per_subject[subject] -= 1

    def end(self) -> None:
        """End the buffer: readers that follow get the present events, and then the end."""
        self._is_over = True
        self._wake()

    def _wake(self) -> None:
        """Wake all readers that wait now; later ones wait for the next event."""
        news, self._news = self._news, asyncio.Event()
        news.set()

    def newest(self, most: int = MAX_EVENTS) -> tuple[Json, ...]:
        """Return the newest events, at most `most`, in their order."""
        return tuple(self._events.values())[-most:] if most > 0 else ()

    def follow(self, after: str) -> AsyncIterator[tuple[Json, ...]]:
        """Yield all events after the one with this id, as they come; an empty id starts with the next event."""
        return self._from(self._number(after) if after else self._count)

    async def _from(self, seen: int) -> AsyncIterator[tuple[Json, ...]]:
        while True:
            if seen == self._count:
                if self._is_over:
                    return
                await self._news.wait()
                continue
            fresh = tuple(event for number, event in self._events.items() if number > seen)
            missed = self._count - seen - len(fresh)
            seen = self._count
            yield ((_gap(missed),) if missed else ()) + fresh

    def _number(self, event_id: str) -> int:
        process, _, number = event_id.rpartition("-")
        if process != self._process or not _NUMBER.fullmatch(number) or int(number) > self._count:
            return 0
        return int(number)


def _bounded(value: object) -> object:
    """Return the value with long texts and lists cut: HAProxy's messages can be long."""
    if isinstance(value, str):
        return value if len(value) <= MAX_TEXT else f"{value[:MAX_TEXT]}…"
    if isinstance(value, list | tuple):
        return [_bounded(each) for each in value[:MAX_LIST]]
    return value


def _gap(missed: int) -> Json:
    """Return the notice for a reader that missed events. It is no log event, and so it has no id."""
    return {"event": "history.truncated", "level": "warning", "missed": missed}


def _kind(error: object) -> str:
    """Return the class name of structlog's `exc_info`: an exception, the result of `sys.exc_info`, or True."""
    if isinstance(error, tuple):
        error = error[1]
    found = error if isinstance(error, BaseException) else sys.exc_info()[1]
    return type(found).__name__
