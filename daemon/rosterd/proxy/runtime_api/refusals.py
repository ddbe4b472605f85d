"""The counts of refused requests, which the shipped template keeps in a stick table."""

import re
from collections.abc import Mapping
from typing import Final, TypeAlias

SHOW_REFUSED: Final = "show table rosterd:refused"

Refusals: TypeAlias = Mapping[tuple[str, str], int]
"""Requests by service and rule, since the worker started."""

_ENTRY = re.compile(r"(?m) key=([\w.-]+)/(\w+) .*\bconn_cnt=(\d{1,10})$")


def refusals_in(response: str) -> Refusals:
    """Parse the response to `SHOW_REFUSED`; a custom template without the table has no counts."""
    return {(service, rule): int(count) for service, rule, count in _ENTRY.findall(response)}
