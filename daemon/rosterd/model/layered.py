"""Persistent mappings: changing one entry among thousands neither copies nor compares the others.

The loop's state is immutable, and each pass compares it with the last. `with_changes` puts a small layer of changes
over a dict that both mappings share. `changed_keys` then looks only at the layers or, if one mapping was made from the
other, only at that last change.
"""

from collections.abc import ItemsView, Iterable, Iterator, KeysView, Mapping, Sequence, ValuesView
from itertools import compress, repeat
from operator import is_not
from typing import Any, Final, TypeVar, final, overload
from weakref import ref

K = TypeVar("K")
V = TypeVar("V")
D = TypeVar("D")

MAX_CHANGES: Final = 256
"""Changes in one layer; with more, and with more than half of the dict below it, a new dict is made."""

_ABSENT: Final[Any] = object()


@final
class Layered(Mapping[K, V]):
    """A dict that is never modified, with changes over it; `_ABSENT` stands for a key that is gone."""

    __slots__ = ("__weakref__", "_below", "_changes", "_last", "_last_keys", "_length", "_whole")

    def __init__(self, below: dict[K, V], changes: dict[K, V], last: Mapping[K, V], last_keys: frozenset[K]) -> None:
        """Neither dict is copied. The mapping differs from `last` in `last_keys` at most."""
        self._below = below
        self._changes = changes
        self._whole: dict[K, V] | None = None
        self._last = ref(last) if type(last) is Layered else None  # a reference would keep all earlier mappings
        self._last_keys = last_keys
        is_there = [changes.get(key, _ABSENT) is not _ABSENT for key in last_keys]
        self._length = len(last) + sum(is_there) - sum(key in last for key in last_keys)

    def keys_since(self, other: object) -> frozenset[K] | None:
        """Return the keys in which the mapping may differ from another one; None if it was not made from that."""
        return self._last_keys if self._last is not None and self._last() is other else None

    @property
    def whole(self) -> dict[K, V]:
        """The entries as one dict, for iteration; cached."""
        if self._whole is None:
            merged = {**self._below, **self._changes}
            for key, value in self._changes.items():
                if value is _ABSENT:
                    del merged[key]
            self._whole = merged
        return self._whole

    def __getitem__(self, key: K) -> V:
        value = self._changes[key] if key in self._changes else self._below[key]
        if value is _ABSENT:
            raise KeyError(key)
        return value

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, /, default: V | D) -> V | D: ...
    def get(self, key: K, default: Any = None) -> Any:
        value = self._changes.get(key, self) if self._changes else self
        if value is self:
            return self._below.get(key, default)
        return default if value is _ABSENT else value

    def __contains__(self, key: object) -> bool:
        return self.get(key, _ABSENT) is not _ABSENT  # type: ignore[arg-type]

    def __iter__(self) -> Iterator[K]:
        return iter(self.whole)

    def __len__(self) -> int:
        return self._length

    def keys(self) -> KeysView[K]:
        return self.whole.keys()

    def values(self) -> ValuesView[V]:
        return self.whole.values()

    def items(self) -> ItemsView[K, V]:
        return self.whole.items()

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Mapping):
            return NotImplemented
        if (keys := _keys_of_changes(self, other)) is None:
            return self.whole == plain(other)
        return all(self.get(key, _ABSENT) == other.get(key, _ABSENT) for key in keys)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return repr(self.whole)


def with_changes[K, V](before: Mapping[K, V], changes: Mapping[K, V], gone: Iterable[K] = ()) -> Mapping[K, V]:
    """Return the mapping without the keys that are `gone`, and with these changes; `before` stays as it is.

    Without a change, it is `before` itself.
    """
    gone = tuple(gone)
    if not (changes or gone):
        return before
    below, known = _layers(before)
    layer = dict(known)
    for key in gone:
        if key in below:
            layer[key] = _ABSENT
        else:
            layer.pop(key, None)
    layer.update(changes)
    found = Layered(below, layer, before, frozenset((*gone, *changes)))
    return found if len(layer) <= min(MAX_CHANGES, len(below) // 2) else found.whole


def plain[K, V](mapping: Mapping[K, V]) -> dict[K, V]:
    """Return the mapping as a dict, which the caller does not modify."""
    if type(mapping) is Layered:  # `isinstance` takes six times as long to say no
        return mapping.whole
    return mapping if isinstance(mapping, dict) else dict(mapping)


def changed_keys[K](before: Mapping[K, object], after: Mapping[K, object]) -> frozenset[K]:
    """Return the keys whose values are not the same objects, those that only one of the mappings has included.

    Values may be equal all the same: the caller compares those few.
    """
    if before is after:
        return frozenset()
    keys = _keys_of_changes(before, after)
    if keys is not None:
        return frozenset(key for key in keys if before.get(key, _ABSENT) is not after.get(key, _ABSENT))
    old = plain(before)
    new = plain(after)
    changed = set(compress(new, map(is_not, map(old.get, new, repeat(_ABSENT)), new.values())))  # no loop of Python
    if len(old) + len(changed.difference(old)) > len(new):
        changed |= old.keys() - new.keys()
    return frozenset(changed)


def _layers[K, V](mapping: Mapping[K, V]) -> tuple[dict[K, V], dict[K, V]]:
    if type(mapping) is Layered:
        return mapping._below, mapping._changes  # noqa: SLF001  the functions of this module are part of the class
    return plain(mapping), {}


def _keys_of_changes[K](one: Mapping[K, Any], other: Mapping[K, Any]) -> frozenset[K] | None:
    """Return the keys in which two mappings may differ, all others being the same; None if they share no dict."""
    for newer, older in (other, one), (one, other):
        if type(newer) is Layered and (keys := newer.keys_since(older)) is not None:
            return keys
    (below, changes) = _layers(one)
    (other_below, other_changes) = _layers(other)
    return frozenset((*changes, *other_changes)) if below is other_below else None


# --- sequences in one order ---------------------------------------------------------------------------------------

_BLOCK: Final = 256


def between_common_ends[V](one: Sequence[V], other: Sequence[V]) -> tuple[slice, slice]:
    """Return the slices that remain without the common prefix and suffix: far cheaper than a diff."""
    shorter = min(len(one), len(other))
    begin = _common(one, other, shorter)
    end = _common(one[::-1], other[::-1], shorter - begin)
    return slice(begin, len(one) - end), slice(begin, len(other) - end)


def _common[V](one: Sequence[V], other: Sequence[V], most: int) -> int:
    """Return the length of the common prefix."""
    at = 0
    while at + _BLOCK <= most and one[at : at + _BLOCK] == other[at : at + _BLOCK]:
        at += _BLOCK
    while at < most and one[at] == other[at]:
        at += 1
    return at
