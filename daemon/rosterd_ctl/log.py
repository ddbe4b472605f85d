"""The log of `--verbose`."""

from __future__ import annotations

from typing import LiteralString


def ignored_error(reason: LiteralString, error: BaseException) -> None:
    """Log an error after which the command goes on."""
