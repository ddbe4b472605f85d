"""How the tests without containers are handed out to their workers.

A worker takes a file at a time, so that what a module's fixture starts is started once. Files of the long folders whose
tests share nothing are handed out test by test: a single one may take half a minute. Those folders come first, and the
short tests of the others fill the gaps at the end. Within each group, the longest by `tests.times` comes first.
A test with the mark `minutes` comes before all others.
"""

from collections import defaultdict
from functools import cache
from pathlib import Path
from typing import Final

import pytest
from xdist.scheduler import LoadScopeScheduling  # type: ignore[import-untyped]  # xdist ships no types

from tests.times import time_of

TREE: Final = Path(__file__).parents[1]
LONG: Final = (
    "tests/integration/",
    "tests/scenarios/",
    "tests/contract/",
    "tests/examples/",
    "tests/faults/",
    "tests/fuzz/",
    "tests/histories/",
    "tests/compat/",
    "tests/apps/",
    "tests/monitoring/",
)
SHARED: Final = 'scope="module"'


class FilesAndLongTests(LoadScopeScheduling):  # type: ignore[misc]  # as above
    """Hands out files, and long tests that share nothing one by one."""

    def _split_scope(self, nodeid: str) -> str:
        """Return the name of what is handed out together with this test; xdist has it as a method to override."""
        return batch_name(nodeid)


def batch_name(nodeid: str) -> str:
    path, _, _ = nodeid.partition("::")
    return path if stays_together(path) else nodeid


def batches_of(items: list[pytest.Item]) -> list[list[pytest.Item]]:
    """Group the tests that are handed out together, and keep their order."""
    batches = defaultdict(list)
    for item in items:
        batches[batch_name(item.nodeid)].append(item)
    return list(batches.values())


@cache
def stays_together(path: str) -> bool:
    """True if all tests of this file go to the same worker."""
    return not path.startswith(LONG) or SHARED in (TREE / path).read_text(encoding="utf-8")


def long_ones_first(items: list[pytest.Item]) -> None:
    """Sort collected tests. If a worker began a long batch late, all others would wait for it at the end."""

    def rank(item: pytest.Item) -> tuple[bool, bool, int]:
        path = item.nodeid.partition("::")[0]
        return item.get_closest_marker("minutes") is None, not path.startswith(LONG), -longest_batch_s(path)

    items.sort(key=rank)


@cache
def longest_batch_s(path: str) -> int:
    """Return how long this file may keep one worker busy."""
    time = time_of(path)
    return time.total_s if stays_together(path) else time.longest_test_s
