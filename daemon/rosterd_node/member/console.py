"""How `rosterd-node` prints, waits and fails."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

POLL_S = 0.2


class NotDoneError(Exception):
    """The command has failed. The text has the reason and the remedy."""


def warn(text: str) -> None:
    sys.stderr.write(f"warning: {text}\n")


def say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def wait(condition: Callable[[], bool], within_s: float) -> bool:
    """Wait until the condition holds; return False if it does not in time. Dots on a terminal show the progress."""
    until = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > until:
            return False
        if sys.stderr.isatty():
            sys.stderr.write(".")
            sys.stderr.flush()
        time.sleep(POLL_S)
    return True
