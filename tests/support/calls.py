"""Counts work in function calls, which are the same on every machine, unlike time."""

import sys
from collections import Counter
from contextlib import contextmanager


@contextmanager
def counted_calls():
    """Count this thread's calls of Python functions by qualified name. Each step of a generator is a call."""
    calls = Counter()

    def count(frame, event, _argument):
        if event == "call":
            calls[frame.f_code.co_qualname] += 1

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        yield calls
    finally:
        sys.setprofile(before)
