"""What tools and rules have done to one list, and whether they or the file have the last word on a key. Pure.

A *word* is a tool's last command for a key: an `add`, a `set` or a `del`.

| then | the worker gets |
|---|---|
| the file changes that key, or loses it | the file's entry |
| the file follows the word, and takes that back before it has gone in | the file's entry |
| only a content that HAProxy rejects has followed the word | the word |
| the word comes while an edit of that key waits to be sent | the word |
| the word is a `del`, and both the tool and the file have added the key (it is *shared*) | the file's entry again |
| the word is a `del`, and the file has the key only from the tool's own save | the word |

So a ban that expires lifts no lasting one, and a tool that saves its list can still delete from it.
A *save* is an edit that holds all of the list's words, and no other change.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from rosterd.proxy.lists.entries import Changes, Entries


class Word(NamedTuple):
    """The values of a key; None where it is absent. The word stands while the file has one of the last two."""

    value: bytes | None
    in_file: bytes | None
    """In the file's content that the worker has."""
    on_disk: bytes | None
    """In a newer content, if the word is later than that. Otherwise as `in_file`."""

    @property
    def is_void(self) -> bool:
        return self.value == self.in_file == self.on_disk


@dataclass(frozen=True, slots=True)
class Ledger:
    """A `pending` argument has the changes from the worker's content of the file to the one on disk."""

    words: Mapping[bytes, Word] = field(default_factory=dict)
    shared: frozenset[bytes] = frozenset()
    saved: frozenset[bytes] = frozenset()
    """The keys that the file has only from the tool."""
    taken_back: frozenset[bytes] = frozenset()
    """The keys of words that the file has followed for a moment, and no longer does."""

    def __bool__(self) -> bool:
        return bool(self.words or self.shared or self.saved)

    @property
    def changes(self) -> Changes:
        """How the worker differs from its content of the file."""
        return {key: word.value for key, word in self.words.items() if word.value != word.in_file}

    @property
    def lifted(self) -> Changes:
        """The file's entries of the shared keys that a tool has deleted."""
        words = ((key, self.words[key]) for key in self.shared & self.words.keys())
        return {key: word.in_file for key, word in words if word.value is None and word.in_file is not None}

    @property
    def overruled(self) -> Changes:
        """The file's values for all words that do not stand, although its content in the worker is unchanged."""
        return self.lifted | {key: self.words[key].in_file for key in self.taken_back & self.words.keys()}

    def value_of(self, key: bytes, in_file: bytes | None) -> bytes | None:
        return self.words[key].value if key in self.words else in_file

    def after_look(self, file: Entries, changes: Changes, added_again: Collection[bytes], pending: Changes) -> Ledger:
        """Return the ledger for a worker that has `file` with these `changes`. What is new is later than `pending`."""
        words = {}
        shared, spoken = set(self.shared), set()
        for key in {**changes, **self.words, **dict.fromkeys(added_again)}:
            in_file = file.get(key)
            value = changes.get(key, in_file)
            on_disk = pending.get(key, in_file)
            former = self.value_of(key, in_file)
            if value == former and key not in added_again:
                on_disk = self.words[key].on_disk if key in self.words else in_file
            else:
                spoken.add(key)
                is_added = value is not None and (key in added_again or former is in_file is None)
                if is_added and (in_file, on_disk) != (None, None):
                    shared.add(key)
            if not (word := Word(value, in_file, on_disk)).is_void:
                words[key] = word
        return Ledger(words, frozenset(shared - self.saved), self.saved, self.taken_back - spoken)

    def after_edit(
        self, before: Changes, pending: Changes, looks: Sequence[Ledger], *, was_stuck: bool = False
    ) -> Ledger:
        """Return the ledger once the changes that wait have turned from `before` into `pending`.

        `looks` are the ledgers from just before the edit until this one. A tool may have saved any of them.
        `was_stuck` says that `before` could not have gone in.
        """
        spoken = {key: word for look in looks for key, word in look.words.items()}
        if not (spoken or self):
            return self
        edited = {key for key, _ in before.items() ^ pending.items()}
        older = {key for key, word in self.words.items() if all(look.has(key, word.value) for look in looks)}
        is_echo = all(any(look.agrees(key, pending) for look in looks) for key in edited)
        is_save = is_echo and all(self.agrees(key, pending) for key in older)

        words = dict(self.words)
        for key in edited & spoken.keys():
            in_file = spoken[key].in_file
            on_disk = pending.get(key, in_file) if is_save else in_file
            words[key] = Word(self.value_of(key, in_file), in_file, on_disk)

        added = {key for key in edited & spoken.keys() if spoken[key].in_file is None and pending.get(key) is not None}
        saved = added if is_save else added - older if is_echo else set()
        shared = {key for key in added - saved if words[key].value is not None}
        undone = {key for key in edited - pending.keys() if key in spoken and spoken[key].in_file is None}
        followed = {key for key in edited - pending.keys() if before[key] is not None and self.has(key, before[key])}
        return Ledger(
            words={key: word for key, word in words.items() if not word.is_void},
            shared=(self.shared | shared) - undone,
            saved=(self.saved | saved) - shared - undone,
            taken_back=(self.taken_back - edited).union(() if was_stuck else followed),
        )

    def has(self, key: bytes, value: bytes | None) -> bool:
        return key in self.words and self.words[key].value == value

    def agrees(self, key: bytes, pending: Changes) -> bool:
        """Return whether the worker has for this key what the file has on disk."""
        word = self.words.get(key)
        return word.value == pending.get(key, word.in_file) if word else key not in pending

    def for_edit(self, changes: Changes) -> Ledger:
        """Return the ledger for a worker whose content of the file gets these changes."""
        words = {}
        lifted = set()
        for key, word in self.words.items():
            in_file = changes.get(key, word.in_file)
            if word.value is None and key in self.shared:
                lifted.add(key)
            elif in_file in (word.in_file, word.on_disk) and word.value != in_file and key not in self.taken_back:
                words[key] = Word(word.value, in_file, in_file)
        removed = {key for key in self.shared | self.saved if key in changes and changes[key] is None}
        return Ledger(words, self.shared - lifted - removed, self.saved - removed)

    def for_file(self, file: Entries) -> Ledger:
        """Return the ledger for a worker that starts from these entries."""
        return self.for_edit({key: file.get(key) for key in (*self.words, *self.shared, *self.saved)})

    def with_words_of(self, other: Ledger, keys: Collection[bytes]) -> Ledger:
        """Return the ledger in which these keys are as in the other one, which also tells who has added what."""
        words = {key: word for key, word in self.words.items() if key not in keys}
        words |= {key: word for key, word in other.words.items() if key in keys}
        return Ledger(words, (self.shared | other.shared) - other.saved, self.saved | other.saved)

    def with_returned(self, keys: Collection[bytes]) -> Ledger:
        """Return the ledger once these overruled keys have the file's values again. They are now the file's alone."""
        words = {key: word for key, word in self.words.items() if key not in keys}
        return replace(
            self, words=words, shared=self.shared.difference(keys), taken_back=self.taken_back.difference(keys)
        )


def changes_between(had: Ledger, wanted: Ledger, edit: Changes) -> Changes:
    """Return what a worker has to change, which goes from one ledger to another while its file gets an edit."""
    changes = {key: value for key, value in edit.items() if key not in had.words and key not in wanted.words}
    for key, word in {**had.words, **wanted.words}.items():
        value = wanted.value_of(key, edit.get(key, word.in_file))
        if value != had.value_of(key, word.in_file):
            changes[key] = value
    return changes


def file_within(has: Entries, contents: Sequence[Entries], ledger: Ledger) -> Entries:
    """Return what counts as the file in a worker that `has` these entries, if its content of the file is in doubt.

    It has one of the `contents`, or a mix; with none, anything. So it decides on each key on which they differ.
    """
    file = dict(has)
    for key in {*has, *contents[0]} if contents else ():
        if len({each.get(key) for each in contents}) == 1:
            _put(file, key, contents[0].get(key))
    for key, word in ledger.words.items():
        if has.get(key) == word.value and len({each.get(key) for each in contents}) != 1:
            _put(file, key, word.in_file)
    return file


def _put(entries: Entries, key: bytes, value: bytes | None) -> None:
    if value is None:
        entries.pop(key, None)
    else:
        entries[key] = value
