"""Judges the log of a history, key by key, without any code of the daemon.

1. At rest, HAProxy answers as the files say, plus what the tool has acknowledged since. The later word wins.
2. What a file has lost, and the tool has not added, is never served again.
3. A valid content that stays goes in, and a busy file starves nothing.

Each key rests by itself, and is then judged at every change of HAProxy. So a worker of our reload must have the older
run-time entries before its first request, if it has Lua. A key has a set of possible states: where the daemon cannot
know, or where the manual names a gap, a word may count or not. `_after_file` and `_after_tool` have all such cases.
"""

import time
from dataclasses import dataclass
from itertools import takewhile
from typing import NamedTuple

QUIET_S = 1.3
"""A content that lasts no longer is not applied by itself. It is also the time in which the daemon sees a save."""
SEEN_S = 3.0
"""The daemon reads the worker every two seconds."""
APPLIED_S = 7.0
"""A content goes in after five seconds at most."""
REST_S = 10.0
RACE_S = 0.02
"""From the daemon's reading of a worker to its write."""
RELOAD_S = 0.6
"""From the start of our worker until it has what was written into the old one at the last moment."""

FILES = ("file", "cut")
WORKERS = ("foreign", "reloaded", "handed over")
UPSETS = (*FILES, *WORKERS, "command", "edit", "crash", "killed", "drop")


@dataclass
class Event:
    """`at` is on the log's clock.

    | `kind` | `value` |
    |---|---|
    | file | the entries of the list `name`; None if it is absent or invalid. `before` has those of the worker |
    | cut | nothing: the list was emptied in place |
    | tool | the acknowledged value of `key`; None for a deletion. `before` is that of the worker |
    | sent | nothing: the daemon has written `key`, or has committed a version |
    | look | the entries that HAProxy serves, by list |
    | command, drop | whether `rosterd reload` has succeeded; whether the run-time entries must be gone |
    | foreign, reloaded, handed over | nothing: a new worker that is not ours; ours without Lua; ours with Lua |
    | crash, killed, edit | nothing: HAProxy has died; the daemon has; the template has changed |
    """

    at: float
    real_at: float
    kind: str
    name: str | None = None
    key: str | None = None
    value: object = None
    before: object = None


class Log:
    """Its clock stands still while the daemon or HAProxy is `down`, since nobody can tell the order of events then."""

    def __init__(self):
        self.events, self.down = [], set()
        self._at, self._real_at = 0.0, time.monotonic()

    def add(self, *fields, **named):
        now = time.monotonic()
        self._at, self._real_at = self._at + (0 if self.down else now - self._real_at), now
        self.events.append(Event(self._at, now, *fields, **named))
        return self.events[-1]

    def look(self, served):
        self.add("look", value=served)


class Broken(NamedTuple):
    real_at: float
    law: str
    text: str


class State(NamedTuple):
    """What the file says of a key, what HAProxy must answer, and who has added the key."""

    file: str | None = None
    value: str | None = None
    by_file: bool = False
    by_tool: bool = False


