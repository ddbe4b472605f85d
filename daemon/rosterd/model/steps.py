"""A long computation as a generator that yields between its steps, so that its caller may pause it or drop it."""

from collections.abc import Generator
from typing import cast

type Steps[T] = Generator[None, None, T]


def at_once[T](steps: Steps[T]) -> T:
    """Take all steps, and return the result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return cast("T", end.value)
