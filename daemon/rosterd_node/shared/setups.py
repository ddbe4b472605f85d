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
    CONTAINER = auto()
    """The shipped image in a container that the operator has defined, as in examples/own-config."""
    OWN_IMAGE = auto()
    """An image such as examples/own-image, whose output lacks the messages of HAProxy and Serf."""
    SIDECARS = auto()
    SCRIPTS = auto()
    ROSTERCTL = auto()


def detect(environ: Mapping[str, str], marks: Iterable[str] = ()) -> Setup:
    """Only a balancer can tell the first five apart, and only its messages differ between them."""
    if environ.get(BY_ROSTERCTL) or any(map(os.path.exists, marks)):
        return Setup.ROSTERCTL
    overrides = {path.strip().rpartition("/")[2] for path in environ.get("ROSTERD_OVERRIDES", "").split(":")}
    if "docker-host.toml" in overrides:
        return Setup.SCRIPTS
    if "compose.toml" in overrides:
        return Setup.SIDECARS
    if "NODE_SPOOL" not in environ:  # rosterd_node.container, the first program of each image, requires it
        return Setup.MACHINE
    return Setup.CONTAINER if "NODE_PARTS" in environ else Setup.OWN_IMAGE


@functools.cache
def in_use() -> Setup:
    """It is a constant of the process, so that pure code may depend on it."""
    return detect(os.environ, MARKS)
