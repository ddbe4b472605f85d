"""Short pauses of Python's garbage collector.

A full collection looks at every object that may be part of a reference cycle. With ten thousand members that takes some
80 ms, in which the event loop stands still, and it finds nothing: members, servers and plans have no cycles, and are
freed when the last reference goes. After a collection that took long, the objects that are left are therefore exempt
from later ones. Those that do form a cycle are never freed: the few connections and tasks of that moment.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

MAX_PAUSE_S = 0.01
"""Duration of a collection after which the objects that are left are exempt."""


@contextmanager
def short_collections(clock: Callable[[], float]) -> Iterator[None]:
    """Keep collections short until the context exits; `clock` is CPU time, so a busy machine exempts nothing."""
    began_at = clock()

    def note(phase: str, _: Mapping[str, int]) -> None:
        nonlocal began_at
        if phase == "start":
            began_at = clock()
        elif clock() - began_at > MAX_PAUSE_S:
            gc.freeze()

    gc.callbacks.append(note)
    try:
        yield
    finally:
        gc.callbacks.remove(note)
