"""Objects that remain after a long garbage collection are exempt from later ones."""

import gc
import time

from rosterd.system.event_loop import MAX_PAUSE_S, short_collections


def test_objects_of_a_long_collection_are_exempt_from_the_next() -> None:
    state: list[list[list[int]]] = [[[]] for _ in range(100_000)]
    before = gc.get_freeze_count()
    now = iter([0.0, 0.0, 2 * MAX_PAUSE_S, 1.0, 1.0])
    try:
        with short_collections(lambda: next(now)):
            gc.collect()
            assert gc.get_freeze_count() >= before + len(state)
            gc.collect()
    finally:
        gc.unfreeze()
        del state
        gc.freeze()  # as tests/conftest.py left it: every later collection would look at all collected tests


def test_short_collection_exempts_no_objects() -> None:
    """Cycles of short-lived objects are still found."""
    before = gc.get_freeze_count()
    with short_collections(lambda: 0.0):
        gc.collect()
    assert gc.get_freeze_count() <= before  # exempt objects may be freed meanwhile


def test_callback_for_collections_is_removed_afterwards() -> None:
    callbacks = list(gc.callbacks)
    with short_collections(time.monotonic):
        assert gc.callbacks != callbacks
    assert gc.callbacks == callbacks
