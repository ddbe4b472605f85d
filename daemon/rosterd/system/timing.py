"""Exponential back-off. Pure: randomness is an argument."""

from collections.abc import Callable, Iterator


def backoff(first: float, maximum: float, jitter: Callable[[], float]) -> Iterator[float]:
    """Yield waits in seconds without end: doubling from `first` up to `maximum`, each shortened by up to a half.

    `jitter` returns a number in [0, 1), as `random.Random.random` does; it prevents many daemons that lost the same
    peer from reconnecting at the same moment.
    """
    wait = first
    while True:
        yield min(wait, maximum) * (1.0 - jitter() / 2.0)
        wait = min(wait * 2.0, maximum)
