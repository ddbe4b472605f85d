"""Memoization by identity, for values that cannot be hashed, or only slowly, such as the settings of a service."""

from collections.abc import Callable
from functools import wraps
from typing import Any, cast
from weakref import ref


def once_for_each[F: Callable[..., Any]](function: F) -> F:
    """Keep the last result of a pure function for each first argument, as long as that object lives.

    The object is never modified, and neither the result nor another argument refers to it: it would live for ever.
    """
    known: dict[int, tuple[object, tuple[object, ...], object]] = {}

    @wraps(function)
    def memoized(subject: object, *others: object) -> object:
        key = id(subject)
        if (found := known.get(key)) is None or found[1] != others:
            found = known[key] = ref(subject, lambda _: known.pop(key, None)), others, function(subject, *others)
        return found[2]

    return cast("F", memoized)
