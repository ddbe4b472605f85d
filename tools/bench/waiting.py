"""Waiting in steps that are short compared with the measured times."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, TypeVar, cast

from testbed import polling

if TYPE_CHECKING:
    from collections.abc import Callable

POLL_S = 0.005
FINE_S = 0.001
"""The interval for measurements of a few milliseconds."""

WITHIN_S = 30.0

Found = TypeVar("Found")


def until(
    condition: Callable[[], Found | None], what: str, within_s: float = WITHIN_S, every_s: float = POLL_S
) -> Found:
    """Poll the condition until its result is true, and return the result; TimeoutError if it is not in time."""
    return cast("Found", polling.until(condition, what, within_s, every_s=every_s))


def wait_until(moment: float) -> None:
    """Sleep until this time of the monotonic clock."""
    time.sleep(max(0.0, moment - time.monotonic()))
