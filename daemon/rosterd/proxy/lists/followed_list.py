"""One list of one worker: the file's content that it has, the newer one on disk, and what tools have done to it."""

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from rosterd.proxy.lists import entries
from rosterd.proxy.lists.entries import NO_EDIT, Changes, Entries, Unfit, apart_from, difference
from rosterd.proxy.lists.ledger import Ledger, changes_between, file_within
from rosterd.proxy.lists.live_list import LiveList
from rosterd.proxy.lists.session import Session
from rosterd.system.event_loop import in_thread

LOOK_EVERY_S: Final = 2.0
ENTRIES_PER_S: Final = 10_000
"""HAProxy has no cheap sign of a change, so each list is read, a large one less often. A crash loses what is newer."""

RETURNS_AFTER_S: Final = 1.9
"""How long an overruled word lasts. The tool may be between a `del` and an `add`, or the file between two steps."""

_SAVE_TAKES_S: Final = 1.2
"""From a tool's reading of the list until its file is seen."""

_BYTES_PER_MEMBER: Final = 100
"""So much of a list is as much work as one member is for `in_thread`."""

_UNKNOWN: Final = b"?"


class FollowedList:
    """The methods raise `ProxyError` or `Unfit`. Their caller holds the lock of `RunTimeEntries`."""

    def __init__(self, live: LiveList, content: bytes, ledger: Ledger, clock: Callable[[], float]) -> None:
        self.live = live
        self.ledger = ledger
        self.shown = _UNKNOWN
        """The reply to `show` at the last look, unless we have written since."""
        self.digest = ""
        """That of the content which was seen last. It is `on_disk`, unless there is an `obstacle` to sending it."""
        self.obstacle = ""
        self.on_disk = self._content = content
        self.edit = NO_EDIT
        """From the worker's content to `on_disk`."""
        self._clock = clock
        self._looks = deque([(-math.inf, ledger)])
        self._repeats: dict[bytes, int] | None = None
        self._added_again: set[bytes] = set()
        self._restored: set[bytes] = set()
        self._overruled_at: dict[bytes, float] = {}
        self._is_edit_stuck = False

    @classmethod
    async def begin(
        cls, live: LiveList, shown: bytes, contents: Sequence[bytes], ledger: Ledger, clock: Callable[[], float]
    ) -> FollowedList:
        """Follow a list that has one of these contents; with none, all that is `shown` counts as the file."""
        if len(contents) == 1:
            return cls(live, contents[0], ledger, clock)

        def settle() -> bytes:
            candidates = [entries.in_file(each, is_map=live.is_map) for each in contents]
            has = entries.in_reply(shown, is_map=live.is_map)
            if b"" in contents:  # half of a file may end within a line
                others = has.keys() - candidates[-1].keys() - ledger.words.keys()
                candidates.append({key: has[key] for key in others if key in contents[-1]})
            return entries.as_content(file_within(has, candidates, ledger))

        followed = cls(live, await _beside_loop(len(shown), settle), ledger, clock)
        followed._repeats = await _beside_loop(len(shown), partial(entries.repeats_in_reply, shown, is_map=live.is_map))
        return followed

    def start_from(self, ledger: Ledger) -> None:
        """Take this for what the worker has, and have the next look come at once."""
        self.ledger = ledger
        self._looks = deque([(-math.inf, ledger)])

    @property
    def look_at(self) -> float:
        """When the next look is due."""
        gap_s = LOOK_EVERY_S + (0 if self._overruled_at else self.live.size // ENTRIES_PER_S)
        return self._looks[-1][0] + gap_s

    async def file(self) -> Entries:
        """Return the entries of the worker's content of the file."""
        return await _beside_loop(len(self._content), partial(entries.in_file, self._content, is_map=self.live.is_map))

    # --- reading ---------------------------------------------------------------------------------------------------

    async def look(self, session: Session, shown: bytes) -> None:
        """Note what tools have done since the last look, by the reply to `show`."""
        if shown != self.shown:
            self.live = replace(self.live, session=session, size=shown.count(b"\n"))
            await self._read_words(shown)
            self.shown = shown
        now = self._clock()
        self._note_overruled()
        self._looks.append((now, self.ledger))
        while self._looks[1][0] < now - _SAVE_TAKES_S:
            self._looks.popleft()

    def _note_overruled(self) -> None:
        now = self._clock()
        self._overruled_at = {key: self._overruled_at.get(key, now) for key in self.ledger.overruled}

    async def _read_words(self, shown: bytes) -> None:
        if self.live.size > entries.MAX_ENTRIES:
            raise Unfit(entries.TOO_MANY)
        file = await self.file()
        differing, repeats = await _beside_loop(len(shown), partial(self._compare, file, shown))
        unknown = {key: value for key, value in differing.items() if self.ledger.value_of(key, file.get(key)) != value}
        confirmed = await self.live.confirmed(unknown) if unknown else {}
        changes = apart_from(differing, unknown.keys() - confirmed.keys()) | confirmed
        again = {key for key in await self._repeated_more(repeats) if changes.get(key, file.get(key)) is not None}
        look = partial(self.ledger.after_look, file, changes, again, self.edit.changes)
        self.ledger = await in_thread(len(changes) + len(self.ledger.words), look)
        self._added_again |= again

    def _compare(self, file: Entries, shown: bytes) -> tuple[Changes, dict[bytes, int]]:
        has = entries.in_reply(shown, is_map=self.live.is_map)
        has_repeats = shown.count(b"\n0x") >= len(has)
        return difference(file, has), entries.repeats_in_reply(shown, is_map=self.live.is_map) if has_repeats else {}

    async def _repeated_more(self, repeats: dict[bytes, int]) -> list[bytes]:
        """Return the keys that a tool has added although the list had them. `add` does not look for its key."""
        before = self._repeats
        if before is None and repeats:
            in_file = partial(entries.repeats_in_file, self._content, is_map=self.live.is_map)
            before = await _beside_loop(len(self._content), in_file)
        self._repeats = repeats
        return [key for key, count in repeats.items() if count > (before or {}).get(key, 1)]

    async def see(self, content: bytes | None, digest: str) -> None:
        """Note a new content on disk, just after a look. It is later than all words so far, unless it is their save."""
        self.digest = digest
        self.obstacle = "" if content is not None else "there is no copy of its new content"
        if content is None or content == self.on_disk:
            return
        try:
            compare = partial(entries.edited, self._content, content, is_map=self.live.is_map)
            edit = await _beside_loop(len(self._content) + len(content), compare)
        except Unfit as error:
            self.obstacle = str(error)
            return
        looks = [each for _, each in self._looks]
        judge = partial(self.ledger.after_edit, self.edit.changes, edit.changes, looks, was_stuck=self._is_edit_stuck)
        self.ledger = await in_thread(len(edit.changes) + len(self.ledger.words), judge)
        self.on_disk, self.edit = content, edit
        self._is_edit_stuck = False
        self._note_overruled()

    # --- writing ---------------------------------------------------------------------------------------------------

    async def catch_up(self, session: Session, had: Ledger, wanted: Ledger) -> None:
        """Send the changes from one ledger to another, just after a look. A tool's word to this worker is newer."""
        if had == wanted:
            return
        file = await self.file()
        ledger, changes = await in_thread(len(wanted.words), partial(self._caught_up, file, had, wanted))
        new = {key: value for key, value in changes.items() if self.ledger.value_of(key, file.get(key)) is None}
        others = apart_from(changes, new)
        live = replace(self.live, session=session)
        if live.takes_singly(others):
            await live.add(entries.without_deletions(new))
            await live.send(others)
        else:
            version = await live.prepare(entries.with_changes(file, ledger.changes), self.shown)
            reply = await session.ask([live.commit_line(version)])
            await live.mend(version, await live.dropped_by_commit(self.shown, reply), reply)
        self._restored.update(new)
        self.start_from(ledger)
        self.shown = _UNKNOWN

    def _caught_up(self, file: Entries, had: Ledger, wanted: Ledger) -> tuple[Ledger, Changes]:
        had, wanted = had.for_file(file), wanted.for_file(file)

        def is_untouched(key: bytes) -> bool:
            in_file = file.get(key)
            return key not in self._added_again and self.ledger.value_of(key, in_file) == had.value_of(key, in_file)

        changes = {key: value for key, value in changes_between(had, wanted, {}).items() if is_untouched(key)}
        return self.ledger.with_words_of(wanted, changes), changes

    async def mend(self, session: Session, *, is_edit_stuck: bool) -> None:
        """Make the corrections that no edit brings, just after a look. A rejected or emptied content is stuck."""
        live = replace(self.live, session=session)
        self._is_edit_stuck = is_edit_stuck
        await self._drop_doubled(live)
        await self._end_overruled(live)

    async def _drop_doubled(self, live: LiveList) -> None:
        """Take back the entries that we have restored and their tool has added again, as after a reboot.

        Ours would hide the tool's value, and outlast its `del` on HAProxy 3.4.
        """
        if doubled := self._restored.intersection(self._repeats or ()):
            find = partial(entries.first_pointers, self.shown, doubled, is_map=live.is_map)
            await live.delete(dict.fromkeys(await _beside_loop(len(self.shown), find)))
            self._restored -= doubled
            self.shown = _UNKNOWN

    async def _end_overruled(self, live: LiveList) -> None:
        """Give the file's values back to the keys whose words do not stand, unless an edit is about to."""
        now = self._clock()
        due = {key for key, since in self._overruled_at.items() if now >= since + RETURNS_AFTER_S}
        overruled = self.ledger.lifted if self._is_edit_stuck else apart_from(self.ledger.overruled, self.edit.changes)
        if returning := {key: value for key, value in overruled.items() if key in due}:
            await live.send(returning)
            self.start_from(self.ledger.with_returned(returning))
            self.shown = _UNKNOWN

    def repeated(self, changes: Changes) -> Changes:
        """Return those of the changes whose keys the worker had several times at the last look."""
        return {key: changes[key] for key in self._repeats or () if key in changes}

    def note_sent(self, *, is_whole: bool) -> None:
        """Note that the worker has got the content on disk."""
        self.ledger = self.ledger.for_edit(self.edit.changes)
        deleted = {key for key in self._repeats or () if self.edit.changes.get(key, b"") is None}
        self._added_again.clear()
        self._restored.difference_update(self.edit.changes)
        self._repeats = {} if is_whole else {key: n for key, n in (self._repeats or {}).items() if key not in deleted}
        self._content, self.edit = self.on_disk, NO_EDIT
        self._looks = deque([(self._clock(), self.ledger)])
        self.shown = _UNKNOWN


async def _beside_loop[T](size: int, parse: Callable[[], T]) -> T:
    return await in_thread(size // _BYTES_PER_MEMBER, parse)
