"""What the daemon and the process that renders agree on: the form of an answer, and the processor time of a request."""

from __future__ import annotations

import struct
from collections.abc import Iterable

from rosterd.config.template_types import Variables

CPU_S = 2.0
CPU_PER_SERVICE_S = 0.001
LENGTH = struct.Struct("!Q")
TEXTS, MISTAKE = b"T", b"M"


def max_cpu_s(variables: Iterable[Variables]) -> float:
    """Return how much processor time a request with these variables may take."""
    return CPU_S + CPU_PER_SERVICE_S * sum(len(each.services) for each in variables)
