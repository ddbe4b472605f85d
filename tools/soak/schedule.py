"""The order of faults: the same seed always leads to the same turns. Pure.

Each fault is chosen once before any fault is repeated, so that all are tried equally often. A turn may have a second
fault that has not been chosen yet and can be combined with the first.
"""

import random
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_COMBINED_SHARE = 0.5
_LONGEST_PAUSE_S = 3.0
_LONGEST_APART_S = 3.0


class Part(Enum):
    """A part of the cluster that a fault breaks. Two faults of one turn have no part in common."""

    AGENT = "the balancer's agent"
    DAEMON = "rosterd"
    PROXY = "HAProxy"
    DISK = "the disk"
    TEMPLATE = "the template"
    STATE = "the state directory"
    NODES = "web nodes"
    VISITORS = "the admin port"


class FaultKind(Protocol):
    """Properties of a fault for the schedule: its name, the broken parts, and the number of web nodes that it uses.

    `excuse` is the reason for which requests may fail, or empty if none may.
    """

    name: str
    parts: frozenset[Part]
    nodes: int
    excuse: str


@dataclass(frozen=True, slots=True)
class Turn:
    """A turn with one or two faults.

    The turn begins after `pause_s`, and the second fault `apart_s` after the first. `seed` is for their random choices.
    """

    number: int
    faults: tuple[str, ...]
    pause_s: float
    apart_s: float
    seed: int


def turns(seed: int, kinds: Sequence[FaultKind], nodes: int) -> Iterator[Turn]:
    """Yield an endless sequence of turns for a cluster with this number of web nodes."""
    rng = random.Random(seed)  # noqa: S311  the random numbers are no secret
    remaining: list[FaultKind] = []
    number = 0
    while kinds:
        if not remaining:
            remaining = rng.sample(kinds, len(kinds))
        chosen = [remaining.pop()]
        if rng.random() < _COMBINED_SHARE:
            second = next((kind for kind in reversed(remaining) if can_be_combined(chosen[0], kind, nodes)), None)
            if second is not None:
                remaining.remove(second)
                chosen.append(second)
        number += 1
        yield Turn(
            number,
            tuple(kind.name for kind in chosen),
            pause_s=rng.uniform(0.0, _LONGEST_PAUSE_S),
            apart_s=rng.uniform(0.0, _LONGEST_APART_S),
            seed=rng.getrandbits(32),
        )


def can_be_combined(one: FaultKind, other: FaultKind, nodes: int) -> bool:
    """Return True if two faults may happen at the same time.

    They must break different parts and leave a web node that answers. If both could fail requests, the report could not
    show which one did. A fault that may fail requests needs at least half of the web nodes.
    """
    if one.parts & other.parts or (one.excuse and other.excuse):
        return False
    taken = one.nodes + other.nodes
    if (one.excuse or other.excuse) and taken > nodes // 2:
        return False
    return taken < nodes
