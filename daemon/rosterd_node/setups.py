"""Tells how rosterd was installed here, and so which commands its operator has."""

from __future__ import annotations

import functools
import os
from enum import Enum, auto
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

BY_ROSTERCTL = "RUN_BY_ROSTERCTL"
"""A variable of the programs that rosterctl starts. With the prefix `ROSTERD_`, it would be an unknown setting."""

MARKS = ("/var/lib/cluster/rosterctl", "/run/host/rosterctl")
"""Empty files on a host that rosterctl has started. Each of rosterd's containers mounts one of these two volumes.

A variable would change the containers' definitions, and an older release would drop a field of `host.json`.
"""


class Setup(Enum):
    MACHINE = auto()
    SIDECARS = auto()
    SCRIPTS = auto()
    ROSTERCTL = auto()


def detect(environ: Mapping[str, str], marks: Iterable[str] = ()) -> Setup:
    """Only a balancer can tell the first three apart, and only its messages differ between them."""
    if environ.get(BY_ROSTERCTL) or any(map(os.path.exists, marks)):
        return Setup.ROSTERCTL
    overrides = {path.strip().rpartition("/")[2] for path in environ.get("ROSTERD_OVERRIDES", "").split(":")}
    if "docker-host.toml" in overrides:
        return Setup.SCRIPTS
    return Setup.SIDECARS if "compose.toml" in overrides else Setup.MACHINE


@functools.cache
def in_use() -> Setup:
    """It is a constant of the process, so that pure code may depend on it."""
    return detect(os.environ, MARKS)