class Key:
    def __init__(self, events, name, key):
        self._all, self._name, self._key = events, name, key
        self._words = [each for each in events if each.kind != "look"]
        self._place = -1
        self._cut = None
        """The time of a cut that waits."""

    def _near(self, seconds, *kinds, of_key=False, of_any_list=False):
        """Return the events of these kinds in so many seconds after the present one; before it if negative."""
        place = self._place
        others = self._words[place + 1 :] if seconds > 0 else self._words[:place][::-1]
        near = takewhile(lambda each: abs(each.at - self._words[place].at) <= abs(seconds), others)
        near = (each for each in near if each.kind in kinds and (of_any_list or each.name in (None, self._name)))
        return [each for each in near if not of_key or each.key == self._key]

    def _around(self, seconds, *kinds):
        return self._near(-seconds, *kinds) + self._near(seconds, *kinds)

    def broken(self):
        """Return the first broken law, or None."""
        states, rests_at, possible_at, last, seen = {State()}, 0.0, 0.0, "file", None
        was_served = False
        for event in self._all:
            if any(state.file is not None or state.value is not None for state in states):
                possible_at = event.at
            if event.kind != "look":
                self._place += 1
                if event.name in (None, self._name):
                    before, (states, unrest_s) = states, self._after(event, states)
                    rests_at = max(rests_at, event.at + unrest_s) if unrest_s else rests_at
                    last = event.kind if states != before else last
                continue
            before, seen = seen, event.value[self._name].get(self._key)
            said = f"{self._name} has {self._key} = {seen!r}"
            if before is None and seen is not None and event.at > possible_at + APPLIED_S:
                return Broken(event.real_at, "2" if was_served else "quiet", f"{said}, which nothing lasting has said")
            was_served |= seen is not None
            allowed = {state.value for state in states}
            if event.at >= rests_at and seen not in allowed:
                previous = self._words[self._place]
                is_first = previous.kind == "handed over" and event.at < previous.at + RACE_S
                law = "first request" if is_first else "1" if last == "tool" else "2" if allowed == {None} else "3"
                return Broken(event.real_at, law, f"{said}, and not {' or '.join(sorted(map(repr, allowed)))}")
        return None

    def _after(self, event, states):
        """Return the possible states after an event, and for how long HAProxy may differ from them."""
        after, unrest_s = states, REST_S if event.kind in ("foreign", "reloaded", "crash", "drop") else 0
        if event.kind == "tool" and event.key == self._key:
            after = {each for state in states for each in self._after_tool(event, state)}
            unrest_s = REST_S if event.value is None or self._near(RELOAD_S, "killed") else RELOAD_S
        elif event.kind == "drop":
            after = {State(each.file, each.file, by) for each in states for by in (each.by_file, each.file is not None)}
            after |= set() if event.value else states
        if (content := self._content(event)) is not None:
            value, is_sure = content
            if any(state.file != value for state in after):
                unrest_s = REST_S
                after = {each for state in after for each in self._after_file(event, state, value, is_sure=is_sure)}
        if event.kind == "file":
            self._cut = None
        return after, unrest_s

    def _content(self, event):
        """Return what the event has the file say of the key, and whether that must count. A cut may wait."""
        if event.kind == "file":
            return None if event.value is None else (event.value.get(self._key), True)
        if event.kind == "cut":
            earlier = self._near(-float("inf"), *FILES)[0]
            is_clear = earlier.value is not None and not self._near(-REST_S, *UPSETS)
            self._cut = self._cut or event.at
            return None if is_clear and len(earlier.value) > 1 else (None, is_clear)
        if self._cut is not None and event.kind in (*WORKERS, "command", "killed"):
            return None, event.kind == "command" and event.value and event.at > self._cut + REST_S
        return None

    def _after_file(self, event, state, value, *, is_sure):
        if state.file == value:
            yield state
            return
        later = self._near(APPLIED_S, *FILES)
        undone = [each for each in later if each.value is None or each.value.get(self._key) != value]
        if undone or not is_sure:  # the daemon may never take this content
            yield state
        if undone and undone[0].at < event.at + QUIET_S:
            others = self._near(-APPLIED_S, *UPSETS, of_any_list=True) + self._near(SEEN_S, *UPSETS, of_any_list=True)
            if others == undone[:1] and undone[0].value is not None:  # the first of two steps, and nothing else
                return
        for by_file in self._may_be_the_files(event, state):
            new = State(value, value, by_file, state.by_tool) if value is not None else State()
            yield new
            since_s = SEEN_S + (0 if self._cut is None else event.at - self._cut)
            if self._near(-since_s, "tool", of_key=True):  # the tool may have come after the file, or after its cut
                yield new._replace(value=state.value, by_tool=state.by_tool)

    def _may_be_the_files(self, event, state):
        """A key from the tool's own save stays the tool's. A save has all run-time changes, and no other."""
        if state.file is None and not state.by_tool and not self._near(QUIET_S, "tool", of_key=True):
            return {True}
        if state.file is None and not self._around(APPLIED_S, *UPSETS) and not self._near(QUIET_S, "tool"):
            return {event.value != event.before}
        return {state.by_file, True}

    def _after_tool(self, event, state):
        if event.value is None:  # an expiring ban does not lift a lasting one
            yield state._replace(value=state.file if state.by_file and state.by_tool else None, by_tool=False)
        else:
            yield state._replace(value=event.value, by_tool=True)
            is_added = state.file is None or (event.value == event.before == state.value == "")
            if not is_added:  # a `set`, or the end of a deletion, which the daemon cannot tell from an addition
                yield state._replace(value=event.value)
        recent = self._near(-SEEN_S, "tool", of_key=True)
        is_invisible = event.value in [each.before for each in (event, *recent)] and (
            recent or event.value != state.value
        )
        is_overtaken = self._near(SEEN_S, "tool", of_key=True) or self._near(RACE_S, "sent", of_key=True)
        if is_invisible or is_overtaken or self._is_lost() or self._follows_file():
            yield state
        if self._near(-SEEN_S, *WORKERS) and self._around(2 * SEEN_S, *FILES) and self._is_unknown():
            yield from (state, state._replace(value=state.file))

    def _is_lost(self):
        """A worker or a version ends before the daemon has read it, or the daemon dies before it has stored that."""
        ended = self._near(SEEN_S, *WORKERS) or [each for each in self._near(SEEN_S, "sent") if each.key is None]
        kills = self._near(SEEN_S + RELOAD_S, "killed", "crash", "foreign")
        is_cut_off = any(0 <= kill.at - each.at <= RELOAD_S for each in ended for kill in kills)
        return is_cut_off or self._near(SEEN_S, "crash", "foreign")

    def _follows_file(self):
        """The daemon may see this word together with an edit of the key, which then counts as the later one."""
        recent = self._near(-QUIET_S, *FILES)
        contents = self._near(-float("inf"), *FILES)[: len(recent) + 1]
        return len({None if each.value is None else each.value.get(self._key, 0) for each in contents}) > 1

    def _is_unknown(self):
        """All that a worker has at the first look counts as the file, if it is not known what it has loaded."""
        return self._near(-SEEN_S, "foreign") or self._around(SEEN_S, "killed") or self._near(-RELOAD_S, *WORKERS)


def broken_laws(events, keys):
    """Return the first broken law of each key. `keys` has them by the names of the lists."""
    found = (Key(events, name, key).broken() for name, some in keys.items() for key in some)
    return sorted(filter(None, found))


def unprotected_route(events, route, denial):
    """Return a moment with a route, and without the entry that protects it. Each is the name of a list, and a key.

    This holds from each event "together" to the next write of a list.
    """
    writes = 3
    for event in events:
        writes = 0 if event.kind == "together" else writes + (event.kind in FILES)
        is_open = event.kind == "look" and route[1] in event.value[route[0]] and denial[1] not in event.value[denial[0]]
        if is_open and writes <= 2:
            return [Broken(event.real_at, "order", f"{route[0]} has {route[1]}, and {denial[0]} lacks {denial[1]}")]
    return []
